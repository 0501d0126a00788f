//! Questions to a group's tables, and their answers. Each is answered from one snapshot.

mod answer;
mod gate;
#[cfg(test)]
mod golden;

pub use self::answer::*;
pub use crate::values::{
    AgingVersion, BucketPhase, BucketRow, Counters, PgSize, RepairReason, ReversePosition,
};

use crate::history::HistoryQuery;
use crate::{
    command::{GarbageId, Scope, Transfer, TransferKind},
    import::ImportQuery,
    ranges::RangeQuery,
    replication::ReplicationQuery,
    retired::Retired,
    rights::RightsQuery,
};
use ashlar_types::{
    BucketId, BucketName, ChunkId, DriveId, ListQuery, MissingSlot, ObjectKey, PgId, Sequence, ShardId,
    ShardOwner, Timestamp, UploadId, UploadQuery, VersionId, VersionQuery,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Group 0.
    Map,
    /// Group 0: an active or reserved bucket by name.
    Bucket {
        name: BucketName,
    },
    /// Group 0: the active buckets of an owner, by name.
    Buckets {
        owner: String,
    },
    /// Group 0: all buckets, in any state; for finishing what a gateway began.
    BucketRows,
    AccessKey {
        id: String,
    },
    /// Group 0: all users, with what belongs to them.
    Users,

    /// Partition group: also tells whether the group knows and has not sealed the bucket.
    BucketState {
        bucket: BucketId,
    },
    /// A version with what its bytes are made of.
    Version {
        bucket: BucketId,
        key: ObjectKey,
        version: Option<VersionId>,
        content: ContentWanted,
    },
    List {
        bucket: BucketId,
        query: ListQuery,
    },
    Versions {
        bucket: BucketId,
        query: VersionQuery,
    },
    Uploads {
        bucket: BucketId,
        query: UploadQuery,
    },
    Upload {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
    },
    /// The upload and its parts after a number.
    Parts {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
        after: u16,
        limit: u32,
    },
    Counters {
        bucket: BucketId,
    },
    /// Garbage rows not younger than `before`, oldest first.
    Garbage {
        before: Timestamp,
        limit: u32,
    },
    /// Repair rows, in order, after one.
    Repairs {
        after: Option<MissingSlot>,
        limit: u32,
    },
    /// Any group: write epoch and clock.
    GroupState,
    /// Partition group: what a bucket holds, and what it may.
    BucketStats {
        bucket: BucketId,
    },
    /// Partition group: sealed buckets, which somebody has to finish removing.
    SealedBuckets,
    /// Chunks of a placement group, in order, after one.
    Reverse {
        pg: PgId,
        after: Option<ReversePosition>,
        limit: u32,
    },
    /// A chunk by the primary rows of what it was written for: whether it is needed, and where its shards are.
    Chunk {
        bucket: BucketId,
        key: ObjectKey,
        owner: ShardOwner,
        chunk: ChunkId,
    },
    /// What a placement group was fenced for.
    Fence {
        pg: PgId,
    },
    /// Rows that wait for their time, the oldest first of each kind.
    Due {
        limit: u32,
    },
    Outbox(Retired),
    /// Group 0.
    User {
        id: String,
    },
    /// Group 0: all policies.
    Policies,
    /// Group 0: what was set for a bucket.
    BucketSettings {
        bucket: BucketId,
    },
    /// Partition group: what waits to be done, in numbers.
    Work,
    /// Garbage rows not younger than `before`, oldest first, after one.
    GarbageAfter {
        before: Timestamp,
        after: Option<GarbageId>,
        limit: u32,
    },
    /// Repair rows as `Repairs` gives them, each with its reason.
    RepairsByReason {
        after: Option<MissingSlot>,
        limit: u32,
    },
    /// How far the walk over the reverse index has come.
    Walk,
    /// Asks who began an upload.
    Initiator {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
    },
    /// Group 0: settings that are not at their default.
    Settings,
    /// Partition group: whether the versions of a bucket have rows by age.
    Ages {
        bucket: BucketId,
    },
    Aged {
        bucket: BucketId,
        aged: Aging,
        limit: u32,
    },
    /// Versions of these keys, as rules for their expiry see them. At most 100 of each key, the newest first; before one, if there were
    /// more.
    KeyVersions {
        bucket: BucketId,
        keys: Vec<ObjectKey>,
        before: Option<Sequence>,
    },
    /// Rows of a queue that are due by `until` or by the group's clock, in order, after one.
    Transfers {
        kind: TransferKind,
        until: Timestamp,
        after: Option<Transfer>,
        limit: u32,
    },
    /// The blobs that a transfer is about.
    Transferred(Transfer),
    /// Partition group: the size of its garbage.
    GarbageSize,
    /// Partition group: where the good shards of the chunks with repair rows are.
    Layouts,
    /// Partition group: which of these shards are old copies that await garbage collection on that drive.
    LeftShards {
        shards: Vec<(ShardId, DriveId)>,
    },
    /// Group 0: a bucket in any state, by id.
    BucketById {
        bucket: BucketId,
    },
    /// Group 0: the first active buckets of an owner whose names have the prefix and sort after `after`.
    BucketPage {
        owner: String,
        prefix: String,
        after: String,
        limit: u32,
    },
    /// `Chunk` for each of these.
    Chunks {
        rows: Vec<ReverseRow>,
    },
    /// The chunks of these placement groups, which ascend; of the first, those after a position.
    PgChunks {
        pgs: Vec<PgId>,
        after: Option<ReversePosition>,
        limit: u32,
    },
    /// The chunks with a slot that has a repair row and references this drive. Complete once the group is
    /// [walked](Work::walked).
    DriveChunks {
        drive: DriveId,
        after: Option<ShardId>,
        limit: u32,
    },
    /// `Version` with the content that covers a span, and possibly no more.
    Excerpt {
        bucket: BucketId,
        key: ObjectKey,
        version: Option<VersionId>,
        span: Span,
    },
    /// Group 0.
    Rights {
        query: RightsQuery,
    },
    /// Group 0: `BucketPage` for all owners.
    AllBucketsPage {
        prefix: String,
        after: String,
        limit: u32,
    },
    /// Group 0: the targets of event notifications.
    Targets,
    /// Partition group: its queues of events, counted.
    Queues,
    /// The events of one queue after a number.
    Queued {
        queue: String,
        after: u64,
        limit: u32,
    },
    /// The document that a bucket's notification rules were made from.
    NotificationDocument {
        bucket: BucketId,
    },
    /// Group 0: the other S3 stores that are registered.
    Remotes,
    Replication {
        query: ReplicationQuery,
    },
    /// Partition group: the sizes of the placement groups that are not empty, beginning with this one.
    PgSizes {
        from: PgId,
        limit: u32,
    },
    /// Partition group: the versions that have chunks in these placement groups, positioned like `PgChunks`.
    Restripes {
        pgs: Vec<PgId>,
        after: Option<ReversePosition>,
        limit: u32,
        /// The page ends once its versions have this size together.
        bytes: u64,
    },
    /// Partition group.
    OldCopies,
    Ranges {
        query: RangeQuery,
    },
    /// A query to one share of a split bucket; a group without one answers `NotOwner`. A listing covers the range that
    /// has the key `from`, from there on, and answers `Clipped`.
    OfShare {
        bucket: BucketId,
        from: String,
        query: Box<Self>,
    },
    /// Partition group: for each chunk, whether it belongs to an old copy that is kept only for metadata backups.
    AreOldCopies {
        rows: Vec<ReverseRow>,
    },
    /// Partition group: what each chunk is stored for.
    Holders {
        rows: Vec<ReverseRow>,
    },
    /// Group 0.
    Site {
        query: crate::site::SiteQuery,
    },
    /// Group 0: the limits of a user.
    Limits {
        user: String,
    },
    /// Group 0.
    Usage {
        query: crate::tenants::UsageQuery,
    },
    /// Any group: the state of its metadata archive.
    Archive,
    History {
        bucket: BucketId,
        query: HistoryQuery,
    },
    /// `Version`, `Excerpt` or `List` as of a moment. Answers `History` if that cannot be read.
    Past {
        at: ashlar_types::history::Past,
        query: Box<Self>,
    },
    /// Partition group: its buckets that have or had history, by id.
    Histories {
        from: BucketId,
        limit: u32,
    },
    /// Group 0: `Usage`, with an empty row for each active or deleted bucket that has none.
    UsageOfAllBuckets {
        query: crate::tenants::UsageQuery,
    },
}

/// Bytes of a version, as its client counts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Span {
    /// Both inclusive.
    Bytes {
        first: u64,
        last: u64,
    },
    Last(u64),
    Part(u16),
}

impl Query {
    #[allow(clippy::wildcard_enum_match_arm, reason = "all other queries are about the rows of one group")]
    pub fn scope(&self) -> Scope<'_> {
        match self {
            Self::Version { bucket, key, .. }
            | Self::Excerpt { bucket, key, .. }
            | Self::Upload { bucket, key, .. }
            | Self::Initiator { bucket, key, .. }
            | Self::Parts { bucket, key, .. }
            | Self::Chunk { bucket, key, .. }
            | Self::Replication { query: ReplicationQuery::Import(bucket, ImportQuery::Key { key, .. }) } => {
                Scope::Key(*bucket, key)
            }
            Self::List { bucket, .. } | Self::Versions { bucket, .. } | Self::Uploads { bucket, .. } => {
                Scope::Keys(*bucket)
            }
            Self::BucketState { bucket }
            | Self::Counters { bucket }
            | Self::BucketStats { bucket }
            | Self::NotificationDocument { bucket }
            | Self::Replication { query: ReplicationQuery::Document(bucket) } => Scope::Bucket(*bucket),
            Self::Past { query, .. } => query.scope(),
            Self::History { bucket, query: HistoryQuery::Version { key, .. } } => Scope::Key(*bucket, key),
            Self::History { bucket, query: HistoryQuery::Page { .. } } => Scope::Keys(*bucket),
            Self::History { bucket, query: HistoryQuery::Status } => Scope::Bucket(*bucket),
            _ => Scope::Group,
        }
    }

    /// Whether answering may read many rows.
    pub fn scans(&self) -> bool {
        match self {
            Self::Map
            | Self::Bucket { .. }
            | Self::BucketById { .. }
            | Self::AccessKey { .. }
            | Self::User { .. }
            | Self::BucketSettings { .. }
            | Self::BucketState { .. }
            | Self::Version { .. }
            | Self::Excerpt { .. }
            | Self::Upload { .. }
            | Self::Initiator { .. }
            | Self::Counters { .. }
            | Self::BucketStats { .. }
            | Self::Chunk { .. }
            | Self::Fence { .. }
            | Self::Walk
            | Self::Settings
            | Self::Ages { .. }
            | Self::Transferred(_)
            | Self::GarbageSize
            | Self::Queues
            | Self::NotificationDocument { .. }
            | Self::Limits { .. }
            | Self::Archive
            | Self::GroupState => false,
            Self::Site { query } => *query != crate::site::SiteQuery::Record,
            Self::Rights { query } => !query.names_one(),
            Self::Ranges { query } => !matches!(query, RangeQuery::Share(_)),
            Self::OfShare { query, .. } | Self::Past { query, .. } => query.scans(),
            Self::History { query, .. } => matches!(query, HistoryQuery::Page { .. }),
            Self::Buckets { .. }
            | Self::AllBucketsPage { .. }
            | Self::Targets
            | Self::Histories { .. }
            | Self::Usage { .. }
            | Self::UsageOfAllBuckets { .. }
            | Self::Remotes
            | Self::Replication { .. }
            | Self::Queued { .. }
            | Self::BucketRows
            | Self::BucketPage { .. }
            | Self::Users
            | Self::Policies
            | Self::List { .. }
            | Self::Versions { .. }
            | Self::Uploads { .. }
            | Self::Parts { .. }
            | Self::Garbage { .. }
            | Self::SealedBuckets
            | Self::Reverse { .. }
            | Self::Chunks { .. }
            | Self::PgChunks { .. }
            | Self::PgSizes { .. }
            | Self::Restripes { .. }
            | Self::OldCopies
            | Self::AreOldCopies { .. }
            | Self::Holders { .. }
            | Self::DriveChunks { .. }
            | Self::Due { .. }
            | Self::Work
            | Self::Layouts
            | Self::LeftShards { .. }
            | Self::GarbageAfter { .. }
            | Self::RepairsByReason { .. }
            | Self::Aged { .. }
            | Self::Transfers { .. }
            | Self::KeyVersions { .. }
            | Self::Repairs { .. } => true,
            Self::Outbox(retired) => match *retired {},
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentWanted {
    No,
    Yes,
}
