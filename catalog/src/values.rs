//! Values that commands, queries and tables share. They are public under `command` and `query`.

use crate::encoding::{Extensions, kept};
use ashlar_types::{ChunkId, PgId, Sequence, ShardOwner, Timestamp, VersionId, service::BucketInfo};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRow {
    pub info: BucketInfo,
    pub phase: BucketPhase,
    #[serde(skip)]
    pub kept: Extensions,
}

kept!(BucketRow);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketPhase {
    /// The name is taken, the group may not know the bucket yet.
    Reserved,
    Active,
}

/// Exact counts, updated in the same apply as the rows that they count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Live latest versions.
    pub objects: u64,
    /// Other versions that hold bytes.
    pub noncurrent: u64,
    pub delete_markers: u64,
    pub bytes: u64,
    pub uploads: u64,
    pub upload_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairReason {
    /// There is no good shard.
    Missing,
    /// The shard is good, and in a failure domain that holds too many of its chunk.
    Crowded,
}

/// A row of the reverse index within its placement group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReversePosition {
    pub owner: ShardOwner,
    pub chunk: ChunkId,
}

/// Position of a group's walk over its reverse index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Walk {
    #[default]
    Begin,
    /// Placement groups before this one are done, and this one up to the position.
    At {
        pg: PgId,
        after: Option<ReversePosition>,
    },
    Ended,
}

/// A version as rules for its expiry see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgingVersion {
    pub sequence: Sequence,
    pub version_id: VersionId,
    pub last_modified: Timestamp,
    /// `None`: it is the latest.
    pub noncurrent_since: Option<Timestamp>,
    pub is_delete_marker: bool,
    pub size: u64,
    pub tags: Vec<(String, String)>,
    /// `None` is STANDARD.
    pub storage_class: Option<String>,
}
