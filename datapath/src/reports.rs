//! Damaged slots that metadata has heard of lately: each is reported once, and a bad drive does not drown writes.

use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::{ChunkId, SlotIndex};
use std::{collections::BTreeMap, time::Duration};

/// Reported slots to remember. At the limit, expired entries are dropped, or all if none has expired.
const REMEMBERED_MAX: usize = 4096;

pub(crate) struct Reporter {
    per_second: u32,
    again: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    told: BTreeMap<(ChunkId, SlotIndex), Duration>,
    second: u64,
    in_second: u32,
}

impl Reporter {
    pub(crate) fn new(per_second: u32, again: Duration) -> Self {
        Self { per_second, again, state: Mutex::new(State::default()) }
    }

    /// Whether to report the slot now; remembers that it was.
    pub(crate) fn admit(&self, slot: (ChunkId, SlotIndex), now: Duration) -> bool {
        let mut state = lock(&self.state);
        if state.told.get(&slot).is_some_and(|told| now.saturating_sub(*told) < self.again) {
            return false;
        }
        if state.second != now.as_secs() {
            (state.second, state.in_second) = (now.as_secs(), 0);
        }
        if state.in_second == self.per_second {
            return false;
        }
        state.in_second += 1;
        if state.told.len() >= REMEMBERED_MAX {
            state.told.retain(|_, told| now.saturating_sub(*told) < self.again);
        }
        if state.told.len() >= REMEMBERED_MAX {
            state.told.clear();
        }
        state.told.insert(slot, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::BlobId;

    fn slot(index: u32) -> (ChunkId, SlotIndex) {
        (ChunkId { blob: BlobId(1), index }, SlotIndex(0))
    }

    #[test]
    fn a_slot_is_reported_once_per_interval() {
        let reporter = Reporter::new(10, Duration::from_secs(600));
        assert!(reporter.admit(slot(1), Duration::from_secs(5)));
        assert!(!reporter.admit(slot(1), Duration::from_secs(604)));
        assert!(reporter.admit(slot(2), Duration::from_secs(604)));
        assert!(reporter.admit(slot(1), Duration::from_secs(605)));
    }

    #[test]
    fn a_second_has_room_for_so_many() {
        let reporter = Reporter::new(3, Duration::from_secs(600));
        let at = Duration::from_millis(1500);
        assert_eq!((0..10).filter(|index| reporter.admit(slot(*index), at)).count(), 3);
        // A dropped report is not recorded as sent.
        assert!(reporter.admit(slot(9), Duration::from_secs(2)));
    }

    #[test]
    fn memory_of_past_reports_is_bounded() {
        let reporter = Reporter::new(u32::MAX, Duration::from_secs(600));
        for index in 0..3 * u32::try_from(REMEMBERED_MAX).unwrap() {
            assert!(reporter.admit(slot(index), Duration::from_secs(1)));
        }
        assert!(reporter.state.lock().unwrap().told.len() <= REMEMBERED_MAX);
    }
}
