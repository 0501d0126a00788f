//! The operations, one file each, and the way from a request to the one that it means.
//!
//! A request that fits no row of the operation table is refused; it never falls through to a neighbouring operation,
//! because `DELETE /bucket?policy` must not delete the bucket.

mod route;

mod abort_multipart_upload;
mod acl;
mod bucket_document;
mod bucket_policy;
mod bucket_tags;
mod complete_multipart_upload;
mod copy_object;
mod create_bucket;
mod create_multipart_upload;
mod delete_bucket;
mod delete_object;
mod delete_objects;
mod extract;
mod fan_out;
mod get_bucket_acl;
mod get_bucket_location;
mod get_bucket_versioning;
mod get_object;
mod get_object_acl;
mod get_object_attributes;
mod get_object_tagging;
mod get_object_torrent;
mod head;
pub(crate) mod head_bucket;
mod list_buckets;
mod list_memory;
mod list_multipart_uploads;
mod list_object_versions;
mod list_objects;
mod list_objects_v2;
mod list_parts;
mod listed_metadata;
mod listen;
mod logging;
mod long_copy;
mod mfa;
mod new_object;
mod notification;
mod object_lambda;
mod object_lock;
mod page;
mod people;
mod post_object;
mod put_bucket_acl;
mod put_bucket_versioning;
mod put_object;
mod put_object_acl;
mod put_object_tagging;
mod recreated;
mod replication;
mod request;
mod restore_object;
mod upload_part;
mod upload_part_copy;
mod written;

pub(crate) use post_object::post_object;
pub(crate) use request::with_request;
pub use route::route;

use crate::{
    action::Level,
    actor::acting,
    answer::Answer,
    call::Call,
    error::{ErrorCode, S3Result},
    headers::version,
    settings::{
        BucketTags, Cors, Encryption, Lifecycle, PublicAccessBlock, RequestPayment, website::Website,
    },
    table::Operation,
};
use ashlar_types::Feature;
use bucket_document as document;
use http::{Method, StatusCode};

/// Runs a call that was let in.
pub(crate) async fn dispatch(call: Call<'_>) -> S3Result<Answer> {
    if let (Some(id), Some(bucket)) = (call.query.get("versionId"), &call.bucket) {
        version::check_own(version::parse(id), bucket.settings.has_foreign_ids())?;
    }
    let row = call.operation.row();
    if let Some(len) = list_memory::expected_len(&call) {
        return Box::pin(list_memory::charged(call, len, |call| with_request(call, run))).await;
    }
    let changes_bucket = row.level == Level::Bucket
        && (matches!(row.method, Method::PUT | Method::DELETE) || call.operation == Operation::TagResource);
    if !changes_bucket {
        return with_request(call, run).await;
    }
    let user = call.identity.user.id.clone();
    call.shared.config.tokens.iter().try_for_each(|tokens| tokens.check_audit_share(&user))?;
    Box::pin(acting(&user, with_request(call, run))).await
}

/// GetObject or HeadObject alone, for websites.
pub(crate) async fn get_object(call: Call<'_>) -> S3Result<Answer> {
    let want = if call.operation == Operation::HeadObject {
        get_object::Want::HeadersOnly
    } else {
        get_object::Want::Body
    };
    get_object::handle(call, want).await
}

async fn run(call: Call<'_>) -> S3Result<Answer> {
    match call.operation {
        Operation::ListBuckets => list_buckets::handle(call).await,
        Operation::CreateBucket => create_bucket::handle(call).await,
        Operation::HeadBucket => head_bucket::handle(call).await,
        Operation::DeleteBucket => delete_bucket::handle(call).await,
        Operation::ListObjects => list_objects::handle(call).await,
        Operation::ListObjectsV2 => list_objects_v2::handle(call).await,
        Operation::ListObjectVersions => list_object_versions::handle(call).await,
        Operation::ListMultipartUploads => list_multipart_uploads::handle(call).await,
        Operation::DeleteObjects => delete_objects::handle(call).await,

        Operation::GetBucketLocation => get_bucket_location::handle(call).await,
        Operation::GetBucketVersioning => get_bucket_versioning::handle(call).await,
        Operation::PutBucketVersioning => put_bucket_versioning::handle(call).await,
        Operation::GetBucketAcl => get_bucket_acl::handle(call).await,
        Operation::PutBucketAcl => put_bucket_acl::handle(call).await,
        Operation::GetBucketPolicy => bucket_policy::get(&call),
        Operation::PutBucketPolicy => bucket_policy::put(call).await,
        Operation::DeleteBucketPolicy => bucket_policy::delete(call).await,
        Operation::GetBucketPolicyStatus => Ok(bucket_policy::status(&call)),
        Operation::GetPublicAccessBlock => document::get::<PublicAccessBlock>(&call),
        Operation::PutPublicAccessBlock => document::put::<PublicAccessBlock>(call, StatusCode::OK).await,
        Operation::DeletePublicAccessBlock => document::delete::<PublicAccessBlock>(call).await,
        Operation::GetBucketOwnershipControls => document::get_ownership(&call),
        Operation::PutBucketOwnershipControls => document::put_ownership(call).await,
        Operation::DeleteBucketOwnershipControls => document::remove_ownership(call).await,
        Operation::GetBucketCors => document::get::<Cors>(&call),
        Operation::PutBucketCors => document::put::<Cors>(call, StatusCode::OK).await,
        Operation::DeleteBucketCors => document::delete::<Cors>(call).await,
        Operation::GetBucketTagging => document::get::<BucketTags>(&call),
        Operation::PutBucketTagging => bucket_tags::put(call).await,
        Operation::DeleteBucketTagging => document::delete::<BucketTags>(call).await,
        Operation::ListTagsForResource => bucket_tags::list(&call),
        Operation::TagResource => bucket_tags::add(call).await,
        Operation::UntagResource => bucket_tags::remove(call).await,
        Operation::GetBucketLifecycleConfiguration => document::get_lifecycle(&call),
        Operation::PutBucketLifecycleConfiguration => {
            mfa::refuse_lifecycle(&call)?;
            document::put_lifecycle(call).await
        }
        Operation::DeleteBucketLifecycle => document::delete::<Lifecycle>(call).await,
        Operation::GetBucketRequestPayment => Ok(document::get_payment(&call)),
        Operation::PutBucketRequestPayment => document::put::<RequestPayment>(call, StatusCode::OK).await,
        Operation::GetBucketEncryption => document::get_encryption(&call),
        Operation::PutBucketEncryption => document::put_encryption(call).await,
        Operation::DeleteBucketEncryption => document::delete::<Encryption>(call).await,
        Operation::GetBucketReplication => replication::get(call).await,
        Operation::PutBucketReplication => Box::pin(replication::put(call)).await,
        Operation::PutReplica => Box::pin(replication::receive(call)).await,
        Operation::GetBucketWebsite => document::get::<Website>(&call),
        Operation::PutBucketWebsite => {
            call.shared.require(Feature::Websites)?;
            document::put::<Website>(call, StatusCode::OK).await
        }
        Operation::DeleteBucketWebsite => document::delete::<Website>(call).await,
        Operation::GetObjectLockConfiguration => object_lock::get_configuration(&call),
        Operation::PutObjectLockConfiguration => object_lock::put_configuration(call).await,
        Operation::GetBucketNotificationConfiguration => notification::get(call).await,
        Operation::PutBucketNotificationConfiguration => Box::pin(notification::put(call)).await,
        Operation::ListenNotification | Operation::ListenBucketNotification => {
            Box::pin(listen::handle(call)).await
        }
        Operation::GetBucketLogging => Ok(logging::get(&call)),
        Operation::PutBucketLogging => logging::put(call).await,
        Operation::GetBucketAccelerateConfiguration => Ok(document::never_set("AccelerateConfiguration")),
        Operation::ListBucketAnalyticsConfigurations => {
            document::no_configuration(&call, "ListBucketAnalyticsConfigurationsResult")
        }
        Operation::ListBucketIntelligentTieringConfigurations => {
            document::no_configuration(&call, "ListIntelligentTieringConfigurationsResult")
        }
        Operation::ListBucketInventoryConfigurations => {
            document::no_configuration(&call, "ListInventoryConfigurationsResult")
        }
        Operation::ListBucketMetricsConfigurations => {
            document::no_configuration(&call, "ListMetricsConfigurationsResult")
        }
        Operation::DeleteBucketReplication => replication::delete(call).await,
        Operation::PutBucketAccelerateConfiguration => document::put_what_is_so(call).await,

        Operation::GetObject => get_object::handle(call, get_object::Want::Body).await,
        Operation::HeadObject => get_object::handle(call, get_object::Want::HeadersOnly).await,
        Operation::GetObjectLambda => Box::pin(object_lambda::handle(call)).await,
        Operation::PutObject if extract::is_requested(&call) => Box::pin(extract::handle(call)).await,
        Operation::PutObject => put_object::handle(call).await,
        Operation::CopyObject => copy_object::handle(call).await,
        Operation::DeleteObject => delete_object::handle(call).await,
        Operation::CreateMultipartUpload => create_multipart_upload::handle(call).await,
        Operation::UploadPart => upload_part::handle(call).await,
        Operation::UploadPartCopy => upload_part_copy::handle(call).await,
        Operation::CompleteMultipartUpload => complete_multipart_upload::handle(call).await,
        Operation::AbortMultipartUpload => abort_multipart_upload::handle(call).await,
        Operation::ListParts => list_parts::handle(call).await,
        Operation::GetObjectAttributes => get_object_attributes::handle(call).await,
        Operation::GetObjectAcl => get_object_acl::handle(call).await,
        Operation::PutObjectAcl => put_object_acl::handle(call).await,
        Operation::GetObjectTagging => get_object_tagging::handle(call).await,
        Operation::PutObjectTagging => put_object_tagging::put(call).await,
        Operation::DeleteObjectTagging => put_object_tagging::delete(call).await,
        Operation::GetObjectTorrent => get_object_torrent::handle(call).await,
        Operation::GetObjectRetention => object_lock::get_retention(call).await,
        Operation::PutObjectRetention => object_lock::put_retention(call).await,
        Operation::GetObjectLegalHold => object_lock::get_legal_hold(call).await,
        Operation::PutObjectLegalHold => object_lock::put_legal_hold(call).await,
        Operation::RestoreObject => restore_object::handle(call).await,

        // Answered before anybody is asked who he is; and from a form, which `post_object` takes.
        Operation::PreflightBucket | Operation::PreflightObject | Operation::PostObject => {
            Err(ErrorCode::MethodNotAllowed.into())
        }
    }
}
