//! The named key of a part, a completion or an append: these use the key of what they add to, and name none.

use super::Wanted;
use crate::{
    access::{KeyId, Request},
    error::{S3Result, tells_of_keys},
    headers::has,
    shared::Shared,
    table::Operation,
};
use ashlar_types::{ObjectMetadata, Sealer};

/// The lookup costs a read of metadata, so it is made only where a policy asks for the key.
pub(super) fn is_needed(request: &Request<'_>) -> bool {
    let of_uploads = [Operation::UploadPart, Operation::UploadPartCopy, Operation::CompleteMultipartUpload];
    let inherits = of_uploads.contains(&request.operation)
        || request.operation == Operation::PutObject && has(request.headers, "x-amz-write-offset-bytes");
    let of_bucket = request.bucket.and_then(|bucket| bucket.settings.policy());
    inherits
        && (request.policies.iter().any(|policy| policy.asks_for_key_id())
            || matches!(of_bucket, Some(Ok(policy)) if policy.asks_for_key_id()))
}

pub(super) fn of(inherited: Option<&ObjectMetadata>) -> KeyId<'_> {
    let Some(metadata) = inherited else { return KeyId::OfRequest };
    KeyId::Inherited(metadata.seal.as_ref().and_then(|seal| match &seal.by {
        Sealer::Named { chosen, .. } => Some(&*chosen.id),
        Sealer::Customer { .. } | Sealer::Store { .. } => None,
    }))
}

impl Shared {
    /// Of the upload or the object that the request adds to. `None`: there is none.
    pub(super) async fn inherited_metadata(
        &self,
        request: &Request<'_>,
    ) -> S3Result<Option<Box<ObjectMetadata>>> {
        let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Ok(None) };
        if let Some(upload) = request.query.get("uploadId") {
            let Ok(upload) = upload.parse() else { return Ok(None) };
            let begun = self.begun(&bucket.info, key, upload).await?;
            // A completion that is repeated finds its upload gone, and is judged by the object that it made.
            if begun.is_some() || request.operation != Operation::CompleteMultipartUpload {
                return Ok(begun.map(|begun| Box::new(begun.metadata)));
            }
        }
        match self.look_up(&Wanted { rights: &[], bucket: &bucket.info, key, version: None }).await {
            Ok(object) => Ok(Some(Box::new(object.metadata))),
            Err(error) if tells_of_keys(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
