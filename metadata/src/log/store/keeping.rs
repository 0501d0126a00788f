//! Delays the purge of entries that the metadata archive has not stored yet, within limits.

use super::LogStore;
use crate::{log::slots::Slots, raft::types::LogId};
use ashlar_runtime::sync::lock;

/// A log that is longer than either is purged, and the archive needs a new base.
const ENTRIES_MAX: usize = 150_000;
const BYTES_MAX: u64 = 1 << 30;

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
    /// Sets the last entry that may be purged, and continues a purge that was delayed. `None`: any may.
    pub(crate) fn keep_after(&self, index: Option<u64>) {
        let mut state = self.shared().lock();
        let mut kept = lock(&self.0.kept);
        kept.after = index;
        let (Some(delayed), Ok(replica)) = (kept.delayed, state.replica(self.0.key)) else { return };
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
    use crate::log::{slots::Slot, tests::id};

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
