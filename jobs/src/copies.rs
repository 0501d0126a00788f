//! State of the copies of the metadata that a single node keeps on its drives.

use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::DriveId;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// An older copy gets a warning.
const OLD: Duration = Duration::from_secs(2 * 3600);

#[derive(Clone, Debug, Default)]
pub(crate) enum State {
    /// The job has not run yet.
    #[default]
    Unknown,
    /// Other nodes have the metadata too, or the archive has it with its secrets.
    NotNeeded,
    /// All drives are on the device of the metadata.
    NoOtherDevice,
    Written {
        /// By the monotonic clock, when it began.
        at: Duration,
        drives: Vec<DriveId>,
    },
    Failed(String),
}

#[derive(Debug, Default)]
pub struct DriveCopies {
    state: Mutex<State>,
    is_asked: AtomicBool,
}

impl DriveCopies {
    fn state(&self) -> State {
        lock(&self.state).clone()
    }

    pub(crate) fn set(&self, state: State) {
        *lock(&self.state) = state;
    }

    /// How long garbage is kept under this read grace: at least until a copy was made without it. `None`: all of it
    /// is kept for now.
    pub fn grace(&self, grace: Duration, now: Duration) -> Option<Duration> {
        match self.state() {
            State::Unknown => None,
            State::Written { at, .. } => Some(grace.max(now.saturating_sub(at))),
            State::NotNeeded | State::NoOtherDevice | State::Failed(_) => Some(grace),
        }
    }

    /// How long garbage is kept when space is short: the age of the copy that may reference it. `None`: for the full grace, because
    /// the drives may have a copy of any age.
    pub(crate) fn needed_for(&self, now: Duration) -> Option<Duration> {
        match self.state() {
            State::Unknown | State::Failed(_) => None,
            State::Written { at, .. } => Some(now.saturating_sub(at)),
            State::NotNeeded | State::NoOtherDevice => Some(Duration::ZERO),
        }
    }

    /// Requests the next copy soon, if the present one keeps garbage.
    pub(crate) fn ask_for_one(&self) {
        if matches!(self.state(), State::Written { .. }) {
            self.is_asked.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn take_request(&self) -> bool {
        self.is_asked.swap(false, Ordering::Relaxed)
    }

    /// The line of `ashlar status`; empty if there is nothing to report.
    pub fn told(&self, now: Duration) -> String {
        match self.state() {
            State::Unknown | State::NotNeeded => String::new(),
            State::NoOtherDevice => "metadata is on one disk; `ashlar backup metadata DIR` copies it".into(),
            State::Written { at, drives } => {
                let age = Duration::from_secs(now.saturating_sub(at).as_secs());
                let drives: Vec<String> = drives.iter().map(ToString::to_string).collect();
                format!("metadata is on one disk, with copies on drive {}, {age:?} old", drives.join(" and "))
            }
            State::Failed(_) => "metadata is on one disk, and no drive has a copy; see the warnings".into(),
        }
    }

    /// The reason for a warning.
    pub fn problem(&self, now: Duration) -> Option<String> {
        match self.state() {
            State::Failed(problem) => Some(problem),
            State::Written { at, .. } if now.saturating_sub(at) > OLD => {
                Some("the last copy is hours old; see `ashlar jobs`".into())
            }
            State::Unknown | State::Written { .. } | State::NotNeeded | State::NoOtherDevice => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lack_of_space_frees_nothing_that_a_copy_may_name() {
        let seconds = Duration::from_secs;
        for (state, needed) in [
            (State::Unknown, None),
            (State::Failed("no space".into()), None),
            (State::Written { at: seconds(70), drives: vec![DriveId(1)] }, Some(seconds(30))),
            (State::NotNeeded, Some(Duration::ZERO)),
        ] {
            let copies = DriveCopies::default();
            copies.set(state.clone());
            assert_eq!(copies.needed_for(seconds(100)), needed, "{state:?}");
        }
    }
}
