//! CopyObject.

use super::{
    long_copy::{self, Progress},
    new_object, object_lock, page, written,
};
use crate::{
    admit::Wanted,
    answer::Answer,
    call::{Call, Source},
    error::{ErrorCode, S3Error, S3Result, denied, tells_of_keys},
    headers::{checksum, condition, encryption, has, metadata, plain, text, version},
    http_date,
    xml::XmlWriter,
};
use ashlar_types::{
    EtagCondition, ObjectError, ObjectMetadata, Sealer, VersionId, VersionInfo,
    service::{Copied, CopyObject, CopySource, GetObject, Selection},
};
use http::{HeaderMap, HeaderName};
use std::sync::Arc;

const SOURCE_VERSION_ID: HeaderName = HeaderName::from_static("x-amz-copy-source-version-id");

/// Whether metadata or tags come from the source or from the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Directive {
    Copy,
    Replace,
}

impl Directive {
    fn parse(call: &Call<'_>, header: &'static str) -> S3Result<Self> {
        match text(&call.headers, header)? {
            None | Some("COPY") => Ok(Self::Copy),
            Some("REPLACE") => Ok(Self::Replace),
            Some(other) => Err(S3Error::invalid_argument(header, other, format!("Unknown {header}."))),
        }
    }
}

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let Source { mut source, is_hidden, .. } = call.take_source();
    let seal = call.seal()?;
    let (owner, acl) = new_object::owner_and_acl(&call).await?;
    let lock = object_lock::of_new_object(&call)?;
    let given = ObjectMetadata {
        acl: acl.clone(),
        lock,
        ..metadata::parse(&call.headers, metadata::Text::InWords, &owner)?
    };
    let replace_metadata = new_metadata(&call, given, &mut source, is_hidden).await?;
    let copy = CopyObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        replace_metadata,
        owner,
        acl,
        lock,
        condition: condition::of_write(&call.headers)?,
        checksum: checksum::algorithm(&call.headers)?,
        source,
        seal: seal.clone(),
    };
    // With `If-Match` either key can be the missing one.
    let expects_target = copy.condition.if_match.is_some() && exists(&call, &copy.source).await;
    // Such a copy shares the bytes of its source.
    let changes_only_metadata = is_onto_itself(&call, &copy.source)
        && !has(&call.headers, encryption::METHOD)
        && !has(&call.headers, "x-amz-storage-class")
        && call.customer_key.is_none();
    let len = if changes_only_metadata { 0 } else { long_copy::charged_len(&call, &copy.source, None).await };
    let (backend, named_version) = (Arc::clone(&call.shared.backend), copy.source.version);
    let copying = async move {
        let (source_key, target_key) = (copy.source.key.clone(), copy.key.clone());
        let refuse = |error: ObjectError| {
            let is_of_target = error == ObjectError::ConditionalConflict
                || expects_target && matches!(error, ObjectError::NoSuchKey { .. });
            source_refusal(error, is_hidden)
                .element("Key", if is_of_target { &target_key } else { &source_key }.as_str())
        };
        backend.copy_object(copy).await.map_err(refuse)
    };
    let copied = match long_copy::wait(&call, len, copying, document).await? {
        Progress::Done(copied) => copied,
        Progress::GoesOn(mut answer) => {
            encryption::show_written(&seal, &mut answer.headers);
            show_source_version(named_version, &mut answer.headers);
            return Ok(answer);
        }
    };
    let mut answer = Answer::xml(document(&copied));
    version::show(copied.written.version_id, &mut answer.headers);
    written::show_stored_expiration(&call, &copied.written, &mut answer.headers).await;
    encryption::show_written(&seal, &mut answer.headers);
    show_source_version(copied.source_version_id, &mut answer.headers);
    Ok(answer)
}

pub(super) fn show_source_version(version: Option<VersionId>, out: &mut HeaderMap) {
    if let Some(id) = version {
        out.insert(SOURCE_VERSION_ID, plain(id.to_string()));
    }
}

fn is_onto_itself(call: &Call<'_>, source: &CopySource) -> bool {
    source.bucket.id == call.bucket().id && source.key == *call.key() && source.bucket.past.is_none()
}

async fn exists(call: &Call<'_>, source: &CopySource) -> bool {
    let CopySource { bucket, key, version, .. } = source;
    call.shared.look_up(&Wanted { rights: &[], bucket, key, version: *version }).await.is_ok()
}

fn document(copied: &Copied) -> XmlWriter {
    let mut xml = XmlWriter::new("CopyObjectResult");
    xml.element("LastModified", http_date::format_iso_seconds(copied.written.last_modified));
    page::etag(&mut xml, &copied.written.etag);
    page::checksum(&mut xml, copied.written.checksum.as_ref());
    xml
}

/// The metadata of the copy where it is not simply the source's. If some of it is, the source is read first and
/// then pinned, so that bytes and metadata are of one version.
async fn new_metadata(
    call: &Call<'_>,
    given: ObjectMetadata,
    source: &mut CopySource,
    is_hidden: bool,
) -> S3Result<Option<ObjectMetadata>> {
    let directive = Directive::parse(call, "x-amz-metadata-directive")?;
    let tagging = Directive::parse(call, "x-amz-tagging-directive")?;
    let changes_class = has(&call.headers, "x-amz-storage-class");
    let redirects = given.headers.website_redirect.is_some();
    if (directive, tagging, changes_class || redirects) == (Directive::Copy, Directive::Copy, false) {
        let onto_itself = source.version.is_none() && is_onto_itself(call, source);
        return if onto_itself && !changes_encryption(call, source, is_hidden).await? {
            Err(S3Error::new(ErrorCode::InvalidRequest).message(
                "This copy request is illegal because it is trying to copy an object to itself without changing the \
                 object's metadata, storage class, website redirect location or encryption attributes.",
            ))
        } else {
            Ok(None)
        };
    }
    if (directive, tagging) == (Directive::Replace, Directive::Replace) {
        return Ok(Some(given));
    }
    let kept = pin(call, source, is_hidden).await?.metadata;
    let mut metadata = match directive {
        Directive::Copy => ObjectMetadata { storage_class: given.storage_class, ..kept.clone() },
        Directive::Replace => ObjectMetadata { tags: Vec::new(), ..given.clone() },
    };
    metadata.headers.website_redirect = given.headers.website_redirect;
    metadata.lock = given.lock;
    metadata.tags = match tagging {
        Directive::Copy => kept.tags,
        Directive::Replace => given.tags,
    };
    (metadata.owner, metadata.acl) = (given.owner, given.acl);
    Ok(Some(metadata))
}

/// Whether a copy onto itself sets an encryption. One that would only remove it does not count.
async fn changes_encryption(call: &Call<'_>, source: &mut CopySource, is_hidden: bool) -> S3Result<bool> {
    if call.chooses_encryption() {
        return Ok(true);
    }
    if !call.shared.backend.encrypts_by_default() {
        return Ok(false);
    }
    let seal = pin(call, source, is_hidden).await?.metadata.seal;
    Ok(!seal.is_some_and(|seal| matches!(seal.by, Sealer::Store { .. })))
}

/// Reads the source's head under the client's conditions and makes sure that the copy is of the same version. The copy
/// evaluates `If-None-Match` and `If-Modified-Since` itself, which a head only answers with "not modified".
async fn pin(call: &Call<'_>, source: &mut CopySource, is_hidden: bool) -> S3Result<VersionInfo> {
    let head = GetObject {
        bucket: source.bucket.clone(),
        key: source.key.clone(),
        version: source.version,
        selection: Selection::Whole,
        condition: source.condition.clone(),
        head: true,
        key_of_bytes: Default::default(),
    };
    let head = call
        .shared
        .backend
        .get_object(head)
        .await
        .map_err(|error| source_refusal(error, is_hidden).element("Key", source.key.as_str()))?;
    match head.info.version_id {
        id @ VersionId::Id { .. } => source.version = Some(id),
        // A null version may be replaced by another one; its tag then differs.
        VersionId::Null => {
            source.condition.if_match = Some(EtagCondition::OneOf(vec![head.info.etag.clone()]));
        }
    }
    Ok(head.info)
}

/// What is refused about a source is not about the resource of the request. `is_hidden`: the sender may not learn which
/// keys are there.
pub(super) fn source_refusal(error: ObjectError, is_hidden: bool) -> S3Error {
    if is_hidden && tells_of_keys(&error) {
        return denied();
    }
    let message = if matches!(error, ObjectError::IsDeleteMarker { .. }) {
        "The source of a copy request may not specifically refer to a delete marker by version id."
    } else if error == ObjectError::EntityTooLarge {
        "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120"
    } else if error == ObjectError::OtherKey {
        encryption::MISMATCH
    } else {
        return error.into();
    };
    S3Error::new(ErrorCode::InvalidRequest).message(message)
}
