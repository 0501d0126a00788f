//! Appends: bytes written like an object's, and committed as more of the one that is there
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/directory-buckets-objects-append.html>).

use super::{
    Body, Expected, Intake, Target, commit,
    put::{put_whole, written_version},
    sealing::write_sealed,
    target::Writer,
    write,
};
use crate::{
    quota::WriteKind,
    seal::DataKey,
    store::{Core, WRONG_OUTCOME},
    version::{FoundVersion, find_version},
};
use ashlar_catalog::{
    command::{AppendVersion, Done, PartitionCommand},
    query::ContentWanted,
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ETag, ETagPolicy, EtagCondition, NamedKey, ObjectError,
    PieceTag, Seal, SealWith, Sealer, ShardOwner, Versioning, WriteCondition,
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
    let FoundVersion { info, versioning, content, .. } = found;
    let key = data_key(core, info.metadata.seal.as_ref(), &put.seal)?;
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
        quota: core.owner_quota(&put.bucket, WriteKind::Append).await,
        inline_max: core.inline_max(&put.bucket, &put.key).saturating_sub(inline),
        bucket: put.bucket.id,
        group: put.bucket.group,
        key: put.key,
        owner: ShardOwner::Version(info.uid),
        profile: core.profile(info.metadata.class())?,
        writer: Writer::Client,
        request: core.begin(put.bucket.group).await?,
    };
    let intake = Intake::from_body(put.payload.body, put.payload.len)?;
    let expected =
        Expected::new(put.payload.content_md5, put.payload.checksum, algorithm, ETagPolicy::Opaque);
    let Body { content, digests, blob } = match &key {
        None => write(core, &target, 0, intake, &expected).await?,
        Some(key) => Box::pin(write_sealed(core, &target, 0, offset, intake, &expected, key)).await?,
    };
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
        checksum: checksum
            .ok_or(ObjectError::Internal("a checksum has the wrong length for its algorithm"))?,
        content,
    };
    let command = PartitionCommand::AppendVersion(Box::new(append));
    let Done::Written(written) = commit(core, &target, command, blob).await? else {
        return Err(WRONG_OUTCOME);
    };
    core.metrics.put_bytes.increment(digests.len);
    Ok(written_version(*written))
}

/// New bytes are encrypted like those that are there. A request that asks for anything else is refused: its answer would not be true.
fn data_key(core: &Core, seal: Option<&Seal>, asked: &SealWith) -> Result<Option<DataKey>, ObjectError> {
    let given = match (seal.map(|seal| &seal.by), asked) {
        (Some(_), SealWith::Customer(key)) => Some(key),
        (_, SealWith::Nothing) | (Some(Sealer::Store { .. }), SealWith::Store) => None,
        (Some(Sealer::Named { chosen, .. }), SealWith::Named(asked))
            if (NamedKey::bare(&chosen.id), &chosen.context)
                == (NamedKey::bare(&asked.id), &asked.context) =>
        {
            None
        }
        (_, SealWith::Customer(_) | SealWith::Store | SealWith::Named(_)) => {
            return Err(ObjectError::NotAppendable(
                "The object is not encrypted as this request, or its bucket, asks for. Copy it onto itself with that encryption first.",
            ));
        }
    };
    seal.map(|seal| DataKey::of(&core.settings.keyring, seal, given)).transpose()
}

/// The object that is appended to from here on; another writer may have made it meanwhile.
async fn first(core: &Arc<Core>, put: PutObject) -> Result<Written, ObjectError> {
    let condition = WriteCondition { if_none_match: Some(EtagCondition::Any), ..put.condition };
    match put_whole(core, PutObject { condition, ..put }).await {
        Err(ObjectError::PreconditionFailed) => Err(ObjectError::ConditionalConflict),
        result => result,
    }
}
