//! What this node remembers for plots: its traffic of the last hour, and the cluster's used space of the last week.

use ashlar_s3api::traffic::Traffic;
use ashlar_types::Timestamp;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

pub(crate) const INTERVAL_MS: u64 = 10_000;
pub(crate) const INTERVALS: u64 = 360;
const SPACE_INTERVAL: Duration = Duration::from_mins(1);
const SPACE_SAMPLES: usize = 7 * 24 * 60;
const WATCHED_MIN: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(crate) struct Samples {
    /// By the number of the interval since 1970.
    pub(crate) traffic: BTreeMap<u64, Traffic>,
    /// By the monotonic clock, the oldest first.
    used: VecDeque<(Duration, u64)>,
}

impl Samples {
    pub(crate) fn add_traffic(&mut self, now: Timestamp, traffic: &Traffic) {
        let interval = now.0 / INTERVAL_MS;
        self.traffic.entry(interval).or_default().add(traffic);
        self.traffic.retain(|kept, _| kept.abs_diff(interval) <= INTERVALS);
    }

    /// `used` gives `None` while a drive does not report.
    pub(crate) fn add_space(&mut self, now: Duration, used: impl FnOnce() -> Option<u64>) {
        if self.used.back().is_none_or(|(last, _)| now >= *last + SPACE_INTERVAL) {
            self.used.extend(used().map(|used| (now, used)));
            self.used.drain(..self.used.len().saturating_sub(SPACE_SAMPLES));
        }
    }

    /// Seconds, and the change of the used bytes in them.
    pub(crate) fn growth(&self) -> Option<(u64, i64)> {
        let ((from, before), (to, after)) = (*self.used.front()?, *self.used.back()?);
        (to - from >= WATCHED_MIN).then_some(((to - from).as_secs(), after.checked_signed_diff(before)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_needs_ten_minutes_and_covers_at_most_a_week() {
        let mut samples = Samples::default();
        for minute in 0..20_000 {
            assert_eq!(samples.growth().is_some(), minute > 10);
            samples.add_space(Duration::from_mins(minute), || Some(minute * 60));
            samples.add_traffic(Timestamp(minute * 60_000), &Traffic::default());
        }
        assert_eq!((samples.growth(), samples.traffic.len()), (Some((604_740, 604_740)), 61));
    }
}
