//! Which segments hold the log, and which are free.
//!
//! ```text
//! made or recycled -> spare -begin_use-> in use (the last one takes batches) -release-> released -settle-> spare
//!                                                                                               or surplus (deleted)
//! ```
//!
//! Invariants:
//!  - segments are used in the order of their batches;
//!  - a segment is released once a flushed batch records that its batches are not needed, and is reused once
//!    no reader holds it;
//!  - a use's `live_bytes` count the retained entries whose newest record is stored in it.

use super::{
    format::{BLOCK_BYTES, BatchNumber, SegmentId},
    segment::SegmentFile,
    slots::{RecordLocation, UseNumber},
};
use std::{collections::VecDeque, io, ops::RangeInclusive, sync::Arc};

/// Spare segments of a log that is idle or short of space; more are deleted.
const SPARES_MIN: usize = 2;
/// Spare segments of a busy log. A purge frees many at once, and each that is deleted has to be zeroed again.
const SPARES_MAX: usize = 32;
/// A log is idle after so many calls of [`Space::limit_spares`] without a new segment.
const IDLE_CHECKS: u32 = 60;
/// Spares beyond the minimum take at most one part in so many of the free space.
const SPARES_PART: u64 = 8;
/// With fewer segments in use nothing is moved to free one.
const USES_MIN: usize = 4;
/// Entries that fill one part in so many of a segment, 1 MiB, may be moved with each turn of the log.
const MOVED_PART: u64 = 64;

#[derive(Debug)]
pub(super) struct Use {
    pub(super) file: Arc<SegmentFile>,
    pub(super) first: BatchNumber,
    pub(super) live_records: u64,
    pub(super) live_bytes: u64,
}

impl Use {
    pub(super) fn new(file: Arc<SegmentFile>, first: BatchNumber) -> Self {
        Self { file, first, live_records: 0, live_bytes: 0 }
    }
}

/// Sizes of segments that are made.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) largest: u64,
    /// Of the next one: small logs stay small, busy ones come to the largest within a few.
    pub(super) next: u64,
}

#[derive(Debug)]
pub(super) struct Space {
    uses: VecDeque<Use>,
    /// Number of the first of `uses`.
    first_use: UseNumber,
    /// Where the next batch begins in the last of `uses`.
    tail: u64,
    /// The last of `uses` takes no more batches.
    sealed: bool,
    spares: Vec<Arc<SegmentFile>>,
    spares_max: usize,
    /// Calls of [`Self::limit_spares`] since a segment was begun.
    idle_checks: u32,
    released: Vec<Arc<SegmentFile>>,
    surplus: Vec<SegmentId>,
    next_id: SegmentId,
    sizes: Sizes,
    /// Length of the segment that is to be made.
    wanted: Option<u64>,
    /// Why the last one could not be.
    refusal: Option<io::Error>,
}

impl Space {
    pub(super) fn new(sizes: Sizes, next_id: SegmentId) -> Self {
        Self {
            uses: VecDeque::new(),
            first_use: UseNumber(0),
            tail: 0,
            sealed: false,
            spares: Vec::new(),
            spares_max: SPARES_MIN,
            idle_checks: 0,
            released: Vec::new(),
            surplus: Vec::new(),
            next_id,
            sizes,
            wanted: None,
            refusal: None,
        }
    }

    /// Adopts the recovered log: writing resumes at `tail` of the last use.
    pub(super) fn found(&mut self, uses: Vec<Use>, tail: u64, spares: Vec<Arc<SegmentFile>>) {
        let largest = uses.iter().map(|used| used.file.len).max().unwrap_or(0);
        self.sizes.next = (2 * largest).clamp(self.sizes.next, self.sizes.largest);
        (self.uses, self.tail) = (uses.into(), tail);
        self.released = spares;
        self.settle_released();
    }

    /// The next batch begins another segment.
    pub(super) fn seal(&mut self) {
        self.sealed = true;
    }

    pub(super) fn use_count(&self) -> usize {
        self.uses.len()
    }

    pub(super) fn spare_count(&self) -> usize {
        self.spares.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.uses.iter().map(|used| used.file.len).sum()
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.uses.iter().map(|used| used.live_bytes).sum()
    }

    pub(super) fn file(&self, used: UseNumber) -> Option<&Arc<SegmentFile>> {
        self.uses.get(self.place_of(used)?).map(|used| &used.file)
    }

    fn place_of(&self, used: UseNumber) -> Option<usize> {
        usize::try_from(used.0.checked_sub(self.first_use.0)?).ok()
    }

    /// The segment that takes the next batch of this length, its number and where the batch begins.
    pub(super) fn tail(&self, len: u64) -> Option<(Arc<SegmentFile>, UseNumber, u64)> {
        let last = self.uses.back().filter(|last| !self.sealed && self.tail + len <= last.file.len)?;
        let number = UseNumber(self.first_use.0 + self.uses.len() as u64 - 1);
        Some((Arc::clone(&last.file), number, self.tail))
    }

    pub(super) fn advance_tail(&mut self, len: u64) {
        self.tail += len;
    }

    pub(super) fn add_live(&mut self, place: RecordLocation) {
        if let Some(used) = self.place_of(place.used).and_then(|at| self.uses.get_mut(at)) {
            used.live_records += 1;
            used.live_bytes += u64::from(place.len);
        }
    }

    pub(super) fn drop_live(&mut self, place: RecordLocation) {
        if let Some(used) = self.place_of(place.used).and_then(|at| self.uses.get_mut(at)) {
            used.live_records -= 1;
            used.live_bytes -= u64::from(place.len);
        }
    }

    /// Switches to a spare segment with room for a first batch of `len` bytes, or requests one if there is
    /// none.
    pub(super) fn begin_use(&mut self, first: BatchNumber, len: u64) -> bool {
        self.settle_released();
        let needed = len + BLOCK_BYTES;
        let Some(at) = self.spares.iter().position(|spare| spare.len >= needed) else {
            self.wanted = Some(self.wanted.unwrap_or(0).max(needed));
            return false;
        };
        self.uses.push_back(Use::new(self.spares.remove(at), first));
        (self.tail, self.sealed, self.idle_checks) = (BLOCK_BYTES, false, 0);
        true
    }

    /// The first batch that is needed, given that all replica states are stored in or after `oldest_state`.
    pub(super) fn oldest(&self, oldest_state: Option<UseNumber>) -> Option<BatchNumber> {
        let state = oldest_state.and_then(|used| self.place_of(used)).unwrap_or(usize::MAX);
        let last = self.uses.len().checked_sub(1)?;
        let entries = self.uses.iter().position(|used| used.live_records > 0).unwrap_or(last);
        self.uses.get(entries.min(state).min(last)).map(|used| used.first)
    }

    /// Lets go of the segments before a batch; a flushed batch says that they are not needed.
    pub(super) fn release(&mut self, oldest: BatchNumber) {
        while self.uses.len() > 1 && self.uses.front().is_some_and(|used| used.first < oldest) {
            if let Some(used) = self.uses.pop_front() {
                self.first_use.0 += 1;
                self.released.push(used.file);
            }
        }
        self.settle_released();
    }

    /// Released segments that nobody reads any more are spares, or surplus.
    fn settle_released(&mut self) {
        for file in std::mem::take(&mut self.released) {
            if Arc::strong_count(&file) > 1 {
                self.released.push(file);
            } else if self.spares.len() < self.spares_max && file.len >= self.sizes.next {
                self.spares.push(file);
            } else {
                self.surplus.push(file.id);
            }
        }
    }

    /// Adapts the number of spares to the load and the free space. Returns whether segments are to be deleted.
    pub(super) fn limit_spares(&mut self, available_bytes: u64) -> bool {
        self.idle_checks = self.idle_checks.saturating_add(1);
        let affordable =
            usize::try_from(available_bytes / SPARES_PART / self.sizes.largest).unwrap_or(SPARES_MAX);
        let wanted = if self.idle_checks > IDLE_CHECKS { SPARES_MIN } else { SPARES_MAX };
        self.spares_max = affordable.clamp(SPARES_MIN, wanted);
        // The newest may have been made for a long batch that is waiting.
        let excess = self.spares.len().saturating_sub(self.spares_max);
        self.surplus.extend(self.spares.drain(..excess).map(|file| file.id));
        excess > 0
    }

    /// Whether so much of the log is dead that freeing its oldest use pays, even with `margin` fewer segments.
    fn is_long(&self, margin: usize) -> bool {
        let bytes = self.bytes().saturating_sub(margin as u64 * self.sizes.largest);
        self.uses.len() >= USES_MIN + margin && bytes > 2 * self.live_bytes()
    }

    /// The use whose entries should be purged, so that they need not be moved.
    pub(super) fn to_free(&self) -> Option<UseNumber> {
        self.is_long(0).then_some(self.first_use)
    }

    /// The use whose entries are to be moved. If they are many, their replicas have the time of one segment to purge them.
    pub(super) fn to_empty(&self) -> Option<UseNumber> {
        let is_many = self.uses.front().is_some_and(|used| !self.is_cheap_to_move(used.live_bytes));
        // Segments are shorter on a disk that has little space.
        let has_space = self.uses.back().is_some_and(|used| used.file.len >= self.sizes.largest);
        self.is_long((is_many && has_space).into()).then_some(self.first_use)
    }

    pub(super) fn is_cheap_to_move(&self, bytes: u64) -> bool {
        bytes <= self.sizes.largest / MOVED_PART
    }

    /// Whether a whole segment was written after this use.
    pub(super) fn is_old(&self, used: UseNumber) -> bool {
        self.place_of(used).is_some_and(|place| place + 2 < self.uses.len())
    }

    pub(super) fn live_records(&self, used: UseNumber) -> u64 {
        self.place_of(used).and_then(|at| self.uses.get(at)).map_or(0, |used| used.live_records)
    }

    /// Asks for a spare segment while there is time to make one. Whether anything is to be made or deleted.
    pub(super) fn look_ahead(&mut self) -> bool {
        let half_full =
            self.refusal.is_none() && self.uses.back().is_some_and(|last| 2 * self.tail > last.file.len);
        if half_full && self.spares.is_empty() && self.released.is_empty() {
            self.wanted.get_or_insert(0);
        }
        self.wanted.is_some() || !self.surplus.is_empty()
    }

    /// Id of the segment to be made, and its length from the least that will do to the best.
    pub(super) fn order(&mut self) -> Option<(SegmentId, RangeInclusive<u64>)> {
        let needed = self.wanted?;
        let (id, len) = (self.next_id, needed..=needed.max(self.sizes.next));
        self.next_id.0 += 1;
        Some((id, len))
    }

    pub(super) fn delivered(&mut self, file: Arc<SegmentFile>) {
        (self.wanted, self.refusal) = (None, None);
        self.sizes.next = (2 * file.len).clamp(self.sizes.next, self.sizes.largest);
        self.spares.push(file);
    }

    /// Records that a segment could not be created. A writer that is waiting for it gets the error; otherwise
    /// creation is retried when space runs out.
    pub(super) fn refused(&mut self, error: io::Error) {
        self.wanted = None;
        self.refusal = Some(error);
    }

    pub(super) fn take_refusal(&mut self) -> Option<io::Error> {
        self.refusal.take()
    }

    /// Nothing is to be made.
    pub(super) fn is_idle(&self) -> bool {
        self.wanted.is_none()
    }

    pub(super) fn take_surplus(&mut self) -> Vec<SegmentId> {
        std::mem::take(&mut self.surplus)
    }
}
