//! An undelete, rollback or purge. A bucket runs one at a time.

use ashlar_types::{ObjectKey, Timestamp, history::Past};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The skipped and the failed keys that a job names. It counts all.
pub const NAMED_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: u64,
    pub task: Task,
    pub keys: Keys,
    pub user: String,
    pub started: Timestamp,
    /// The snapshot of the state before an undelete or rollback. Keys that were written after it are skipped.
    pub began: Option<Past>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    /// Restores the keys that have no object, and lost it at or after this time.
    Undelete {
        since: Timestamp,
    },
    /// Makes the version of one change the object of its key.
    Version(ChangeId),
    Rollback {
        to: Past,
    },
    /// Removes the changes up to this time. Only an `Edit` starts it, because of the lock.
    Purge {
        until: Timestamp,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    Prefix(String),
    One(ObjectKey),
}

/// Identifies a change among those of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeId {
    pub time: Timestamp,
    pub number: u64,
}

/// The position at which a scan continues. The default is its beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub key: String,
    /// The position among the rows of that key.
    pub within: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub next: Cursor,
    pub restored: u64,
    /// Keys that a rollback has deleted, or changes that a purge has removed.
    pub removed: u64,
    /// Copied, or freed by a purge.
    pub bytes: u64,
    pub skipped: u64,
    pub failed: u64,
    pub skipped_keys: Vec<ObjectKey>,
    /// With the reason.
    pub failed_keys: Vec<(ObjectKey, String)>,
    /// The reason why the job is waiting or has failed.
    pub problem: Option<String>,
    pub end: Option<JobEnd>,
    /// A rollback is visiting its keys for the second time.
    pub is_second_pass: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobEnd {
    /// It has visited all keys. Some may have failed.
    Finished,
    Cancelled,
    Failed,
}

impl Task {
    pub(crate) fn replaces(self) -> bool {
        matches!(self, Self::Version(_) | Self::Rollback { .. })
    }
}

impl Job {
    pub(crate) fn moments(&self) -> impl Iterator<Item = Past> {
        let target = if let Task::Rollback { to } = self.task { Some(to) } else { None };
        target.into_iter().chain(self.began)
    }

    /// Changes after this time do not expire while the job runs.
    pub(crate) fn pin(&self) -> Option<Timestamp> {
        let oldest = match self.task {
            Task::Undelete { since: time } | Task::Version(ChangeId { time, .. }) => {
                Timestamp(time.0.saturating_sub(1))
            }
            Task::Rollback { to: Past { time, snapshot: None } } => time,
            Task::Rollback { .. } => self.started,
            Task::Purge { .. } => return None,
        };
        Some(oldest.min(self.started))
    }
}

impl Keys {
    /// The prefix or the key.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Prefix(prefix) => prefix,
            Self::One(key) => key.as_str(),
        }
    }

    pub fn contains(&self, key: &str) -> bool {
        match self {
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::One(one) => one.as_str() == key,
        }
    }

    /// The first key that a scan from the cursor may meet.
    pub fn first<'a>(&'a self, from: &'a Cursor) -> &'a str {
        self.as_str().max(&from.key)
    }

    /// The cursor for the next range of a split bucket, if that has any of the keys.
    pub fn continued(&self, range_end: Option<String>) -> Option<Cursor> {
        let key = range_end.filter(|end| matches!(self, Self::Prefix(prefix) if end.starts_with(prefix)))?;
        Some(Cursor { key, within: Vec::new() })
    }
}

impl ChangeId {
    pub fn parse(text: &str) -> Option<Self> {
        let (time, number) = text.split_once('-')?;
        Some(Self { time: Timestamp(time.parse().ok()?), number: number.parse().ok()? })
    }
}

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.time.0, self.number)
    }
}
