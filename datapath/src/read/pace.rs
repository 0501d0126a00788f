//! How long a drive may take before a read asks others.

use std::time::Duration;

/// Latest units that the median is taken of.
const WINDOW: usize = 32;
/// The slack that each byte of a read adds: 2 ms per MiB.
const SLACK_NANOS_PER_BYTE: u64 = 2;

/// Latencies of the units that one read has fetched.
#[derive(Debug)]
pub(crate) struct Pace {
    min: Duration,
    /// Replaces the minimum during the first stripe of a client's read, for which nothing was requested ahead.
    first_min: Option<Duration>,
    factor: u32,
    recent: Vec<Duration>,
    next: usize,
    /// Time that drives may take beyond their limit, in total. A short stall hardly delays a long read, whereas replacing
    /// the drive discards what was requested ahead, and may move the rest of the shard to the network.
    slack: Duration,
}

impl Pace {
    pub(crate) fn new(min: Duration, factor: u32) -> Self {
        Self {
            min,
            first_min: None,
            factor,
            recent: Vec::with_capacity(WINDOW),
            next: 0,
            slack: Duration::ZERO,
        }
    }

    pub(crate) fn set_min(&mut self, min: Duration) {
        self.min = min;
    }

    pub(crate) fn set_first_min(&mut self, min: Duration) {
        self.first_min = Some(min);
    }

    pub(crate) fn is_first(&self) -> bool {
        self.first_min.is_some()
    }

    pub(crate) fn record(&mut self, latency: Duration) {
        match self.recent.get_mut(self.next) {
            Some(oldest) => *oldest = latency,
            None => self.recent.push(latency),
        }
        self.next = (self.next + 1) % WINDOW;
    }

    /// Adds the slack for reading `bytes`, as far as the minimum and the slack stay within `most`.
    pub(crate) fn grant(&mut self, bytes: u64, most: Duration) {
        let more = Duration::from_nanos(bytes.saturating_mul(SLACK_NANOS_PER_BYTE));
        self.slack = self
            .slack
            .saturating_add(more)
            .min(most.saturating_sub(self.min.max(self.first_min.unwrap_or_default())));
    }

    /// A stripe took so long.
    pub(crate) fn spend(&mut self, time: Duration) {
        self.first_min = None;
        if time > self.min {
            self.slack = self.slack.saturating_sub(time.saturating_sub(self.usual_limit()));
        }
    }

    /// Waiting longer than this for one unit is worth reading others in its place.
    pub(crate) fn limit(&self) -> Duration {
        self.usual_limit().saturating_add(self.slack)
    }

    fn usual_limit(&self) -> Duration {
        if let Some(min) = self.first_min {
            // If other drives were late too, the delay is probably this node's.
            return min.max(self.recent.iter().max().map_or(min, |slowest| slowest.saturating_mul(2)));
        }
        let count = self.recent.len();
        let is_long = |latency: &&Duration| latency.saturating_mul(self.factor) > self.min;
        // As a rule the median is far below the minimum, and need not be computed.
        if self.recent.iter().filter(is_long).count() * 2 < count.max(1) {
            return self.min;
        }
        let mut sorted = self.recent.clone();
        let (_, median, _) = sorted.select_nth_unstable(count / 2);
        self.min.max(median.saturating_mul(self.factor))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_latest_units_and_never_falls_below_the_minimum() {
        let ms = Duration::from_millis;
        let mut pace = Pace::new(ms(200), 5);
        assert_eq!(pace.limit(), ms(200));
        (0..WINDOW).for_each(|_| pace.record(ms(1)));
        assert_eq!(pace.limit(), ms(200));
        (0..WINDOW).for_each(|_| pace.record(ms(100)));
        assert_eq!(pace.limit(), ms(500));
        (0..WINDOW).for_each(|_| pace.record(ms(2)));
        assert_eq!(pace.limit(), ms(200));
    }

    #[test]
    fn a_long_read_tolerates_a_stall_but_not_a_slow_drive() {
        let ms = Duration::from_millis;
        let mut pace = Pace::new(ms(20), 5);
        pace.grant(500_000, ms(200));
        assert_eq!(pace.limit(), ms(21));
        pace.grant(1 << 40, ms(200));
        pace.spend(ms(20));
        assert_eq!(pace.limit(), ms(200));
        pace.spend(ms(120));
        assert_eq!(pace.limit(), ms(100));
        pace.spend(ms(120));
        assert_eq!(pace.limit(), ms(20));
    }
}
