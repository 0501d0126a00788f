//! How the data path reaches drives: the only way it does.
//!
//! Implemented by `node` (local drives by call, remote ones by gRPC) and by an in-memory cluster in tests.

use ashlar_types::{DriveId, Interval, ShardId, ShardMeta, ShardStat, UnitSum};
use async_trait::async_trait;
use bytes::Bytes;
use std::{collections::BTreeSet, ops::Range};

/// One stripe unit with its checksum, without padding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub bytes: Bytes,
    pub sum: UnitSum,
}

/// Why a drive did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// The drive does not own the slot any more: refresh the map.
    #[error("the drive does not own this slot")]
    NotMine,
    #[error("the placement group has changed and is now at {current:?}")]
    StaleInterval { current: Interval },
    /// No room at this moment: ask again in turn. The drive is sound, so its slot is not given to another.
    #[error("the drive is busy")]
    Busy,
    /// The drive accepts no new shards; another drive may. Reads and deletes still work.
    #[error("the drive is full")]
    Full,
    /// A unit fails its checksum: its bytes are not returned.
    #[error("unit {unit} is corrupt")]
    Corrupt { unit: u32 },
    #[error("no such shard")]
    NotFound,
    /// The drive is out of service.
    #[error("the drive has failed")]
    Failed,
    /// The node does not answer.
    #[error("the node is unreachable")]
    Unreachable,
}

#[async_trait]
pub trait ShardIo: Send + Sync + 'static {
    /// Opens a shard for writing; the drive checks interval and ownership here. Dropping the writer without commit
    /// leaves nothing.
    async fn put(&self, drive: DriveId, meta: ShardMeta) -> Result<Box<dyn ShardSink>, ShardError>;

    /// Whether [`Self::put_short`] is cheaper than `put`.
    fn has_short_puts(&self) -> bool {
        false
    }

    /// As `put` for a shard of a few units, but the drive may be asked only at the commit, and refuse the shard then.
    async fn put_short(&self, drive: DriveId, meta: ShardMeta) -> Result<Box<dyn ShardSink>, ShardError> {
        self.put(drive, meta).await
    }

    /// Units of one shard, each verified by the drive. Up to 2 MiB of them arrive without being read: a caller that may
    /// pause requests only as many as it has memory for.
    async fn get(
        &self,
        drive: DriveId,
        shard: ShardId,
        units: Range<u32>,
    ) -> Result<Box<dyn ShardSource>, ShardError>;

    /// Durable on return; shards that do not exist are fine.
    async fn delete(&self, drive: DriveId, shards: Vec<ShardId>) -> Result<(), ShardError>;

    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: u32,
    ) -> Result<Vec<ShardStat>, ShardError>;

    async fn stat(&self, drive: DriveId, shard: ShardId) -> Result<Option<ShardStat>, ShardError>;

    /// Which of these shards the drive does not have.
    async fn lacking(&self, drive: DriveId, shards: Vec<ShardId>) -> Result<Vec<ShardId>, ShardError> {
        let mut lacking = Vec::new();
        for shard in shards {
            if self.stat(drive, shard).await?.is_none() {
                lacking.push(shard);
            }
        }
        Ok(lacking)
    }

    /// Whether the drive is expected to serve reads and deletes now, as far as is known without asking it. A full
    /// drive does.
    fn answers(&self, drive: DriveId) -> bool;

    /// Whether the drive is in this node, so that reading it needs no network.
    fn is_local(&self, _drive: DriveId) -> bool {
        false
    }

    /// Shares with other gateways which drives this one has found slow.
    fn report_slow(&self, _drives: BTreeSet<DriveId>) {}

    /// Drives that some gateway has found slow, and whose own nodes still measure them so.
    fn confirmed_slow(&self) -> BTreeSet<DriveId> {
        BTreeSet::new()
    }

    /// Whether the drive is expected to take a new shard now: it answers and is not full. A busy one does.
    fn takes_shards(&self, drive: DriveId) -> bool;
}

#[async_trait]
pub trait ShardSink: Send {
    /// Waits while the drive's queue is full.
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError>;

    /// Bytes that are cheaper to append in direct succession than unit by unit.
    fn burst_bytes(&self) -> usize {
        0
    }

    /// Whether the writer can spare the memory of more units, which the sink may keep in order to write less often.
    fn allow_long_writes(&mut self, _is_allowed: bool) {}

    /// The writer will be silent for a while, or needs its memory: no unit that was appended stays in it for longer than the
    /// drive takes to write it.
    async fn rest(&mut self) -> Result<(), ShardError>;

    /// Durable on return.
    async fn commit(self: Box<Self>) -> Result<(), ShardError>;
}

#[async_trait]
pub trait ShardSource: Send {
    /// The next unit; `None` after the last.
    async fn next(&mut self) -> Result<Option<Unit>, ShardError>;

    /// Whether units were verified in this process, in the memory that is handed over. Others have come over a network since.
    fn verifies(&self) -> bool {
        false
    }
}
