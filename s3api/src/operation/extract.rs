//! PutObject with `x-amz-meta-snowball-auto-extract`: each file of a tar archive becomes an object.
//!
//! The archive is received and verified, and then read twice. The first pass authorises every file as a PutObject of its
//! own, and finds any damage. Only the second pass writes.

mod naming;
mod writes;

use super::new_object;
use crate::{
    answer::Answer,
    archive::{Archive, File, Item, invalid},
    call::Call,
    error::{S3Error, S3Result},
    headers::{condition, plain, text},
    tenants::pacer,
};
use ashlar_types::{
    BodyStream, ObjectKey,
    service::{Payload, PutObject},
};
use futures_util::stream;
use http::{StatusCode, header};
use naming::Naming;
use writes::Writes;

const SWITCH: &str = "x-amz-meta-snowball-auto-extract";
const FILES_MAX: usize = 100_000;

pub(super) fn is_requested(call: &Call<'_>) -> bool {
    text(&call.headers, SWITCH)
        .is_ok_and(|value| value.is_some_and(|value| value.eq_ignore_ascii_case("true")))
}

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    if call.headers.contains_key("x-amz-write-offset-bytes") {
        return Err(invalid("it cannot be appended"));
    }
    let naming = Naming::of(&call.headers)?;
    let (shared, payload) = (call.shared, call.object_payload()?);
    let archive =
        shared.config.archives.receive(&shared.env, call.signer().unwrap_or_default(), payload).await?;
    let mut memory = call.charge();
    memory.hold(archive.memory_bytes()).await?;
    let skipped = check_all(&call, &naming, &archive).await?;
    write_all(&call, &naming, &archive).await?;
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::ETAG, plain(archive.etag.quoted()));
    if archive.len == 0 {
        // minio-go sends this for no files, but so does a pipe from a tar that failed.
        answer.headers.insert("x-ashlar-warning", plain("the archive is empty"));
    } else if skipped > 0 {
        tracing::info!(bucket = %call.bucket_name(), skipped, "skipped links and special files of a tar archive");
        answer
            .headers
            .insert("x-ashlar-warning", plain(format!("skipped links and special files: {skipped}")));
    }
    Ok(answer)
}

/// Returns the number of skipped entries.
async fn check_all(call: &Call<'_>, naming: &Naming, archive: &Archive) -> S3Result<u64> {
    let mut reader = archive.read().await?;
    let (mut files, mut len, mut skipped) = (0, 0, 0);
    while let Some(item) = reader.next().await? {
        match item {
            Item::File(_) if files == FILES_MAX => {
                return Err(invalid(format!("it has more than {FILES_MAX} files")));
            }
            Item::File(file) => {
                put_of(call, naming, &naming.key(&file)?, &file, Box::pin(stream::empty())).await?;
                files += 1;
                len += file.len;
            }
            Item::Data(_) => {}
            Item::Skipped => skipped += 1,
        }
    }
    call.check_quota(Some(len)).await?;
    Ok(skipped)
}

async fn write_all(call: &Call<'_>, naming: &Naming, archive: &Archive) -> S3Result<()> {
    let mut reader = archive.read().await?;
    let (mut writes, mut paid_len) = (Writes::new(), archive.len);
    while let Some(item) = writes.during(reader.next()).await?? {
        match item {
            Item::File(file) => {
                let key = naming.key(&file)?;
                let body = writes.next_body(&key, file.len).await?;
                writes.start(write(call, naming, key, file, body));
            }
            Item::Data(data) => {
                // The limits on bytes have seen only the compressed length.
                let unpaid_len = (data.len() as u64).saturating_sub(paid_len);
                paid_len = paid_len.saturating_sub(data.len() as u64);
                if let Some(ticket) = call.body.ticket() {
                    writes.during(pacer::wait_as_for_body(ticket, unpaid_len)).await?;
                }
                writes.feed(data).await?;
            }
            Item::Skipped => {}
        }
    }
    writes.finish().await
}

async fn write(
    archive: &Call<'_>,
    naming: &Naming,
    key: ObjectKey,
    file: File,
    body: BodyStream,
) -> S3Result<ObjectKey> {
    archive.pace_entry().await;
    let put = put_of(archive, naming, &key, &file, body).await?;
    let written = archive.shared.backend.put_object(put).await;
    let written = written.map_err(|error| S3Error::from(error).element("Key", key.as_str()))?;
    archive.log_entry(&key, &written);
    Ok(key)
}

/// Authorises the write of one file.
async fn put_of(
    archive: &Call<'_>,
    naming: &Naming,
    key: &ObjectKey,
    file: &File,
    body: BodyStream,
) -> S3Result<PutObject> {
    let authorised = async move {
        let call = archive.for_entry(key.clone(), naming.headers(file)?).await?;
        let metadata = new_object::metadata(&call).await?;
        S3Result::Ok(PutObject {
            bucket: call.bucket().clone(),
            key: key.clone(),
            metadata,
            condition: condition::of_write(&call.headers)?,
            append_at: None,
            seal: call.seal()?,
            payload: Payload { len: Some(file.len), body, content_md5: None, checksum: None },
        })
    };
    Box::pin(authorised).await.map_err(|error| error.element("Key", key.as_str()))
}
