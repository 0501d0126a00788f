//! Multipart uploads. Parts are written like objects; what an upload is, and what Complete makes of it, is decided by
//! metadata.

use crate::{
    copy::open_source,
    quota::{WriteKind, is_of_pair},
    seal::DataKey,
    store::{Core, ObjectStore, WRONG_OUTCOME},
    write::{Body, Expected, Intake, Target, Writer, check_kept, commit, written, written_version},
};
use ashlar_catalog::{
    ask,
    command::{self, BeginUpload, Done, PartitionCommand, PutPart},
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    ChecksumAlgorithm, CustomerKey, Feature, ObjectError, ObjectKey, PartInfo, ShardOwner, UploadId,
    UploadInfo, UploadPage, UploadQuery, VersionUid,
    service::{
        BucketInfo, CompleteUpload, CreateUpload, ListParts, PartPage, UploadPart, UploadPartCopy, Written,
        WrittenPart,
    },
};
use std::sync::Arc;

/// What a part is, besides its bytes.
pub(crate) struct PartTarget {
    upload: UploadId,
    part_number: u16,
    pub(crate) target: Target,
}

/// Whether the checksum of a part is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keep {
    Yes,
    No,
}

impl ObjectStore {
    #[ashlar_runtime::boxed]
    pub async fn create_upload(&self, create: CreateUpload) -> Result<UploadInfo, ObjectError> {
        let (core, bucket) = (&self.0, create.bucket);
        if let Some((algorithm, _)) = create.checksum {
            check_kept(core, algorithm)?;
        }
        if !create.metadata.lock.is_unset() {
            core.map().require(Feature::ObjectLock)?;
        }
        let mut metadata = create.metadata;
        (metadata.archived, metadata.lineage) = (core.archived(metadata.class()), None);
        let data_key = DataKey::new(&*core.env.rng, &core.settings.keyring, &create.seal)?;
        metadata.seal = data_key.map(|(_, seal)| seal);
        if metadata.seal.is_some() {
            core.map().require(Feature::Encryption)?;
        }
        let request = core.begin(bucket.group).await?;
        let upload = command::CreateUpload {
            bucket: bucket.id,
            key: create.key,
            uid: VersionUid(core.env.rng.u128()),
            salt: core.env.rng.u128(),
            metadata,
            checksum: create.checksum,
            condition: create.condition,
        };
        let command = if core.map().has(Feature::UploadInitiators) {
            let initiator = create.initiator;
            PartitionCommand::BeginUpload(Box::new(BeginUpload { create: upload, initiator }))
        } else {
            PartitionCommand::CreateUpload(Box::new(upload))
        };
        let Done::Upload(upload) = core.propose(bucket.group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(*upload)
    }

    /// The id of the user who began an upload. `None`: nobody knows any more, which is so of uploads that were begun before
    /// [`Feature::UploadInitiators`] and whose objects will be the bucket owner's.
    #[ashlar_runtime::boxed]
    pub async fn initiator(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<Option<String>, ObjectError> {
        let core = &self.0;
        let owner = find_upload(core, bucket, key, upload).await?.metadata.owner;
        // Objects are given to nobody but the owner of the bucket.
        if owner != bucket.owner {
            return Ok(Some(owner));
        }
        if !core.map().has(Feature::UploadInitiators) {
            return Ok(None);
        }
        let query = ask::Initiator { bucket: bucket.id, key: key.clone(), upload };
        core.ask(bucket.group, query).await
    }

    #[ashlar_runtime::boxed]
    pub async fn upload_part(&self, part: UploadPart) -> Result<WrittenPart, ObjectError> {
        let (core, bucket) = (&self.0, part.bucket);
        let upload = find_upload(core, &bucket, &part.key, part.upload).await?;
        let payload = part.payload;
        let declared = payload.checksum.as_ref().map(|declared| declared.algorithm);
        let (algorithm, keep) = part_checksum(&upload, declared)?;
        check_kept(core, algorithm)?;
        let expected = Expected::new(payload.content_md5, payload.checksum, algorithm, bucket.etags);
        let intake = Intake::from_body(payload.body, payload.len)?;
        let key = part_key(core, &upload, part.customer_key.as_ref())?;
        let target = part_target(core, &bucket, &upload, part.part_number).await?;
        let info = put_part(core, target, intake, &expected, keep, key.as_ref()).await?;
        Ok(WrittenPart { info, sealer: upload.metadata.seal.map(|seal| seal.by) })
    }

    #[ashlar_runtime::boxed]
    pub async fn upload_part_copy(&self, part: UploadPartCopy) -> Result<WrittenPart, ObjectError> {
        let (core, bucket) = (&self.0, part.bucket);
        let upload = find_upload(core, &bucket, &part.key, part.upload).await?;
        let (algorithm, keep) = part_checksum(&upload, None)?;
        let source = open_source(core, part.source, part.range).await?;
        let expected = Expected::new(None, None, algorithm, bucket.etags);
        let key = part_key(core, &upload, part.customer_key.as_ref())?;
        let target = part_target(core, &bucket, &upload, part.part_number).await?;
        let info = put_part(core, target, source.intake, &expected, keep, key.as_ref()).await?;
        Ok(WrittenPart { info, sealer: upload.metadata.seal.map(|seal| seal.by) })
    }

    #[ashlar_runtime::boxed]
    pub async fn complete_upload(&self, complete: CompleteUpload) -> Result<Written, ObjectError> {
        let (core, bucket) = (&self.0, complete.bucket);
        let mut _charge = None;
        if let Some(quota) = core.owner_quota(&bucket, WriteKind::Version(complete.key.clone())).await {
            match find_upload(core, &bucket, &complete.key, complete.upload).await {
                Ok(upload) if !is_of_pair(&upload.metadata) => _charge = Some(quota.charge(core, 0).await?),
                // The retry of a completion adds nothing.
                Ok(_) | Err(ObjectError::NoSuchUpload) => {}
                Err(error) => return Err(error),
            }
        }
        let request = core.begin(bucket.group).await?;
        let command = PartitionCommand::CompleteUpload(Box::new(command::CompleteUpload {
            bucket: bucket.id,
            key: complete.key,
            upload: complete.upload,
            salt: core.env.rng.u128(),
            parts: complete.parts,
            condition: complete.condition,
            checksum: complete.checksum,
            checksum_kind: complete.checksum_kind,
            size: complete.size,
        }));
        let Done::Written(written) = core.propose(bucket.group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(written_version(*written))
    }

    #[ashlar_runtime::boxed]
    pub async fn abort_upload(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<(), ObjectError> {
        let request = self.0.begin(bucket.group).await?;
        let command = PartitionCommand::AbortUpload { bucket: bucket.id, key: key.clone(), upload };
        self.0.propose(bucket.group, Some(request), command).await.map(|_| ())
    }

    pub async fn list_parts(&self, list: ListParts) -> Result<PartPage, ObjectError> {
        let bucket = list.bucket;
        let query = ask::Parts {
            bucket: bucket.id,
            key: list.key,
            upload: list.upload,
            after: list.part_number_after,
            limit: list.max_parts,
        };
        let page = self.0.ask(bucket.group, query).await?;
        let page = page.ok_or(ObjectError::NoSuchUpload)?;
        Ok(PartPage { upload: page.upload, parts: page.parts, truncated: page.truncated })
    }

    pub async fn list_uploads(
        &self,
        bucket: &BucketInfo,
        query: UploadQuery,
    ) -> Result<UploadPage, ObjectError> {
        let query = ask::Uploads { bucket: bucket.id, query };
        self.0.ask(bucket.group, query).await
    }
}

pub(crate) async fn find_upload(
    core: &Core,
    bucket: &BucketInfo,
    key: &ObjectKey,
    upload: UploadId,
) -> Result<UploadInfo, ObjectError> {
    let query = ask::Upload { bucket: bucket.id, key: key.clone(), upload };
    let upload = core.ask(bucket.group, query).await?;
    upload.map(|upload| *upload).ok_or(ObjectError::NoSuchUpload)
}

/// The algorithm of a part's checksum: the upload's. An upload without one keeps what its parts declare.
fn part_checksum(
    upload: &UploadInfo,
    declared: Option<ChecksumAlgorithm>,
) -> Result<(ChecksumAlgorithm, Keep), ObjectError> {
    match (upload.checksum, declared) {
        (Some((wanted, _)), Some(declared)) if wanted != declared => Err(ObjectError::InvalidChecksum(
            "The part declares another checksum algorithm than the upload was created with.",
        )),
        (Some((wanted, _)), _) => Ok((wanted, Keep::Yes)),
        (None, Some(declared)) => Ok((declared, Keep::Yes)),
        (None, None) => Ok((ChecksumAlgorithm::Crc64Nvme, Keep::No)),
    }
}

/// The key of the upload that the part belongs to.
fn part_key(
    core: &Core,
    upload: &UploadInfo,
    given: Option<&CustomerKey>,
) -> Result<Option<DataKey>, ObjectError> {
    match (&upload.metadata.seal, given) {
        // Only its source adds parts to a replica.
        _ if upload.metadata.lineage.is_some() => Err(ObjectError::NoSuchUpload),
        (None, None) => Ok(None),
        (None, Some(_)) => Err(ObjectError::KeyOfNothing),
        (Some(seal), given) => DataKey::of(&core.settings.keyring, seal, given).map(Some),
    }
}

/// Begins the request of a part, before its body is read.
pub(crate) async fn part_target(
    core: &Core,
    bucket: &BucketInfo,
    info: &UploadInfo,
    part_number: u16,
) -> Result<PartTarget, ObjectError> {
    let (key, upload) = (info.key.clone(), info.upload);
    let target = Target {
        quota: core
            .owner_quota(bucket, WriteKind::Part(key.clone(), upload, part_number))
            .await
            .filter(|_| !is_of_pair(&info.metadata)),
        inline_max: core.inline_max(bucket, &key),
        bucket: bucket.id,
        group: bucket.group,
        key,
        owner: ShardOwner::Part { upload, part_number },
        profile: core.profile(info.metadata.class())?,
        writer: Writer::Client,
        request: core.begin(bucket.group).await?,
    };
    Ok(PartTarget { upload, part_number, target })
}

async fn put_part(
    core: &Arc<Core>,
    part: PartTarget,
    intake: Intake,
    expected: &Expected,
    keep: Keep,
    key: Option<&DataKey>,
) -> Result<PartInfo, ObjectError> {
    let PartTarget { upload, part_number, target } = part;
    let Body { content, digests, blob } = written(core, &target, part_number, intake, expected, key).await?;
    let inline = blob.is_none();
    let command = PartitionCommand::PutPart(Box::new(PutPart {
        bucket: target.bucket,
        key: target.key.clone(),
        upload,
        part_number,
        size: digests.len,
        tag: digests.tag(&*core.env.rng),
        crc64: digests.crc64,
        checksum: (keep == Keep::Yes).then_some(digests.checksum),
        content,
    }));
    let Done::Part(part) = commit(core, &target, command, blob).await? else { return Err(WRONG_OUTCOME) };
    core.metrics.put_bytes.increment(part.size);
    if inline {
        core.metrics.inline_puts.increment(1);
    }
    Ok(part)
}
