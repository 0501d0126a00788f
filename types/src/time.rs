//! Points in time as the group clock knows them.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Milliseconds since the Unix epoch, UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Whole seconds since the Unix epoch: the resolution of HTTP dates.
    pub fn seconds(self) -> u64 {
        self.0 / 1000
    }

    /// The day in UTC, as `2027-01-31`. See <https://howardhinnant.github.io/date_algorithms.html#civil_from_days>.
    pub fn day(self) -> String {
        let days = self.seconds() / 86_400 + 719_468;
        let (era, of_era) = (days / 146_097, days % 146_097);
        let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
        let of_year = of_era - (365 * year + year / 4 - year / 100);
        let from_march = (5 * of_year + 2) / 153;
        let (month, day) = ((from_march + 2) % 12 + 1, of_year - (153 * from_march + 2) / 5 + 1);
        format!("{}-{month:02}-{day:02}", era * 400 + year + u64::from(month <= 2))
    }

    /// The second in UTC, as `2027-01-31T14:05:00Z`.
    pub fn rfc3339(self) -> String {
        let of_day = self.seconds() % 86_400;
        format!("{}T{:02}:{:02}:{:02}Z", self.day(), of_day / 3600, of_day / 60 % 60, of_day % 60)
    }

    pub fn plus(self, by: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Zero if `earlier` is in fact later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}
