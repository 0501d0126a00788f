//! PutObject, and the commit of a version that a copy shares with it.

use super::{
    Body, Expected, Intake, Target,
    append::append,
    commit,
    digests::{check_kept, of_whole},
    sealing::write_sealed,
    target::Writer,
    write,
};
use crate::{
    quota::WriteKind,
    seal::DataKey,
    store::{Core, ObjectStore, WRONG_OUTCOME},
};
use ashlar_catalog::command::{Done, PartitionCommand, PutVersion, WrittenVersion};
use ashlar_runtime::RngExt;
use ashlar_types::{
    ChecksumAlgorithm, Feature, ObjectError, ObjectKey, ObjectMetadata, SealWith, ShardOwner, VersionUid,
    WriteCondition,
    service::{BucketInfo, PutObject, Written},
};
use std::sync::Arc;

impl ObjectStore {
    #[ashlar_runtime::boxed]
    pub async fn put_object(&self, put: PutObject) -> Result<Written, ObjectError> {
        match put.append_at {
            // Rare, and larger: the others need not carry it.
            Some(offset) => Box::pin(append(&self.0, put, offset)).await,
            None => put_whole(&self.0, put).await,
        }
    }
}

pub(super) async fn put_whole(core: &Arc<Core>, put: PutObject) -> Result<Written, ObjectError> {
    let (bucket, payload) = (put.bucket, put.payload);
    let intake = Intake::from_body(payload.body, payload.len)?;
    let expected =
        Expected::new(payload.content_md5, payload.checksum, ChecksumAlgorithm::Crc64Nvme, bucket.etags);
    let new = NewVersion { key: put.key, metadata: put.metadata, seal: put.seal, condition: put.condition };
    put_version(core, &bucket, new, intake, &expected).await
}

/// Writes a body as it is, or encrypted.
pub(crate) async fn written(
    core: &Arc<Core>,
    target: &Target,
    part_number: u16,
    intake: Intake,
    expected: &Expected,
    key: Option<&DataKey>,
) -> Result<Body, ObjectError> {
    if let Some(quota) = &target.quota {
        quota.check(core, intake.len().unwrap_or(0)).await?;
    }
    match key {
        None => write(core, target, part_number, intake, expected).await,
        // Larger, and not for everybody: other writes need not carry it.
        Some(key) => Box::pin(write_sealed(core, target, part_number, 0, intake, expected, key)).await,
    }
}

/// A version to be.
pub(crate) struct NewVersion {
    pub(crate) key: ObjectKey,
    pub(crate) metadata: ObjectMetadata,
    pub(crate) seal: SealWith,
    pub(crate) condition: WriteCondition,
}

/// Writes a whole object and commits it as a new version.
pub(crate) async fn put_version(
    core: &Arc<Core>,
    bucket: &BucketInfo,
    new: NewVersion,
    intake: Intake,
    expected: &Expected,
) -> Result<Written, ObjectError> {
    let NewVersion { key, mut metadata, seal, condition } = new;
    check_kept(core, expected.algorithm())?;
    if !metadata.lock.is_unset() {
        core.map().require(Feature::ObjectLock)?;
    }
    // Metadata of a copy can be the source's, which had another key.
    let (data_key, sealed) = DataKey::new(&*core.env.rng, &core.settings.keyring, &seal)?.unzip();
    if sealed.is_some() {
        core.map().require(Feature::Encryption)?;
    }
    (metadata.seal, metadata.lineage) = (sealed, None);
    metadata.archived = core.archived(metadata.class());
    let uid = VersionUid(core.env.rng.u128());
    let target = Target {
        quota: core.owner_quota(bucket, WriteKind::Version(key.clone())).await,
        inline_max: core.inline_max(bucket, &key),
        bucket: bucket.id,
        group: bucket.group,
        key,
        owner: ShardOwner::Version(uid),
        profile: core.profile(metadata.class())?,
        writer: Writer::Client,
        request: core.begin(bucket.group).await?,
    };
    let Body { content, digests, blob } =
        written(core, &target, 0, intake, expected, data_key.as_ref()).await?;
    let inline = blob.is_none();
    let version = PutVersion {
        bucket: target.bucket,
        key: target.key.clone(),
        uid,
        salt: core.env.rng.u128(),
        condition,
        metadata,
        size: digests.len,
        etag: digests.tag(&*core.env.rng).into(),
        crc64: digests.crc64,
        checksum: Some(of_whole(digests.checksum)),
        content,
    };
    let command = PartitionCommand::PutVersion(Box::new(version));
    let Done::Written(written) = commit(core, &target, command, blob).await? else {
        return Err(WRONG_OUTCOME);
    };
    core.metrics.put_bytes.increment(written.size);
    if inline {
        core.metrics.inline_puts.increment(1);
    }
    Ok(written_version(*written))
}

pub(crate) fn written_version(written: WrittenVersion) -> Written {
    Written {
        etag: written.etag,
        version_id: written.version_id,
        last_modified: written.last_modified,
        size: written.size,
        checksum: written.checksum,
    }
}
