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
    /// Its name is free, and it can be recovered with its history. From feature level 6 on.
    Deleted,
}

/// The chunks of a placement group in one metadata group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgSize {
    /// The sum of their lengths, without parity.
    pub bytes: u64,
    /// The sum of the squares, which says how much `bytes` varies by chance.
    pub squares: u128,
}

impl crate::encoding::Row for PgSize {}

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

/// The rows of one version with their indexes, roughly.
const VERSION_BYTES: u64 = 512;

impl Counters {
    /// All versions and delete markers.
    pub fn versions(&self) -> u64 {
        self.objects + self.noncurrent + self.delete_markers
    }

    /// An estimate of the size of the rows. Objects count as inline if their mean size allows it.
    pub fn metadata_bytes(&self) -> u64 {
        let is_inline = self.bytes / self.versions().max(1) <= ashlar_types::limits::INLINE_MAX;
        self.versions() * VERSION_BYTES + if is_inline { self.bytes } else { 0 }
    }

    /// Applies the function to each pair of counts.
    #[must_use]
    pub fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            objects: with(self.objects, other.objects),
            noncurrent: with(self.noncurrent, other.noncurrent),
            delete_markers: with(self.delete_markers, other.delete_markers),
            bytes: with(self.bytes, other.bytes),
            uploads: with(self.uploads, other.uploads),
            upload_bytes: with(self.upload_bytes, other.upload_bytes),
        }
    }
}

impl std::iter::Sum for Counters {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, next| sum.combine(next, u64::saturating_add))
    }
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
