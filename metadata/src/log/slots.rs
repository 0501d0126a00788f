//! The location of each entry of a replica, and the newest entries in memory.

use super::format::BatchNumber;
use crate::raft::types::{LogId, RaftEntry};
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// The memory of a cached entry beyond its encoded command: two `Arc`s, with room for the decoded command, as the
/// allocator rounds them. It is several times the size of a small command.
const CACHED_OVERHEAD_BYTES: usize = 512;

/// Which use of which segment: segments are used one after the other, and counted as long as the log is open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UseNumber(pub(super) u64);

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordLocation {
    pub(super) used: UseNumber,
    pub(super) batch: BatchNumber,
    pub(super) offset: u32,
    /// Header and padding included.
    pub(super) len: u32,
}

/// One entry of the log.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) id: LogId,
    /// `None` while it waits for its batch.
    pub(super) place: Option<RecordLocation>,
    pub(super) cached: Option<Arc<RaftEntry>>,
    /// Bytes of its record.
    pub(super) len: u32,
}

impl Slot {
    fn is_flushed(&self, flushed: BatchNumber) -> bool {
        self.place.is_some_and(|place| place.batch <= flushed)
    }

    fn cached_bytes(&self) -> usize {
        self.cached.as_ref().map_or(0, |_| self.len as usize + CACHED_OVERHEAD_BYTES)
    }
}

/// The kept entries, in order and without gaps.
///
/// Cached are those from some index on: all that are not flushed, and before them as many as there is room for.
#[derive(Debug, Default)]
pub(super) struct Slots {
    slots: VecDeque<Slot>,
    /// How many at the front are not cached.
    uncached: usize,
    cached_bytes: usize,
    bytes: u64,
    /// The metadata archive will read the entries after this index.
    pub(super) archived: Option<u64>,
}

impl Slots {
    /// Entries that were found on disk, in order and without gaps.
    pub(super) fn found(slots: impl IntoIterator<Item = Slot>) -> Self {
        let slots: VecDeque<Slot> = slots.into_iter().collect();
        let bytes = slots.iter().map(|slot| u64::from(slot.len)).sum();
        Self { uncached: slots.len(), cached_bytes: 0, bytes, slots, archived: None }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Of the records of all kept entries.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    pub(super) fn first(&self) -> Option<&Slot> {
        self.slots.front()
    }

    pub(super) fn last(&self) -> Option<&Slot> {
        self.slots.back()
    }

    pub(super) fn get_mut(&mut self, index: u64) -> Option<&mut Slot> {
        let first = self.slots.front()?.id.index;
        self.slots.get_mut(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    pub(super) fn push(&mut self, id: LogId, len: u32, entry: Arc<RaftEntry>) {
        let slot = Slot { id, place: None, cached: Some(entry), len };
        self.cached_bytes += slot.cached_bytes();
        self.bytes += u64::from(len);
        self.slots.push_back(slot);
    }

    /// Forgets the bodies of the oldest flushed entries until the rest takes at most `share` bytes of memory, or `most`
    /// if none of the rest is archived.
    pub(super) fn evict(&mut self, flushed: BatchNumber, share: usize, most: usize) {
        while self.cached_bytes > share
            && let Some(slot) = self.slots.get_mut(self.uncached)
            && slot.is_flushed(flushed)
            && (self.cached_bytes > most || self.archived.is_none_or(|archived| slot.id.index <= archived))
        {
            self.cached_bytes -= slot.cached_bytes();
            slot.cached = None;
            self.uncached += 1;
        }
    }

    /// Drops the entries from `index` on and tells of each.
    pub(super) fn truncate(&mut self, index: u64, mut dropped: impl FnMut(&Slot)) {
        while let Some(slot) = self.slots.pop_back_if(|slot| slot.id.index >= index) {
            self.forget(&slot);
            dropped(&slot);
        }
        self.uncached = self.uncached.min(self.slots.len());
    }

    /// Drops the entries up to and with `index` and tells of each.
    pub(super) fn purge(&mut self, index: u64, mut dropped: impl FnMut(&Slot)) {
        while let Some(slot) = self.slots.pop_front_if(|slot| slot.id.index <= index) {
            self.forget(&slot);
            self.uncached = self.uncached.saturating_sub(1);
            dropped(&slot);
        }
    }

    fn forget(&mut self, slot: &Slot) {
        self.bytes -= u64::from(slot.len);
        self.cached_bytes -= slot.cached_bytes();
    }

    /// Those of a range of indexes that are kept.
    pub(super) fn range(&self, range: Range<u64>) -> impl DoubleEndedIterator<Item = &Slot> {
        let first = self.slots.front().map_or(0, |slot| slot.id.index);
        let place = |index: u64| {
            usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.slots.len())
        };
        let (start, end) = (place(range.start), place(range.end));
        self.slots.range(start..end.max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::LeaderTerm;
    use openraft::entry::RaftEntry as _;

    fn push(slots: &mut Slots, index: u64) {
        let id = LogId::new(LeaderTerm { term: 1, node_id: 1 }, index);
        slots.push(id, 10, Arc::new(RaftEntry::new_blank(id)));
    }

    /// Every entry is in a batch of its index.
    fn place(slots: &mut Slots, index: u64) {
        let place = RecordLocation { used: UseNumber(0), batch: BatchNumber(index), offset: 0, len: 10 };
        slots.get_mut(index).unwrap().place = Some(place);
    }

    fn cached(slots: &Slots) -> Vec<u64> {
        slots.range(0..u64::MAX).filter(|slot| slot.cached.is_some()).map(|slot| slot.id.index).collect()
    }

    fn indexes(slots: &Slots, range: Range<u64>) -> Vec<u64> {
        slots.range(range).map(|slot| slot.id.index).collect()
    }

    #[test]
    fn bodies_are_forgotten_from_the_oldest_and_never_before_they_are_flushed() {
        let mut slots = Slots::default();
        (5..15).for_each(|index| push(&mut slots, index));
        (5..13).for_each(|index| place(&mut slots, index));
        slots.evict(BatchNumber(6), 30, 30);
        assert_eq!(cached(&slots), [7, 8, 9, 10, 11, 12, 13, 14], "7.. are not flushed");
        slots.evict(BatchNumber(20), 10, 10);
        assert_eq!(cached(&slots), [13, 14], "13 has no place yet");
        let mut dropped = Vec::new();
        slots.purge(6, |slot| dropped.push(slot.id.index));
        slots.truncate(14, |slot| dropped.push(slot.id.index));
        assert_eq!(dropped, [5, 6, 14]);
        assert_eq!((indexes(&slots, 0..100), cached(&slots)), ((7..14).collect(), vec![13]));
        slots.truncate(9, |_| ());
        push(&mut slots, 9);
        assert_eq!(cached(&slots), [9]);
        assert_eq!((slots.len(), slots.bytes()), (3, 30));
        slots.purge(20, |_| ());
        assert!(slots.last().is_none() && slots.first().is_none());
        assert_eq!((slots.cached_bytes, slots.bytes()), (0, 0));
    }

    #[test]
    fn small_entries_count_with_their_overhead() {
        let mut slots = Slots::default();
        for index in 0..1000 {
            push(&mut slots, index);
            place(&mut slots, index);
        }
        slots.evict(BatchNumber(1000), 2000, 2000);
        assert_eq!(cached(&slots), [997, 998, 999]);
    }

    #[test]
    fn ranges_are_cut_to_what_is_kept() {
        let mut slots = Slots::default();
        assert!(indexes(&slots, 0..10).is_empty());
        (5..10).for_each(|index| push(&mut slots, index));
        assert_eq!(indexes(&slots, 0..7), [5, 6]);
        assert_eq!(indexes(&slots, 7..99), [7, 8, 9]);
        assert!(indexes(&slots, 0..5).is_empty());
        assert!(indexes(&slots, 10..12).is_empty());
        assert!(slots.get_mut(4).is_none() && slots.get_mut(10).is_none());
    }
}
