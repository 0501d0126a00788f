//! Commands: the entries of a group's log. Their results are in `outcome`.
//!
//! Everything that an outcome depends on is in the command or in the tables: the state machine knows no clock and
//! no randomness, so salts, ids and stamps come with the command.

mod ages;
mod gate;
#[cfg(test)]
pub(crate) mod golden;
mod limits;
mod outcome;
mod scope;
mod transfers;
mod upkeep;

pub use crate::values::Walk;
pub use ages::{AgeStep, Expired, Expiry, Looked, SeenKey, SeenVersion, fingerprint};
pub use limits::{NAME_LEN_MAX, TEXT_LEN_MAX, TooLong};
pub use outcome::{Done, Outcome, Refusal, WrittenVersion};
pub use scope::Scope;
pub use transfers::{Transfer, TransferBlob, TransferKind};
pub use upkeep::{
    ContentWrite, CrowdedChunk, CrowdedWrite, FencePg, FillSlot, GarbageId, HOLD_MAX, SupersededSlot,
    WalkReverse, WrittenSlot,
};

use crate::history::{DirectoryCommand, HistoryCommand, Undelete};
use crate::{
    notify::NotifyCommand,
    ranges::{HomeCommand, ShareCommand},
    replication::ReplicationCommand,
    retired::Retired,
    rights::{RightsChange, Secret},
};
use ashlar_placement::{ClusterMap, Labels, MapDifference};
use ashlar_types::{
    BlobId, BucketId, BucketName, Checksum, ChecksumAlgorithm, ChecksumKind, CompletedPart, Content, DriveId,
    DriveUuid, ETag, ETagPolicy, Feature, GroupId, MapEpoch, MissingSlot, ObjectChecksum, ObjectKey,
    ObjectMetadata, PieceTag, ProfileId, ReplicaId, RequestId, ShardId, ShardOwner, StorageClass, Timestamp,
    UploadId, VersionId, VersionUid, Versioning, WriteCondition, WriteEpoch,
    event::Cause,
    service::{BucketInfo, DeleteKey, ObjectChange, Quota, User},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// What one entry of a group's log has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// With it a retry is recognised; housekeeping that is idempotent by itself carries none.
    pub request: Option<RequestId>,
    /// The leader's group clock at the proposal. Applying takes the greater of it and the last stamp.
    pub stamp: Timestamp,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    System(SystemCommand),
    Partition(PartitionCommand),
    /// Any group: raises the write epoch by one if it is still `from`; outcomes older than the floor are forgotten.
    AdvanceWriteEpoch {
        from: WriteEpoch,
    },
    /// Any group: read by a leader that wants to know that it can still commit.
    Nothing,
    /// Any group: every replica keeps the digests that its tables have at this entry, to be compared with those of the
    /// others. Marks count up; one that is not greater than the last is passed over, so that a mark names one entry.
    DigestMark {
        mark: u64,
    },
    /// Any group: commands and rows up to this level may be used from here on. Never lowered. Proposed when all replicas
    /// run a release that knows the level; one that does not stops here rather than guess.
    SetFeatureLevel {
        level: u32,
    },
    /// Any group: replaces the record of its archive. Refused with `Conflict` unless it has the next revision.
    SetArchive(Box<crate::archive::Archive>),
}

impl Command {
    /// Whether the command adds objects, uploads or buckets. Other commands still run when space is low: most
    /// of them free some.
    pub fn adds(&self) -> bool {
        if let Self::Partition(command) = self {
            return command.scope().bucket() != Some(BucketId::ARCHIVE)
                && matches!(
                    command.without_cause(),
                    PartitionCommand::PutVersion(_)
                        | PartitionCommand::PutPart(_)
                        | PartitionCommand::CreateUpload(_)
                        | PartitionCommand::BeginUpload(_)
                        | PartitionCommand::AppendVersion(_)
                        | PartitionCommand::CompleteUpload(_)
                        | PartitionCommand::CrowdedWrite(_)
                        | PartitionCommand::TransferBlob(_)
                        | PartitionCommand::Undelete(_)
                );
        }
        matches!(self, Self::System(SystemCommand::ReserveBucket { .. }))
    }
}

impl PartitionCommand {
    pub fn without_cause(&self) -> &Self {
        if let Self::Caused { command, .. } = self { command.without_cause() } else { self }
    }

    /// The same write, with rows for slots that stand crowded. A command that brings no blobs stays as it is, and so
    /// does one without such slots.
    pub fn with_crowded(self, slots: Vec<ShardId>) -> Self {
        if slots.is_empty() || matches!(self, Self::CrowdedWrite(_)) {
            return self;
        }
        match self.into_write() {
            Ok(write) => Self::CrowdedWrite(Box::new(CrowdedWrite { write, slots })),
            Err(other) => *other,
        }
    }

    /// The write of a command that brings content, or else the command.
    #[allow(clippy::wildcard_enum_match_arm, reason = "no other command brings content")]
    pub(crate) fn into_write(self) -> Result<ContentWrite, Box<Self>> {
        Ok(match self {
            Self::PutVersion(put) => ContentWrite::PutVersion(put),
            Self::PutPart(part) => ContentWrite::PutPart(part),
            Self::AppendVersion(append) => ContentWrite::AppendVersion(append),
            Self::TransferBlob(blob) => ContentWrite::TransferBlob(blob),
            Self::Undelete(undelete) => ContentWrite::Undelete(undelete),
            Self::CrowdedWrite(crowded) => crowded.write,
            other => return Err(Box::new(other)),
        })
    }
}

impl ContentWrite {
    pub fn content(&self) -> &Content {
        match self {
            Self::PutVersion(put) => &put.content,
            Self::PutPart(part) => &part.content,
            Self::AppendVersion(append) => &append.content,
            Self::TransferBlob(blob) => &blob.content,
            Self::Undelete(undelete) => &undelete.content,
        }
    }
}

/// Group 0: the map, the bucket directory, identities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SystemCommand {
    /// The first entry of a cluster.
    Form {
        map: Box<ClusterMap>,
    },
    /// Replaces the map if its epoch is still `expected`; the new one must be `expected + 1`.
    UpdateMap {
        expected: MapEpoch,
        map: Box<ClusterMap>,
    },
    /// Adds a node and its drives under the next free numbers and makes it a learner of group 0. A node whose drive
    /// uuids are all known already gets its old numbers again.
    JoinNode(JoinNode),
    PutJoinToken {
        token_hash: [u8; 32],
        expires: Timestamp,
    },
    /// Takes the name; the bucket can be used after `ActivateBucket`. Answers the bucket that has the name if it
    /// belongs to the same owner. From [`Feature::BucketOwners`] on refused with `NoSuchUser` where the owner is none.
    ReserveBucket {
        name: BucketName,
        owner: String,
        location: String,
        group: GroupId,
        /// As in `BucketSettings`.
        documents: BTreeMap<String, String>,
    },
    ActivateBucket {
        bucket: BucketId,
    },
    /// Frees the name of a bucket that its group has sealed.
    RemoveBucket {
        bucket: BucketId,
    },
    /// Of a user that is there. Refused with `AccessKeyTaken` if the key is somebody else's.
    PutAccessKey {
        id: String,
        secret: String,
        user: String,
    },
    DeleteAccessKey {
        id: String,
    },
    /// Frees the name of a bucket that was reserved and that its group will not make any more. Does nothing to an active
    /// one.
    AbandonBucket {
        bucket: BucketId,
    },
    /// For objects and parts written from here on.
    SetETagPolicy {
        bucket: BucketId,
        etags: ETagPolicy,
    },
    /// Replaces a document among a bucket's settings, or removes it.
    SetBucketDocument {
        bucket: BucketId,
        name: String,
        document: Option<String>,
    },
    /// Makes a user, or changes its names. What policies it has stays. From [`Feature::BucketOwners`] on refused with
    /// `UserWasDeleted` where the id was a deleted user's.
    PutUser {
        user: User,
    },
    /// With its access keys. From [`Feature::BucketOwners`] on refused with `OwnsBucket` while the user has one, or one is
    /// being made for it.
    DeleteUser {
        id: String,
    },
    PutPolicy {
        name: String,
        text: String,
    },
    /// Refused with `PolicyInUse` while a user has it.
    DeletePolicy {
        name: String,
    },
    /// All that the user has from here on.
    SetUserPolicies {
        user: String,
        policies: Vec<String>,
    },
    /// Makes a user also under the id of one that was deleted, whose objects, grants and policies are then the new one's.
    RestoreUser {
        user: User,
    },
    /// `None`: back to the default. What a setting means, nodes alone know.
    PutSetting {
        name: String,
        value: Option<String>,
    },
    /// Creates a user with its first access key, or changes nothing. Refused with `UserExists`, `AccessKeyTaken`,
    /// or `UserWasDeleted` unless `restore` is set.
    CreateUser {
        user: User,
        access_key: String,
        secret: String,
        restore: bool,
    },
    /// Gives an existing user a key, or a new secret for one of its keys. Names of `user` that are not empty
    /// replace the stored ones.
    AddAccessKey {
        user: User,
        access_key: String,
        secret: String,
    },
    /// `DeleteAccessKey`, refused with `NoSuchAccessKey` if there is none.
    RemoveAccessKey {
        id: String,
    },
    /// `DeletePolicy`, refused with `NoSuchPolicy` if there is none.
    RemovePolicy {
        name: String,
    },
    /// Refused with `PolicyAttached` if the user has the policy already.
    AttachPolicy {
        user: String,
        policy: String,
    },
    /// Refused with `PolicyNotAttached` if the user does not have the policy.
    DetachPolicy {
        user: String,
        policy: String,
    },
    /// `SetBucketDocument`, refused with `Conflict` unless the stored document is `expected`.
    ReplaceBucketDocument {
        bucket: BucketId,
        name: String,
        expected: String,
        document: String,
    },
    /// Lists the replica as the only member of a group that was recovered from it. `UpdateMap` refuses that if the
    /// group had fewer than three voters.
    ListRecovered {
        group: GroupId,
        replica: ReplicaId,
    },
    Rights(RightsChange),
    /// Registers a target of event notifications.
    PutTarget {
        name: String,
        config: String,
        secret: Secret,
        replace: bool,
    },
    DeleteTarget {
        name: String,
    },
    /// Registers another S3 store.
    PutRemote {
        name: String,
        config: String,
        secret: Secret,
        replace: bool,
    },
    DeleteRemote {
        name: String,
    },
    /// Refused with `Conflict` unless the remote has the expected settings.
    ChangeRemote {
        name: String,
        expected: String,
        config: String,
    },
    /// `UpdateMap` without the unchanged entries. It needs [`Feature::MapDifferences`] of the stored map, not of the group:
    /// the map has to stay changeable while the group's level lags.
    ChangeMap(Box<MapDifference>),
    /// `ChangeRemote` with a new secret key.
    ReplaceRemote {
        name: String,
        expected: String,
        config: String,
        secret: crate::rights::Secret,
    },
    Site(crate::site::SiteCommand),
    /// A change by which a standby follows its primary. Refused with `Conflict` after a promotion or a newer pass.
    Following {
        pass: crate::site::Pass,
        command: Box<Self>,
    },
    AddUsage(Timestamp, Vec<(crate::tenants::UsedBy, crate::tenants::Used)>),
    History {
        bucket: BucketId,
        command: DirectoryCommand,
    },
}

impl SystemCommand {
    /// Replaces `known` by `next`, in the smallest form that all nodes understand.
    pub fn replace_map(known: &ClusterMap, next: &ClusterMap) -> Self {
        if known.has(Feature::MapDifferences) {
            Self::ChangeMap(Box::new(MapDifference::between(known, next)))
        } else {
            Self::UpdateMap { expected: known.epoch, map: Box::new(next.clone()) }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinNode {
    pub token_hash: [u8; 32],
    pub rpc: String,
    pub s3: String,
    pub labels: Labels,
    pub drives: Vec<JoinDrive>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinDrive {
    pub uuid: DriveUuid,
    pub capacity_bytes: u64,
}

/// Groups 1..: objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionCommand {
    /// Idempotent.
    CreateBucket {
        bucket: BucketInfo,
    },
    /// Refuses new objects from here on, if there is none (versions and delete markers count, open uploads do not:
    /// the purge aborts them).
    SealBucket {
        bucket: BucketId,
    },
    /// Back to use, when a delete gave up before the name was removed.
    UnsealBucket {
        bucket: BucketId,
    },
    /// Drops at most `limit` rows of a sealed bucket, and the bucket itself when none is left. Refused with
    /// `BucketNotEmpty` if it is not sealed.
    PurgeBucket {
        bucket: BucketId,
        limit: u32,
    },
    SetVersioning {
        bucket: BucketId,
        versioning: Versioning,
    },
    PutVersion(Box<PutVersion>),
    /// At most 1000, applied in order, one result each.
    DeleteVersions {
        bucket: BucketId,
        keys: Vec<DeleteKey>,
        owner: String,
        salt: u128,
    },
    CreateUpload(Box<CreateUpload>),
    PutPart(Box<PutPart>),
    CompleteUpload(Box<CompleteUpload>),
    AbortUpload {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
    },
    /// A slot that was missing at the commit has been written after all, or repaired. Answers a repetition like the
    /// first; refused with `NoSuchVersion` when nothing needs the shard, so that its writer deletes it: the version
    /// or part is gone, another drive was faster, or the slot was found bad under a later interval.
    FillSlot(FillSlot),
    /// Shards found missing or corrupt by a reader. The manifest keeps naming their drives until they are repaired.
    ReportSlots {
        bucket: BucketId,
        key: ObjectKey,
        owner: ShardOwner,
        slots: Vec<MissingSlot>,
    },
    /// Blobs that a writer gave up without a commit and could not delete itself.
    QueueGarbage {
        blobs: Vec<ashlar_types::Blob>,
    },
    /// Their shards are gone from all drives.
    GarbageDone {
        rows: Vec<GarbageId>,
    },
    /// Writes that would make the bucket hold more are refused from here on.
    SetQuota {
        bucket: BucketId,
        quota: Quota,
    },
    /// Slots were moved: what is committed from here on under an older interval has its shards on the drives they were
    /// moved away from treated as missing, or is refused with `Retry`.
    FencePg(FencePg),
    SetEvents(Retired),
    SetOutboxLimits(Retired),
    TrimOutbox(Retired),
    /// Changes what is said about a version. Answers `Changed`.
    ChangeVersion(Box<ChangeVersion>),
    /// Adds to the end of a key's only version. Refused with `Conflict` if that is not as the writer saw it.
    AppendVersion(Box<AppendVersion>),
    /// A write some of whose shards stand crowded: does what the write does, and queues these slots to be moved.
    /// Proposed once the cluster map has reached [`Feature::Repair`], which all replicas understand then. A group
    /// that has not been raised yet does the write and leaves the rows out: the walk finds them.
    CrowdedWrite(Box<CrowdedWrite>),
    /// One step of the walk over what was written before crowded slots had rows.
    WalkReverse(Box<WalkReverse>),
    /// Garbage rows with one of these blobs are not handed out for so long, by the group clock. A repetition renews, and
    /// may add blobs; without blobs it renews what is held, and is refused with `NoSuchVersion` if that has run out. 0
    /// ends it. Never held longer than [`HOLD_MAX`] after the first.
    HoldBlobs {
        /// Chosen at random for each read.
        reader: u128,
        blobs: Vec<BlobId>,
        for_ms: u64,
    },
    /// `CreateUpload` that also says who asks for it. Proposed once the cluster map has reached [`Feature::UploadInitiators`],
    /// which all replicas understand then. A group that has not been raised yet creates the upload and leaves the name out.
    BeginUpload(Box<BeginUpload>),
    /// Many a `FillSlot`. Answers `Filled`.
    FillSlots(Vec<WrittenSlot>),
    /// `DeleteVersions` by somebody who may end a GOVERNANCE retention.
    DeleteBypassing {
        bucket: BucketId,
        keys: Vec<DeleteKey>,
        owner: String,
        salt: u128,
    },
    Age {
        bucket: BucketId,
        step: AgeStep,
    },
    /// Refused with `Conflict` if the version does not need these bytes any more.
    TransferBlob(Box<TransferBlob>),
    /// Removes the row of a transfer; a restored copy becomes readable, or goes. Refused with `Conflict` while something is left to do.
    EndTransfer {
        transfer: Transfer,
        /// The class that the version had when it was looked at.
        class: StorageClass,
    },
    /// `SetQuota` for single limits. `None` keeps a limit, `Some(None)` removes it.
    ChangeQuota {
        bucket: BucketId,
        bytes: Option<Option<u64>>,
        objects: Option<Option<u64>>,
    },
    /// `FillSlots` for shards that are not on their slot's own drive: each is also queued to be moved there.
    FillMisplaced(Vec<WrittenSlot>),
    /// These old copies are no longer garbage, so that their slots can return to these drives. No garbage collection
    /// of the group may be running meanwhile.
    KeepShards(Vec<(ShardId, DriveId)>),
    Notify(NotifyCommand),
    /// A command with the request that its events name. Proposed once the cluster map has reached
    /// [`Feature::Events`], which all replicas understand then.
    Caused {
        cause: Arc<Cause>,
        command: Box<Self>,
    },
    Replication {
        bucket: BucketId,
        command: ReplicationCommand,
    },
    /// Begins to count the sizes of placement groups, or counts more of the chunks from before that.
    CountSizes,
    /// Writes that name the profile are refused with `Retry` from here on.
    RefuseProfile(ProfileId),
    Home {
        bucket: BucketId,
        command: HomeCommand,
    },
    Share {
        bucket: BucketId,
        command: ShareCommand,
    },
    /// A command about a whole split bucket, whose proposer then updates the other members.
    ForAllRanges(Box<Self>),
    /// No slice of a bucket with this home begins for so long. 0 ends the holder's pause.
    PauseSlices {
        holder: u64,
        for_ms: u64,
    },
    FencePgs(Vec<FencePg>),
    History {
        bucket: BucketId,
        command: Box<HistoryCommand>,
    },
    Undelete(Box<Undelete>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The version that grows.
    pub seen: VersionUid,
    /// Its size before.
    pub offset: u64,
    pub condition: WriteCondition,
    /// Of the bytes that are added, like all that follows but the tag.
    pub size: u64,
    /// The object's from here on.
    pub etag: ETag,
    pub crc64: u64,
    /// Of the algorithm of the object's.
    pub checksum: Checksum,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// `None`: the latest.
    pub version: Option<VersionId>,
    /// Refused with `Conflict` if it is another version.
    pub seen: Option<VersionUid>,
    pub change: ObjectChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub uid: VersionUid,
    /// Becomes part of the S3 version id.
    pub salt: u128,
    pub condition: WriteCondition,
    pub metadata: ObjectMetadata,
    pub size: u64,
    pub etag: ETag,
    pub crc64: u64,
    pub checksum: Option<ObjectChecksum>,
    /// Repair rows follow from its empty slots.
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateUpload {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// The version that Complete will make.
    pub uid: VersionUid,
    pub salt: u128,
    pub metadata: ObjectMetadata,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub condition: WriteCondition,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginUpload {
    pub create: CreateUpload,
    /// Id of a user. The object may become somebody else's.
    pub initiator: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPart {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub upload: UploadId,
    pub part_number: u16,
    pub size: u64,
    pub tag: PieceTag,
    pub crc64: u64,
    pub checksum: Option<Checksum>,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteUpload {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub upload: UploadId,
    pub salt: u128,
    pub parts: Vec<CompletedPart>,
    pub condition: WriteCondition,
    /// Of the whole object, as the client sent it: must agree with what the parts give.
    pub checksum: Option<Checksum>,
    pub checksum_kind: Option<ChecksumKind>,
    pub size: Option<u64>,
}
