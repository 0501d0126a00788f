//! Appends: bytes written like an object's, and committed as more of the one that is there
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/directory-buckets-objects-append.html>).

use super::{
    Body, Expected, Intake, Target, commit,
    put::{put_whole, written_version},
    write,
};
use crate::{
    store::{Core, WRONG_ANSWER},
    version::{FoundVersion, find_version},
};
use ashlar_catalog::{
    command::{AppendVersion, Done, PartitionCommand},
    query::ContentWanted,
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ETag, ETagPolicy, EtagCondition, ObjectError, PieceTag,
    SealWith, ShardOwner, Versioning, WriteCondition,
    limits::INLINE_MAX,
    service::{PutObject, Written},
};
use std::sync::Arc;

/// At offset 0 of nothing an object is made. An object that is there keeps everything but its bytes, size, tag and
/// checksum.
pub(super) async fn append(core: &Arc<Core>, put: PutObject, offset: u64) -> Result<Written, ObjectError> {
    let found = match find_version(core, &put.bucket, put.key.clone(), None, ContentWanted::Yes).await {
        Err(ObjectError::NoSuchKey { delete_marker: None }) if offset == 0 => {
            return first(core, put).await;
        }
        found => found?,
    };
    let FoundVersion { info, versioning, content, parts: _ } = found;
    if info.metadata.seal.is_some() || put.seal != SealWith::Nothing {
        return Err(ObjectError::NotAppendable(
            "Appends are not possible where an object, or what comes to it, is encrypted.",
        ));
    }
    if info.metadata.archived.is_some() {
        return Err(ObjectError::NotAppendable("An archived object cannot be appended to."));
    }
    if versioning != Versioning::Unversioned {
        return Err(ObjectError::NotAppendable("Objects of a bucket with versions cannot be appended to."));
    }
    if info.size != offset {
        return Err(ObjectError::InvalidWriteOffset { size: info.size });
    }
    let declared = put.payload.checksum.as_ref().map(|declared| declared.algorithm);
    let algorithm = match info.checksum {
        None => ChecksumAlgorithm::Crc64Nvme,
        Some(whole) if whole.kind == ChecksumKind::FullObject && whole.checksum.algorithm().is_crc() => {
            whole.checksum.algorithm()
        }
        Some(_) => {
            return Err(ObjectError::NotAppendable(
                "Only an object with a CRC checksum of the type FULL_OBJECT can be appended to.",
            ));
        }
    };
    // The CRC-64 of all bytes is computed in any case.
    if algorithm != ChecksumAlgorithm::Crc64Nvme && declared.is_some_and(|declared| declared != algorithm) {
        return Err(ObjectError::InvalidChecksum(
            "What is appended must be sent with the checksum algorithm of the object.",
        ));
    }
    let inline = content.map_or(0, |content| content.inline.len() as u64);
    let target = Target {
        bucket: put.bucket.id,
        group: put.bucket.group,
        key: put.key,
        owner: ShardOwner::Version(info.uid),
        profile: core.profile(info.metadata.class())?,
        has_client: true,
        inline_max: INLINE_MAX.saturating_sub(inline),
        request: core.begin(put.bucket.group).await?,
    };
    let intake = Intake::from_body(put.payload.body, put.payload.len)?;
    let expected =
        Expected::new(put.payload.content_md5, put.payload.checksum, algorithm, ETagPolicy::Opaque);
    let Body { content, digests, blob } = write(core, &target, 0, intake, &expected).await?;
    let checksum = if algorithm == ChecksumAlgorithm::Crc64Nvme {
        Checksum::new(algorithm, &digests.crc64.to_be_bytes())
    } else {
        Some(digests.checksum)
    };
    let append = AppendVersion {
        bucket: target.bucket,
        key: target.key.clone(),
        seen: info.uid,
        offset,
        condition: put.condition,
        size: digests.len,
        // The MD5 of all bytes is not known without reading them.
        etag: ETag::from(PieceTag::Opaque(core.env.rng.u128().to_be_bytes())),
        crc64: digests.crc64,
        checksum: checksum.ok_or(ObjectError::Internal("a checksum has the length of its algorithm"))?,
        content,
    };
    let command = PartitionCommand::AppendVersion(Box::new(append));
    let Done::Written(written) = commit(core, &target, command, blob).await? else {
        return Err(WRONG_ANSWER);
    };
    core.metrics.put_bytes.increment(digests.len);
    Ok(written_version(*written))
}

/// The object that is appended to from here on; another writer may have made it meanwhile.
async fn first(core: &Arc<Core>, put: PutObject) -> Result<Written, ObjectError> {
    let condition = WriteCondition { if_none_match: Some(EtagCondition::Any), ..put.condition };
    match put_whole(core, PutObject { condition, ..put }).await {
        Err(ObjectError::PreconditionFailed) => Err(ObjectError::ConditionalConflict),
        result => result,
    }
}
