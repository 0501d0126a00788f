//! The settings of another store's bucket, as the documents that a bucket keeps here.
//!
//! They pass the checks of a client's request, so an element that Ashlar does not know is an error and never dropped.

use crate::{
    documents,
    error::{ErrorCode, S3Error, S3Result},
    policy::{Policy, PolicyOf, minio},
    settings::{
        BucketTags, Cors, Document, Encryption, Lifecycle, ObjectLock, Ownership, PublicAccessBlock,
        RequestPayment,
        lifecycle::{Parts, expiry::parted},
        website::Website,
    },
    table::Operation,
    xml::{self, Element},
};
use ashlar_types::SealWith;

pub const ENCRYPTION: &str = Encryption::NAME;
pub const LIFECYCLE: &str = Lifecycle::NAME;
pub const OBJECT_LOCK: &str = ObjectLock::NAME;
pub const POLICY: &str = crate::settings::POLICY;
pub const PUBLIC_ACCESS: &str = PublicAccessBlock::NAME;

/// The subresources that are imported, in their order.
pub const IMPORTED: [&str; 10] = [
    ENCRYPTION,
    OBJECT_LOCK,
    PUBLIC_ACCESS,
    Ownership::NAME,
    POLICY,
    Cors::NAME,
    BucketTags::NAME,
    Website::NAME,
    RequestPayment::NAME,
    LIFECYCLE,
];

/// `None`: nothing is set. Some stores answer a subresource that they do not know with a listing.
pub fn content(document: &[u8]) -> S3Result<Option<Element>> {
    fn has_text(element: &Element) -> bool {
        !element.trimmed().is_empty() || element.elements().iter().any(has_text)
    }
    if document.trim_ascii().is_empty() {
        return Ok(None);
    }
    let root = xml::parse(document, &xml::Limits::default())?;
    Ok((root.name() != "ListBucketResult" && has_text(&root)).then_some(root))
}

/// One of [`IMPORTED`], for the bucket with this name. Lifecycle rules are not in force in this form.
pub fn stored(name: &str, document: &[u8], bucket: &str) -> S3Result<Option<String>> {
    fn read<D: Document>(operation: Operation, document: &[u8]) -> S3Result<Option<String>> {
        Ok(Some(D::read(&documents::of(operation).read(document)?)?.to_text()))
    }
    match name {
        POLICY if document.trim_ascii_start().starts_with(b"{") => {
            let (text, _) =
                minio::normalise(String::from_utf8_lossy(document).into_owned(), PolicyOf::Bucket(bucket));
            let refused = |error: crate::policy::PolicyError| {
                S3Error::new(ErrorCode::MalformedPolicy).message(error.to_string())
            };
            Policy::review(&text, PolicyOf::Bucket(bucket)).map_err(refused)?;
            Ok(Some(text))
        }
        _ if content(document)?.is_none() => Ok(None),
        ENCRYPTION => read::<Encryption>(Operation::PutBucketEncryption, document),
        OBJECT_LOCK => read::<ObjectLock>(Operation::PutObjectLockConfiguration, document),
        PUBLIC_ACCESS => read::<PublicAccessBlock>(Operation::PutPublicAccessBlock, document),
        Ownership::NAME => read::<Ownership>(Operation::PutBucketOwnershipControls, document),
        Cors::NAME => read::<Cors>(Operation::PutBucketCors, document),
        BucketTags::NAME => read::<BucketTags>(Operation::PutBucketTagging, document),
        Website::NAME => read::<Website>(Operation::PutBucketWebsite, document),
        RequestPayment::NAME => Ok(read::<RequestPayment>(Operation::PutBucketRequestPayment, document)?
            .filter(|text| *text != RequestPayment::default().to_text())),
        LIFECYCLE => {
            let root = documents::of(Operation::PutBucketLifecycleConfiguration).read(document)?;
            let lacks_days = |rule: &&Element| {
                rule.child("NoncurrentVersionExpiration")
                    .is_some_and(|action| action.child("NoncurrentDays").is_none())
            };
            if let Some(rule) = root.children("Rule").find(lacks_days) {
                let id = rule.child_text("ID").unwrap_or_default();
                return Err(S3Error::new(ErrorCode::MalformedXML).message(format!(
                    "the rule {id} expires old versions without NoncurrentDays, which S3 requires"
                )));
            }
            Ok(Some(Lifecycle::read_new(&root, Parts::Anywhere)?.to_text()))
        }
        _ => Err(ErrorCode::MalformedPolicy.into()),
    }
}

/// The same for documents that mean the same. MinIO returns the lists of a policy in a random order.
pub fn canonical(name: &str, document: &str) -> String {
    match name {
        LIFECYCLE => parted(document).0.to_owned(),
        POLICY => serde_json::from_str(document)
            .map_or_else(|_| document.to_owned(), |policy| sorted(policy).to_string()),
        _ => document.to_owned(),
    }
}

/// With all lists and fields sorted.
fn sorted(value: serde_json::Value) -> serde_json::Value {
    use serde_json::Value;
    match value {
        Value::Array(list) => {
            let mut list: Vec<_> = list.into_iter().map(sorted).collect();
            list.sort_by_cached_key(Value::to_string);
            Value::Array(list)
        }
        Value::Object(mut fields) => {
            fields.sort_keys();
            Value::Object(fields.into_iter().map(|(name, value)| (name, sorted(value))).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

/// Object lock without a default retention.
pub fn plain_lock() -> String {
    ObjectLock::default().to_text()
}

pub fn default_encryption(document: &str) -> Option<SealWith> {
    Encryption::of_text(document).ok()?.default
}

pub fn blocks_public_policy(document: &str) -> bool {
    PublicAccessBlock::of_text(document).map_or(true, |block| block.block_public_policy)
}
