//! PutObject with `x-amz-meta-snowball-auto-extract`: each file of a tar archive becomes an object.
//!
//! The archive is held in memory, because its signature and checksums are known only at its end. Nothing is written
//! until they are verified and every entry is authorised as a PutObject of its own.

use super::new_object;
use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::{condition, plain, text},
    target::parse_key,
};
use ashlar_hashing::EtagHasher;
use ashlar_types::{
    BodyFrame, ETag, ObjectKey,
    service::{Payload, PutObject},
};
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use std::collections::BTreeMap;
use tar::{Archive, EntryType};

const SWITCH: &str = "x-amz-meta-snowball-auto-extract";
const PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
const LEN_MAX: u64 = 256 << 20;
const ENTRIES_MAX: usize = 10_000;
const WRITES_AT_ONCE: usize = 16;
/// Beginnings of the headers that an entry can bring in its PAX records. The request's encryption holds for all.
const OF_ENTRY: [&str; 12] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-acl",
    "x-amz-meta-",
    "x-amz-object-lock-",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];

struct Entry {
    headers: HeaderMap,
    bytes: Bytes,
}

pub(super) fn is_requested(call: &Call<'_>) -> bool {
    text(&call.headers, SWITCH)
        .is_ok_and(|value| value.is_some_and(|value| value.eq_ignore_ascii_case("true")))
}

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    if call.headers.contains_key("x-amz-write-offset-bytes") {
        return Err(invalid("it cannot be appended"));
    }
    let len_max =
        usize::try_from(LEN_MAX.min(call.shared.config.documents.limit() / 4)).unwrap_or(usize::MAX);
    let archive = call.collect(len_max, Digest::Optional).await.map_err(|error| {
        if error.code != ErrorCode::MaxMessageLengthExceeded {
            return error;
        }
        error.message(format!("This node extracts archives of at most {len_max} bytes. Send smaller ones."))
    })?;
    let entries = entries(&archive, text(&call.headers, PREFIX)?.unwrap_or_default())?;
    let common = common_headers(&call.headers);
    // Checked first and built again later, so that the metadata of all entries is never in memory together.
    for (key, entry) in &entries {
        put_of(&call, &common, key, entry).await.map_err(|error| error.element("Key", key.as_str()))?;
    }
    let mut writes = stream::FuturesUnordered::new();
    for (key, entry) in &entries {
        if writes.len() == WRITES_AT_ONCE {
            writes.try_next().await?;
        }
        writes.push(write(&call, &common, key, entry));
    }
    writes.try_collect::<()>().await?;
    let (mut answer, mut md5) = (Answer::empty(StatusCode::OK), EtagHasher::new());
    md5.update(&archive);
    answer.headers.insert(header::ETAG, plain(ETag::from_md5(md5.finish()).quoted()));
    Ok(answer)
}

fn invalid(why: impl std::fmt::Display) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest).message(format!("The archive cannot be extracted: {why}."))
}

/// The request's headers without those that describe the archive itself.
fn common_headers(request: &HeaderMap) -> HeaderMap {
    let is_of_archive = |name: &str| {
        name.starts_with("content-")
            || name.contains("checksum")
            || name.starts_with("x-amz-meta-") && name.contains("snowball-")
    };
    let common = request.iter().filter(|(name, _)| !is_of_archive(name.as_str()));
    common.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Of two files with one name the last counts, as in tar.
fn entries(archive: &Bytes, prefix: &str) -> S3Result<BTreeMap<ObjectKey, Entry>> {
    let not_tar = |_| invalid("it is damaged, or is not an uncompressed tar file");
    let (mut reader, mut entries) = (Archive::new(&archive[..]), BTreeMap::new());
    for entry in reader.entries().map_err(not_tar)? {
        let mut entry = entry.map_err(not_tar)?;
        let name =
            String::from_utf8(entry.path_bytes().into_owned()).map_err(|_| invalid("a name is not UTF-8"))?;
        let kind = entry.header().entry_type();
        if kind.is_dir() || kind == EntryType::XGlobalHeader {
            continue;
        }
        let name = name.trim_start_matches("./").trim_start_matches('/');
        let slash = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "/" };
        let key = parse_key(&format!("{prefix}{slash}{name}"))?;
        if !kind.is_file() {
            return Err(invalid(format!("{key} is a link or a special file")));
        }
        let mut headers = HeaderMap::new();
        for record in entry.pax_extensions().map_err(not_tar)?.into_iter().flatten() {
            let record = record.map_err(not_tar)?;
            add_record(&mut headers, record.key().unwrap_or_default(), record.value_bytes())
                .ok_or_else(|| invalid(format!("{key} has a PAX record that is not supported")))?;
        }
        let start = usize::try_from(entry.raw_file_position()).ok();
        let range = start
            .zip(usize::try_from(entry.size()).ok())
            .and_then(|(start, len)| Some(start..start.checked_add(len)?));
        let range =
            range.filter(|range| range.end <= archive.len()).ok_or_else(|| invalid("it is truncated"))?;
        entries.insert(key, Entry { headers, bytes: archive.slice(range) });
        if entries.len() > ENTRIES_MAX {
            return Err(invalid(format!("it has more than {ENTRIES_MAX} files")));
        }
    }
    if entries.is_empty() { Err(invalid("it has no files")) } else { Ok(entries) }
}

/// `None`: the record asks for something that would not be done.
fn add_record(headers: &mut HeaderMap, record: &str, value: &[u8]) -> Option<()> {
    if record == "minio.versionId" || record.starts_with("GNU.sparse.") {
        return None;
    }
    let Some(name) = record.strip_prefix("minio.metadata.") else { return Some(()) };
    let name = HeaderName::try_from(name).ok()?;
    OF_ENTRY.iter().find(|known| name.as_str().starts_with(**known))?;
    (headers.len() < 100).then_some(())?;
    headers.insert(name, HeaderValue::from_bytes(value).ok()?);
    Some(())
}

async fn put_of(
    archive: &Call<'_>,
    common: &HeaderMap,
    key: &ObjectKey,
    entry: &Entry,
) -> S3Result<PutObject> {
    let mut headers = common.clone();
    headers.extend(entry.headers.clone());
    let call = archive.for_entry(key.clone(), headers).await?;
    Ok(PutObject {
        bucket: call.bucket().clone(),
        key: key.clone(),
        metadata: new_object::metadata(&call).await?,
        condition: condition::of_write(&call.headers)?,
        append_at: None,
        seal: call.seal()?,
        payload: Payload {
            len: Some(entry.bytes.len() as u64),
            body: Box::pin(stream::iter([Ok(BodyFrame::Data(entry.bytes.clone()))])),
            content_md5: None,
            checksum: None,
        },
    })
}

async fn write(archive: &Call<'_>, common: &HeaderMap, key: &ObjectKey, entry: &Entry) -> S3Result<()> {
    archive.pace_entry().await;
    let written = archive.shared.backend.put_object(put_of(archive, common, key, entry).await?).await;
    let written = written.map_err(|error| S3Error::from(error).element("Key", key.as_str()))?;
    archive.log_entry(key, &written);
    Ok(())
}
