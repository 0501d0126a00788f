//! The queries about history, and their answers.

use super::{
    job::{ChangeId, Cursor, Job, Keys, Progress, Task},
    settings::{Budget, Deletion, Limit, Settings},
};
use crate::values::Counters;
use ashlar_types::{
    GroupId, ObjectKey, Sequence, Timestamp, VersionId, VersionInfo,
    history::{HistoryError, Moment, Past},
    service::BucketInfo,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryQuery {
    /// The status of all members together.
    Status,
    /// The `Status` of the group that is asked.
    GroupStatus,
    /// `now` is the asker's time, because the clock of an idle group stands still. Answers `Past`.
    Resolve { moment: Moment, now: Timestamp },
    /// A page may be empty and still have a successor.
    Page { listing: Listing, keys: Keys, from: Cursor, limit: u32 },
    /// The version of a change as it was then, with its content. Answered like `Query::Excerpt`.
    Version { key: ObjectKey, change: ChangeId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listing {
    Changes {
        since: Timestamp,
    },
    /// The work of a job that began at this snapshot, or of one that would begin now.
    Differences {
        task: Task,
        began: Option<Past>,
    },
    Hidden,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryAnswer {
    Refused(HistoryError),
    /// This group's clock has not passed the time. A commit advances it.
    NotYet(GroupId, Timestamp),
    Status(Box<Status>),
    Past(Past),
    Page(Page<Entries>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page<T> {
    pub entries: T,
    pub next: Option<Cursor>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entries {
    Changes(Vec<Change>),
    Differences(Vec<Difference>),
    Hidden(Vec<HiddenVersion>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub settings: Settings,
    /// `None`: the group has no keys.
    pub coverage: Option<Coverage>,
    pub usage: Usage,
    pub limit_bytes: Option<u64>,
    /// Uploads are refused.
    pub is_full: bool,
    /// The running job, or else the last one.
    pub job: Option<(Job, Progress)>,
    /// The bucket is deleted for good.
    pub is_sealed: bool,
}

/// The moments for which a group has all changes of its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// `None`: history is off.
    pub from: Option<Timestamp>,
    /// Intervals that a restore has lost, without their ends.
    pub gaps: Vec<(Timestamp, Timestamp)>,
    /// The times of the snapshots, by id. A snapshot that is missing here is broken.
    pub marks: BTreeMap<u64, Timestamp>,
    /// Moments before each of these times may lack objects of its keys. The oldest first.
    pub purges: Vec<(Timestamp, Keys)>,
}

/// Exact counts, updated in the same apply as their rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub changes: u64,
    pub hidden_versions: u64,
    pub hidden_bytes: u64,
}

/// A bucket with history in one group, for the jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The group's copy, whose owner may be out of date.
    pub info: BucketInfo,
    /// In this group.
    pub usage: Usage,
    pub limit: Limit,
    pub bucket_quota: Option<u64>,
    pub budget: Budget,
    /// When `Expire` has work in this group.
    pub next_expiry: Option<Timestamp>,
    /// This and the rest matter only in the home group.
    pub next_advance: Option<Timestamp>,
    pub next_snapshot: Option<Timestamp>,
    pub has_job: bool,
    pub is_locked: bool,
    /// When the first of the requests that wait for the lock is due.
    pub next_request: Option<Timestamp>,
    pub deleted: Option<Deletion>,
    pub recoverable_until: Option<Timestamp>,
}

/// A version that was deleted, overwritten or appended to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub key: ObjectKey,
    pub id: ChangeId,
    pub kind: ChangeKind,
    pub by: Actor,
    pub version_id: VersionId,
    pub size: u64,
    pub last_modified: Timestamp,
    /// The change took the version from the bucket, so its size counts as history.
    pub is_hiding: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    Deleted,
    Overwritten,
    Appended,
    /// By its id.
    VersionDeleted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// Empty for an anonymous request.
    User(String),
    Lifecycle,
    Replication,
    Import,
    /// The cluster itself, or an admin command.
    System,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub key: ObjectKey,
    pub action: Action,
    /// The key was changed after the job began, and is now as the job wants it: probably by a step that is being repeated.
    pub is_done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// `replaces`: the key has another object.
    Restore {
        change: ChangeId,
        size: u64,
        replaces: bool,
    },
    Remove,
    /// The key was written after the job began.
    Skip,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenVersion {
    pub sequence: Sequence,
    pub info: VersionInfo,
}

/// The rows of one change, roughly. They count so that empty objects and appends reach the limit too.
const CHANGE_BYTES: u64 = 512;
const PURGES_MAX: usize = 32;

impl Usage {
    pub(crate) const CHANGE: Self = Self { changes: 1, hidden_versions: 0, hidden_bytes: 0 };

    /// The size that is reported and limited.
    pub fn bytes(self) -> u64 {
        self.hidden_bytes.saturating_add(self.changes.saturating_mul(CHANGE_BYTES))
    }

    /// Applies the function to each pair of counts.
    #[must_use]
    pub fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            changes: with(self.changes, other.changes),
            hidden_versions: with(self.hidden_versions, other.hidden_versions),
            hidden_bytes: with(self.hidden_bytes, other.hidden_bytes),
        }
    }

    pub fn reaches(self, limit: Option<u64>) -> bool {
        self.changes > 0 && limit.is_some_and(|limit| self.bytes() >= limit)
    }
}

impl Counters {
    /// For estimates of a bucket's metadata: each change counts as a noncurrent version.
    #[must_use]
    pub fn with_history(self, history: Usage) -> Self {
        Self {
            noncurrent: self.noncurrent + history.changes,
            bytes: self.bytes + history.hidden_bytes,
            ..self
        }
    }
}

impl Coverage {
    /// The moments that both cover.
    #[must_use]
    pub fn intersection(mut self, other: Self) -> Self {
        self.from = self.from.zip(other.from).map(|(own, other)| own.max(other));
        self.marks.retain(|id, _| other.marks.contains_key(id));
        self.gaps.extend(other.gaps);
        self.gaps.sort();
        self.gaps.dedup_by(|(from, to), (_, end)| {
            let overlaps = from <= end;
            *end = if overlaps { *end.max(to) } else { *end };
            overlaps
        });
        other.purges.into_iter().for_each(|(until, keys)| self.add_purge(until, keys));
        self
    }

    /// Beyond a limit, the two oldest become one for their common prefix.
    pub(crate) fn add_purge(&mut self, until: Timestamp, keys: Keys) {
        if self.purges.iter().any(|(time, known)| *time >= until && *known == keys) {
            return;
        }
        self.purges.retain(|(_, known)| *known != keys);
        self.purges.insert(self.purges.partition_point(|(time, _)| *time <= until), (until, keys));
        if self.purges.len() > PURGES_MAX {
            let (oldest, next) = (self.purges.remove(0).1, &mut self.purges[0].1);
            let common = oldest.as_str().chars().zip(next.as_str().chars()).take_while(|(a, b)| a == b);
            *next = Keys::Prefix(common.map(|(sign, _)| sign).collect());
        }
    }

    /// The keys of which the moment may lack objects.
    pub fn purged(&self, moment: Timestamp) -> impl Iterator<Item = &Keys> {
        self.purges.iter().filter(move |(until, _)| moment < *until).map(|(_, keys)| keys)
    }

    /// The oldest time that clients can read.
    pub fn oldest(&self, keep_ms: u64, now: Timestamp) -> Option<Timestamp> {
        Some(self.from?.max(Timestamp(now.0.saturating_sub(keep_ms))))
    }
}

impl Status {
    /// Adds another member's status to the home's.
    pub fn add(&mut self, member: Self) {
        self.coverage =
            self.coverage.take().into_iter().chain(member.coverage).reduce(Coverage::intersection);
        self.usage = self.usage.combine(member.usage, u64::saturating_add);
        self.is_full |= member.is_full;
    }
}
