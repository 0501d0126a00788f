//! A version as the responses of another store describe it.

use crate::{
    error::S3Result,
    headers::{lock, metadata, tagging, text, version},
    xml::Element,
};
use ashlar_types::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ObjectChecksum, ObjectMetadata, VersionId,
    replication::Changeable,
};
use http::HeaderMap;

/// `None`: the id cannot be kept.
pub fn version_id(id: &str) -> Option<VersionId> {
    version::parse(id).filter(|parsed| parsed.to_string() == id)
}

/// From a GET or HEAD, without the tags. An unknown storage class, such as a tier of MinIO, becomes STANDARD.
pub fn metadata(headers: &HeaderMap, owner: &str) -> S3Result<ObjectMetadata> {
    let mut headers = headers.clone();
    headers.remove("x-amz-tagging");
    if metadata::storage_class(&headers).is_err() {
        headers.remove("x-amz-storage-class");
    }
    // MinIO leaves empty values where a retention was removed.
    for name in [lock::MODE, lock::UNTIL, lock::HOLD] {
        if headers.get(name).is_some_and(|value| value.is_empty()) {
            headers.remove(name);
        }
    }
    Ok(ObjectMetadata {
        lock: lock::of_object(&headers)?,
        ..metadata::parse(&headers, metadata::Text::InWords, owner)?
    })
}

/// `None` also if it is unclear whether the value covers the bytes or the parts' checksums.
pub fn checksum(headers: &HeaderMap, is_multipart: bool) -> Option<ObjectChecksum> {
    let value = |name| text(headers, name).ok().flatten();
    let (algorithm, found) = ChecksumAlgorithm::ALL
        .into_iter()
        .find_map(|algorithm| Some((algorithm, value(algorithm.header())?)))?;
    let (found, kind, parts) = match found.split_once('-') {
        Some((found, parts)) => (found, ChecksumKind::Composite, Some(parts.parse().ok()?)),
        None if !is_multipart || value("x-amz-checksum-type") == Some("FULL_OBJECT") => {
            (found, ChecksumKind::FullObject, None)
        }
        None => return None,
    };
    Some(ObjectChecksum { checksum: Checksum::from_base64(algorithm, found)?, kind, parts })
}

/// From GetObjectTagging, sorted.
pub fn tags(root: &Element) -> S3Result<Vec<(String, String)>> {
    let mut tags = crate::settings::tagging::read(root, tagging::Tagged::Object)?;
    tags.sort();
    Ok(tags)
}

/// The tags and the lock in an entry of MinIO's listing with `metadata=true`.
pub fn listed(entry: &Element) -> Option<Changeable> {
    let mut headers = HeaderMap::new();
    for field in entry.child("UserMetadata")?.elements() {
        if let Some(name) = [lock::MODE, lock::UNTIL, lock::HOLD]
            .into_iter()
            .find(|name| name.eq_ignore_ascii_case(field.name()))
        {
            headers.insert(name, field.text().parse().ok()?);
        }
    }
    let lock = lock::of_object(&headers).ok()?;
    let mut tags = entry.child_text("UserTags").map_or(Ok(Vec::new()), tagging::parse).ok()?;
    tags.sort();
    Some(Changeable { tags, retention: lock.retention, legal_hold: lock.legal_hold, ..Changeable::default() })
}
