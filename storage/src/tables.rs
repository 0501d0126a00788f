//! What one drive holds: the index of shards and the table of segments.
//!
//! Owns no file content. Changes only in steps that leave it consistent; the drive keeps it under one lock.
//! Lifecycle of a segment: Spare -take-> Open -seal-> Sealed -(nothing live, nothing pending)-> Spare or unlinked
//! Invariants (`verify` and `Drive::verify_index` check them):
//!  - a shard is here only if its record is durable;
//!  - `live` of a segment is the sum of the records and extents in it that the index names;
//!  - at most one extent segment and one log segment are open.

use crate::{
    format::{BLOCK, Entry, Epoch, Extent, LogPosition, SegmentId, SegmentKind, Weight},
    index::Index,
    segment_file::{Access, SegmentFile},
    sync::Arc,
};
use ashlar_types::ShardId;
use std::{collections::BTreeMap, io};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// Of full length, with zeros or with what an earlier use left; nothing in it counts.
    Spare,
    Open,
    Sealed,
    /// Not a whole segment: what an interrupted preparation left. To be unlinked.
    Junk,
}

#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) file: Arc<SegmentFile>,
    pub(crate) kind: SegmentKind,
    pub(crate) epoch: Epoch,
    pub(crate) using: Use,
    /// Bytes from the start of the segment that its present use has taken.
    pub(crate) written: u64,
    pub(crate) live: u64,
    /// Start and end of the pieces of shards that are being written and have no record yet.
    pub(crate) pending: BTreeMap<u64, u64>,
    /// Their sum, which is part of the dead bytes.
    pub(crate) pending_bytes: u64,
    /// Holes are being punched, so it must not be reused even if it becomes empty.
    pub(crate) is_punching: bool,
    /// Number after the last record of a sealed log segment.
    pub(crate) end_record: u64,
    /// Bytes the file takes on the device; less than the segment's length once it has holes.
    pub(crate) allocated: u64,
    /// A durable checkpoint says that it is sealed.
    pub(crate) sealed_durably: bool,
    /// Dead bytes when it was last searched for runs to punch.
    pub(crate) searched_dead: u64,
    /// Dead bytes at the last pass of reclaiming.
    pub(crate) dead_before: u64,
    /// Something in it could not be moved: left alone until it is opened again or the shard is gone.
    pub(crate) stuck: bool,
}

impl Segment {
    pub(crate) fn dead(&self) -> u64 {
        match self.using {
            Use::Open | Use::Sealed => self.written.saturating_sub(BLOCK).saturating_sub(self.live),
            Use::Spare | Use::Junk => 0,
        }
    }

    /// Whether it is mostly dead, and cannot be emptied only because a shard in it is still being written.
    pub(crate) fn is_pinned(&self) -> bool {
        self.using == Use::Sealed && !self.pending.is_empty() && self.is_mostly_dead()
    }

    fn is_mostly_dead(&self) -> bool {
        self.live + self.pending_bytes < self.written / 2
    }

    /// Bytes of holes that no longer count as used: those of extents that could not be emptied.
    pub(crate) fn returned(&self, segment_bytes: u64) -> u64 {
        if self.kind != SegmentKind::Extents || self.using != Use::Sealed || !self.is_mostly_dead() {
            return 0;
        }
        segment_bytes.saturating_sub(self.allocated).min(self.dead().saturating_sub(self.pending_bytes))
    }
}

/// Bytes of an extent segment that an extent takes.
pub(crate) fn extent_weight(extent: &Extent) -> u64 {
    extent.len.next_multiple_of(BLOCK)
}

/// The live bytes that a shard adds to each segment.
pub(crate) fn weights(entry: &Entry) -> impl Iterator<Item = (SegmentId, u64)> {
    let extents = entry.extents.iter().map(|extent| (extent.segment, extent_weight(extent)));
    std::iter::once((entry.segment, u64::from(entry.stored_len))).chain(extents)
}

#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) index: Index,
    pub(crate) segments: BTreeMap<SegmentId, Segment>,
    /// Live bytes of segments that are not in `segments`: of all while the drive is opened, later of lost ones.
    absent: BTreeMap<SegmentId, u64>,
    /// Records before this are in the index.
    pub(crate) applied: LogPosition,
    pub(crate) next_segment: SegmentId,
    pub(crate) open_extents: Option<SegmentId>,
    /// Grows, and wraps, by the bytes that a pass of reclaiming may find newly dead. Some count twice.
    pub(crate) released: u64,
    segment_bytes: u64,
    live: u64,
    totals: Totals,
}

/// Sums over the segments, so that a put does not have to look at all of them. Those of open segments, which change with
/// every batch, are not in them.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    sealed_bytes: u64,
    allocated: u64,
    log_spares: u64,
    extent_spares: u64,
    /// One of extents, and two of the log while the header of its next segment is written.
    open: [Option<SegmentId>; 3],
}

/// How full the segments are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fill {
    /// Bytes taken, live or dead.
    pub(crate) used: u64,
    /// Bytes that the open segments have room for.
    pub(crate) open_room: u64,
    pub(crate) spares: u64,
    /// Bytes that all segment files take on the device.
    pub(crate) allocated: u64,
    /// Bytes of the present runs: what a merge of all needs besides.
    pub(crate) runs: u64,
}

impl Tables {
    /// `weights`: of the entries in the index.
    pub(crate) fn new(applied: LogPosition, index: Index, weights: &[Weight], segment_bytes: u64) -> Self {
        Self {
            segment_bytes,
            index,
            absent: weights.iter().map(|weight| (weight.segment, weight.live)).collect(),
            segments: BTreeMap::new(),
            applied,
            next_segment: SegmentId(1),
            open_extents: None,
            released: 0,
            live: 0,
            totals: Totals::default(),
        }
    }

    // Shards. These see only what is in memory: see `Index::pull`.

    pub(crate) fn get(&self, shard: ShardId) -> Option<&Entry> {
        self.index.in_memory(shard).flatten()
    }

    pub(crate) fn live(&self) -> u64 {
        self.live
    }

    /// Brings a shard into memory. Reads the device, so it is only for a drive that is being opened.
    pub(crate) fn load(&mut self, shard: ShardId) -> io::Result<()> {
        if self.index.in_memory(shard).is_none()
            && let Some(entry) = self.index.runs.get(shard, Access::Any)?
        {
            self.index.pull(shard, entry);
        }
        Ok(())
    }

    /// Records a put; an entry of a later record stays.
    pub(crate) fn insert(&mut self, shard: ShardId, entry: Entry) {
        if self.get(shard).is_none_or(|present| present.record <= entry.record) {
            self.set(shard, Some(entry));
        }
    }

    /// Records a delete; an entry of a later record stays.
    pub(crate) fn remove(&mut self, shard: ShardId, record: u64) {
        if self.get(shard).is_some_and(|present| present.record < record) {
            self.set(shard, None);
        }
    }

    /// Marks a shard whose bytes are gone: it is listed as damaged, read as corrupt, and its extents no longer weigh.
    pub(crate) fn mark_lost(&mut self, shard: ShardId) {
        if let Some(entry) = self.get(shard) {
            self.set(shard, Some(Entry { damaged: true, extents: Box::default(), ..*entry }));
        }
    }

    fn set(&mut self, shard: ShardId, entry: Option<Entry>) {
        if let Some(entry) = &entry {
            self.weigh(entry, u64::saturating_add);
        }
        if let Some(former) = self.index.set(shard, entry) {
            let before = self.live;
            self.weigh(&former, u64::saturating_sub);
            self.released = self.released.wrapping_add(before - self.live);
        }
    }

    fn weigh(&mut self, entry: &Entry, change: fn(u64, u64) -> u64) {
        for (id, bytes) in weights(entry) {
            if let Some(segment) = self.segments.get_mut(&id) {
                segment.live = change(segment.live, bytes);
                self.live = change(self.live, bytes);
            } else {
                let live = self.absent.entry(id).or_default();
                *live = change(*live, bytes);
            }
        }
    }

    /// Of the segments that the index references, in order.
    pub(crate) fn weights(&self) -> Vec<Weight> {
        let present = self.segments.iter().map(|(id, segment)| (*id, segment.live, segment.searched_dead));
        let all = present.chain(self.absent.iter().map(|(id, live)| (*id, *live, 0)));
        let mut weights: Vec<Weight> = all
            .filter(|(_, live, _)| *live > 0)
            .map(|(segment, live, searched_dead)| Weight { segment, live, searched_dead })
            .collect();
        weights.sort_unstable_by_key(|weight| weight.segment);
        weights
    }

    // Segments.

    /// Enters a segment that was found on the drive, with the live bytes that the index has in it.
    pub(crate) fn add_found(&mut self, segment: Segment) {
        let id = segment.file.id;
        let live = self.absent.remove(&id).unwrap_or(0);
        self.live = self.live.saturating_add(live);
        // A log segment and an extent segment with one id were not both made by this store.
        let live = live + self.segments.get(&id).map_or(0, |twin| twin.live);
        self.segments.insert(id, Segment { live, ..segment });
    }

    pub(crate) fn file(&self, segment: SegmentId) -> Option<(Arc<SegmentFile>, Epoch)> {
        self.segments.get(&segment).map(|segment| (Arc::clone(&segment.file), segment.epoch))
    }

    /// Gives a spare segment of the kind to the caller; it is open from now on, under a new epoch.
    pub(crate) fn take_spare(&mut self, kind: SegmentKind, epoch: Epoch) -> Option<Arc<SegmentFile>> {
        let spare =
            self.segments.values_mut().find(|segment| segment.kind == kind && segment.using == Use::Spare)?;
        spare.using = Use::Open;
        spare.epoch = epoch;
        spare.written = BLOCK;
        spare.end_record = u64::MAX;
        spare.sealed_durably = false;
        spare.searched_dead = 0;
        spare.dead_before = 0;
        spare.stuck = false;
        Some(Arc::clone(&spare.file))
    }

    pub(crate) fn spares(&self, kind: SegmentKind) -> u64 {
        match kind {
            SegmentKind::Log => self.totals.log_spares,
            SegmentKind::Extents => self.totals.extent_spares,
        }
    }

    /// Whether no segment of the kind is ready though one is needed soon: for the log always, as every shard
    /// has a record, for extents once there are any.
    pub(crate) fn lacks_spare(&self, kind: SegmentKind) -> bool {
        self.spares(kind) == 0 && (kind == SegmentKind::Log || self.open_extents.is_some())
    }

    pub(crate) fn set_use(&mut self, id: SegmentId, using: Use) {
        if let Some(segment) = self.segments.get_mut(&id) {
            segment.using = using;
        }
        self.recount();
    }

    /// A piece in the segment has got its record, or never will. Returns whether that released anything.
    pub(crate) fn end_claim(&mut self, extent: &Extent) -> bool {
        let Some(segment) = self.segments.get_mut(&extent.segment) else { return false };
        segment.pending_bytes -= segment.pending.remove(&extent.offset).map_or(0, |end| end - extent.offset);
        self.release_segment(extent.segment)
    }

    /// Seals the open extent segment, which has no room for the next piece.
    pub(crate) fn seal_extents(&mut self, id: SegmentId) {
        self.open_extents = None;
        self.set_use(id, Use::Sealed);
        self.release_segment(id);
    }

    /// Counts the dead bytes of a segment as released if reclaiming may work on it now. Returns whether there were any.
    fn release_segment(&mut self, id: SegmentId) -> bool {
        let is_ready = |segment: &&Segment| {
            segment.is_pinned()
                || segment.pending.is_empty() && (segment.using == Use::Sealed || segment.live == 0)
        };
        let dead = self.segments.get(&id).filter(is_ready).map_or(0, Segment::dead);
        self.released = self.released.wrapping_add(dead);
        dead > 0
    }

    /// Seals the open extent segment if something was written to it and all of that is dead: emptied, it is
    /// as good as new.
    pub(crate) fn seal_dead_extents(&mut self) {
        let Some(id) = self.open_extents else { return };
        let Some(segment) = self.segments.get_mut(&id) else { return };
        if segment.written > BLOCK && segment.live == 0 && segment.pending.is_empty() {
            segment.using = Use::Sealed;
            self.open_extents = None;
        }
    }

    pub(crate) fn seal_log(&mut self, id: SegmentId, written: u64, end_record: u64) {
        if let Some(segment) = self.segments.get_mut(&id) {
            segment.using = Use::Sealed;
            segment.written = written;
            segment.end_record = end_record;
        }
        self.recount();
        self.release_segment(id);
    }

    /// Counts again, after segments came, went or changed their use or size.
    pub(crate) fn recount(&mut self) {
        let mut totals = Totals::default();
        let mut open = totals.open.iter_mut();
        for (id, segment) in &self.segments {
            totals.allocated += segment.allocated;
            match segment.using {
                Use::Sealed => {
                    totals.sealed_bytes +=
                        segment.written.saturating_sub(BLOCK + segment.returned(self.segment_bytes))
                }
                Use::Spare if segment.kind == SegmentKind::Log => totals.log_spares += 1,
                Use::Spare => totals.extent_spares += 1,
                Use::Open => {
                    if let Some(open) = open.next() {
                        *open = Some(*id);
                    }
                }
                Use::Junk => {}
            }
        }
        self.totals = totals;
    }

    pub(crate) fn fill(&self) -> Fill {
        let Totals { sealed_bytes, allocated, log_spares, extent_spares, open } = self.totals;
        let (spares, runs) = (log_spares + extent_spares, self.index.runs.file_bytes());
        let mut fill = Fill { used: sealed_bytes, open_room: 0, spares, allocated, runs };
        for id in open.into_iter().flatten() {
            let written = self.segments.get(&id).map_or(self.segment_bytes, |segment| segment.written);
            fill.used += written.saturating_sub(BLOCK);
            fill.open_room += self.segment_bytes.saturating_sub(written);
        }
        fill
    }

    /// What does not add up; for tests and after recovery.
    pub(crate) fn verify(&self) -> Result<(), String> {
        for (id, segment) in &self.segments {
            if segment.live + BLOCK > segment.written.max(BLOCK) {
                return Err(format!("segment {id} has more live bytes than were written"));
            }
            if matches!(segment.using, Use::Spare | Use::Junk) && segment.live > 0 {
                return Err(format!("segment {id} is free but has live bytes"));
            }
        }
        for kind in [SegmentKind::Log, SegmentKind::Extents] {
            let open = |segment: &&Segment| segment.kind == kind && segment.using == Use::Open;
            if self.segments.values().filter(open).count() > 1 {
                return Err(format!("two {kind:?} segments are open"));
            }
        }
        Ok(())
    }
}
