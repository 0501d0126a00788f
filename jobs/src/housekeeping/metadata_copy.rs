//! The metadata of a cluster of one node lies on one disk. So two of its drives keep a copy, if they are on other devices.
//!
//! A restored copy must not name shards that are gone: garbage is deleted once a copy was made that does not name it any more.

use crate::context::Context;
use ashlar_member::backup::Kept;
use ashlar_runtime::{
    ClockExt,
    sync::{Mutex, lock},
};
use ashlar_types::DriveId;
use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::Notify;

const DIR: &str = "metadata-copy";
const DRIVES: usize = 2;
/// Between two copies: so many times what the last one took.
const PAUSE_FACTOR: u32 = 50;
/// The same when garbage of a store that is short of space waits for the next one.
const PAUSE_FACTOR_ASKED: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// Older ones are a reason to look.
const OLD: Duration = Duration::from_secs(2 * 3600);

/// How the copies are.
#[derive(Clone, Debug, Default)]
enum State {
    /// Nobody has looked yet.
    #[default]
    Unknown,
    /// Other nodes have the metadata too.
    NotNeeded,
    /// All drives are on the device of the metadata.
    NoOtherDevice,
    Made {
        /// By the monotonic clock, when it began.
        at: Duration,
        drives: Vec<DriveId>,
    },
    Failed(String),
}

#[derive(Debug, Default)]
pub struct DriveCopies {
    state: Mutex<State>,
    asked: Arc<Notify>,
}

impl DriveCopies {
    fn state(&self) -> State {
        lock(&self.state).clone()
    }

    fn set(&self, state: State) {
        *lock(&self.state) = state;
    }

    /// How long garbage is kept, which is asked to be kept for `grace`. Where no copy can be made that is all. `None`: all of it,
    /// for now.
    pub fn grace(&self, grace: Duration, now: Duration) -> Option<Duration> {
        match self.state() {
            State::Unknown => None,
            State::Made { at, .. } => Some(grace.max(now.saturating_sub(at))),
            State::NotNeeded | State::NoOtherDevice | State::Failed(_) => Some(grace),
        }
    }

    /// How long garbage is kept when space is short: the age of the copy that may name it. `None`: for the full grace, because
    /// the drives may have a copy of any age.
    pub(crate) fn needed_for(&self, now: Duration) -> Option<Duration> {
        match self.state() {
            State::Unknown | State::Failed(_) => None,
            State::Made { at, .. } => Some(now.saturating_sub(at)),
            State::NotNeeded | State::NoOtherDevice => Some(Duration::ZERO),
        }
    }

    /// Has the next copy made soon, if the node has one that keeps garbage.
    pub(crate) fn ask_for_one(&self) {
        if matches!(self.state(), State::Made { .. }) {
            self.asked.notify_one();
        }
    }

    /// For people; empty: there is nothing to say.
    pub fn told(&self, now: Duration) -> String {
        match self.state() {
            State::Unknown | State::NotNeeded => String::new(),
            State::NoOtherDevice => {
                "metadata lies on one disk; `ashlar backup metadata DIR` copies it".into()
            }
            State::Made { at, drives } => {
                let age = Duration::from_secs(now.saturating_sub(at).as_secs());
                let drives: Vec<String> = drives.iter().map(ToString::to_string).collect();
                format!(
                    "metadata lies on one disk, with copies on drive {}, {age:?} old",
                    drives.join(" and ")
                )
            }
            State::Failed(_) => "metadata lies on one disk, and no drive has a copy: see the warnings".into(),
        }
    }

    /// What is wrong with them.
    pub fn problem(&self, now: Duration) -> Option<String> {
        match self.state() {
            State::Failed(problem) => Some(problem),
            State::Made { at, .. } if now.saturating_sub(at) > OLD => {
                Some("the last one is hours old; the node's log says why".into())
            }
            State::Unknown | State::Made { .. } | State::NotNeeded | State::NoOtherDevice => None,
        }
    }
}

/// Runs until the node is gone.
pub async fn keep(node: Weak<Context>) {
    while let Some(context) = node.upgrade() {
        let clock = Arc::clone(&context.member.env.clock);
        let begun = clock.monotonic();
        let state = context.copy_to_drives(begun).await;
        context.copies.set(state);
        let asked = Arc::clone(&context.copies.asked);
        drop(context);
        let took = clock.monotonic().saturating_sub(begun);
        let pause = (took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        let least = (took * PAUSE_FACTOR_ASKED).min(pause);
        clock.sleep(least).await;
        // Asked for or not, the next copy follows.
        let _ = clock.timeout(pause - least, asked.notified()).await;
    }
}

impl Context {
    async fn copy_to_drives(&self, now: Duration) -> State {
        if self.member.map.borrow().nodes.len() != 1 {
            self.remove_copies();
            return State::NotNeeded;
        }
        let device = |path: &std::path::Path| self.member.env.disk.usage(path).map(|usage| usage.device).ok();
        let metadata = device(&self.member.data_dir);
        let elsewhere = self.member.drives.iter().filter_map(|(id, _)| {
            let path = self.member.drive_path(id)?;
            (device(&path) != metadata).then(|| (id, path.join(DIR)))
        });
        let targets: Vec<(DriveId, PathBuf)> = elsewhere.take(DRIVES).collect();
        if targets.is_empty() {
            return State::NoOtherDevice;
        }
        let mut drives = Vec::new();
        let mut problem = String::new();
        for (id, dir) in targets {
            match self.member.back_up(&dir, Kept::Trusted).await {
                Ok(made) => {
                    drives.push(id);
                    if let Ok(store) = self.member.drives.get(id) {
                        store.set_kept(made.bytes);
                    }
                }
                Err(error) => {
                    problem = ashlar_member::text::with_causes(&error);
                    tracing::warn!(drive = id.0, problem, "metadata could not be copied to a drive");
                }
            }
        }
        if drives.is_empty() { State::Failed(problem) } else { State::Made { at: now, drives } }
    }

    /// Those of a time when the cluster had one node: they take space, and nobody would restore them.
    fn remove_copies(&self) {
        for (id, store) in self.member.drives.iter() {
            let Some(dir) = self.member.drive_path(id).map(|path| path.join(DIR)) else { continue };
            // Mostly there is none.
            if self.member.env.disk.list_dir(&dir).is_err() {
                continue;
            }
            if let Err(error) = self.member.env.disk.remove_tree(&dir) {
                tracing::warn!(drive = id.0, %error, "an old copy of metadata stays on the drive");
            }
            store.set_kept(0);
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
            (State::Made { at: seconds(70), drives: vec![DriveId(1)] }, Some(seconds(30))),
            (State::NotNeeded, Some(Duration::ZERO)),
        ] {
            let copies = DriveCopies::default();
            copies.set(state.clone());
            assert_eq!(copies.needed_for(seconds(100)), needed, "{state:?}");
        }
    }
}
