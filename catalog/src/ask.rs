//! Typed queries: one struct for each variant of [`Query`], each with the type of its answer.
//!
//! [`Query`] and [`Answer`] travel between nodes. Callers use these structs with [`Ask`](crate::Ask) and
//! never match on an [`Answer`]. The variant of the same name documents what a question means and which
//! group answers it.

use crate::{
    MetadataError,
    command::{GarbageId, Transfer, TransferKind},
    query::{self, Aging, Answer, ContentWanted, Query, ReversePosition},
    tables::record::FenceRecord,
};
use ashlar_placement::ClusterMap;
use ashlar_types::{
    BucketId, BucketName, ChunkId, DriveId, ListPage, ListQuery, MissingSlot, ObjectKey, PgId, Sequence,
    ShardId, ShardOwner, Timestamp, UploadId, UploadInfo, UploadPage, UploadQuery, VersionId, VersionPage,
    VersionQuery, service,
};
use std::collections::BTreeMap;

/// A query whose answer has a known type.
pub trait Question: Into<Query> + Send + 'static {
    /// The payload of the matching variant of [`Answer`].
    type Answer: Send;

    /// Takes the payload out of a group's answer. Fails with [`MetadataError::NoSuchBucket`] if that is the
    /// answer, and with [`MetadataError::WrongAnswer`] if the answer belongs to another query.
    fn unpack(answer: Answer) -> Result<Self::Answer, MetadataError>;
}

/// `Name { fields } => Variant(Payload);` declares the struct for `Query::Name`, which is answered by
/// `Answer::Variant`.
macro_rules! questions {
    ($($name:ident $({ $($field:ident: $type:ty),+ })? => $variant:ident($payload:ty);)+) => {$(
        questions!(@struct $name $({ $($field: $type),+ })?);
        questions!(@answer $name => $variant($payload));

        impl From<$name> for Query {
            fn from($name { $($($field),+)? }: $name) -> Self {
                Self::$name $({ $($field),+ })?
            }
        }
    )+};
    (@struct $name:ident) => {
        #[doc = concat!("Asks [`Query::", stringify!($name), "`].")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct $name;
    };
    (@struct $name:ident { $($field:ident: $type:ty),+ }) => {
        #[doc = concat!("Asks [`Query::", stringify!($name), "`].")]
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $type),+
        }
    };
    (@answer $name:ident => $variant:ident($payload:ty)) => {
        impl Question for $name {
            type Answer = $payload;

            fn unpack(answer: Answer) -> Result<$payload, MetadataError> {
                let Answer::$variant(payload) = answer else { return Err(mismatch(&answer)) };
                Ok(payload)
            }
        }
    };
}

fn mismatch(answer: &Answer) -> MetadataError {
    if matches!(answer, Answer::NoSuchBucket) {
        MetadataError::NoSuchBucket
    } else if matches!(answer, Answer::NotOwner) {
        MetadataError::NotOwner
    } else {
        MetadataError::WrongAnswer
    }
}

// The system group.
questions! {
    Map => Map(Option<Box<ClusterMap>>);
    Settings => Settings(BTreeMap<String, String>);
    Bucket { name: BucketName } => Bucket(Option<query::BucketRow>);
    Buckets { owner: String } => Buckets(Vec<query::BucketRow>);
    BucketRows => Buckets(Vec<query::BucketRow>);
    BucketById { bucket: BucketId } => Bucket(Option<query::BucketRow>);
    BucketPage { owner: String, prefix: String, after: String, limit: u32 } => Buckets(Vec<query::BucketRow>);
    BucketSettings { bucket: BucketId } => BucketSettings(Option<Box<service::BucketSettings>>);
    AccessKey { id: String } => AccessKey(Option<service::AccessKey>);
    User { id: String } => User(Option<service::User>);
    AllBucketsPage { prefix: String, after: String, limit: u32 } => Buckets(Vec<query::BucketRow>);
    Site { query: crate::site::SiteQuery } => Site(crate::site::SiteAnswer);
    Rights { query: crate::rights::RightsQuery } => Rights(crate::rights::RightsAnswer);
    Limits { user: String } => Limits(ashlar_types::tenant::Limits);
    Usage { query: crate::tenants::UsageQuery } => Usage(Vec<(crate::tenants::UsedBy, crate::tenants::Used)>);
    UsageOfAllBuckets { query: crate::tenants::UsageQuery } => Usage(Vec<(crate::tenants::UsedBy, crate::tenants::Used)>);
    Users => Users(Vec<query::UserRow>);
    Policies => Policies(Vec<service::PolicyDocument>);
}

// Buckets, versions and uploads of a partition group.
questions! {
    BucketState { bucket: BucketId } => BucketState(Option<query::BucketState>);
    BucketStats { bucket: BucketId } => BucketStats(query::BucketStats);
    Counters { bucket: BucketId } => Counters(query::Counters);
    SealedBuckets => SealedBuckets(Vec<service::BucketInfo>);
    Version { bucket: BucketId, key: ObjectKey, version: Option<VersionId>, content: ContentWanted }
        => Version(Box<query::VersionAnswer>);
    Excerpt { bucket: BucketId, key: ObjectKey, version: Option<VersionId>, span: query::Span }
        => Excerpt(Box<query::Excerpt>);
    List { bucket: BucketId, query: ListQuery } => List(ListPage);
    Versions { bucket: BucketId, query: VersionQuery } => Versions(VersionPage);
    Uploads { bucket: BucketId, query: UploadQuery } => Uploads(UploadPage);
    Upload { bucket: BucketId, key: ObjectKey, upload: UploadId } => Upload(Option<Box<UploadInfo>>);
    Initiator { bucket: BucketId, key: ObjectKey, upload: UploadId } => Initiator(Option<String>);
    Parts { bucket: BucketId, key: ObjectKey, upload: UploadId, after: u16, limit: u32 }
        => Parts(Option<Box<query::PartsAnswer>>);
}

// Background work.
questions! {
    GroupState => GroupState(query::GroupState);
    Archive => Archive(Box<crate::archive::ArchiveState>);
    Work => Work(query::Work);
    Garbage { before: Timestamp, limit: u32 } => Garbage(Vec<query::GarbageRow>);
    GarbageAfter { before: Timestamp, after: Option<GarbageId>, limit: u32 }
        => GarbagePage(query::GarbagePage);
    GarbageSize => GarbageSize(Option<query::GarbageSize>);
    Layouts => Layouts(Option<query::Layouts>);
    LeftShards { shards: Vec<(ShardId, DriveId)> } => LeftShards(Vec<(ShardId, DriveId)>);
    Repairs { after: Option<MissingSlot>, limit: u32 } => Repairs(Vec<query::RepairRow>);
    RepairsByReason { after: Option<MissingSlot>, limit: u32 }
        => RepairsByReason(Vec<(query::RepairReason, query::RepairRow)>);
    Walk => Walk(query::WalkState);
    Reverse { pg: PgId, after: Option<ReversePosition>, limit: u32 } => Reverse(Vec<query::ReverseRow>);
    Chunk { bucket: BucketId, key: ObjectKey, owner: ShardOwner, chunk: ChunkId }
        => Chunk(Option<Box<query::ChunkAnswer>>);
    Chunks { rows: Vec<query::ReverseRow> } => Chunks(Vec<Option<query::ChunkAnswer>>);
    PgChunks { pgs: Vec<PgId>, after: Option<ReversePosition>, limit: u32 } => PgChunks(query::PgPage);
    DriveChunks { drive: DriveId, after: Option<ShardId>, limit: u32 } => DriveChunks(query::DrivePage);
    PgSizes { from: PgId, limit: u32 } => PgSizes(Option<query::PgSizePage>);
    Restripes { pgs: Vec<PgId>, after: Option<ReversePosition>, limit: u32, bytes: u64 }
        => Restripes(query::RestripePage);
    AreOldCopies { rows: Vec<query::ReverseRow> } => AreOldCopies(Vec<bool>);
    Holders { rows: Vec<query::ReverseRow> } => Holders(Vec<Option<query::Holder>>);
    OldCopies => OldCopies(query::OldCopies);
    Ranges { query: crate::ranges::RangeQuery } => Ranges(crate::ranges::RangeAnswer);
    Fence { pg: PgId } => Fence(Option<Box<FenceRecord>>);
    Due { limit: u32 } => Due(Vec<query::DueRow>);
    Ages { bucket: BucketId } => Ages(Option<query::AgesState>);
    Aged { bucket: BucketId, aged: Aging, limit: u32 } => Aged(query::AgedKeys);
    KeyVersions { bucket: BucketId, keys: Vec<ObjectKey>, before: Option<Sequence> }
        => KeyVersions(Vec<query::KeyVersions>);
    Transfers { kind: TransferKind, until: Timestamp, after: Option<Transfer>, limit: u32 }
        => Transfers(Vec<Transfer>);
}

// History.
questions! {
    History { bucket: BucketId, query: crate::history::HistoryQuery } => History(crate::history::HistoryAnswer);
    Histories { from: BucketId, limit: u32 } => Histories(Vec<crate::history::Summary>);
}

// Event notifications.
questions! {
    Targets => Targets(Vec<crate::notify::Target>);
    Queues => Queues(crate::notify::Queues);
    Queued { queue: String, after: u64, limit: u32 } => Queued(crate::notify::EventPage);
    NotificationDocument { bucket: BucketId } => NotificationDocument(Option<String>);
}

// Replication.
questions! {
    Remotes => Targets(Vec<crate::notify::Target>);
    Replication { query: crate::replication::ReplicationQuery } => Replication(crate::replication::ReplicationAnswer);
}

/// Asks [`Query::Transferred`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transferred(pub Transfer);

impl From<Transferred> for Query {
    fn from(Transferred(transfer): Transferred) -> Self {
        Self::Transferred(transfer)
    }
}

questions!(@answer Transferred => Transferred(query::Transferred));
