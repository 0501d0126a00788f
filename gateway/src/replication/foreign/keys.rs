//! Refuses keys that another store would take for other keys.

use super::ANSWER_LEN_MAX;
use crate::{
    remotes::{Kind, Remote, path},
    replication::link::{Failure, Link},
};
use ashlar_s3api::{replication::plain::encoded, xml};
use ashlar_s3client::Error;
use ashlar_types::ObjectKey;
use bytes::Bytes;
use http::{HeaderMap, Method};

/// Refuses a key that no request may name: SeaweedFS resolves it like a path, even into another bucket.
pub(in crate::replication) fn check_dots(key: &str) -> Result<(), Failure> {
    match key.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) {
        true => Err(Failure::refused("a key with the segment . or .. can be replicated only to Ashlar")),
        false => Ok(()),
    }
}

/// Whether every store keeps the key as it is.
pub(in crate::replication) fn is_ordinary(key: &str) -> bool {
    !key.starts_with('/') && !key.contains("//") && !key.contains('\\') && check_dots(key).is_ok()
}

impl Link<'_> {
    /// The reason why the store cannot have this key. An upload that is begun and aborted shows it without touching
    /// any object.
    #[ashlar_runtime::boxed]
    pub(super) async fn key_refusal(
        &self,
        remote: &Remote,
        key: &ObjectKey,
    ) -> Result<Option<Failure>, Error> {
        if remote.kind == Kind::Minio && key.as_str().ends_with("__XLDIR__") {
            return Ok(Some(Failure::refused("MinIO would store it as a folder")));
        }
        let refusal = check_dots(key.as_str()).err();
        if refusal.is_some() || is_ordinary(key.as_str()) {
            return Ok(refusal);
        }
        let send = async |method, query: String| {
            let target = format!("{}?{query}", path(&self.destination.bucket, key));
            remote
                .client
                .retrying(method, &target, HeaderMap::new(), Bytes::new())
                .await?
                .bytes(ANSWER_LEN_MAX)
                .await
        };
        let begun = match send(Method::POST, "uploads=".into()).await {
            Err(error) if error.has_code("XMinioInvalidObjectName") => return Ok(Some(error.into())),
            begun => xml::parse(&begun?, &xml::Limits::default()).map_err(|_| Error::Malformed)?,
        };
        let upload = begun.child_text("UploadId").filter(|id| !id.is_empty()).ok_or(Error::Malformed)?;
        drop(send(Method::DELETE, format!("uploadId={}", encoded(upload))).await);
        let stored = begun.child_text("Key").unwrap_or_default();
        Ok((stored != key.as_str())
            .then(|| Failure::refused(format!("the remote would store it under the key {stored:.200}"))))
    }
}
