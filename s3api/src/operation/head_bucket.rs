//! HeadBucket.

use crate::{
    answer::Answer,
    call::Call,
    error::S3Result,
    headers::{BUCKET_REGION, plain},
};
use ashlar_types::BucketName;
use http::HeaderName;

pub(super) const ARN: HeaderName = HeaderName::from_static("x-amz-bucket-arn");

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    // The bucket the call was authorised for may have come from a cache; its group knows whether it is still there.
    call.shared.backend.versioning(call.bucket()).await?;
    let mut answer = with_region(&call, Answer::document(Vec::new()));
    answer.headers.insert(ARN, plain(arn(call.bucket_name())));
    answer.headers.insert("x-amz-access-point-alias", plain("false"));
    Ok(answer)
}

/// Listings have it too.
pub(super) fn with_region(call: &Call<'_>, mut answer: Answer) -> Answer {
    answer.headers.insert(BUCKET_REGION, plain(call.shared.region_of(call.bucket())));
    answer
}

/// As policies name the bucket.
pub(super) fn arn(bucket: &BucketName) -> String {
    format!("arn:aws:s3:::{bucket}")
}
