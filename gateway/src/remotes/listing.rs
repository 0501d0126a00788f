//! Reads the versions of a bucket of a remote. An error is never taken for absence.

use super::{Remote, path};
use ashlar_hashing::{combine_crc64nvme, crc64nvme};
use ashlar_s3api::{
    http_date,
    import::object,
    replication::plain::encoded,
    xml::{self, Element},
};
use ashlar_s3client::Error;
use ashlar_types::{BucketName, ETag, LockMode, ObjectKey, Retention, Timestamp, replication::Changeable};
use bytes::Bytes;
use http::{HeaderMap, Method};
use percent_encoding::percent_decode_str;

const DOCUMENT_LEN_MAX: usize = 16 << 20;

/// A version or delete marker of any store.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Listed {
    pub key: String,
    pub version: String,
    pub is_delete_marker: bool,
    pub size: u64,
    pub etag: ETag,
    pub time: Timestamp,
    pub is_latest: bool,
    /// If the listing shows them.
    pub changeable: Option<Changeable>,
}

/// The key and the version after which a listing continues.
pub type Marker = (String, Option<String>);

impl Remote {
    #[ashlar_runtime::boxed]
    pub async fn document(&self, target: &str) -> Result<Element, Error> {
        let mut reply = self.client.retrying(Method::GET, target, HeaderMap::new(), Bytes::new()).await?;
        let limits = xml::Limits { len_bytes_max: DOCUMENT_LEN_MAX, ..xml::Limits::default() };
        xml::parse(&reply.bytes(DOCUMENT_LEN_MAX).await?, &limits).map_err(|_| Error::Malformed)
    }

    /// A page by key, the newest first, and the marker of the next. `more` are further parameters, each after a `&`.
    #[ashlar_runtime::boxed]
    pub async fn versions(
        &self,
        bucket: &str,
        (key, version): &Marker,
        limit: u32,
        more: &str,
    ) -> Result<(Vec<Listed>, Option<Marker>), Error> {
        let markers =
            parameters([("key-marker", key), ("version-id-marker", version.as_deref().unwrap_or_default())]);
        let root = self
            .document(&format!("/{bucket}?versions=&encoding-type=url&max-keys={limit}{markers}{more}"))
            .await?;
        // A store that does not know the operation may list objects instead.
        let (mut entries, next) = page(&root, |entries| next_version(&root, entries))
            .filter(|_| root.child("Contents").is_none())
            .ok_or(Error::Malformed)?;
        sort_versions(&mut entries);
        Ok((entries, next))
    }

    /// The versions of one key, the newest first, at least back to this time.
    #[ashlar_runtime::boxed]
    pub async fn versions_since(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
        since: Timestamp,
    ) -> Result<Vec<Listed>, Error> {
        let (prefix, mut marker, mut found) =
            (format!("&prefix={}", encoded(key.as_str())), Marker::default(), Vec::new());
        loop {
            let (page, next) = self
                .versions(bucket.as_str(), &marker, if found.is_empty() { 10 } else { 1000 }, &prefix)
                .await?;
            let is_end = page.iter().any(|listed| listed.key != key.as_str() || listed.time < since);
            found.extend(page.into_iter().filter(|listed| listed.key == key.as_str()));
            let Some(next) = next.filter(|next| !is_end && *next != marker) else { return Ok(found) };
            marker = next;
        }
    }

    /// The tags of a version, sorted, and with `has_locks` its lock.
    #[ashlar_runtime::boxed]
    pub async fn changeable(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
        version: &str,
        has_locks: bool,
    ) -> Result<Changeable, Error> {
        let read = async |name: &str| match self
            .document(&format!("{}?{name}=&versionId={}", path(bucket, key), encoded(version)))
            .await
        {
            Err(error)
                if [
                    "NoSuchObjectLockConfiguration",
                    "ObjectLockConfigurationNotFoundError",
                    "NoSuchObjectLegalHold",
                    "NoSuchTagSet",
                ]
                .iter()
                .any(|code| error.has_code(code)) =>
            {
                Ok(None)
            }
            found => found.map(Some),
        };
        let tags =
            read("tagging").await?.as_ref().map(object::tags).transpose().map_err(|_| Error::Malformed)?;
        let mut found = Changeable { tags: tags.unwrap_or_default(), ..Changeable::default() };
        if has_locks {
            found.retention = read("retention").await?.and_then(|root| {
                let until = http_date::parse_iso(root.child_text("RetainUntilDate")?)?;
                Some(Retention { mode: LockMode::from_name(root.child_text("Mode")?)?, until })
            });
            found.legal_hold = read("legal-hold").await?.map(|root| root.child_text("Status") == Some("ON"));
        }
        Ok(found)
    }

    /// A page of ListObjectsV2 in the store's own order. The second half of its marker is a continuation token.
    pub async fn objects(
        &self,
        bucket: &str,
        (key, token): &Marker,
        limit: u32,
        more: &str,
    ) -> Result<(Vec<Listed>, Option<Marker>), Error> {
        let markers =
            parameters([("start-after", key), ("continuation-token", token.as_deref().unwrap_or_default())]);
        let root = self
            .document(&format!("/{bucket}?list-type=2&encoding-type=url&max-keys={limit}{markers}{more}"))
            .await?;
        let token = root.child_text("NextContinuationToken").filter(|token| !token.is_empty());
        page(&root, |_| Some((String::new(), Some(token?.to_owned())))).ok_or(Error::Malformed)
    }

    /// A page of the original ListObjects, which every store has. It continues after a key, and needs no token.
    pub(crate) async fn objects_v1(
        &self,
        bucket: &str,
        (key, _): &Marker,
        limit: u32,
    ) -> Result<(Vec<Listed>, Option<Marker>), Error> {
        let marker = parameters([("marker", key)]);
        let root = self.document(&format!("/{bucket}?encoding-type=url&max-keys={limit}{marker}")).await?;
        let next = |entries: &[Listed]| match entries.last() {
            Some(last) => Some((last.key.clone(), None)),
            None => {
                Some((decoded(&root, root.child_text("NextMarker").filter(|key| !key.is_empty())?)?, None))
            }
        };
        page(&root, next).ok_or(Error::Malformed)
    }

    /// The size and the CRC-64/NVME of a version's content.
    #[ashlar_runtime::boxed]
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

/// The marker after a page of versions. Ceph 16 encodes the keys but not the marker, so the last key shows how to read it.
fn next_version(root: &Element, entries: &[Listed]) -> Option<Marker> {
    let given = root.child_text("NextKeyMarker").filter(|key| !key.is_empty())?;
    let version = root.child_text("NextVersionIdMarker").filter(|id| !id.is_empty()).map(str::to_owned);
    match (entries.iter().max_by_key(|listed| &listed.key), decoded(root, given)) {
        (None, key) => Some((key?, version)),
        (Some(last), _) if last.key == given => Some((given.to_owned(), version)),
        // MinIO appends the id of its listing to the key.
        (Some(last), Some(key)) if key == given || key.starts_with(&last.key) => Some((key, version)),
        (Some(last), _) => Some((last.key.clone(), Some(last.version.clone()))),
    }
}

/// Sorts a page by key, the newest first. Times decide only where the store's order cannot, because SeaweedFS gives a
/// version a new time when its legal hold changes.
fn sort_versions(entries: &mut [Listed]) {
    let changes =
        |entries: &[Listed]| entries.chunk_by(|a, b| a.is_delete_marker == b.is_delete_marker).count() - 1;
    // Some stores list the versions of a page apart from its delete markers.
    let may_be_apart = !entries.is_empty() && changes(entries) == 1;
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    for versions in entries.chunk_by_mut(|a, b| a.key == b.key) {
        if may_be_apart && changes(versions) > 0 || versions.iter().skip(1).any(|listed| listed.is_latest) {
            versions.sort_by_key(|listed| std::cmp::Reverse((listed.is_latest, listed.time)));
        }
    }
}

/// Those that have a value.
fn parameters<const N: usize>(pairs: [(&str, &str); N]) -> String {
    pairs
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("&{name}={}", encoded(value)))
        .collect()
}

fn decoded(root: &Element, key: &str) -> Option<String> {
    decode(root.child_text("EncodingType") == Some("url"), key)
}

fn decode(is_encoded: bool, key: &str) -> Option<String> {
    match is_encoded {
        true => percent_decode_str(&key.replace('+', " ")).decode_utf8().ok().map(String::from),
        false => Some(key.to_owned()),
    }
}

fn page(
    root: &Element,
    next: impl FnOnce(&[Listed]) -> Option<Marker>,
) -> Option<(Vec<Listed>, Option<Marker>)> {
    let is_encoded = root.child_text("EncodingType") == Some("url");
    let listed = |entry: &Element| {
        Some(Listed {
            key: decode(is_encoded, entry.child_text("Key")?)?,
            version: entry.child_text("VersionId").filter(|id| !id.is_empty()).unwrap_or("null").to_owned(),
            is_delete_marker: entry.name() == "DeleteMarker",
            size: entry.child_text("Size").map_or(Some(0), |size| size.parse().ok())?,
            etag: ETag::parse(entry.child_text("ETag").unwrap_or_default()),
            time: http_date::parse_iso(entry.child_text("LastModified")?)?,
            is_latest: entry.child_text("IsLatest") != Some("false"),
            changeable: object::listed(entry),
        })
    };
    let entries = root
        .elements()
        .iter()
        .filter(|entry| matches!(entry.name(), "Version" | "DeleteMarker" | "Contents"));
    let entries: Vec<_> = entries.map(listed).collect::<Option<_>>()?;
    let next = if root.child_text("IsTruncated")? == "true" { Some(next(&entries)?) } else { None };
    Some((entries, next))
}
