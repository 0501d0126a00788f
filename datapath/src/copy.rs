//! CopyObject: a read of the source becomes the body of a write. Copies copy bytes.

use crate::{
    read::{body, data_key},
    store::{Core, ObjectStore},
    version::{FoundVersion, find_span, span_of},
    write::{Expected, Intake, NewVersion, put_version},
};
use ashlar_types::{
    ByteRange, ChecksumAlgorithm, ObjectError, OpenWith, RangeRequest, VersionId, VersionInfo, Versioning,
    condition::ReadOutcome,
    limits::PUT_MAX_LEN,
    service::{Copied, CopyObject, CopySource},
};
use std::sync::Arc;

/// A source that is being read.
pub(crate) struct OpenSource {
    pub(crate) info: VersionInfo,
    /// Shown if the source's bucket was versioned at some time.
    pub(crate) version_id: Option<VersionId>,
    pub(crate) intake: Intake,
}

impl ObjectStore {
    #[ashlar_runtime::boxed]
    pub async fn copy_object(&self, copy: CopyObject) -> Result<Copied, ObjectError> {
        let core = &self.0;
        let source = open_source(core, copy.source, None).await?;
        let metadata = copy
            .replace_metadata
            .unwrap_or_else(|| source.info.metadata.clone().of_copy(copy.owner, copy.acl, copy.lock));
        // The copy is one piece, whatever the source was, so its checksum covers all bytes.
        let kept = source.info.checksum.as_ref().map(|checksum| checksum.checksum.algorithm());
        let algorithm = copy.checksum.or(kept).unwrap_or(ChecksumAlgorithm::Crc64Nvme);
        let expected = Expected::new(None, None, algorithm, copy.bucket.etags);
        let new = NewVersion { key: copy.key, metadata, seal: copy.seal, condition: copy.condition };
        let written = put_version(core, &copy.bucket, new, source.intake, &expected).await?;
        Ok(Copied { written, source_version_id: source.version_id })
    }
}

/// Begins to read a source. A range must lie within it.
pub(crate) async fn open_source(
    core: &Arc<Core>,
    source: CopySource,
    range: Option<RangeRequest>,
) -> Result<OpenSource, ObjectError> {
    let found = find_span(core, &source.bucket, source.key, source.version, range.map(span_of)).await?;
    let FoundVersion { info, versioning, content, parts: _, origin } = found;
    let key = data_key(core, &info, &OpenWith::Request(source.customer_key))?;
    match source.condition.evaluate(&info.etag, info.last_modified) {
        ReadOutcome::Proceed => {}
        ReadOutcome::NotModified | ReadOutcome::PreconditionFailed => {
            return Err(ObjectError::PreconditionFailed);
        }
    }
    let range = match range {
        None => ByteRange::whole(info.size),
        Some(range) => within(range, info.size)?,
    };
    if range.len() > PUT_MAX_LEN {
        return Err(ObjectError::EntityTooLarge);
    }
    let content = content.ok_or(ObjectError::Internal("metadata returned a version without its content"))?;
    let body = body(core, &source.bucket, &info, (content, origin), range, key.as_ref()).await?;
    Ok(OpenSource {
        version_id: (versioning != Versioning::Unversioned).then_some(info.version_id),
        intake: Intake::from_read(body, range.len())?,
        info,
    })
}

/// Unlike the range of a GET, that of a copy is not cut at the end of the source.
fn within(range: RangeRequest, size: u64) -> Result<ByteRange, ObjectError> {
    match range {
        RangeRequest::Between { last, .. } if last >= size => Err(ObjectError::InvalidRange),
        RangeRequest::Between { .. } | RangeRequest::From(_) | RangeRequest::Last(_) => {
            range.resolve(size).map_err(|_| ObjectError::InvalidRange)
        }
    }
}
