//! Checks the listings of a run against the source's own count of the bucket, and names what that leaves unknown.

use super::{
    key::exception,
    source::{Listing, Source},
};
use crate::remotes::{Kind, path};
use ashlar_catalog::import::{Exception, ExceptionKind, Tally};
use ashlar_s3api::{replication::plain::encoded, xml::Element};
use ashlar_s3client::Error;
use ashlar_types::{ObjectKey, limits::PART_NUMBER_MAX};
use http::{HeaderMap, Method};
use serde::Deserialize;
use std::collections::BTreeMap;

/// MinIO reports all buckets at once, in about a KiB each.
const USAGE_LEN_MAX: usize = 16 << 20;
const MINIO_HIDES: &str = "MinIO does not list a key `a/b` while an object or delete marker `a` exists";

/// The answer of MinIO's `datausageinfo` or `accountinfo`.
#[derive(Default, Deserialize)]
struct MinioUsage {
    #[serde(rename = "bucketsUsageInfo")]
    by_name: Option<BTreeMap<String, MinioCount>>,
    #[serde(rename = "Buckets")]
    list: Option<Vec<MinioCount>>,
}

/// The result of MinIO's last background scan of a bucket.
#[derive(Default, Deserialize)]
#[serde(default)]
struct MinioCount {
    name: String,
    /// Keys, including those whose latest version is a delete marker.
    #[serde(rename = "objectsCount", alias = "objects")]
    keys: u64,
    /// Versions and delete markers that have an id.
    #[serde(rename = "versionsCount")]
    entries: u64,
    size: u64,
}

fn finding(kind: ExceptionKind, text: &str) -> Exception {
    exception(kind, "", "", &format!("listing: {text}"))
}

/// Turns any error but an outage into `None`.
fn if_known<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_outage() => Err(error),
        result => Ok(result.ok()),
    }
}

fn is_truncated(page: &Element) -> bool {
    page.child_text("IsTruncated") == Some("true")
}

impl MinioCount {
    fn check(&self, tally: &Tally) -> Exception {
        let listed = tally.source;
        let keys_max = listed.objects + listed.delete_markers;
        let unlisted = self.keys.saturating_sub(keys_max).max(self.entries.saturating_sub(listed.entries()));
        // The scan may have counted versions that are deleted now, but they must not excuse as many hidden ones.
        if unlisted > 0 {
            let text = format!(
                "the source counts at least {unlisted} more versions than it lists. {MINIO_HIDES}. \
                 If the bucket has changed lately, run the import again after MinIO's next scan"
            );
            return finding(ExceptionKind::Failed, &text);
        }
        let evidence = if self.keys >= listed.objects && self.size == listed.bytes {
            "Its last scan agrees with the listings; such keys that were written later cannot be known".into()
        } else {
            format!(
                "Whether there are such keys is unknown, because its last scan ({} keys, {} bytes) differs from \
                 the listings; run the import again after the next scan",
                self.keys, self.size
            )
        };
        finding(ExceptionKind::Note, &format!("{MINIO_HIDES}. {evidence}"))
    }
}

impl Source {
    /// Returns `None` if nothing is left unknown. `name` is the bucket's name at the source.
    pub(super) async fn check_count(&self, name: &str, tally: &Tally) -> Result<Option<Exception>, Error> {
        let unknown = match self.remote.kind {
            // Its listings and its counts come from the same tables.
            Kind::Ashlar => return Ok(None),
            Kind::Minio => match Box::pin(self.minio_count(name)).await? {
                Some(count) => return Ok(Some(count.check(tally))),
                None => format!("{MINIO_HIDES}. Whether there are such keys is unknown, because it gives no count"),
            },
            Kind::S3 if self.traits.listing == Listing::Both => {
                "SeaweedFS gives no count, and can leave out keys whose latest version is a delete marker. \
                 Whether it did is unknown"
                    .to_owned()
            }
            Kind::S3 => match self.ceph_figure("x-rgw-object-count").await? {
                Some(count) => return Box::pin(self.check_ceph_count(count, tally.source.versions)).await,
                None => "the source gives no count, so versions that both of its listings leave out cannot be known. \
                         A MinIO behind a proxy needs a remote with --kind minio"
                    .to_owned(),
            },
        };
        Ok(Some(finding(ExceptionKind::Note, &unknown)))
    }

    /// The first method needs `admin:DataUsageInfo`. The second needs no right, but does not count versions.
    async fn minio_count(&self, name: &str) -> Result<Option<MinioCount>, Error> {
        for method in ["datausageinfo", "accountinfo"] {
            let reply = self.send(Method::GET, &format!("/minio/admin/v3/{method}"), HeaderMap::new()).await;
            // A proxy may have no route for these paths. It answers the same while MinIO is down.
            if matches!(reply, Err(Error::Refused { status: http::StatusCode::BAD_GATEWAY, .. })) {
                self.server().await?;
                continue;
            }
            let Some(mut reply) = if_known(reply)? else { continue };
            let document = if_known(reply.bytes(USAGE_LEN_MAX).await)?.unwrap_or_default();
            let MinioUsage { by_name, list } = serde_json::from_slice(&document).unwrap_or_default();
            let listed = list.into_iter().flatten().find(|count| count.name == name);
            if let Some(count) = by_name.and_then(|mut all| all.remove(name)).or(listed) {
                return Ok(Some(count));
            }
        }
        Ok(None)
    }

    /// A number in a header of Ceph's HeadBucket. Newer releases send counts only with `read-stats`.
    pub(super) async fn ceph_figure(&self, header: &str) -> Result<Option<u64>, Error> {
        let reply =
            self.send(Method::HEAD, &format!("/{}?read-stats=true", self.bucket), HeaderMap::new()).await;
        Ok(if_known(reply)?.and_then(|reply| reply.header(header)?.parse().ok()))
    }

    /// Ceph counts versions and the parts of unfinished uploads, but no delete markers.
    async fn check_ceph_count(&self, count: u64, listed: u64) -> Result<Option<Exception>, Error> {
        let counts = format!("the source counts {count} versions and parts, and lists {listed} versions");
        let parts = if count > listed { if_known(self.unfinished_parts().await)?.flatten() } else { Some(0) };
        let (kind, text) = match parts {
            Some(parts) if count == listed + parts => return Ok(None),
            Some(parts) if count > listed + parts => (
                ExceptionKind::Failed,
                format!(
                    "{counts} and {parts} parts. Run the import again while nobody writes; if the difference stays, \
                     examine the bucket with `radosgw-admin bucket check`"
                ),
            ),
            Some(_) => {
                (ExceptionKind::Note, format!("{counts}; that count is too low to confirm the listings"))
            }
            None => (
                ExceptionKind::Failed,
                format!("{counts}. Its unfinished uploads cannot be listed, or are over 1,000; abort them"),
            ),
        };
        Ok(Some(finding(kind, &text)))
    }

    /// Returns `None` if there is more than a page of uploads.
    async fn unfinished_parts(&self) -> Result<Option<u64>, Error> {
        let (uploads, mut all) = (self.remote.document(&format!("/{}?uploads=", self.bucket)).await?, 0);
        if is_truncated(&uploads) {
            return Ok(None);
        }
        for upload in uploads.elements() {
            let (Some(key), Some(id)) = (upload.child_text("Key"), upload.child_text("UploadId")) else {
                continue;
            };
            let path = path(&self.bucket, &ObjectKey::parse(key).map_err(|_| Error::Malformed)?);
            let mut marker = Some(0);
            while let Some(after) = marker {
                let target = format!("{path}?uploadId={}&part-number-marker={after}", encoded(id));
                let page = self.remote.document(&target).await?;
                all += page.children("Part").count() as u64;
                let next = page.child_text("NextPartNumberMarker").and_then(|next| next.parse().ok());
                marker =
                    next.filter(|next| is_truncated(&page) && (after + 1..PART_NUMBER_MAX).contains(next));
            }
        }
        Ok(Some(all))
    }
}
