//! Reads the versions of a bucket of a remote. An error is never taken for absence.

use super::{Remote, path};
use ashlar_hashing::{combine_crc64nvme, crc64nvme};
use ashlar_s3api::{
    http_date,
    replication::plain::encoded,
    xml::{self, Element},
};
use ashlar_s3client::Error;
use ashlar_types::{BucketName, ETag, ObjectKey, Timestamp};
use bytes::Bytes;
use http::{HeaderMap, Method};
use percent_encoding::percent_decode_str;

const DOCUMENT_LEN_MAX: usize = 16 << 20;

/// A version or delete marker of any store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub key: String,
    pub version: String,
    pub is_delete_marker: bool,
    pub size: u64,
    pub etag: ETag,
    pub time: Timestamp,
}

/// The key and the version after which a listing continues.
pub type Marker = (String, Option<String>);

impl Remote {
    pub async fn document(&self, target: &str) -> Result<Element, Error> {
        let mut reply = self.client.retrying(Method::GET, target, HeaderMap::new(), Bytes::new()).await?;
        let limits = xml::Limits { len_bytes_max: DOCUMENT_LEN_MAX, ..xml::Limits::default() };
        xml::parse(&reply.bytes(DOCUMENT_LEN_MAX).await?, &limits).map_err(|_| Error::Malformed)
    }

    /// A page by key, the newest first, and the marker of the next.
    pub async fn versions(
        &self,
        bucket: &BucketName,
        (key, version): &Marker,
        limit: u32,
    ) -> Result<(Vec<Listed>, Option<Marker>), Error> {
        let mut target = format!("/{bucket}?versions=&encoding-type=url&max-keys={limit}");
        for (name, marker) in [("key", key.as_str()), ("version-id", version.as_deref().unwrap_or_default())]
        {
            if !marker.is_empty() {
                target += &format!("&{name}-marker={}", encoded(marker));
            }
        }
        page(&self.document(&target).await?).ok_or(Error::Malformed)
    }

    /// The size and the CRC-64/NVME of a version's content.
    pub async fn digest(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
        version: &str,
    ) -> Result<(u64, u64), Error> {
        let target = format!("{}?versionId={}", path(bucket, key), encoded(version));
        let mut reply = self.client.retrying(Method::GET, &target, HeaderMap::new(), Bytes::new()).await?;
        let mut digest = (0, 0);
        while let Some(bytes) = reply.next().await? {
            digest = extended(digest, &bytes);
        }
        Ok(digest)
    }
}

pub(crate) fn extended((size, crc64): (u64, u64), bytes: &[u8]) -> (u64, u64) {
    (size + bytes.len() as u64, combine_crc64nvme(crc64, crc64nvme(bytes), bytes.len() as u64))
}

fn page(root: &Element) -> Option<(Vec<Listed>, Option<Marker>)> {
    let is_encoded = root.child_text("EncodingType") == Some("url");
    let key = |text: &str| match is_encoded {
        true => percent_decode_str(&text.replace('+', " ")).decode_utf8().ok().map(String::from),
        false => Some(text.to_owned()),
    };
    let listed = |entry: &Element| {
        Some(Listed {
            key: key(entry.child_text("Key")?)?,
            version: entry.child_text("VersionId").filter(|id| !id.is_empty()).unwrap_or("null").to_owned(),
            is_delete_marker: entry.name() == "DeleteMarker",
            size: entry.child_text("Size").map_or(Some(0), |size| size.parse().ok())?,
            etag: ETag::parse(entry.child_text("ETag").unwrap_or_default()),
            time: http_date::parse_iso(entry.child_text("LastModified")?)?,
        })
    };
    let entries = root.elements().iter().filter(|entry| matches!(entry.name(), "Version" | "DeleteMarker"));
    let mut entries: Vec<Listed> = entries.map(listed).collect::<Option<_>>()?;
    // Some stores list all versions of a page before its delete markers.
    entries.sort_by(|a, b| a.key.cmp(&b.key).then(b.time.cmp(&a.time)));
    if root.child_text("IsTruncated")? != "true" {
        return Some((entries, None));
    }
    let version = root.child_text("NextVersionIdMarker").filter(|id| !id.is_empty()).map(str::to_owned);
    Some((entries, Some((key(root.child_text("NextKeyMarker").filter(|key| !key.is_empty())?)?, version))))
}
