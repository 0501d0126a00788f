//! The one address of S3 Control that is answered: the tags of a bucket, `/v20180820/tags/arn:aws:s3:::bucket`.
//!
//! It becomes the bucket with a subresource of its own, so that the operation table routes and authorises it.

use super::{Resource, Target, decode, query::Query};
use crate::{
    error::{S3Error, S3Result},
    table::RESOURCE_TAGS,
};
use ashlar_types::BucketName;
use http::request::Parts;

const TAGS: &str = "/v20180820/tags/";
/// S3 itself has no operation with this header, so a bucket of that name is reached all the same.
const ACCOUNT: &str = "x-amz-account-id";

/// `None`: the request is for S3.
pub(super) fn target(parts: &Parts) -> Option<S3Result<Target>> {
    let arn = parts.uri.path().strip_prefix(TAGS).filter(|_| parts.headers.contains_key(ACCOUNT))?;
    Some(bucket(arn).and_then(|bucket| {
        let query = Query::parse(&format!("{RESOURCE_TAGS}&{}", parts.uri.query().unwrap_or_default()))?;
        Ok(Target { resource: Resource::Bucket(bucket), query })
    }))
}

fn bucket(arn: &str) -> S3Result<BucketName> {
    let arn = decode(arn)?;
    let name = arn.strip_prefix("arn:aws:s3:::").unwrap_or_default();
    BucketName::parse(name).map_err(|_| {
        S3Error::invalid_argument("resourceArn", arn, "Only buckets have tags here: arn:aws:s3:::BUCKET.")
    })
}
