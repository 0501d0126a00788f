//! Decides when a new base must replace the archive's copies of purged rows. Expiry then deletes the older objects.
//!
//! Rows that have left in a slice count too, because a later purge reaches only their new group.

use crate::context::Context;
use ashlar_member::cluster::upkeep::JOB_RECORD;
use ashlar_runtime::ClockExt;
use ashlar_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Each base stays for a window, so this limits the space that frequent or long purges cost.
const BASES_PER_WINDOW: u32 = 4;
const DELAY_MIN: Duration = Duration::from_secs(30);
/// The archive must continue without group 0.
const STORE_DEADLINE: Duration = Duration::from_secs(1);

/// The last removals of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    purge: Option<Timestamp>,
    /// The group's clock has passed the purge, so any further step of it has another time.
    is_past: bool,
    drops: u64,
}

impl Mark {
    pub(super) fn read(context: &Context, group: GroupId) -> Self {
        let Some(tables) = context.member.metadata_node.tables(group) else { return Self::default() };
        let (state, purge) = (tables.archive(), tables.last_purge());
        Self { purge, is_past: purge.is_some_and(|time| time < state.clock), drops: state.changes.drops }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    /// The mark before the newest base began.
    covered: Mark,
    /// When a later removal was first seen.
    since: Option<Timestamp>,
}

impl State {
    fn is_due(&mut self, mark: Mark, now: Timestamp, window: Duration) -> bool {
        self.since = (mark != self.covered).then(|| self.since.unwrap_or(now).min(now));
        self.since.is_some_and(|since| now.since(since) >= DELAY_MIN.max(window / BASES_PER_WINDOW))
    }
}

/// Its state is a setting, so that a new leader neither waits again nor repeats the base.
#[derive(Default)]
pub(super) struct Removals {
    state: State,
    /// `None`: not read yet.
    stored: Option<State>,
}

impl Removals {
    pub(super) async fn need_base(&mut self, context: &Context, group: GroupId) -> bool {
        let (member, setting) = (&context.member, format!("{JOB_RECORD}metadata-archive/removals/{group}"));
        if self.stored.is_none() {
            self.state = member
                .upkeep
                .get(&setting)
                .and_then(|text| serde_json::from_str(&text).ok())
                .unwrap_or_default();
            self.stored = Some(self.state);
        }
        let (clock, window) = (&member.env.clock, member.archive_window().unwrap_or_default());
        let is_due = self.state.is_due(Mark::read(context, group), clock.wall(), window);
        if self.stored != Some(self.state) {
            let store = Box::pin(member.put_setting(setting, serde_json::to_string(&self.state).ok()));
            // After a failure the next step tries again.
            if matches!(clock.timeout(STORE_DEADLINE, store).await, Ok(Ok(_))) {
                self.stored = Some(self.state);
            }
        }
        is_due
    }

    /// A base has begun after this mark. If it fails, the chain begins another.
    pub(super) fn cover(&mut self, covered: Mark) {
        self.state = State { covered, since: None };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_purge_gets_one_base_for_each_quarter_of_the_window_and_then_no_more() {
        let (mut state, mut bases) = (State::default(), Vec::new());
        let time = |hour: u64| Timestamp(hour * 3_600_000);
        for hour in 0..100 {
            let mark = Mark { purge: (hour >= 10).then(|| time(hour.min(20))), ..Mark::default() };
            if state.is_due(mark, time(hour), Duration::from_hours(24)) {
                state = State { covered: mark, since: None };
                bases.push(hour);
            }
        }
        assert_eq!(bases, [16, 23]);
    }
}
