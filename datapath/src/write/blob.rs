//! One blob on its way to the drives: its chunks in order, and what is left to do when it fails.
//!
//! Owns every shard that the write has made until the commit is known. Abandoning a blob ends its streams and deletes
//! its shards in the background (see `abandon`).
//! Lifecycle: new -(append*, finish)-> finished -> proposed -> kept (committed), refused (abandoned) or dropped
//! (outcome unknown, left alone). Dropped before it was proposed: abandoned.

use super::{
    abandon::{Abandoned, abandon},
    fan_out::{FanOut, LateSlot},
    late::complete,
    place::{NO_SAFE_PLACE, Refused},
    target::{Target, Writer},
};
use crate::{
    coding::Coding,
    planted::{Plant, planted},
    shard_io::Unit,
    store::Core,
    upkeep::crowding::misplaced,
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::RngExt;
use ashlar_types::{
    Blob, BlobId, BucketId, Chunk, ChunkId, DriveId, Interval, ObjectError, PgId, Profile, ProfileId,
    ShardId, ShardMeta, SlotIndex,
};
use std::sync::Arc;

/// Rows of a short blob, which are sent together at its end. A stream to another node would gather as many.
const SHORT_ROWS_MAX: u64 = 4;
/// A longer unit is not worth copying or keeping to save a stream.
const SHORT_UNIT_MAX: usize = 64 << 10;

/// What the shards of one chunk have in common.
pub(crate) struct ChunkContext {
    pub(crate) profile_id: ProfileId,
    pub(crate) profile: Profile,
    chunk: ChunkId,
    chunk_len: u64,
    /// Its shards are written by [`ShardIo::put_short`](crate::ShardIo::put_short).
    pub(crate) is_short: bool,
    pub(crate) replay_rows: usize,
    pub(crate) target: Target,
}

impl ChunkContext {
    /// Of slot 0.
    pub(crate) fn shard_meta(&self, pg: PgId, interval: Interval) -> ShardMeta {
        ShardMeta {
            id: ShardId { chunk: self.chunk, slot: SlotIndex(0) },
            pg,
            interval,
            profile: self.profile,
            chunk_len: self.chunk_len,
            group: self.target.group,
            write_epoch: self.target.request.write_epoch,
            owner: self.target.owner,
            bucket: self.target.bucket,
            key: self.target.key.clone(),
        }
    }
}

pub(crate) struct BlobWriter {
    core: Arc<Core>,
    target: Target,
    id: BlobId,
    coding: Coding,
    /// Length of the blob if the client declared it.
    expected_len: Option<u64>,
    len: u64,
    chunks: Vec<Chunk>,
    /// The rows of a short blob with their lengths, not sent yet.
    held: Vec<(Vec<Unit>, u64)>,
    /// The rows that a chunk keeps for a drive that replaces another.
    replay_rows: usize,
    open: Option<FanOut>,
    late: Vec<LateSlot>,
    /// Drives of finished chunks that may hold a shard.
    touched: Vec<(DriveId, ShardId)>,
    /// Drives that failed this write: not tried again.
    refused: Refused,
    settled: bool,
}

impl BlobWriter {
    pub(crate) fn new(core: &Arc<Core>, target: Target, coding: Coding, expected_len: Option<u64>) -> Self {
        let mut id = BlobId(core.env.rng.u128());
        if target.bucket == BucketId::ARCHIVE {
            id.0 |= BlobId::BEFORE_ARCHIVE.0 | 1;
        } else if planted(Plant::SharedNames) {
            id = BlobId(ashlar_hashing::crc64nvme(target.key.as_str().as_bytes()).into());
        }
        Self {
            core: Arc::clone(core),
            target,
            id,
            coding,
            expected_len,
            len: 0,
            chunks: Vec::new(),
            held: Vec::new(),
            replay_rows: core.settings.replay_rows,
            open: None,
            late: Vec::new(),
            touched: Vec::new(),
            refused: Refused::new(),
            settled: false,
        }
    }

    /// Bytes that the next row after `len` bytes of blob may have: a row never crosses a chunk.
    pub(crate) fn row_room(&self, len: u64) -> u64 {
        let chunk_size = self.coding.profile.chunk_size();
        let room = (chunk_size - len % chunk_size).min(self.coding.profile.row_len());
        self.expected_len.map_or(room, |expected| room.min(expected.saturating_sub(len)))
    }

    /// Sends the next row, of `len` object bytes.
    pub(crate) async fn append(&mut self, units: Vec<Unit>, len: u64) -> Result<(), ObjectError> {
        let profile = &self.coding.profile;
        let is_short = |len| len <= SHORT_ROWS_MAX * profile.row_len() && len < profile.chunk_size();
        let begins_short = self.len == 0
            && self.expected_len.is_some_and(is_short)
            && units[0].bytes.len() <= SHORT_UNIT_MAX
            && self.core.shards.has_short_puts();
        if begins_short || !self.held.is_empty() {
            self.held.push((units, len));
            return Ok(());
        }
        self.send(units, len, false).await
    }

    async fn send_all(&mut self, rows: Vec<(Vec<Unit>, u64)>, is_short: bool) -> Result<(), ObjectError> {
        // They are in memory already.
        self.replay_rows = self.replay_rows.max(rows.len());
        for (units, len) in rows {
            self.send(units, len, is_short).await?;
        }
        Ok(())
    }

    async fn send(&mut self, units: Vec<Unit>, len: u64, is_short: bool) -> Result<(), ObjectError> {
        if self.open.is_none() {
            let context = self.next_chunk(is_short)?;
            self.open = Some(FanOut::open(&self.core, &context, &mut self.refused).await?);
        }
        let fan_out = self.open.as_mut().expect("opened above if it was not open");
        fan_out.send(units, &mut self.refused).await?;
        self.len += len;
        if self.len.is_multiple_of(self.coding.profile.chunk_size()) {
            self.finish_chunk().await?;
        }
        Ok(())
    }

    /// Nothing more may come for a while: no row of this blob stays in memory for longer than its drives need.
    pub(crate) async fn rest(&mut self) -> Result<(), ObjectError> {
        let held = std::mem::take(&mut self.held);
        self.send_all(held, false).await?;
        match &mut self.open {
            Some(fan_out) => fan_out.rest(&mut self.refused).await,
            None => Ok(()),
        }
    }

    fn next_chunk(&self, is_short: bool) -> Result<ChunkContext, ObjectError> {
        let index = u32::try_from(self.chunks.len()).map_err(|_| ObjectError::EntityTooLarge)?;
        let chunk_size = self.coding.profile.chunk_size();
        Ok(ChunkContext {
            profile_id: self.coding.profile_id,
            profile: self.coding.profile,
            chunk: ChunkId { blob: self.id, index },
            chunk_len: self.expected_len.map_or(0, |len| chunk_size.min(len - self.len)),
            is_short,
            replay_rows: self.replay_rows,
            target: self.target.clone(),
        })
    }

    /// Waits until the last chunk is durable on at least a quorum of drives.
    pub(crate) async fn finish(&mut self) -> Result<(), ObjectError> {
        let held = std::mem::take(&mut self.held);
        if !held.is_empty() {
            self.send_all(held.clone(), true).await?;
            self.finish_chunk().await?;
            if self.open.is_none() {
                return Ok(());
            }
            // Streams handle every reason for a refusal. The first attempt is abandoned, and its deletes must not hit
            // the second, which therefore gets a new id.
            *self = Self::new(&self.core, self.target.clone(), self.coding.clone(), self.expected_len);
            self.send_all(held, false).await?;
        }
        self.finish_chunk().await
    }

    /// The chunk stays open if a short put of it failed.
    async fn finish_chunk(&mut self) -> Result<(), ObjectError> {
        let Some(fan_out) = &mut self.open else { return Ok(()) };
        let Some((chunk, late)) = fan_out.finish(&mut self.refused).await? else { return Ok(()) };
        self.touched.extend_from_slice(fan_out.touched());
        self.open = None;
        let is_useless =
            matches!(self.target.writer, Writer::Replacing { .. }) && chunk.slots.contains(&None);
        self.chunks.push(chunk);
        self.late.extend(late);
        if is_useless { Err(NO_SAFE_PLACE) } else { Ok(()) }
    }

    /// The blob as its commit names it.
    pub(crate) fn blob(&self, crc64: u64) -> Blob {
        Blob {
            id: self.id,
            len: self.len,
            crc64,
            profile: self.coding.profile_id,
            group: self.target.group,
            write_epoch: self.target.request.write_epoch,
            chunks: self.chunks.clone(),
        }
    }

    /// Shards that were written where they cannot stay, and are moved later.
    pub(crate) fn crowded(&self, map: &ClusterMap) -> Vec<ShardId> {
        let chunks = self.chunks.iter().zip(0..);
        let slots = chunks.flat_map(|(chunk, index)| {
            let chunk_id = ChunkId { blob: self.id, index };
            let slots = misplaced(map, &self.coding.profile, chunk);
            slots.into_iter().map(move |slot| ShardId { chunk: chunk_id, slot })
        });
        slots.collect()
    }

    /// From here on the blob may be committed: dropping it leaves its shards alone. If nothing commits it, they are
    /// found as orphans once its write epoch is below the floor.
    pub(crate) fn proposed(&mut self) {
        self.settled = true;
    }

    /// The blob is committed: late slots may finish and are then recorded in metadata.
    pub(crate) fn keep(mut self) {
        self.settled = true;
        if !self.id.is_archive() {
            self.core.metrics.blob_puts.increment(1);
            let is_short = self.chunks.iter().any(|chunk| chunk.slots.contains(&None));
            self.core.metrics.short_commits.increment(is_short.into());
        }
        let late = std::mem::take(&mut self.late);
        complete(&self.core, &self.target, &self.blob(0), late);
    }

    /// The blob is surely not committed: abandons it.
    pub(crate) fn refused(mut self) {
        self.settled = false;
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        if self.settled {
            return;
        }
        let mut streams: Vec<_> =
            std::mem::take(&mut self.late).into_iter().map(|late| late.stream).collect();
        let mut touched = std::mem::take(&mut self.touched);
        let mut blob = self.blob(0);
        if let Some(mut fan_out) = self.open.take() {
            touched.extend_from_slice(fan_out.touched());
            streams.extend(fan_out.streams());
            blob.chunks.push(fan_out.unfinished());
        }
        if touched.is_empty() {
            return;
        }
        abandon(Abandoned { core: Arc::clone(&self.core), group: self.target.group, blob, touched, streams });
    }
}
