//! The time and position of an instance's pass, and when the next one is due. Pure.
//!
//! Times are those of the wall clock, so that they hold across restarts and nodes. A clock that jumps makes one
//! pass early, or late by at most its period.

use super::Schedule;
use ashlar_types::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Stored as JSON: `docs/formats/jobs.md`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// When the present pass began, or the last one if that is complete.
    pub began: Option<Timestamp>,
    /// When the complete pass before that began.
    pub before: Option<Timestamp>,
    pub is_done: bool,
    /// Whatever [`Job::position`](super::Job::position) gave.
    pub position: serde_json::Value,
}

impl Record {
    /// A position that cannot be read is the beginning: every step may be repeated.
    pub fn position<T: DeserializeOwned + Default>(&self) -> T {
        T::deserialize(&self.position).unwrap_or_default()
    }

    pub fn is_in_pass(&self) -> bool {
        self.began.is_some() && !self.is_done
    }

    /// When the last complete pass began: everything has been processed since.
    pub fn last_pass(&self) -> Option<Timestamp> {
        if self.is_done { self.began } else { self.before }
    }

    pub(super) fn begin(&mut self, now: Timestamp) {
        (self.before, self.began, self.is_done) = (self.last_pass(), Some(now), false);
    }

    /// Moves times from the future, left by a wrong clock, to the present.
    pub(super) fn clamp(&mut self, now: Timestamp) {
        (self.began, self.before) = (self.began.map(|at| at.min(now)), self.before.map(|at| at.min(now)));
    }

    /// `unknown_since`: counts as the last pass if there is none; without it the first pass is due at once.
    pub(super) fn is_due(
        &self,
        schedule: Schedule,
        now: Timestamp,
        unknown_since: Option<Timestamp>,
    ) -> bool {
        self.is_in_pass()
            || match schedule {
                Schedule::Continuous => true,
                Schedule::Every(period) => {
                    self.began.or(unknown_since).is_none_or(|at| now >= at.plus(period))
                }
                Schedule::OnRequest => false,
            }
    }

    /// A pass may begin one period after the last and take another. Half a period more is slack.
    pub(super) fn is_overdue(&self, schedule: Schedule, now: Timestamp) -> bool {
        let Schedule::Every(period) = schedule else { return false };
        self.last_pass().or(self.began).is_some_and(|at| now > at.plus(period * 5 / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const EVERY: Schedule = Schedule::Every(Duration::from_millis(100));

    #[test]
    fn a_pass_is_due_a_period_after_the_last_began_and_overdue_much_later() {
        let mut record = Record::default();
        assert!(record.is_due(EVERY, Timestamp(5), None));
        assert!(!record.is_due(EVERY, Timestamp(5), Some(Timestamp(0))));
        record.begin(Timestamp(10));
        assert_eq!(
            (record.is_due(Schedule::OnRequest, Timestamp(11), None), record.last_pass()),
            (true, None)
        );
        record.is_done = true;
        assert_eq!([109, 110].map(|now| record.is_due(EVERY, Timestamp(now), None)), [false, true]);
        record.begin(Timestamp(110));
        assert_eq!(record.last_pass(), Some(Timestamp(10)));
        assert_eq!([260, 261].map(|now| record.is_overdue(EVERY, Timestamp(now))), [false, true]);
    }

    #[test]
    fn a_clock_that_was_years_ahead_delays_a_pass_by_one_period() {
        let mut record = Record { began: Some(Timestamp(u64::MAX / 2)), is_done: true, ..Record::default() };
        record.clamp(Timestamp(1000));
        assert!(record.is_due(EVERY, Timestamp(1100), None));
    }
}
