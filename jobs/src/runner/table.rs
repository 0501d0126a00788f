//! The state of all job instances of a node, and the rows that `ashlar jobs`, `status` and metrics show of it.

use super::{Backlog, Pause, Pausing, Spec, turns::Turns};
use crate::progress::STALLED_AFTER;
use ashlar_proto::admin as wire;
use ashlar_types::Timestamp;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::sync::Notify;

/// An instance that has only failed for so long is stuck. Elections and restarts are over much sooner.
const STUCK_AFTER: Duration = Duration::from_secs(30 * 60);
const RATE_WINDOW: Duration = Duration::from_secs(60);
/// A shorter step may be a check that finds nothing to do.
const RUNNING_AFTER: Duration = Duration::from_secs(1);
/// Between two warnings about one job.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// An instance: the index of its job among the specs, and the number of its group or drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id {
    pub(super) job: usize,
    pub(super) number: u32,
}

/// A job is in the last of these states that any of its instances is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Idle,
    /// It has a backlog that is not due yet, or that needs a drive which is down or full.
    Waiting,
    Running,
    Paused,
    Failing,
    Overdue,
    Stuck,
}

impl State {
    const NAMES: [(Self, &str); 7] = [
        (Self::Idle, "idle"),
        (Self::Waiting, "waiting"),
        (Self::Running, "running"),
        (Self::Paused, "paused"),
        (Self::Failing, "failing"),
        (Self::Overdue, "overdue"),
        (Self::Stuck, "stuck"),
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(state, _)| *state == self).map_or("", |(_, name)| name)
    }

    pub fn of(row: &wire::Job) -> Self {
        Self::NAMES.iter().find(|(_, name)| *name == row.state).map_or(Self::Idle, |(state, _)| *state)
    }
}

/// Durations are times of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Entry {
    pub(super) wake: Arc<Notify>,
    pub(super) is_requested: bool,
    pub(super) stepping_since: Option<Duration>,
    /// Its last step left more to do.
    pub(super) is_working: bool,
    /// Its last step completed something.
    pub(super) has_progressed: bool,
    pub(super) backlog: Backlog,
    pub(super) last_pass: Option<Timestamp>,
    pub(super) is_overdue: bool,
    pub(super) failing: Option<Failing>,
}

/// Failures with no progress between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failing {
    pub(super) first: Duration,
    pub(super) last: Duration,
    pub(super) count: u32,
}

impl Entry {
    pub(super) fn set_backlog(&mut self, backlog: Backlog, now: Timestamp) {
        let oldest = backlog.oldest.or(self.backlog.oldest).unwrap_or(now);
        self.backlog = Backlog { oldest: (backlog.items > 0).then_some(oldest), ..backlog };
    }

    fn is_busy(&self) -> bool {
        self.is_working || (self.has_progressed && self.backlog.items > 0)
    }

    fn state(&self, step_max: Duration, now: Duration) -> State {
        let is_older = |since: Option<Duration>, age: Duration| since.is_some_and(|since| now >= since + age);
        if self.failing.is_some_and(|failing| failing.last >= failing.first + STUCK_AFTER)
            || is_older(self.stepping_since, step_max)
        {
            State::Stuck
        } else if self.is_overdue {
            State::Overdue
        } else if self.failing.is_some() {
            State::Failing
        } else if self.is_busy() || is_older(self.stepping_since, RUNNING_AFTER) {
            State::Running
        } else if self.backlog.items > 0 {
            State::Waiting
        } else {
            State::Idle
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    instances: BTreeMap<u32, Entry>,
    pub(super) done: u64,
    /// `done` at recent ticks while there was work, the oldest first.
    samples: VecDeque<(Duration, u64)>,
    failures: u64,
    last_error: Option<(Timestamp, String)>,
    warned: Option<Duration>,
}

impl Totals {
    /// Returns whether the failure should be logged as a warning.
    pub(super) fn failed(&mut self, error: String, wall: Timestamp, now: Duration) -> bool {
        self.failures += 1;
        self.last_error = Some((wall, error));
        let is_due = self.warned.is_none_or(|warned| now >= warned + WARNING_INTERVAL);
        if is_due {
            self.warned = Some(now);
        }
        is_due
    }

    fn sample(&mut self, now: Duration) {
        if !self.instances.values().any(|entry| entry.is_working || entry.backlog.items > 0) {
            self.samples.clear();
        }
        self.samples.push_back((now, self.done));
        while self.samples.front().is_some_and(|(at, _)| *at + RATE_WINDOW < now) {
            self.samples.pop_front();
        }
    }

    fn is_stalled(&self, now: Duration) -> bool {
        self.samples.iter().any(|(at, done)| *done == self.done && *at + STALLED_AFTER <= now)
    }

    fn per_second(&self) -> f64 {
        match (self.samples.front(), self.samples.back()) {
            (Some((from, before)), Some((to, after))) if to > from && !self.is_stalled(*to) => {
                (after - before) as f64 / (*to - *from).as_secs_f64()
            }
            _ => 0.0,
        }
    }
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) jobs: Vec<Totals>,
    pub(super) turns: Turns,
}

impl Table {
    pub(super) fn new(lanes: impl ExactSizeIterator<Item = usize>) -> Self {
        Self { jobs: (0..lanes.len()).map(|_| Totals::default()).collect(), turns: Turns::new(lanes) }
    }

    pub(super) fn entry(&mut self, id: Id) -> &mut Entry {
        self.jobs[id.job].instances.entry(id.number).or_default()
    }

    pub(super) fn remove(&mut self, id: Id, now: Duration) {
        self.leave(id, now);
        self.jobs[id.job].instances.remove(&id.number);
    }

    pub(super) fn request(&mut self, job: usize) {
        for entry in self.jobs[job].instances.values_mut() {
            (entry.is_requested, entry.is_working) = (true, true);
            entry.wake.notify_one();
        }
    }

    /// Gives up the instance's turn, or its place in the queue.
    pub(super) fn leave(&mut self, id: Id, now: Duration) {
        if self.turns.leave(id) {
            self.grant(now);
        }
    }

    pub(super) fn grant(&mut self, now: Duration) {
        for id in self.turns.grant(now) {
            self.entry(id).wake.notify_one();
        }
    }

    pub(super) fn tick(&mut self, now: Duration) {
        self.jobs.iter_mut().for_each(|job| job.sample(now));
        self.grant(now);
    }

    pub(super) fn row<H>(&self, job: usize, spec: &Spec<H>, pause: Pause, now: Duration) -> wire::Job {
        let totals = &self.jobs[job];
        let entries = || totals.instances.values();
        let (paused, until) = match pause {
            Pause::Until(until) => (true, until),
            Pause::Held => (true, None),
            Pause::No | Pause::Unknown => (false, None),
        };
        let state = entries()
            .map(|entry| entry.state(spec.step_max, now))
            .chain(paused.then_some(State::Paused))
            .max();
        with_end(wire::Job {
            name: spec.name.into(),
            purpose: spec.purpose.into(),
            state: state.unwrap_or(State::Idle).name().into(),
            unit: spec.unit.into(),
            backlog: entries().map(|entry| entry.backlog.items).sum(),
            backlog_is_partial: entries().any(|entry| entry.backlog.is_partial),
            oldest_ms: entries().filter_map(|entry| entry.backlog.oldest).min().map(|oldest| oldest.0),
            per_second: totals.per_second(),
            ends_in_seconds: None,
            // `None` is the least.
            last_pass_ms: entries().map(|entry| entry.last_pass).min().flatten().map(|last| last.0),
            last_error: totals.last_error.as_ref().map(|(_, error)| error.clone()).unwrap_or_default(),
            last_error_ms: totals.last_error.as_ref().map(|(at, _)| at.0),
            done: totals.done,
            failures: totals.failures,
            instances: u32::try_from(totals.instances.len()).unwrap_or(u32::MAX),
            can_pause: spec.pausing != Pausing::Never && pause != Pause::Held,
            paused,
            paused_until_ms: until.map(|until| until.0),
        })
    }
}

fn with_end(row: wire::Job) -> wire::Job {
    let is_known = row.backlog > 0
        && !row.backlog_is_partial
        && !row.paused
        && !matches!(State::of(&row), State::Failing | State::Waiting);
    let left = Duration::try_from_secs_f64(row.backlog as f64 / row.per_second).ok().filter(|_| is_known);
    wire::Job { ends_in_seconds: left.map(|left| left.as_secs()), ..row }
}

/// The rows of one job on two nodes as one. Names and the pause are those of `all`.
pub fn merge(all: wire::Job, other: wire::Job) -> wire::Job {
    let with_instances = [&all, &other].into_iter().filter(|row| row.instances > 0);
    let erred = if other.last_error_ms > all.last_error_ms { &other } else { &all };
    with_end(wire::Job {
        state: State::of(&all).max(State::of(&other)).name().into(),
        backlog: all.backlog.saturating_add(other.backlog),
        backlog_is_partial: all.backlog_is_partial || other.backlog_is_partial,
        oldest_ms: all.oldest_ms.into_iter().chain(other.oldest_ms).min(),
        per_second: all.per_second + other.per_second,
        last_pass_ms: with_instances.map(|row| row.last_pass_ms).min().flatten(),
        last_error: erred.last_error.clone(),
        last_error_ms: erred.last_error_ms,
        done: all.done.saturating_add(other.done),
        failures: all.failures.saturating_add(other.failures),
        instances: all.instances.saturating_add(other.instances),
        ..all
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_has_the_worst_state_the_oldest_pass_and_the_newest_error_of_its_nodes() {
        let row = |state: State, backlog, last_pass_ms, error: &str, at| wire::Job {
            state: state.name().into(),
            backlog,
            per_second: 5.0,
            last_pass_ms,
            last_error: error.into(),
            last_error_ms: Some(at),
            instances: 1,
            ..wire::Job::default()
        };
        let all = merge(row(State::Running, 70, Some(9), "new", 2), row(State::Stuck, 30, Some(4), "old", 1));
        assert_eq!(
            (&*all.state, all.ends_in_seconds, all.last_pass_ms, &*all.last_error),
            ("stuck", Some(10), Some(4), "new")
        );
        assert_eq!(
            merge(all.clone(), wire::Job::default()).last_pass_ms,
            Some(4),
            "a node that leads no group"
        );
        assert_eq!(merge(all.clone(), row(State::Idle, 0, None, "newer", 3)).last_error, "newer");
        assert_eq!(merge(all, row(State::Idle, 0, None, "", 0)).last_pass_ms, None);
    }
}
