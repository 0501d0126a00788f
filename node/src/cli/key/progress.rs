//! Progress of a scan of all versions.

use ashlar_runtime::{Clock, RealClock};
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// A line on standard error every few seconds.
pub(super) struct Progress {
    clock: RealClock,
    shown: Duration,
}

impl Progress {
    pub(super) fn new() -> Self {
        let clock = RealClock::new();
        Self { shown: clock.monotonic(), clock }
    }

    pub(super) fn show(&mut self, looked_at: u64, bucket: &str) {
        let now = self.clock.monotonic();
        if now >= self.shown + PROGRESS_INTERVAL {
            self.shown = now;
            eprintln!("{looked_at} versions checked, now in bucket {bucket}");
        }
    }
}
