//! What a drive says of itself and of its shards: plain data.

use ashlar_types::{ShardId, UnitSum};
use bytes::Bytes;
use std::{path::PathBuf, time::Duration};

/// The space of a drive, as the store accounts it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriveUsage {
    pub capacity: u64,
    /// `live`, `dead` and what `set_kept` says.
    pub used: u64,
    /// Bytes that new shards can take. At 0, when 95 % of the capacity are used or only the reserve is left, `put`
    /// answers `Full`.
    pub free: u64,
    pub shards: u64,
    /// Bytes of records and extents that shards need.
    pub live: u64,
    /// Bytes of deleted, replaced and given-up shards, not yet given back.
    pub dead: u64,
}

/// What the index of a drive costs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexUsage {
    /// Memory that grows with the shards: filters and fences, or all entries if the index is not on the drive.
    pub resident_bytes: u64,
    pub file_bytes: u64,
    pub runs: usize,
}

/// One copy of a shard: another one under the same id has another number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardCopy(pub(crate) u64);

impl ShardCopy {
    /// Equal numbers of one shard on one drive mean the same copy, also after a restart.
    pub fn number(self) -> u64 {
        self.0
    }
}

/// Where the payload of a shard is; of one in several extents, the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardLocation {
    pub path: PathBuf,
    pub offset: u64,
    pub len: u64,
}

/// A unit that was verified against its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnitRead {
    pub sum: UnitSum,
    pub bytes: Bytes,
}

/// What opening a drive found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    pub took: Duration,
    /// The checkpoint it began with; `None` if there was none.
    pub checkpoint: Option<u64>,
    /// Records and bytes of the log that came after it.
    pub replayed_records: u64,
    pub replayed_bytes: u64,
    /// The number at which the log continues.
    pub next_record: u64,
    /// The log ended in an incomplete batch. It was never acknowledged, unless the device damaged the last
    /// batch; the two cases are indistinguishable.
    pub torn_tail: bool,
    /// Regions of the log that failed verification although the log continues after them.
    pub damaged: Vec<DamagedRegion>,
    /// Shards that were acknowledged and cannot be read: to be rebuilt from other drives. Shards whose very names were lost
    /// in a damaged region are found by comparing the drive with the metadata.
    pub lost: Vec<ShardId>,
    /// No checkpoint verified though there had been some: the index was made from all of the log, and deleted shards
    /// may have come back.
    pub rebuilt: bool,
    /// The index is unreadable or does not add up: it is damaged, or another program wrote to the drive.
    pub inconsistent: bool,
}

/// Bytes of a log segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedRegion {
    pub segment: u64,
    pub offset: u64,
    pub len: u64,
}
