//! The answers to queries.

use crate::command::{GarbageId, Looked, Transfer, Walk};
use crate::retired::Retired;
use crate::tables::record::{FenceRecord, VersionRecord};
use crate::values::{AgingVersion, BucketRow, Counters, PgSize, RepairReason, ReversePosition};
use ashlar_placement::ClusterMap;
use ashlar_types::{
    Blob, BucketId, Chunk, Content, DriveId, Interval, ListPage, ManifestEntry, MissingSlot, ObjectKey,
    PartInfo, PgId, ProfileId, Sequence, ShardId, ShardOwner, SlotIndex, StorageClass, Timestamp, UploadId,
    UploadInfo, UploadPage, VersionId, VersionInfo, VersionPage, Versioning, WriteEpoch,
    service::{AccessKey, BucketInfo, BucketSettings, PolicyDocument, Quota, User},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Map(Option<Box<ClusterMap>>),
    Bucket(Option<BucketRow>),
    Buckets(Vec<BucketRow>),
    AccessKey(Option<AccessKey>),
    Users(Vec<UserRow>),
    BucketState(Option<BucketState>),
    Version(Box<VersionAnswer>),
    List(ListPage),
    Versions(VersionPage),
    Uploads(UploadPage),
    Upload(Option<Box<UploadInfo>>),
    Parts(Option<Box<PartsAnswer>>),
    Counters(Counters),
    Garbage(Vec<GarbageRow>),
    Repairs(Vec<RepairRow>),
    GroupState(GroupState),
    /// The group does not know the bucket.
    NoSuchBucket,
    BucketStats(BucketStats),
    SealedBuckets(Vec<BucketInfo>),
    Reverse(Vec<ReverseRow>),
    Chunk(Option<Box<ChunkAnswer>>),
    Fence(Option<Box<FenceRecord>>),
    Due(Vec<DueRow>),
    Outbox(Retired),
    User(Option<User>),
    Policies(Vec<PolicyDocument>),
    BucketSettings(Option<Box<BucketSettings>>),
    Work(Work),
    GarbagePage(GarbagePage),
    RepairsByReason(Vec<(RepairReason, RepairRow)>),
    Walk(WalkState),
    /// `None`: the upload is not there, or was begun before that was kept.
    Initiator(Option<String>),
    Settings(BTreeMap<String, String>),
    /// `None`: the group does not know the bucket.
    Ages(Option<AgesState>),
    Aged(AgedKeys),
    /// For each key in its order.
    KeyVersions(Vec<KeyVersions>),
    Transfers(Vec<Transfer>),
    Transferred(Transferred),
    /// `None` while there are garbage rows from before the group began to count their size.
    GarbageSize(Option<GarbageSize>),
    /// `None` while some chunks are not counted, or if the layouts are too many.
    Layouts(Option<Layouts>),
    LeftShards(Vec<(ShardId, DriveId)>),
    Chunks(Vec<Option<ChunkAnswer>>),
    PgChunks(PgPage),
    DriveChunks(DrivePage),
    Excerpt(Box<Excerpt>),
    Rights(crate::rights::RightsAnswer),
    Targets(Vec<crate::notify::Target>),
    Queues(crate::notify::Queues),
    Queued(crate::notify::EventPage),
    NotificationDocument(Option<String>),
    Replication(crate::replication::ReplicationAnswer),
    /// `None` until all chunks are counted.
    PgSizes(Option<PgSizePage>),
    Restripes(RestripePage),
    OldCopies(OldCopies),
    Ranges(crate::ranges::RangeAnswer),
    /// The bucket is split, and this group cannot answer alone. It never means that something is absent.
    NotOwner,
    /// A page of one range, and the key at which the next range begins.
    Clipped(Box<Self>, Option<String>),
    AreOldCopies(Vec<bool>),
    /// `None`: nothing in this group references the chunk any more.
    Holders(Vec<Option<Holder>>),
    Site(crate::site::SiteAnswer),
    Limits(ashlar_types::tenant::Limits),
    Usage(Vec<(crate::tenants::UsedBy, crate::tenants::Used)>),
    Archive(Box<crate::archive::ArchiveState>),
    History(crate::history::HistoryAnswer),
    Histories(Vec<crate::history::Summary>),
}

/// The version, upload or old copy that holds a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    Version(VersionId),
    /// The readable copy of an archived version.
    RestoredCopy(VersionId),
    Upload,
    /// It is kept only for metadata backups.
    OldCopy,
    /// Only the bucket's history has it. The id may be another version's by now.
    Hidden(VersionId),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestripePage {
    pub versions: Vec<Transfer>,
    /// One of the chunks that belong to an unfinished upload or a restored copy, which are not re-encoded.
    pub temporary: Option<ReverseRow>,
    pub next: Walk,
}

/// Data that has been replaced or deleted, and still takes space.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldCopies {
    /// The lengths of the blobs that wait for their release, by profile. Counted from the group's first re-encoding on.
    pub former: BTreeMap<ProfileId, u64>,
    /// Empty while it is not known.
    pub garbage: GarbageSize,
    /// When the first of `former` was replaced.
    pub oldest: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgSizePage {
    pub sizes: Vec<(PgId, PgSize)>,
    /// Ask again from this one; `None`: there are no more.
    pub next: Option<PgId>,
}

/// Layouts, each with the number of chunks that have it.
pub type Layouts = Vec<(ashlar_placement::ChunkLayout, u64)>;

/// The blobs of all garbage rows by profile: the length of each times its number of shards. A shard is a k-th of
/// its blob, so divided by the profile's k this is the space on drives.
pub type GarbageSize = BTreeMap<ProfileId, u64>;

/// A version as its transfer sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transferred {
    pub class: StorageClass,
    /// Entries in blobs, by their index in the manifest: all for a transition, those that lack their copy for a restore. None if the
    /// version is gone.
    pub entries: Vec<(u32, ShardOwner, ManifestEntry)>,
}

/// Rows by age, in order of time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aging {
    /// The rows of keys that are looked at whatever their age, and not those of versions.
    pub awaited: bool,
    pub from: Timestamp,
    pub until: Timestamp,
    /// As `AgedKeys::next` had it.
    pub after: Option<Vec<u8>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgedKeys {
    /// A key may be there more than once.
    pub keys: Vec<(Timestamp, ObjectKey)>,
    /// There are more.
    pub next: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgesState {
    pub rows: Ages,
    /// When rules were applied last, and which.
    pub looked: Option<Looked>,
}

/// Whether versions have rows by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ages {
    None,
    /// So many of those that were there have one, and all new ones.
    Growing {
        versions: u64,
    },
    Whole,
    Going,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersions {
    /// The newest first.
    pub versions: Vec<AgingVersion>,
    pub more: bool,
}

impl From<VersionRecord> for AgingVersion {
    fn from(record: VersionRecord) -> Self {
        Self {
            sequence: record.sequence,
            version_id: record.version_id,
            last_modified: record.last_modified,
            noncurrent_since: record.noncurrent_since,
            is_delete_marker: record.is_delete_marker(),
            size: record.size(),
            tags: record.object().map(|object| object.metadata.tags.clone()).unwrap_or_default(),
            storage_class: record.object().and_then(|object| object.metadata.storage_class.clone()),
        }
    }
}

/// The backlog of background work in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// Slots without a good shard.
    pub missing_slots: u64,
    /// Slots with a good shard in a failure domain that holds too many of its chunk.
    pub crowded_slots: u64,
    /// The most missing slots that one chunk has.
    pub worst_missing: u8,
    /// Chunks with a slot of either kind.
    pub repair_chunks: u64,
    pub garbage_rows: u64,
    /// Space on drives that the garbage rows stand for; `None`: not known. It is no part of the answer to
    /// [`Query::Work`]: the node computes it from [`GarbageSize`] and the profiles of its map.
    #[serde(skip)]
    pub garbage_bytes: Option<u64>,
    pub oldest_garbage: Option<Timestamp>,
    /// Everything written before crowded slots had rows was looked at. Until then what is whole is not known.
    pub walked: bool,
    /// All rows were counted: else the numbers are the least that there are.
    pub exact: bool,
}

/// Rows that may be worked off: those with a blob that is being read are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GarbagePage {
    pub rows: Vec<GarbageRow>,
    /// Ask again after this one; `None`: there are no more. A page may be empty and have one.
    pub next: Option<GarbageId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalkState {
    pub walk: Walk,
    /// The rows that were there when counting began are counted: steps of the walk do that too.
    pub counted: bool,
}

/// A user with the names of its access keys and policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRow {
    pub user: User,
    pub access_keys: Vec<String>,
    pub policies: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReverseRow {
    pub position: ReversePosition,
    pub bucket: BucketId,
    pub key: ObjectKey,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkAnswer {
    pub profile: ProfileId,
    pub blob_len: u64,
    pub chunk: Chunk,
    /// Slots to repair, with the interval at which they were known bad.
    pub repairs: Vec<(SlotIndex, Interval)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DueRow {
    /// The stored reply of a `CompleteMultipartUpload` request, kept until the epoch is below the floor.
    CompletedUpload { epoch: WriteEpoch, bucket: BucketId, key: ObjectKey, upload: UploadId },
    /// The record of a deleted bucket, kept for a while.
    PurgedBucket { purged: Timestamp, bucket: BucketId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketState {
    pub versioning: Versioning,
    pub sealed: bool,
    pub write_epoch: WriteEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionAnswer {
    NoSuchBucket,
    NoSuchKey {
        delete_marker: Option<VersionId>,
    },
    NoSuchVersion,
    Found {
        info: Box<VersionInfo>,
        sequence: Sequence,
        versioning: Versioning,
        content: Option<Content>,
        /// The parts of a multipart object; empty if the query did not request content.
        parts: Vec<PartInfo>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsAnswer {
    pub upload: UploadInfo,
    pub parts: Vec<PartInfo>,
    pub truncated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketStats {
    pub counters: Counters,
    pub quota: Quota,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GarbageRow {
    pub id: GarbageId,
    pub blobs: Vec<Blob>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairRow {
    pub slot: MissingSlot,
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub owner: ShardOwner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupState {
    pub write_epoch: WriteEpoch,
    /// The oldest write epoch whose requests are still applied.
    pub floor: WriteEpoch,
    /// Last stamp applied.
    pub clock: Timestamp,
    /// Commands of a higher level are refused.
    pub feature_level: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    pub version: VersionAnswer,
    /// The offset in the version at which the content and the parts begin; `None` if they are complete.
    pub origin: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundChunk {
    pub row: ReverseRow,
    pub found: ChunkAnswer,
    /// Its manifest is long but still one row. A step of the walk that mentions the chunk splits it into pages.
    pub is_unpaged: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgPage {
    pub chunks: Vec<FoundChunk>,
    /// `Ended` after the last of the placement groups that were asked for.
    pub next: Walk,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrivePage {
    pub chunks: Vec<FoundChunk>,
    /// Ask again after this one; `None`: there are no more.
    pub next: Option<ShardId>,
}
