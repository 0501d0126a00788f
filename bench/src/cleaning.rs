//! Removes what a run wrote, and nothing else: objects by the names that its clients gave them, uploads below its prefix.

use crate::{
    exchange::{Exchange, Failure, Wanted, between},
    place::{BucketPrefix, encoded},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::Method;
use md5::{Digest, Md5};

/// Keys that one DeleteObjects takes.
const BATCH: usize = 1000;

/// The names of a run's objects in one bucket, some of which may not be there.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub(crate) place: BucketPrefix,
    pub(crate) shared: u64,
    /// By client.
    pub(crate) own: Vec<u64>,
}

impl Written {
    fn keys(&self) -> impl Iterator<Item = String> + '_ {
        let own = self.own.iter().enumerate();
        let own = own
            .flat_map(move |(client, count)| (0..*count).map(move |number| self.place.own(client, number)));
        (0..self.shared).map(|number| self.place.shared(number)).chain(own)
    }
}

/// Deletes each `of`-th batch from the `first` on.
pub(crate) async fn remove(
    exchange: &mut Exchange,
    written: &Written,
    first: usize,
    of: usize,
) -> Result<(), Failure> {
    let mut keys = written.keys().skip(first * BATCH);
    loop {
        let batch: Vec<String> = keys.by_ref().take(BATCH).collect();
        if batch.is_empty() {
            return Ok(());
        }
        let objects: String = batch.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
        let document = Bytes::from(format!("<Delete><Quiet>true</Quiet>{objects}</Delete>"));
        let sum = [("content-md5", STANDARD.encode(Md5::digest(&document)))];
        let path = format!("{}?delete=", written.place.bucket_path());
        let answer = exchange.send(Method::POST, &path, &sum, document, Wanted::Bytes).await?;
        if let Some(code) = between(&answer.bytes, "<Code>", "</Code>") {
            return Err(Failure(code));
        }
        if of > 1 && keys.nth((of - 1) * BATCH - 1).is_none() {
            return Ok(());
        }
    }
}

/// Uploads that were on their way when the run ended, then the bucket if it was made for the run.
pub(crate) async fn finish(exchange: &mut Exchange, place: &BucketPrefix) -> Result<(), Failure> {
    let bucket = place.bucket_path();
    loop {
        let path = format!("{bucket}?uploads=&prefix={}", encoded(&place.prefix));
        let page = exchange.send(Method::GET, &path, &[], Bytes::new(), Wanted::Bytes).await?;
        let uploads: Vec<(String, String)> = uploads(&page.bytes).collect();
        if uploads.is_empty() {
            break;
        }
        for (key, id) in uploads {
            let path = format!("{}?uploadId={}", place.path(&key), encoded(&id));
            exchange.send(Method::DELETE, &path, &[], Bytes::new(), Wanted::Len).await?;
        }
    }
    if place.is_own {
        exchange.send(Method::DELETE, &bucket, &[], Bytes::new(), Wanted::Len).await?;
    }
    Ok(())
}

fn uploads(page: &[u8]) -> impl Iterator<Item = (String, String)> + '_ {
    memchr::memmem::find_iter(page, b"<Upload>").filter_map(|at| {
        let upload = &page[at..];
        Some((between(upload, "<Key>", "</Key>")?, between(upload, "<UploadId>", "</UploadId>")?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_of_a_run_is_its_own() {
        let place = BucketPrefix::all(Some("theirs"), 1, 7).remove(0);
        let written = Written { place, shared: 3, own: vec![2, 0, 1] };
        let keys: Vec<String> = written.keys().collect();
        assert_eq!(keys.len(), 6);
        assert!(keys.iter().all(|key| key.starts_with("ashlar-bench-0000000000000007/")), "{keys:?}");
    }

    #[test]
    fn uploads_of_a_page_are_found() {
        let page = b"<R><KeyMarker/><Upload><Key>a/1</Key><UploadId>x</UploadId></Upload><Upload><UploadId>y</UploadId><Key>b</Key></Upload></R>";
        let found: Vec<_> = uploads(page).collect();
        assert_eq!(found, [("a/1", "x"), ("b", "y")].map(|(key, id)| (key.to_owned(), id.to_owned())));
    }
}
