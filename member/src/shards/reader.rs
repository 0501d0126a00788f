//! Reads units from a drive of this node, for its own gateway or for another node.

use super::{drives::shard_error, shares::DriveShare};
use ashlar_datapath::{ShardError, ShardSource, Unit};
use ashlar_storage::{DriveStore, UnitRead};
use ashlar_types::ShardId;
use async_trait::async_trait;
use std::{ops::Range, vec};

/// Units of one read call. More would leave the CPU cache before they are sent.
const BATCH_UNITS: u32 = 4;
/// The longest read-ahead. Gateways of the first releases request whole shards.
const AHEAD_UNITS_MAX: u32 = 64;
/// A stripe unit of the usual length.
pub(super) const UNIT_BYTES: u64 = 64 << 10;

/// A batch is read only when the previous one was taken, so a stalled caller holds none of the shared memory.
pub(super) struct DriveReader {
    store: DriveStore,
    shard: ShardId,
    /// `None` for this node's gateway, which has reserved memory itself.
    share: Option<DriveShare>,
    unread: Range<u32>,
    batch: vec::IntoIter<UnitRead>,
}

impl DriveReader {
    /// Reads the first batch, so that a missing shard is an error and not a stream.
    pub(super) async fn open(
        store: DriveStore,
        shard: ShardId,
        units: Range<u32>,
        share: Option<DriveShare>,
    ) -> Result<Self, ShardError> {
        if units.end.saturating_sub(units.start) > BATCH_UNITS {
            store.read_ahead(shard, first(&units, AHEAD_UNITS_MAX));
        }
        let mut reader = Self { store, shard, share, unread: units, batch: vec::IntoIter::default() };
        reader.read_batch().await?;
        Ok(reader)
    }

    async fn read_batch(&mut self) -> Result<(), ShardError> {
        let units = first(&self.unread, BATCH_UNITS);
        let _memory = match &self.share {
            Some(share) => Some(share.reserve(units.len() as u64 * UNIT_BYTES).await?),
            None => None,
        };
        self.batch = self.store.read(self.shard, units.clone()).await.map_err(shard_error)?.into_iter();
        self.unread.start = units.end;
        Ok(())
    }
}

fn first(units: &Range<u32>, count: u32) -> Range<u32> {
    units.start..units.start.saturating_add(count).min(units.end)
}

#[async_trait]
impl ShardSource for DriveReader {
    async fn next(&mut self) -> Result<Option<Unit>, ShardError> {
        if self.batch.len() == 0 && !self.unread.is_empty() {
            self.read_batch().await?;
        }
        Ok(self.batch.next().map(|unit| Unit { bytes: unit.bytes, sum: unit.sum }))
    }

    /// The drive verifies units before it returns them.
    fn verifies(&self) -> bool {
        true
    }
}
