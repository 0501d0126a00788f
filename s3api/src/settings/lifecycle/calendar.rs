//! When days are over. S3 rounds up to the next midnight, UTC.

use ashlar_types::{RestoreTime, Timestamp};
use std::time::Duration;

/// Moments, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Calendar {
    day: u64,
    /// Days are over at multiples of it.
    step: u64,
}

impl Calendar {
    pub const REAL: Self = Self { day: 86_400_000, step: 86_400_000 };

    /// With days of another length, so that tests see what rules do.
    pub fn with_day(day: Duration) -> Self {
        let day = u64::try_from(day.as_millis()).unwrap_or(u64::MAX).max(1);
        if day == Self::REAL.day { Self::REAL } else { Self { day, step: (day / 10).max(1) } }
    }

    /// How often something can become due.
    pub fn step(self) -> Duration {
        Duration::from_millis(self.step)
    }

    /// The last moment at which something became due.
    #[must_use]
    pub fn latest(self, now: Timestamp) -> Timestamp {
        Timestamp(now.0 / self.step * self.step)
    }

    /// When so many days have passed.
    #[must_use]
    pub fn after(self, since: Timestamp, days: u32) -> Timestamp {
        let over = since.0.saturating_add(self.day.saturating_mul(u64::from(days)));
        Timestamp(over.div_ceil(self.step).saturating_mul(self.step))
    }

    /// The lifetime of a copy that is restored for so many days.
    pub(crate) fn restore_time(self, days: u32) -> RestoreTime {
        RestoreTime { lasts_ms: self.day.saturating_mul(days.into()), step_ms: self.step }
    }

    /// What began no later has passed so many days at that moment, which is one of [`Self::latest`].
    pub(super) fn before(self, moment: Timestamp, days: u32) -> Option<Timestamp> {
        moment.0.checked_sub(self.day.saturating_mul(u64::from(days))).map(Timestamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_over_is_what_began_early_enough(since in 0u64..1 << 44, days in 0u32..5000, now in 0u64..1 << 44, real: bool) {
            let calendar = if real { Calendar::REAL } else { Calendar::with_day(Duration::from_secs(10)) };
            let is_over = calendar.after(Timestamp(since), days) <= Timestamp(now);
            let before = calendar.before(calendar.latest(Timestamp(now)), days);
            prop_assert_eq!(is_over, before.is_some_and(|before| since <= before.0));
        }
    }
}
