//! Reads units from a drive of this node, for its own gateway or for another node.

use super::{
    drives::shard_error,
    shares::{DriveShare, Memory},
};
use ashlar_datapath::{ShardError, ShardSource, Unit};
use ashlar_runtime::buf::counted;
use ashlar_storage::{DriveStore, UnitRead};
use ashlar_types::ShardId;
use async_trait::async_trait;
use std::{ops::Range, vec};

/// Units of one read call. More would leave the CPU cache before they are sent.
const BATCH_UNITS: u32 = 4;
/// The same past the page cache, where each call waits for the device and takes two thread switches.
const UNCACHED_BATCH_UNITS: u32 = 16;
/// A stripe unit of the usual length.
pub(super) const UNIT_BYTES: u64 = 64 << 10;

/// A batch is read only when the previous one was taken, so a stalled caller holds only memory that nobody waits for.
pub(super) struct DriveReader {
    store: DriveStore,
    shard: ShardId,
    /// `None` for this node's gateway, which has reserved memory itself.
    share: Option<DriveShare>,
    is_uncached: bool,
    unread: Range<u32>,
    batch: vec::IntoIter<UnitRead>,
    /// The error of the unit after the batch.
    error: Option<ShardError>,
}

impl DriveReader {
    /// Reads the first batch, so that a missing shard is an error and not a stream.
    pub(super) async fn open(
        store: DriveStore,
        shard: ShardId,
        units: Range<u32>,
        share: Option<DriveShare>,
    ) -> Result<Self, ShardError> {
        let is_uncached = store.begin_read(shard, &units);
        let mut reader = Self {
            store,
            shard,
            share,
            is_uncached,
            unread: units,
            batch: vec::IntoIter::default(),
            error: None,
        };
        reader.read_batch().await?;
        Ok(reader)
    }

    async fn read_batch(&mut self) -> Result<(), ShardError> {
        self.error.take().map_or(Ok(()), Err)?;
        let bytes = |units: &Range<u32>| units.len() as u64 * UNIT_BYTES;
        let short = first(&self.unread, BATCH_UNITS);
        let long = if self.is_uncached { first(&self.unread, UNCACHED_BATCH_UNITS) } else { short.clone() };
        let batch = match &self.share {
            None => self.read(long).await?,
            // The connection takes a short batch at once, but a long one waits here.
            Some(share)
                if long != short
                    && let Some(memory) = share.try_reserve_spare(bytes(&long)) =>
            {
                holding(self.read(long).await?, memory)
            }
            Some(share) => {
                let _memory = share.reserve(bytes(&short)).await?;
                self.read(short).await?
            }
        };
        self.unread.start += u32::try_from(batch.len()).expect("a batch is short");
        self.batch = batch.into_iter();
        Ok(())
    }

    /// One damaged unit fails a whole batch. The units before it are returned first, because their rows may need them.
    async fn read(&mut self, units: Range<u32>) -> Result<Vec<UnitRead>, ShardError> {
        let mut error = match self.read_all(units.clone()).await {
            Ok(batch) => return Ok(batch),
            Err(error) => error,
        };
        let end = if let ShardError::Corrupt { unit } = error {
            unit
        } else if error == ShardError::Failed {
            // An I/O error names no unit. It is the last one unless another fails.
            units.end.saturating_sub(1)
        } else {
            return Err(error);
        };
        let mut batch = Vec::new();
        for unit in units.start..end {
            match self.read_all(unit..unit + 1).await {
                Ok(read) => batch.extend(read),
                Err(earlier) => {
                    error = earlier;
                    break;
                }
            }
        }
        if batch.is_empty() {
            return Err(error);
        }
        self.error = Some(error);
        Ok(batch)
    }

    async fn read_all(&self, units: Range<u32>) -> Result<Vec<UnitRead>, ShardError> {
        let Self { store, shard, .. } = self;
        if self.is_uncached {
            store.read_uncached(*shard, units).await
        } else {
            store.read(*shard, units).await
        }
        .map_err(shard_error)
    }
}

/// Keeps the memory reserved until the last unit is dropped.
fn holding(mut batch: Vec<UnitRead>, memory: Memory) -> Vec<UnitRead> {
    if let Some(last) = batch.last_mut() {
        last.bytes = counted(std::mem::take(&mut last.bytes), memory);
    }
    batch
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
