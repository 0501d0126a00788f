//! The version a request names, as metadata knows it.

use crate::store::Core;
use ashlar_catalog::{
    ask,
    query::{ContentWanted, Excerpt, Span, VersionAnswer},
};
use ashlar_types::{
    Content, Feature, ObjectError, ObjectKey, PartInfo, RangeRequest, VersionId, VersionInfo, Versioning,
    service::BucketInfo,
};

pub(crate) struct FoundVersion {
    pub(crate) info: VersionInfo,
    pub(crate) versioning: Versioning,
    /// As asked for.
    pub(crate) content: Option<Content>,
    pub(crate) parts: Vec<PartInfo>,
    /// The offset in the version at which `content` and `parts` begin; `None` if they are complete.
    pub(crate) origin: Option<u64>,
}

/// Delete markers are not found: they have nothing to read.
pub(crate) async fn find_version(
    core: &Core,
    bucket: &BucketInfo,
    key: ObjectKey,
    version: Option<VersionId>,
    content: ContentWanted,
) -> Result<FoundVersion, ObjectError> {
    let query = ask::Version { bucket: bucket.id, key, version, content };
    found(Excerpt { version: *core.ask_objects(bucket, query).await?, origin: None })
}

/// The version with content that covers the span, or with all of it.
pub(crate) async fn find_span(
    core: &Core,
    bucket: &BucketInfo,
    key: ObjectKey,
    version: Option<VersionId>,
    span: Option<Span>,
) -> Result<FoundVersion, ObjectError> {
    match span.filter(|_| core.map().has(Feature::PagedManifests)) {
        Some(span) => {
            found(*core.ask_objects(bucket, ask::Excerpt { bucket: bucket.id, key, version, span }).await?)
        }
        None => find_version(core, bucket, key, version, ContentWanted::Yes).await,
    }
}

pub(crate) fn span_of(range: RangeRequest) -> Span {
    match range {
        RangeRequest::Between { first, last } => Span::Bytes { first, last },
        RangeRequest::From(first) => Span::Bytes { first, last: u64::MAX },
        RangeRequest::Last(count) => Span::Last(count),
    }
}

fn found(Excerpt { version, origin }: Excerpt) -> Result<FoundVersion, ObjectError> {
    match version {
        VersionAnswer::NoSuchBucket => Err(ObjectError::NoSuchBucket),
        VersionAnswer::NoSuchKey { delete_marker } => Err(ObjectError::NoSuchKey { delete_marker }),
        VersionAnswer::NoSuchVersion => Err(ObjectError::NoSuchVersion),
        VersionAnswer::Found { info, .. } if info.delete_marker => {
            let last_modified = Some(info.last_modified);
            Err(ObjectError::IsDeleteMarker { version_id: info.version_id, last_modified })
        }
        VersionAnswer::Found { info, versioning, content, parts, sequence: _ } => {
            Ok(FoundVersion { info: *info, versioning, content, parts, origin })
        }
    }
}
