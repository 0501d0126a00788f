//! The history settings of a bucket. They change in its home group, which copies them to the other members.

use super::job::{Job, Keys};
use ashlar_types::{
    Timestamp,
    history::{HistoryError, Past},
};
use serde::{Deserialize, Serialize};
use std::{ops::RangeInclusive, time::Duration};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// 0: only snapshots are readable.
    pub keep_ms: u64,
    pub limit: Limit,
    pub budget: Budget,
    /// Edits that destroy history wait for `keep_ms`.
    pub is_locked: bool,
    pub requests: Vec<Request>,
    pub schedule: Option<Schedule>,
    /// The oldest first.
    pub snapshots: Vec<Snapshot>,
    pub job: Option<Job>,
    pub deleted: Option<Deletion>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The size of the bucket's quota, or else of its owner's.
    #[default]
    Quota,
    Bytes(u64),
    Unlimited,
}

/// The facts about the limit that no single group knows. A job keeps them current.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    pub owner_quota: Option<u64>,
    /// The sum over the bucket's groups, or over the buckets that share the owner's limit, has reached it.
    pub is_full: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub every_ms: u64,
    pub keep: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub id: u64,
    pub name: String,
    pub kind: SnapshotKind,
    /// While it is pending: when it was begun.
    pub time: Timestamp,
    /// The members of a split bucket have not all marked it yet.
    pub is_pending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotKind {
    Manual,
    Scheduled,
    /// The state before an undelete or a rollback. It is deleted automatically.
    BeforeJob {
        expires: Timestamp,
        /// The job may replace or delete objects, of which this can be the only copy.
        replaces: bool,
    },
}

/// An administrator's change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Milliseconds; 0 turns history off.
    Keep(u64),
    Limit(Limit),
    Lock(bool),
    /// Ending a schedule keeps its snapshots.
    Schedule(Option<Schedule>),
    DeleteSnapshot(String),
    /// Starts a job that removes the history that these keys have at the time of the request.
    Purge(Keys),
}

/// An edit that the lock delays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub id: u64,
    pub edit: Edit,
    pub user: String,
    pub made: Timestamp,
    pub due: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// Grows with each deletion of the bucket, so that a late step cannot undo a recovery.
    pub number: u64,
    pub time: Timestamp,
}

/// The allowed range of the retention, and of the interval of a schedule.
pub const KEEP_RANGE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(36_500 * 24);

/// A pending snapshot whose node has died is abandoned after this time. Slices wait for it.
const PENDING_MS: u64 = 15_000;

impl Limit {
    pub fn bytes(self, quota: Option<u64>) -> Option<u64> {
        match self {
            Self::Quota => quota,
            Self::Bytes(bytes) => Some(bytes),
            Self::Unlimited => None,
        }
    }
}

impl Snapshot {
    pub fn past(&self) -> Past {
        Past { time: self.time, snapshot: Some(self.id) }
    }

    /// When it is deleted automatically, unless a job needs it.
    pub fn end(&self) -> Option<Timestamp> {
        match self.kind {
            _ if self.is_pending => Some(Timestamp(self.time.0.saturating_add(PENDING_MS))),
            SnapshotKind::BeforeJob { expires, .. } => Some(expires),
            SnapshotKind::Manual | SnapshotKind::Scheduled => None,
        }
    }
}

impl Settings {
    /// Whether any moment is readable.
    pub fn has_past(&self) -> bool {
        self.keep_ms > 0 || !self.snapshots.is_empty()
    }

    pub fn limit_bytes(&self, bucket_quota: Option<u64>) -> Option<u64> {
        self.limit.bytes(bucket_quota.or(self.budget.owner_quota))
    }

    pub fn snapshot(&self, name: &str) -> Result<&Snapshot, HistoryError> {
        let found = self.snapshots.iter().find(|snapshot| snapshot.name == name && !snapshot.is_pending);
        found.ok_or(HistoryError::NoSuchSnapshot)
    }

    /// When the next scheduled snapshot is due: at once, and then at multiples of the interval in UTC.
    pub fn next_snapshot(&self) -> Option<Timestamp> {
        let every = self.schedule.filter(|_| self.deleted.is_none())?.every_ms.max(1);
        let last = self.snapshots.iter().rfind(|snapshot| snapshot.kind == SnapshotKind::Scheduled);
        Some(Timestamp(last.map_or(0, |last| (last.time.0 - last.time.0 % every).saturating_add(every))))
    }

    /// When a request or the end of a snapshot is due. Requests wait for a running job.
    pub fn next_advance(&self) -> Option<Timestamp> {
        let requests = self.requests.iter().filter(|_| self.job.is_none()).map(|request| request.due);
        let unused = self.snapshots.iter().filter(|snapshot| !self.job_needs(snapshot.id));
        requests.chain(unused.filter_map(Snapshot::end)).min()
    }

    /// When a deleted bucket stops being recoverable. `None`: it is not deleted, or it has snapshots.
    pub fn recoverable_until(&self) -> Option<Timestamp> {
        let deleted = self.deleted.filter(|_| self.snapshots.is_empty())?;
        Some(Timestamp(deleted.time.0.saturating_add(self.keep_ms)))
    }

    /// Whether the edit destroys history or weakens its protection.
    pub fn is_weakened_by(&self, edit: &Edit) -> bool {
        match edit {
            Edit::Keep(keep_ms) => *keep_ms < self.keep_ms,
            Edit::Limit(_) => false,
            Edit::Lock(is_locked) => self.is_locked && !is_locked,
            Edit::Schedule(new) => self
                .schedule
                .is_some_and(|old| new.is_none_or(|new| new.every_ms != old.every_ms || new.keep < old.keep)),
            Edit::DeleteSnapshot(_) | Edit::Purge(_) => true,
        }
    }

    pub(crate) fn job_needs(&self, snapshot: u64) -> bool {
        self.job.iter().flat_map(Job::moments).any(|moment| moment.snapshot == Some(snapshot))
    }
}
