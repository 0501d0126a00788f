//! Counts the requests of a service for its own history, which needs no metrics recorder.

use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// Two for each power of two microseconds, up to 71 minutes.
const CLASSES: u8 = 64;

pub(crate) struct Counters {
    errors: AtomicU64,
    received: AtomicU64,
    sent: AtomicU64,
    by_duration: [AtomicU64; CLASSES as usize],
}

/// The requests that have ended in some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub errors: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    by_duration: BTreeMap<u8, u64>,
}

impl Counters {
    pub(crate) fn new() -> Self {
        Self {
            errors: 0.into(),
            received: 0.into(),
            sent: 0.into(),
            by_duration: std::array::from_fn(|_| 0.into()),
        }
    }

    pub(crate) fn count(&self, status: u16, received: u64, sent: u64, duration: Duration) {
        for (counter, amount) in [
            (&self.by_duration[usize::from(class(duration))], 1),
            (&self.errors, u64::from(status >= 500)),
            (&self.received, received),
            (&self.sent, sent),
        ] {
            if amount > 0 {
                counter.fetch_add(amount, Relaxed);
            }
        }
    }

    /// Since the last call.
    pub(crate) fn take(&self) -> Traffic {
        let take = |counter: &AtomicU64| counter.swap(0, Relaxed);
        Traffic {
            errors: take(&self.errors),
            received_bytes: take(&self.received),
            sent_bytes: take(&self.sent),
            by_duration: (0..CLASSES)
                .zip(self.by_duration.iter().map(take))
                .filter(|(_, count)| *count > 0)
                .collect(),
        }
    }
}

fn class(duration: Duration) -> u8 {
    let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX).max(2);
    u8::try_from(2 * micros.ilog2() + (micros >> (micros.ilog2() - 1) & 1)).expect("it is below 64")
}

impl Traffic {
    pub(crate) fn count(&mut self, status: u16, duration: Duration) {
        *self.by_duration.entry(class(duration)).or_default() += 1;
        self.errors += u64::from(status >= 500);
    }

    pub fn add(&mut self, other: &Self) {
        self.errors += other.errors;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        other
            .by_duration
            .iter()
            .for_each(|(class, count)| *self.by_duration.entry(*class).or_default() += count);
    }

    pub fn requests(&self) -> u64 {
        self.by_duration.values().sum()
    }

    /// The microseconds that so many percent of the requests stayed below; 0 without requests.
    pub fn percentile(&self, percent: u64) -> u64 {
        let (rank, mut seen) = ((self.requests() * percent).div_ceil(100), 0);
        let found = self.by_duration.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        });
        found.map_or(0, |(class, _)| (u64::from(3 + class % 2) << (class.min(&CLASSES) / 2)) / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_merged_counts_are_at_most_a_half_too_high() {
        let (counters, mut all) = (Counters::new(), Traffic::default());
        for millis in 1..=100 {
            counters.count(if millis == 7 { 503 } else { 404 }, 1, 2, Duration::from_millis(millis));
            all.add(&counters.take());
        }
        assert_eq!((all.requests(), all.errors, all.received_bytes, all.sent_bytes), (100, 1, 100, 200));
        for percent in 1..=100 {
            assert!((percent * 1000..=percent * 1500).contains(&all.percentile(percent)), "{percent}");
        }
    }
}
