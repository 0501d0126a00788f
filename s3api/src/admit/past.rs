//! From an alias to the bucket and the moment that it names.
//!
//! Invariants:
//!  - only the operations of [`READS`] get a bucket for an alias;
//!  - the moment is looked up only for a sender who may read the past, so that others learn nothing about it.

use crate::{
    access::{Bucket, Request, Right, View},
    error::{ErrorCode, S3Error, S3Result},
    incoming::Incoming,
    shared::Shared,
    table::Operation::{self, *},
};
use ashlar_runtime::request::{Wait, timer};
use ashlar_types::{Feature, ObjectError, history::Alias, service::BucketInfo};
use http::{HeaderValue, header};
use std::sync::Arc;

const READS: [Operation; 15] = [
    HeadBucket,
    PreflightBucket,
    GetBucketLocation,
    GetBucketVersioning,
    GetObjectLockConfiguration,
    ListObjects,
    ListObjectsV2,
    ListObjectVersions,
    GetObject,
    HeadObject,
    GetObjectAcl,
    GetObjectAttributes,
    GetObjectTagging,
    GetObjectRetention,
    GetObjectLegalHold,
];

impl Shared {
    /// The real bucket with its present settings. Objects may be read only from the result of [`Self::open_past`].
    pub(crate) async fn place_of_alias(&self, alias: &Alias, operation: Operation) -> S3Result<Bucket> {
        let error = |code, message: String| {
            S3Error::new(code).message(message).element("BucketName", alias.to_string())
        };
        if operation == CreateBucket {
            let why = "Names that end in -s3alias are reserved for reading the past of buckets.";
            return Err(error(ErrorCode::InvalidBucketName, why.to_owned()));
        }
        self.require(Feature::History)
            .map_err(|missing| error(ErrorCode::InvalidBucketName, missing.to_string()))?;
        if !READS.contains(&operation) {
            let why = format!(
                "This name is a read-only view of a bucket's past. {} needs the bucket's own name.",
                operation.name()
            );
            return Err(error(ErrorCode::MethodNotAllowed, why)
                .header(header::ALLOW, HeaderValue::from_static("GET, HEAD")));
        }
        let _timer = timer(Wait::Metadata);
        let found = self.backend.aliased_bucket(&alias.bucket).await;
        if matches!(found, Err(ObjectError::NoSuchBucket)) {
            let why = format!(
                "There is no bucket {}. While a deleted bucket has history, its alias is sthree-ID-MOMENT-s3alias.",
                alias.bucket
            );
            return Err(error(ErrorCode::InvalidMoment, why));
        }
        let found = found?;
        let settings = self.settings.get(&*self.backend, &found.info).await?;
        let view = if found.is_deleted { View::Deleted } else { View::Past };
        Ok(Bucket { info: Arc::new(found.info), settings, view })
    }

    /// The request's bucket at the alias's moment. A decision that depends on the object is left to the caller.
    ///
    /// Looking up a moment can cost a commit, so the request first waits for the limits of its tenant and of `charged`.
    pub(super) async fn open_past(
        &self,
        request: &Request<'_>,
        alias: &Alias,
        body: &Incoming,
        charged: Option<&Bucket>,
    ) -> S3Result<Bucket> {
        let bucket = request.bucket.expect("the bucket of an alias is looked up first");
        request.permit(&request.rights().collect::<Vec<Right>>(), None)?;
        self.enter(body, charged, request.identity).await?;
        let _timer = timer(Wait::Metadata);
        let past = self.backend.resolve_moment(&bucket.info, alias.moment.clone()).await;
        let past = past.map_err(|error| S3Error::from(error).element("BucketName", alias.to_string()))?;
        let info = Arc::new(BucketInfo { past: Some(past), ..BucketInfo::clone(&bucket.info) });
        Ok(Bucket { info, ..bucket.clone() })
    }
}
