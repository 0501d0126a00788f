//! Adjusts Raft's purges, which count entries: later for the metadata archive, within limits, and earlier to save space
//! and writes.

use super::LogStore;
use crate::{
    log::slots::{Slot, Slots, UseNumber},
    raft::types::LogId,
};
use ashlar_runtime::sync::lock;
use std::ops::Range;

/// A log that is longer than either is purged, and the archive needs a new base.
const ENTRIES_MAX: usize = 150_000;
const BYTES_MAX: u64 = 1 << 30;
/// A replica whose entries would fill more segments purges early.
const SEGMENTS_MAX: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Kept {
    /// The entries after this index are needed.
    after: Option<u64>,
    /// The purge that Raft has asked for, while it is delayed.
    delayed: Option<LogId>,
}

impl Kept {
    /// The part of a purge that may happen now.
    pub(super) fn limit(&mut self, slots: &Slots, purge: LogId) -> Option<LogId> {
        let id = |index| slots.range(index..index + 1).next().map(|slot| slot.id);
        // After a snapshot was installed, the log may not lead up to the purge.
        let can_keep =
            id(purge.index) == Some(purge) && slots.len() <= ENTRIES_MAX && slots.bytes() <= BYTES_MAX;
        let after = self.after.filter(|after| can_keep && *after < purge.index && id(after + 1).is_some());
        self.delayed = after.map(|_| purge);
        after.map_or(Some(purge), id)
    }
}

impl LogStore {
    /// The last entry that should be purged before Raft asks for it: if the replica's entries are large, or would be moved
    /// with each turn of the shared log. Entries stay for the archive. So do those of the last one or two segments, and the
    /// newest 512 KiB, for members that are a little late.
    pub(crate) fn early_purge(&self) -> Option<u64> {
        let state = self.shared().lock();
        let slots = &state.replicas.get(&self.0.key)?.slots;
        let is_in =
            |slot: &Slot, test: &dyn Fn(UseNumber) -> bool| slot.place.is_some_and(|place| test(place.used));
        let is_in_the_way = |oldest| {
            !state.space.is_cheap_to_move(slots.bytes())
                && slots.range(0..u64::MAX).any(|slot| is_in(slot, &|used| used == oldest))
        };
        if slots.bytes() <= SEGMENTS_MAX * self.0.options.segment_bytes
            && !state.space.to_free().is_some_and(is_in_the_way)
        {
            return None;
        }
        let mut kept_bytes = 0;
        let last = slots.range(0..u64::MAX).rfind(|slot| {
            kept_bytes += u64::from(slot.len);
            !state.space.is_cheap_to_move(2 * kept_bytes) && is_in(slot, &|used| state.space.is_old(used))
        })?;
        Some(last.id.index.min(slots.archived.unwrap_or(u64::MAX)))
    }

    /// Whether the records of these entries take so many bytes. It counts no further.
    pub(crate) fn has_bytes(&self, indexes: Range<u64>, bytes: u64) -> bool {
        let (state, mut sum) = (self.shared().lock(), 0);
        state.replicas.get(&self.0.key).is_some_and(|replica| {
            replica.slots.range(indexes).any(|slot| {
                sum += u64::from(slot.len);
                sum >= bytes
            })
        })
    }

    /// Sets the last entry that may be purged, and continues a purge that was delayed. `None`: any may.
    pub(crate) fn keep_after(&self, index: Option<u64>) {
        let mut state = self.shared().lock();
        let mut kept = lock(&self.0.kept);
        kept.after = index;
        let Ok(replica) = state.replica(self.0.key) else { return };
        replica.slots.archived = index;
        let Some(delayed) = kept.delayed else { return };
        if let Some(purge) =
            kept.limit(&replica.slots, delayed).filter(|purge| replica.purged() < Some(*purge))
        {
            lock(&self.0.overflow).purge(purge.index);
            replica.purging = Some(purge);
            drop((kept, state));
            self.purge_in_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{
        LogOptions, NodeLog,
        tests::{entries, id, nothing_to_do, replica},
    };
    use ashlar_runtime::Env;
    use ashlar_types::GroupId;
    use openraft::storage::RaftLogStorageExt;

    /// Returns how many entries of each store are cached afterwards.
    async fn append(stores: &mut [LogStore], to: usize, indexes: std::ops::Range<u64>) -> Vec<usize> {
        stores[to].blocking_append(entries(1, indexes)).await.unwrap();
        let cached = |store: &LogStore| {
            let mut state = store.shared().lock();
            let slots = state.replica(store.0.key).unwrap().slots.range(0..u64::MAX);
            slots.filter(|slot| slot.cached.is_some()).count()
        };
        stores.iter().map(cached).collect()
    }

    #[tokio::test]
    async fn entries_that_wait_for_the_archive_borrow_the_unused_cache() {
        let dir = tempfile::tempdir().unwrap();
        // An entry takes 568 bytes, so the cache has room for 40.
        let options = LogOptions { cache_bytes: 40 * 568 + 100, ..LogOptions::default() };
        let log = NodeLog::open(&Env::real(), dir.path(), options).unwrap();
        let mut stores = [1, 2, 3, 4].map(|group| replica(&log, GroupId(group), nothing_to_do()).unwrap());
        assert_eq!(append(&mut stores, 0, 0..20).await, [10, 0, 0, 0], "without an archive");
        stores[0].keep_after(Some(14));
        assert_eq!(append(&mut stores, 0, 20..40).await, [25, 0, 0, 0]);
        assert_eq!(append(&mut stores, 0, 40..80).await, [40, 0, 0, 0], "the whole cache");
        assert_eq!(append(&mut stores, 1, 0..8).await, [32, 8, 0, 0], "another replica needs its share");
        stores[0].keep_after(Some(79));
        assert_eq!(append(&mut stores, 1, 8..9).await, [10, 9, 0, 0], "all are archived");
        for store in stores {
            store.close().await;
        }
        log.close().await;
    }

    #[tokio::test]
    async fn an_early_purge_spares_recent_entries_and_those_of_the_archive() {
        let dir = tempfile::tempdir().unwrap();
        // Each call below fills one block, so a segment takes three.
        let options =
            LogOptions { segment_bytes: 16 << 10, first_segment_bytes: 16 << 10, ..LogOptions::default() };
        let log = NodeLog::open(&Env::real(), dir.path(), options).unwrap();
        let mut stores = [1, 2].map(|group| replica(&log, GroupId(group), nothing_to_do()).unwrap());
        append(&mut stores, 1, 0..2).await;
        for start in (0..1200).step_by(60) {
            append(&mut stores, 0, start..start + 60).await;
            assert!(log.stats().segments > 3 || stores[0].early_purge().is_none(), "after {start}");
        }
        let recent = 1199 - stores[0].early_purge().unwrap();
        assert!((240..=360).contains(&recent), "{recent} entries are not one to two segments");
        stores[0].keep_after(Some(100));
        assert_eq!(stores.each_ref().map(LogStore::early_purge), [Some(100), None]);
        for store in stores {
            store.close().await;
        }
        log.close().await;
    }

    #[tokio::test]
    async fn only_the_entries_of_the_range_count_as_its_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let log = NodeLog::open(&Env::real(), dir.path(), LogOptions::default()).unwrap();
        let mut stores = [replica(&log, GroupId(1), nothing_to_do()).unwrap()];
        append(&mut stores, 0, 0..20).await;
        // A record takes 56 bytes.
        let has_ten = |indexes| stores[0].has_bytes(indexes, 560);
        assert_eq!([5..15, 5..14, 10..99, 11..99].map(has_ten), [true, false, true, false]);
        stores[0].close().await;
        log.close().await;
    }

    /// The last entry that is purged when Raft asks for all of a log, and the archive has ten entries.
    fn purged(entries: usize, len: u32) -> Option<u64> {
        let slot = |index| Slot { id: id(1, index), place: None, cached: None, len };
        let (slots, mut kept) = (Slots::found((1..).map(slot).take(entries)), Kept::default());
        kept.after = Some(10);
        kept.limit(&slots, id(1, entries as u64)).map(|purge| purge.index)
    }

    #[test]
    fn a_stalled_archive_delays_a_purge_only_while_the_log_is_short() {
        assert_eq!([purged(150_000, 100), purged(150_001, 100)], [Some(10), Some(150_001)]);
        assert_eq!([purged(1024, 1 << 20), purged(1025, 1 << 20)], [Some(10), Some(1025)]);
    }
}
