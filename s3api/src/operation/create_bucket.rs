//! CreateBucket.

use super::{acl, head_bucket, recreated};
use crate::{
    access::RequestTags,
    acl::{Owners, to_text},
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::{
        lock, plain,
        tagging::{Tagged, check_new},
        text,
    },
    settings::{
        self, BucketTags, Document, ObjectLock, Ownership, of_store::StoreSetting, public_access_block,
        tagging, with_acls,
    },
    xml::Element,
};
use ashlar_types::{Feature, ObjectError, Versioning, service::CreateBucket};
use http::{StatusCode, header};
use std::collections::BTreeMap;

/// No region of any provider has a longer name.
const LOCATION_LEN_MAX: usize = 64;

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let document = call.optional_xml(Digest::Optional).await?;
    let location = document
        .as_ref()
        .and_then(|root| root.child("LocationConstraint"))
        .map_or("", |location| location.trimmed());
    if location.len() > LOCATION_LEN_MAX {
        return Err(
            S3Error::new(ErrorCode::InvalidLocationConstraint).element("LocationConstraint", location)
        );
    }
    let name = call.bucket_name();
    if name.is_directory()
        && let Err(missing) = call.shared.require(Feature::DirectoryBuckets)
    {
        return Err(S3Error::new(ErrorCode::InvalidBucketName)
            .message(missing.to_string())
            .element("BucketName", name.as_str()));
    }
    let mut documents = documents(&call).await?;
    let tags = tags(&call, document.as_ref())?;
    documents.extend(tags.map(|tags| (BucketTags::NAME.to_owned(), tags)));
    let is_locked = lock::of_bucket(&call.headers)?;
    if is_locked {
        call.shared.backend.check_locks()?;
        documents.insert(ObjectLock::NAME.to_owned(), ObjectLock::default().to_text());
    }
    let mut kept = BTreeMap::from_iter(gets_acls(&call).then(with_acls));
    kept.extend(documents.clone());
    kept.extend(call.shared.backend.blocks_new_buckets().then(public_access_block));
    let create = CreateBucket {
        name: name.clone(),
        owner: call.identity.user.id.clone(),
        location: location.to_owned(),
        documents: kept,
    };
    let named = |error: S3Error| error.element("BucketName", name.as_str());
    let backend = &call.shared.backend;
    // Scripts use the exit code of `mc mb` to find out whether the bucket is new.
    let before = if call.is_from_minio_client() { backend.bucket(name).await.ok() } else { None };
    let bucket = match backend.create_bucket(create).await {
        Err(ObjectError::BucketAlreadyExists)
            if backend.lists_usable_buckets() && call.request(RequestTags::InHeaders).can_use(name) =>
        {
            backend.bucket(name).await
        }
        created => created,
    };
    let bucket = bucket.map_err(|error| named(error.into()))?;
    recreated::check(&call, &bucket, location, &documents).await.map_err(named)?;
    // After a try that ended here, the next one does it.
    if is_locked && bucket.owner == call.identity.user.id {
        call.shared.backend.set_versioning(&bucket, Versioning::Enabled).await?;
    }
    if before.is_some_and(|before| before.id == bucket.id) {
        return Err(named(S3Error::new(ErrorCode::BucketAlreadyOwnedByYou)));
    }
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::LOCATION, plain(format!("/{name}")));
    answer.headers.insert(head_bucket::ARN, plain(head_bucket::arn(name)));
    Ok(answer)
}

fn gets_acls(call: &Call<'_>) -> bool {
    call.shared.backend.store_setting(StoreSetting::NewBucketAcls).is_some()
}

/// The tags that the document sets, as they are kept. The right to set them is asked for only now that they are known.
fn tags(call: &Call<'_>, document: Option<&Element>) -> S3Result<Option<String>> {
    let Some(set) = document.and_then(|root| root.child("Tags")) else { return Ok(None) };
    let tags = tagging::read_set(set, Tagged::Bucket)?;
    check_new(&tags)?;
    if tags.is_empty() {
        return Ok(None);
    }
    call.request(RequestTags::Are(&tags)).permit_to_create(call.bucket_name())?;
    Ok(Some(BucketTags(tags).to_text()))
}

/// What the headers set from the beginning.
async fn documents(call: &Call<'_>) -> S3Result<BTreeMap<String, String>> {
    let mut documents = BTreeMap::new();
    let ownership = match text(&call.headers, "x-amz-object-ownership")? {
        None if gets_acls(call) => Ownership::ObjectWriter,
        None => call.shared.config.ownership,
        Some(name) => {
            let ownership = Ownership::from_name(name).ok_or_else(|| {
                S3Error::invalid_argument(
                    "x-amz-object-ownership",
                    name,
                    "Invalid x-amz-object-ownership header",
                )
            })?;
            documents.insert(Ownership::NAME.to_owned(), ownership.to_text());
            ownership
        }
    };
    let owner = &call.identity.user.id;
    let acl = acl::of_headers(call, Owners { resource: owner, bucket: owner }).await?;
    if let Some(text) = acl.as_ref().and_then(to_text) {
        if ownership == Ownership::BucketOwnerEnforced {
            return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
        }
        documents.insert(settings::ACL.to_owned(), text);
    }
    Ok(documents)
}
