//! Writing one shard.
//!
//! Lifecycle: Open -append-> Open -commit-> durable; a dropped, cancelled or failed writer leaves nothing but dead space.
//! A small shard is gathered and travels in the log. A large one is written to extents while it arrives, one piece at a
//! time, and gets its record at the commit; so does a small one whose sender made it rest. A shard of only one short piece is
//! written by the commit thread, together with others. Nothing is visible before the commit.

use crate::{
    drive::Purpose,
    error::StoreError,
    extents::{self, Room, Written},
    format::{BLOCK, Body, RecordKind},
    open_drive::OpenDrive,
    queue::{Claim, NewShard, Work, new_shard},
    sync::{Arc, atomic::Ordering},
    width,
};
use ashlar_hashing::crc64nvme;
use ashlar_types::{ShardMeta, UnitSum};
use bytes::Bytes;
use std::{collections::VecDeque, time::Duration};
use tokio::sync::oneshot;

/// Bytes of one unit at most; a stripe unit has 64 KiB.
pub const UNIT_MAX_LEN: usize = 4 << 20;
/// Units of one shard at most; a chunk of the narrowest profile has 1024.
pub const UNITS_MAX: usize = 65_536;
/// So much free space, or half of a smaller drive, is never reserved: stalled uploads must not fill a drive with nothing.
const UNRESERVED_BYTES: u64 = 4 << 30;
/// A drive is flushed after so many bytes of pieces. A volatile write cache then empties while the shard arrives.
const EARLY_FLUSH_BYTES: u64 = 2 << 20;
/// A piece is long only if the drive's queue holds at most the bytes of so many others.
const QUEUED_LONG_PIECES_MAX: u64 = 3;

/// A unit on its way to the drive.
#[derive(Clone, Debug)]
pub struct ShardUnit {
    pub bytes: Bytes,
    pub sum: UnitSum,
}

/// A shard being written. Dropping it without commit leaves nothing to be seen.
#[derive(Debug)]
#[must_use = "a shard exists only once it is committed"]
pub struct ShardWriter {
    store: Arc<OpenDrive>,
    meta: ShardMeta,
    units: Vec<UnitSum>,
    /// Bytes not handed on yet, in order.
    gathered: VecDeque<Bytes>,
    gathered_len: u64,
    payload_len: u64,
    piece_max: u64,
    /// The piece that is written while the next is gathered. One is enough, because other writers fill the device.
    writing: Option<oneshot::Receiver<Result<Written, StoreError>>>,
    writing_len: u64,
    claims: Vec<Claim>,
    /// Room for the next pieces, directly behind the last.
    reserved: Option<Claim>,
    /// Why it can only be given up.
    over: Option<StoreError>,
    begun: Duration,
}

impl ShardWriter {
    pub(crate) fn new(store: Arc<OpenDrive>, meta: ShardMeta) -> Self {
        let (begun, piece_max) = (store.drive.clock.monotonic(), store.drive.piece_max());
        Self {
            store,
            meta,
            units: Vec::new(),
            gathered: VecDeque::new(),
            gathered_len: 0,
            payload_len: 0,
            piece_max,
            writing: None,
            writing_len: 0,
            claims: Vec::new(),
            reserved: None,
            over: None,
            begun,
        }
    }

    /// Lets the following calls write up to 1 MiB at a time instead of 256 KiB. The writer keeps the units of two pieces.
    ///
    /// Every commit of the drive waits behind the pieces in its queue. So the beginning of a shard is written in short ones,
    /// and so is everything while that queue is long.
    pub fn allow_long_pieces(&mut self, is_allowed: bool) {
        let (drive, queue) = (&self.store.drive, &self.store.memory);
        let long = drive.long_piece_max();
        let is_long = is_allowed
            && self.payload_len - self.gathered_len >= long
            && queue.limit() - queue.available() <= QUEUED_LONG_PIECES_MAX * long;
        self.piece_max = if is_long { long } else { drive.piece_max() };
    }

    /// The bytes that the writer may still hold in memory. They are the last ones that were appended.
    pub fn held_bytes(&self) -> u64 {
        self.gathered_len + self.writing.as_ref().map_or(0, |_| self.writing_len)
    }

    /// Adds a unit after checking it against its checksum. Waits while the drive's queue is full. After an error,
    /// or when the future was dropped before its end, the shard can only be given up.
    pub async fn append(&mut self, unit: ShardUnit) -> Result<(), StoreError> {
        self.begin()?;
        let outcome = self.append_begun(unit).await;
        self.end(outcome)
    }

    async fn append_begun(&mut self, unit: ShardUnit) -> Result<(), StoreError> {
        self.gather(unit)?;
        while self.payload_len > self.piece_max && self.gathered_len >= self.piece_max {
            self.write_piece(self.piece_max).await?;
        }
        Ok(())
    }

    /// Writes what was gathered and waits until it is written, so that the writer holds no unit in memory
    /// while its sender is silent or needs the memory back. Further appends or the commit may follow. What
    /// was written is in extents from then on, however small the shard turns out to be. Extents consist of
    /// whole blocks but for the last one, so the bytes beyond the last whole block, fewer than 4096, stay
    /// with the writer, in a copy. Fails as `append` does, and is no more cancel-safe.
    pub async fn rest(&mut self) -> Result<(), StoreError> {
        self.begin()?;
        let outcome = self.rest_begun().await;
        self.end(outcome)
    }

    async fn rest_begun(&mut self) -> Result<(), StoreError> {
        self.write_gathered(self.gathered_len / BLOCK * BLOCK).await?;
        // Else these few bytes would keep the whole units alive that they are slices of.
        let ragged: Vec<u8> = self.gathered.drain(..).flatten().collect();
        if !ragged.is_empty() {
            self.gathered.push_back(ragged.into());
        }
        Ok(())
    }

    /// Makes the shard durable and visible, in place of a former one of the same id. When the future is dropped,
    /// or on `Failed`, it may or may not exist later, but only whole.
    pub async fn commit(mut self) -> Result<(), StoreError> {
        self.begin()?;
        let rested = !self.claims.is_empty() || self.writing.is_some();
        let large = rested || self.payload_len > self.store.drive.small_max();
        let is_one_piece = large && !rested && self.payload_len <= self.store.drive.piece_max();
        let mut piece = Vec::new();
        if is_one_piece && let Some(claim) = extents::claim(&self.store.drive, self.payload_len) {
            self.keep(claim);
            piece.extend(self.gathered.drain(..));
        } else if large {
            self.write_gathered(self.gathered_len).await?;
        }
        self.reserved = None;
        let new = NewShard { piece, ..self.describe(large)? };
        let memory = self.store.memory.reserve(new.len()).await;
        let memory = memory.map_err(|_| StoreError::TooLarge)?;
        let outcome = self.store.queue.push(Work::Put(new), Some(memory))?;
        outcome.await.unwrap_or(Err(StoreError::Closed))?;
        let drive = &self.store.drive;
        let took = drive.clock.monotonic().saturating_sub(self.begun);
        drive.metrics.shard_write_seconds.record(took.as_secs_f64());
        Ok(())
    }

    /// A call that does not get to `end` leaves the writer closed.
    fn begin(&mut self) -> Result<(), StoreError> {
        match self.over.replace(StoreError::Closed) {
            None => Ok(()),
            Some(error) => {
                self.over = Some(error.clone());
                Err(error)
            }
        }
    }

    fn end(&mut self, outcome: Result<(), StoreError>) -> Result<(), StoreError> {
        self.over = outcome.clone().err();
        outcome
    }

    fn gather(&mut self, unit: ShardUnit) -> Result<(), StoreError> {
        let ShardUnit { bytes, sum } = unit;
        if bytes.len() > UNIT_MAX_LEN || self.units.len() >= UNITS_MAX {
            return Err(StoreError::TooLarge);
        }
        if u32::try_from(bytes.len()) != Ok(sum.len) || crc64nvme(&bytes) != sum.crc64 {
            return Err(StoreError::CrcMismatch);
        }
        self.gathered_len += width::file(bytes.len());
        self.payload_len += width::file(bytes.len());
        self.gathered.push_back(bytes);
        self.units.push(sum);
        Ok(())
    }

    /// Writes the first `len` gathered bytes and waits until they are written.
    async fn write_gathered(&mut self, len: u64) -> Result<(), StoreError> {
        let kept = self.gathered_len - len;
        while self.gathered_len > kept {
            self.write_piece((self.gathered_len - kept).min(self.piece_max)).await?;
        }
        self.await_piece().await
    }

    /// Waits for the previous piece, then hands at most `len` gathered bytes to a thread.
    async fn write_piece(&mut self, len: u64) -> Result<(), StoreError> {
        debug_assert!(
            len.is_multiple_of(BLOCK) || len == self.gathered_len,
            "only the last piece may be ragged"
        );
        self.await_piece().await?;
        let (len, room) = match self.reserved.take() {
            Some(reserved) => (len.min(reserved.extent.len), Room::Reserved(reserved)),
            None => (len, Room::New { spare_bytes: self.spare_bytes(len) }),
        };
        let memory = self.store.memory.reserve(len).await.map_err(|_| StoreError::TooLarge)?;
        let parts = extents::take_front(&mut self.gathered, len);
        self.gathered_len -= len;
        let (drive, shard) = (Arc::clone(&self.store.drive), self.meta.id);
        let work = move || {
            let _memory = memory;
            extents::write_piece(&drive, shard, &parts, room, Purpose::NewShards)
        };
        (self.writing, self.writing_len) = (Some(self.store.writes.run(work)?), len);
        Ok(())
    }

    /// The room to reserve behind the next piece, so that concurrent writers do not fragment the shard. It is within the
    /// announced length, and at most three times the bytes so far, which bounds the space that an aborted upload wastes.
    fn spare_bytes(&self, piece_len: u64) -> u64 {
        let ShardMeta { profile, chunk_len, .. } = &self.meta;
        let announced = chunk_len / profile.row_len() * u64::from(profile.stripe_unit());
        let written = self.payload_len - self.gathered_len + piece_len;
        let (spare, drive) = (announced.saturating_sub(written).min(3 * written), &self.store.drive);
        if spare > 0 && drive.usage().free > UNRESERVED_BYTES.min(drive.capacity / 2) { spare } else { 0 }
    }

    async fn await_piece(&mut self) -> Result<(), StoreError> {
        let Some(writing) = self.writing.take() else { return Ok(()) };
        let (claim, reserved) = writing.await.unwrap_or(Err(StoreError::Closed))?;
        self.reserved = reserved;
        let before = self.store.drive.unflushed_bytes.fetch_add(claim.extent.len, Ordering::Relaxed);
        if before < EARLY_FLUSH_BYTES && before + claim.extent.len >= EARLY_FLUSH_BYTES {
            // An error fails the drive, and so the commit.
            drop(self.store.queue.push(Work::Flush(claim.extent.segment), None));
        }
        self.keep(claim);
        Ok(())
    }

    fn keep(&mut self, claim: Claim) {
        if claim.extent.offset == BLOCK {
            // The first piece of a segment: now is the time to make the next.
            self.store.housekeeper.notice();
        }
        self.claims.push(claim);
    }

    fn describe(&mut self, large: bool) -> Result<NewShard, StoreError> {
        let claims = std::mem::take(&mut self.claims);
        let extents = extents::merge(claims.iter().map(|claim| claim.extent));
        let body = Body {
            meta: self.meta.clone(),
            units: std::mem::take(&mut self.units),
            extents: extents.to_vec(),
        };
        let kind = if large { RecordKind::Large } else { RecordKind::Small };
        let mut new = new_shard(&self.store.drive, kind, self.payload_len, &body)?;
        new.payload = if large { Vec::new() } else { self.gathered.drain(..).collect() };
        new.claims = claims;
        Ok(new)
    }
}
