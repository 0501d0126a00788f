//! The rate and the estimated end of repair and rebalance in the whole cluster, for `ashlar status`.

use ashlar_member::member::Member;
use ashlar_runtime::sync::lock;
use ashlar_types::MapEpoch;
use std::{collections::VecDeque, sync::Mutex, time::Duration};

/// Older samples say little about the current rate.
const WINDOW: Duration = Duration::from_secs(120);

/// Work that has not advanced for so long has no estimated end.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(15);

/// Of the whole cluster, as this node hears of it.
#[derive(Debug, Default)]
pub struct Progress(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// How many shards were left, and when; the oldest first.
    seen: VecDeque<(Duration, u64)>,
    /// Since when not all is whole, and the most that was left.
    since: Option<(Duration, u64)>,
    /// Slots that begin to move in later batches, and the map for which they were counted.
    planned: Option<(MapEpoch, u64)>,
    waiting: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    pub shards_per_second: f64,
    pub ends_in: Duration,
}

/// Everything has its shards again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Whole {
    pub took: Duration,
    /// The most that were left at a time.
    pub shards: u64,
}

impl Progress {
    /// Estimates the shards of the slots that have not begun to move. Plans once for each map with moves.
    pub fn estimate_waiting(&self, member: &Member) -> u64 {
        let map = member.map.borrow().clone();
        let slots = || map.pgs.values().flat_map(|pg| &pg.slots);
        let known = lock(&self.0).planned.filter(|(epoch, _)| *epoch == map.epoch);
        let planned = match known {
            Some((_, planned)) => planned,
            None if slots().any(|slot| slot.next.is_some()) => {
                ashlar_placement::later_moves(&map, &member.space(&map)) as u64
            }
            None => 0,
        };
        let in_use = map.drives.keys().filter(|drive| member.health.answers(&map, **drive));
        let shards: u64 = in_use.filter_map(|drive| Some(member.health.drive(*drive)?.shards)).sum();
        let waiting = shards.saturating_mul(planned).checked_div(slots().count() as u64).unwrap_or(0);
        let mut state = lock(&self.0);
        (state.planned, state.waiting) = (Some((map.epoch, planned)), waiting);
        waiting
    }

    /// The last estimate.
    pub fn waiting(&self) -> u64 {
        lock(&self.0).waiting
    }

    /// Takes note of what is left now.
    pub fn note(&self, now: Duration, left: u64) -> Option<Whole> {
        let mut state = lock(&self.0);
        if left == 0 {
            state.seen.clear();
            let (since, shards) = state.since.take()?;
            return Some(Whole { took: now.saturating_sub(since), shards });
        }
        let (since, most) = state.since.unwrap_or((now, 0));
        state.since = Some((since, most.max(left)));
        // What is new since then would hide how quickly the rest goes.
        if state.seen.front().is_some_and(|(_, oldest)| left > *oldest) {
            state.seen.clear();
        }
        state.seen.push_back((now, left));
        while state.seen.front().is_some_and(|(at, _)| now.saturating_sub(*at) > WINDOW) {
            state.seen.pop_front();
        }
        None
    }

    /// `None`: nothing is left, or nothing is getting less.
    pub fn rate(&self) -> Option<Rate> {
        let state = lock(&self.0);
        let ((began, first), (now, left)) = (state.seen.front()?, state.seen.back()?);
        let took = now.saturating_sub(*began).as_secs_f64();
        let done = first.checked_sub(*left).filter(|done| *done > 0)?;
        let earlier = state.seen.iter().rfind(|(at, _)| *at + STALLED_AFTER <= *now);
        if took <= 0.0 || earlier.is_some_and(|(_, earlier)| earlier <= left) {
            return None;
        }
        let shards_per_second = done as f64 / took;
        Some(Rate { shards_per_second, ends_in: Duration::from_secs_f64(*left as f64 / shards_per_second) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_estimated_from_recent_progress() {
        let (progress, at) = (Progress::default(), Duration::from_secs);
        assert_eq!((progress.note(at(1), 0), progress.rate()), (None, None));
        assert_eq!((progress.note(at(10), 1000), progress.rate()), (None, None));
        progress.note(at(20), 900);
        let rate = progress.rate().unwrap();
        assert_eq!((rate.shards_per_second, rate.ends_in), (10.0, at(90)));
        // Another loss resets the rate.
        progress.note(at(30), 5000);
        assert_eq!(progress.rate(), None);
        progress.note(at(40), 4000);
        assert_eq!(progress.rate().unwrap().ends_in, at(40));
        progress.note(at(55), 4000);
        assert_eq!(progress.rate(), None, "it has stalled");
        assert_eq!(progress.note(at(70), 0), Some(Whole { took: at(60), shards: 5000 }));
        assert_eq!((progress.note(at(71), 0), progress.rate()), (None, None));
    }
}
