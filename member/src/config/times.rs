//! How often a node looks at what nobody asks for, and how long it waits before it acts. A simulation has less time.

use ashlar_catalog::command::HOLD_MAX;
use ashlar_s3api::expiry::Calendar;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// Between two looks at shards that are missing. The writer of an object tries first.
    pub repair: Duration,
    /// Between two looks at what groups wait for. A gateway that still works on a bucket is not disturbed by a second hand.
    pub groups: Duration,
    /// A drive that does not answer for so long is counted as lost: a restart, or a swap of parts, costs no moves.
    pub lost_after: Duration,
    /// A node that has just started has better things to do than to read its drives again.
    pub scrub_after_start: Duration,
    /// A pass over a drive takes at most so long, and the next one begins so long after it: nothing goes unread for twice that.
    pub scrub_pass: Duration,
    /// Between two passes over what metadata names and what the drives have.
    pub books: Duration,
    /// A shard that nothing has named for so long is deleted: longer than any reader holds a deleted object.
    pub unnamed: Duration,
    /// For lifecycle rules.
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
            books: Duration::from_secs(7 * 24 * 3600),
            unnamed: HOLD_MAX + Duration::from_secs(2 * 3600),
            day: Duration::from_secs(24 * 3600),
        }
    }
}
