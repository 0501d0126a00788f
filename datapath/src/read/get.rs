//! GetObject and HeadObject.

use super::{ReadPlan, open_stream, opening::open, select::select};
use crate::{
    seal::DataKey,
    store::{Core, ObjectStore},
    upkeep::throttle::OperationKind,
    version::{FoundVersion, find_span, find_version, span_of},
};
use ashlar_catalog::query::{ContentWanted, Span};
use ashlar_types::{
    ByteRange, Content, ObjectError, OpenWith, ReadStream, VersionInfo, Versioning,
    condition::ReadOutcome,
    service::{BucketInfo, GetObject, ObjectRead, Selection},
};
use std::sync::Arc;

/// The key of an encrypted version, if its bytes are wanted.
pub(crate) fn data_key(
    core: &Core,
    info: &VersionInfo,
    with: &OpenWith,
) -> Result<Option<DataKey>, ObjectError> {
    match (&info.metadata.seal, with) {
        (_, OpenWith::Nothing) | (None, OpenWith::Request(None)) => Ok(None),
        (None, OpenWith::Request(Some(_))) => Err(ObjectError::KeyOfNothing),
        (Some(seal), OpenWith::Request(key)) => {
            DataKey::of(&core.settings.keyring, seal, key.as_ref()).map(Some)
        }
    }
}

/// The bytes of a range, as their writer sent them. `origin`: see [`FoundVersion`].
pub(crate) async fn body(
    core: &Arc<Core>,
    bucket: &BucketInfo,
    info: &VersionInfo,
    (content, origin): (Content, Option<u64>),
    range: ByteRange,
    key: Option<&DataKey>,
) -> Result<ReadStream, ObjectError> {
    info.metadata.check_readable()?;
    match (&info.metadata.seal, key) {
        (None, _) => open_stream(core, ReadPlan::new(bucket, info, (content, origin), range)?).await,
        // Larger, and not for everybody: other reads need not carry it.
        (Some(_), Some(key)) => Box::pin(open(core, bucket, info, (content, origin), range, key)).await,
        (Some(_), None) => Err(ObjectError::KeyMissing),
    }
}

impl ObjectStore {
    /// Answers after the first bytes are verified, so that an object that cannot be read is an error and not a broken
    /// answer.
    #[ashlar_runtime::boxed]
    pub async fn get_object(&self, get: GetObject) -> Result<ObjectRead, ObjectError> {
        let core = &self.0;
        let needs_parts = matches!(get.selection, Selection::Part(_) | Selection::Parts);
        let span = match get.selection {
            Selection::Range(range) => Some(span_of(range)),
            Selection::Part(number) => Some(Span::Part(number)),
            Selection::Whole | Selection::Parts => None,
        };
        let began = core.now();
        let found = if get.head && !needs_parts {
            find_version(core, &get.bucket, get.key, get.version, ContentWanted::No).await?
        } else {
            find_span(core, &get.bucket, get.key, get.version, span).await?
        };
        core.felt(OperationKind::Lookup, began);
        let FoundVersion { info, versioning, content, parts, origin } = found;
        let show_version_id = versioning != Versioning::Unversioned;
        let not_modified = match get.condition.evaluate(&info.etag, info.last_modified) {
            ReadOutcome::Proceed => false,
            ReadOutcome::NotModified => true,
            ReadOutcome::PreconditionFailed => return Err(ObjectError::PreconditionFailed),
        };
        if not_modified {
            let range = ByteRange::whole(info.size);
            return Ok(ObjectRead {
                info,
                show_version_id,
                range,
                not_modified,
                part: None,
                parts: Vec::new(),
                body: None,
            });
        }
        let manifest = content.as_ref().map(|content| &content.manifest);
        let (range, part) = select(get.selection, &info, manifest, &parts, origin.unwrap_or(0))?;
        let key = data_key(core, &info, &get.key_of_bytes)?;
        let body = if get.head {
            None
        } else {
            let content =
                content.ok_or(ObjectError::Internal("metadata returned a version without its content"))?;
            Some(body(core, &get.bucket, &info, (content, origin), range, key.as_ref()).await?)
        };
        let parts = if get.selection == Selection::Parts { parts } else { Vec::new() };
        Ok(ObjectRead { info, show_version_id, range, not_modified, part, parts, body })
    }
}
