//! How fast drives have answered lately, over all requests of this gateway.
//!
//! A small object is read or written before its request could find out that a drive is slow. So requests share what they felt: others
//! are asked in the place of a drive that takes several times as long as usual. Now and then it is asked all the same, so that it is
//! forgiven, unless its node confirms that it is still slow.

use ashlar_runtime::sync::lock;
use ashlar_types::DriveId;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

/// Times the usual answer from which on a drive is slow.
const SLOW: f64 = 4.0;
/// No drive is slow that answers sooner: the others are just in memory.
const SLOW_MIN: Duration = Duration::from_millis(5);
/// After its last slow answer a drive is asked again: seldom enough that one request in a thousand does not feel it.
const ASKED_AGAIN: Duration = Duration::from_secs(30);
/// Times the usual answer that a read waits before it asks others.
const PATIENCE: f64 = 10.0;
/// Shorter pauses are those of processors and schedulers.
const PATIENCE_MIN: Duration = Duration::from_millis(20);
/// The least that a read waits for its first units. Timers are no more precise.
const FIRST_PATIENCE_MIN: Duration = Duration::from_millis(1);
/// Steps that settle at about the 97th percentile.
const OF_TAIL: Steps = Steps { up: 1.3, down: 1.008 };

/// A drive that answers so many times sooner than others can be asked after them, at little cost in latency.
const FAR_SOONER: f64 = 8.0;

/// Answers after which the percentile is used.
const FIRST_ANSWERS_MIN: u32 = 100;

/// After a burst, only one read in so many may hedge before `PATIENCE_MIN`. Some drives may always be slower than the rest.
const READS_PER_EARLY_HEDGE: u32 = 10;
const EARLY_HEDGES_BURST: u32 = 100;

/// By what a median moves with each answer. Some ten slow answers make a drive slow, and one does not.
const OF_ALL: Steps = Steps { up: 1.02, down: 1.02 };
/// A slow drive is asked seldom: few answers have to do.
const OF_DRIVE: Steps = Steps { up: 1.15, down: 1.5 };

#[derive(Debug, Default)]
pub(crate) struct Speeds(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    all: Median,
    drives: BTreeMap<DriveId, Median>,
    /// The 97th percentile of each drive's time for the first unit of a read, and the median of those. A slow drive
    /// raises only its own.
    tails: BTreeMap<DriveId, Median>,
    usual_tail: Median,
    first_answers: u32,
    /// Rises with each hedge before `PATIENCE_MIN`, and falls by one with each read.
    hedge_debt: u32,
    /// Slow drives, with when each answered last.
    slow: BTreeMap<DriveId, Duration>,
    /// Those that other gateways know of.
    shared: BTreeSet<DriveId>,
}

/// In seconds; follows about the median of what it is given, without keeping any of it.
#[derive(Clone, Copy, Debug, Default)]
struct Median(Option<f64>);

struct Steps {
    up: f64,
    down: f64,
}

impl Median {
    fn take(&mut self, latency: Duration, steps: &Steps) -> f64 {
        let latency = latency.as_secs_f64().max(1e-6);
        let median = match self.0 {
            None => latency,
            Some(median) if latency > median => (median * steps.up).min(latency),
            Some(median) => (median / steps.down).max(latency),
        };
        self.0 = Some(median);
        median
    }
}

impl Speeds {
    fn known(&self) -> MutexGuard<'_, Known> {
        lock(&self.0)
    }

    /// A drive answered after so long, or has not answered for so long.
    pub(crate) fn felt(&self, drive: DriveId, latency: Duration, now: Duration) {
        let mut known = self.known();
        let usual = known.all.take(latency, &OF_ALL);
        let median = known.drives.entry(drive).or_default().take(latency, &OF_DRIVE);
        if median < (usual * SLOW).max(SLOW_MIN.as_secs_f64()) {
            known.slow.remove(&drive);
        } else {
            known.slow.insert(drive, now);
        }
    }

    /// Records the latency of the first unit of a read, for the percentile of its drive.
    pub(crate) fn felt_first(&self, drive: DriveId, latency: Duration) {
        let known = &mut *self.known();
        let tail = known.tails.entry(drive).or_insert(known.usual_tail).take(latency, &OF_TAIL);
        known.usual_tail.take(Duration::from_secs_f64(tail), &OF_ALL);
        known.first_answers = known.first_answers.saturating_add(1);
    }

    /// Whether each of `drives` returns its first unit far sooner than any of `others`, by their 97th percentiles.
    pub(crate) fn are_far_sooner(
        &self,
        mut drives: impl Iterator<Item = DriveId>,
        others: impl Iterator<Item = DriveId>,
    ) -> bool {
        let known = self.known();
        let tail = |drive| known.tails.get(&drive)?.0;
        let Some(soonest) = others.filter_map(tail).reduce(f64::min) else { return false };
        drives.all(|drive| tail(drive).is_some_and(|tail| tail * FAR_SOONER <= soonest))
    }

    /// Counts a new read, and returns its wait for the first units: a time that healthy drives rarely exceed.
    pub(crate) fn begin_read(&self, most: Duration) -> Duration {
        let mut known = self.known();
        known.hedge_debt = known.hedge_debt.saturating_sub(1);
        let may_hedge_early = known.hedge_debt < EARLY_HEDGES_BURST * READS_PER_EARLY_HEDGE;
        let least = if may_hedge_early { FIRST_PATIENCE_MIN } else { PATIENCE_MIN };
        let tail = known.usual_tail.0.filter(|_| known.first_answers >= FIRST_ANSWERS_MIN);
        drop(known);
        tail.map_or_else(|| self.patience(most), |tail| Duration::from_secs_f64(tail).max(least).min(most))
    }

    /// Counts a hedge for first units, and returns whether it came too early to show that a drive is slow.
    pub(crate) fn count_if_early(&self, waited: Duration) -> bool {
        let is_early = waited < PATIENCE_MIN;
        if is_early {
            self.known().hedge_debt += READS_PER_EARLY_HEDGE;
        }
        is_early
    }

    /// Marks a drive as slow because a write continued without it. Once is enough: until the drive is
    /// avoided, each write to it holds its rows for a second. Two fast responses clear the mark.
    pub(crate) fn left_behind(&self, drive: DriveId, now: Duration) {
        let mut known = self.known();
        let slow = (known.all.0.unwrap_or_default() * SLOW).max(SLOW_MIN.as_secs_f64()) * 2.0;
        let median = &mut known.drives.entry(drive).or_default().0;
        *median = Some(median.unwrap_or_default().max(slow));
        known.slow.insert(drive, now);
    }

    /// Whether the drive was slow when it last answered, however long ago.
    pub(crate) fn was_slow(&self, drive: DriveId) -> bool {
        self.known().slow.contains_key(&drive)
    }

    /// Drives in whose place others are to be asked.
    pub(crate) fn slow(&self, now: Duration) -> BTreeSet<DriveId> {
        let known = self.known();
        let lately = known.slow.iter().filter(|(_, answered)| now.saturating_sub(**answered) < ASKED_AGAIN);
        lately.map(|(drive, _)| *drive).collect()
    }

    /// Whether other drives are slow than at the previous call.
    pub(crate) fn take_change(&self) -> bool {
        let known = &mut *self.known();
        let has_changed = !known.slow.keys().eq(&known.shared);
        if has_changed {
            known.shared = known.slow.keys().copied().collect();
        }
        has_changed
    }

    /// The slow drives as of the last [`Self::take_change`].
    pub(crate) fn shared(&self) -> BTreeSet<DriveId> {
        self.known().shared.clone()
    }

    /// How long a read waits for a unit before it asks others; `most` while nothing is known.
    pub(crate) fn patience(&self, most: Duration) -> Duration {
        self.known().all.0.map_or(most, |usual| {
            Duration::from_secs_f64((usual * PATIENCE).min(most.as_secs_f64())).max(PATIENCE_MIN.min(most))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_drive_that_became_slow_is_avoided_until_it_is_fast_again() {
        let (speeds, sick) = (Speeds::default(), DriveId(7));
        let answers = |times: u32, sick_after: Duration| {
            for number in 0..times {
                speeds.felt(DriveId(number % 7), MS, Duration::ZERO);
                speeds.felt(sick, sick_after, Duration::ZERO);
            }
        };
        answers(50, MS);
        speeds.felt(sick, 200 * MS, Duration::ZERO);
        assert!(speeds.slow(MS).is_empty(), "once is no habit");
        answers(30, 20 * MS);
        assert_eq!(speeds.slow(MS), BTreeSet::from([sick]));
        // Whichever request comes then may ask it: most are not about this drive.
        assert!(speeds.slow(ASKED_AGAIN).is_empty() && speeds.slow(ASKED_AGAIN).is_empty());
        speeds.felt(sick, 20 * MS, ASKED_AGAIN);
        assert_eq!(speeds.slow(ASKED_AGAIN + MS), BTreeSet::from([sick]));
        answers(5, MS);
        assert!(speeds.slow(MS).is_empty(), "forgiven");
    }

    #[test]
    fn a_drive_that_was_left_behind_is_avoided_at_once_and_forgiven_soon() {
        let (speeds, sick) = (Speeds::default(), DriveId(7));
        (0..8).for_each(|drive| speeds.felt(DriveId(drive), MS, Duration::ZERO));
        speeds.left_behind(sick, MS);
        assert_eq!(speeds.slow(MS), BTreeSet::from([sick]));
        assert!(speeds.slow(ASKED_AGAIN + MS).is_empty() && speeds.was_slow(sick));
        (0..2).for_each(|_| speeds.felt(sick, MS, MS));
        assert!(!speeds.was_slow(sick));
    }

    #[test]
    fn the_wait_for_first_units_follows_the_tail_of_healthy_drives() {
        let patience_ms = |latency_ms: fn(u32, u32) -> u32| {
            let speeds = Speeds::default();
            assert_eq!(speeds.begin_read(200 * MS), 200 * MS);
            for round in 0..500 {
                (0..10).for_each(|drive| speeds.felt_first(DriveId(drive), latency_ms(drive, round) * MS));
            }
            speeds.begin_read(200 * MS).as_secs_f64() * 1000.0
        };
        assert!(
            (1.9..2.1).contains(&patience_ms(|drive, _| if drive == 3 { 50 } else { 2 })),
            "one slow drive"
        );
        assert!(patience_ms(|_, round| if round % 10 == 0 { 12 } else { 2 }) > 11.0, "all are late at times");
    }

    #[test]
    fn a_drive_that_often_misses_its_cache_is_not_far_sooner() {
        let speeds = Speeds::default();
        let is_far_sooner =
            |drive| speeds.are_far_sooner([DriveId(drive)].into_iter(), [3, 4].map(DriveId).into_iter());
        assert!(!is_far_sooner(1));
        for round in 0..1000 {
            let latencies = [MS, if round % 10 == 0 { 10 * MS } else { MS }, 10 * MS, 500 * MS];
            (1..).zip(latencies).for_each(|(drive, latency)| speeds.felt_first(DriveId(drive), latency));
        }
        assert_eq!([1, 2, 5].map(is_far_sooner), [true, false, false]);
    }

    #[test]
    fn drives_that_are_always_slower_cause_a_bounded_share_of_early_hedges() {
        let speeds = Speeds::default();
        (0..200).for_each(|_| speeds.felt_first(DriveId(1), MS));
        let hedges =
            |reads| (0..reads).filter(|_| speeds.count_if_early(speeds.begin_read(200 * MS))).count();
        assert_eq!(hedges(100), 100);
        hedges(100);
        assert_eq!(hedges(1000), 100);
    }

    #[test]
    fn a_read_waits_longer_where_all_are_slow() {
        let speeds = Speeds::default();
        let answers = |times: u32, after| (0..times).for_each(|_| speeds.felt(DriveId(1), after, MS));
        assert_eq!(speeds.patience(200 * MS), 200 * MS);
        answers(1, MS);
        assert_eq!(speeds.patience(200 * MS), 20 * MS);
        answers(200, 15 * MS);
        assert_eq!(speeds.patience(200 * MS).as_millis(), 150);
        answers(200, 90 * MS);
        assert_eq!(speeds.patience(200 * MS), 200 * MS);
    }
}
