//! Intervals and delays of background work. Simulations shorten them.

use ashlar_catalog::command::HOLD_MAX;
use ashlar_s3api::expiry::Calendar;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// Interval between checks for missing shards. The writer of an object tries to repair it first.
    pub repair: Duration,
    /// Interval between checks for pending work in groups; long enough not to race a gateway that is still
    /// changing a bucket.
    pub groups: Duration,
    /// A drive that is down for this long counts as lost. A restart or a parts swap therefore moves no data.
    pub lost_after: Duration,
    /// Delay between a node's start and its first scrub.
    pub scrub_after_start: Duration,
    /// A scrub pass takes at most this long, and the next starts this long after it, so every shard is read
    /// within twice this time.
    pub scrub_pass: Duration,
    /// Interval between passes that reconcile the metadata with the drives.
    pub reconcile_interval: Duration,
    /// An orphan shard is deleted after this time, which exceeds the longest hold of a reader on a deleted
    /// object.
    pub orphan_grace: Duration,
    /// Length of a day for lifecycle rules.
    pub day: Duration,
}

impl Times {
    pub fn calendar(&self) -> Calendar {
        Calendar::with_day(self.day)
    }
}

impl Default for Times {
    fn default() -> Self {
        Self {
            repair: Duration::from_secs(10),
            groups: Duration::from_secs(30),
            lost_after: Duration::from_secs(15 * 60),
            scrub_after_start: Duration::from_secs(600),
            scrub_pass: Duration::from_secs(7 * 24 * 3600),
            reconcile_interval: Duration::from_secs(7 * 24 * 3600),
            orphan_grace: HOLD_MAX + Duration::from_secs(2 * 3600),
            day: Duration::from_secs(24 * 3600),
        }
    }
}
