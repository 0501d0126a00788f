//! Parts, completions and appends inherit the choices of the request that began their object, and are judged by them.
//!
//! An upload stores the effect of that request, not its headers. Different headers can have the same effect: encryption
//! that is requested, or that the bucket applies by default. So a request is allowed if it is with any of them.

use super::Wanted;
use crate::{
    access::{Begun, Bucket, Origin, Permit, Request, RequestTags},
    acl::{self, Owners},
    error::{S3Result, denied, tells_of_keys},
    headers::{encryption, has, lock},
    shared::Shared,
    table::Operation,
};
use ashlar_types::{ObjectMetadata, SealWith, Sealer, Timestamp};
use http::{HeaderMap, HeaderValue};

/// The lookup costs a read of metadata, so it is made only where a policy asks for one of these choices.
pub(super) fn is_needed(request: &Request<'_>) -> bool {
    let of_uploads = [Operation::UploadPart, Operation::UploadPartCopy, Operation::CompleteMultipartUpload];
    let inherits = of_uploads.contains(&request.operation)
        || request.operation == Operation::PutObject && has(request.headers, "x-amz-write-offset-bytes");
    let of_bucket = request.bucket.and_then(|bucket| bucket.settings.policy());
    inherits
        && (request.policies.iter().chain(request.limits).any(|policy| policy.asks_about_new_object())
            || matches!(of_bucket, Some(Ok(policy)) if policy.asks_about_new_object()))
}

impl Shared {
    pub(super) async fn permit_inherited(&self, request: &Request<'_>) -> S3Result<Permit> {
        let operation = request.operation;
        let (Some(bucket), Some((metadata, at))) = (request.bucket, self.inherited(request).await?) else {
            return self.permit(operation, request, None).await;
        };
        let key_id = metadata.seal.as_ref().and_then(|seal| match &seal.by {
            Sealer::Named { chosen, .. } => Some(&*chosen.id),
            Sealer::Customer { .. } | Sealer::Store { .. } => None,
        });
        if operation == Operation::PutObject {
            return self
                .permit(operation, &Request { origin: Origin::Appended(key_id), ..*request }, None)
                .await;
        }
        let mut permit = Err(denied());
        for headers in possible_headers(&metadata, bucket, self.backend.encrypts_by_default()) {
            let begun = Begun { headers, key_id: key_id.map(str::to_owned), at };
            let tags = RequestTags::Are(&metadata.tags);
            permit = self
                .permit(operation, &Request { origin: Origin::Upload(&begun), tags, ..*request }, None)
                .await;
            if permit.is_ok() {
                break;
            }
        }
        permit
    }

    /// The metadata and start time of the upload or object that the request adds to. `None`: there is none.
    async fn inherited(&self, request: &Request<'_>) -> S3Result<Option<(ObjectMetadata, Timestamp)>> {
        let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Ok(None) };
        if let Some(upload) = request.query.get("uploadId") {
            let Ok(upload) = upload.parse() else { return Ok(None) };
            let begun = self.begun(&bucket.info, key, upload).await?;
            // A completion that is repeated finds its upload gone, and is judged by the object that it made.
            if begun.is_some() || request.operation != Operation::CompleteMultipartUpload {
                return Ok(begun.map(|begun| (begun.metadata, begun.initiated)));
            }
        }
        match self.look_up(&Wanted { rights: &[], bucket: &bucket.info, key, version: None }).await {
            Ok(object) => Ok(Some((object.metadata, object.last_modified))),
            Err(error) if tells_of_keys(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// The sets of headers with which CreateMultipartUpload stores this metadata. There are at most a few dozen.
fn possible_headers(metadata: &ObjectMetadata, bucket: &Bucket, encrypts_by_default: bool) -> Vec<HeaderMap> {
    let header = |name: &'static str, value: Option<&str>| {
        let mut headers = HeaderMap::new();
        if let Some(Ok(value)) = value.map(str::as_bytes).map(HeaderValue::from_bytes) {
            headers.insert(name, value);
        }
        headers
    };
    let or_absent = |headers, is_default: bool| {
        [Some(headers), is_default.then(HeaderMap::new)].into_iter().flatten().collect()
    };

    let mut fixed = header("x-amz-website-redirect-location", metadata.headers.website_redirect.as_deref());
    if let Some(retention) = metadata.lock.retention {
        lock::show_retention(retention, &mut fixed);
    }
    if let Some(on) = metadata.lock.legal_hold {
        lock::show_hold(on, &mut fixed);
    }
    let mut encrypted = HeaderMap::new();
    encryption::show(metadata, &mut encrypted);
    let is_default_encryption =
        match (metadata.seal.as_ref().map(|seal| &seal.by), bucket.settings.encryption()) {
            (Some(Sealer::Store { .. }), None) => encrypts_by_default,
            (Some(Sealer::Store { .. }), Some(SealWith::Store))
            | (Some(Sealer::Named { .. }), Some(SealWith::Named(_))) => true,
            _ => false,
        };
    let class = metadata.storage_class.as_deref().unwrap_or("STANDARD");
    let choices: [Vec<HeaderMap>; 3] = [
        or_absent(encrypted, is_default_encryption),
        or_absent(header("x-amz-storage-class", Some(class)), class == "STANDARD"),
        acl::possible_headers(
            &metadata.acl,
            Owners { resource: &metadata.owner, bucket: &bucket.info.owner },
        ),
    ];
    choices.iter().fold(vec![fixed], |sets, choice| {
        let joined = |set: &HeaderMap, more: &HeaderMap| {
            set.iter().chain(more).map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        sets.iter().flat_map(|set| choice.iter().map(move |more| joined(set, more))).collect()
    })
}
