//! The tags of a bucket: S3 replaces the whole set, and S3 Control adds and removes single tags.

use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::tagging::{self, Tagged},
    settings::{BucketTags, Document, tagging::read_set},
    xml::XmlWriter,
};
use http::StatusCode;

const CONTROL_NAMESPACE: &str = "http://awss3control.amazonaws.com/doc/2018-08-20/";

/// PutBucketTagging.
pub(super) async fn put(mut call: Call<'_>) -> S3Result<Answer> {
    let tags = BucketTags::read(&call.xml(Digest::Optional).await?)?;
    tagging::check_new(&tags.0)?;
    store(&call, tags).await
}

/// ListTagsForResource. A bucket without tags has an empty list.
pub(super) fn list(call: &Call<'_>) -> S3Result<Answer> {
    let mut xml = XmlWriter::in_namespace("ListTagsForResourceResult", CONTROL_NAMESPACE);
    xml.open("Tags");
    for (key, value) in stored(call)?.0 {
        xml.open("Tag").element("Key", key).element("Value", value).close();
    }
    Ok(Answer::xml(xml))
}

/// TagResource. A key that exists gets the new value.
pub(super) async fn add(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let new = read_set(root.child("Tags").ok_or(ErrorCode::MalformedXML)?, Tagged::Bucket)?;
    tagging::check_new(&new)?;
    let mut tags = stored(&call)?;
    for (key, value) in new {
        tags.0.retain(|(known, _)| *known != key);
        tagging::add(&mut tags.0, key, value, Tagged::Bucket)?;
    }
    store(&call, tags).await
}

/// UntagResource. Keys that do not exist are ignored.
pub(super) async fn remove(call: Call<'_>) -> S3Result<Answer> {
    if !call.query.has("tagKeys") {
        return Err(S3Error::invalid_argument("tagKeys", "", "At least one tag key is required."));
    }
    let mut tags = stored(&call)?;
    tags.0.retain(|(key, _)| {
        !call.query.iter().any(|(name, value)| name == "tagKeys" && value == key.as_str())
    });
    store(&call, tags).await
}

fn stored(call: &Call<'_>) -> S3Result<BucketTags> {
    let tags = call.place().settings.document(BucketTags::NAME).map(BucketTags::of_text).transpose()?;
    Ok(tags.unwrap_or_default())
}

/// A bucket without a tag has no set of them.
async fn store(call: &Call<'_>, tags: BucketTags) -> S3Result<Answer> {
    call.set_document(BucketTags::NAME, (!tags.0.is_empty()).then(|| tags.to_text())).await?;
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}
