//! The commands of history. They are addressed to the bucket's home group unless they say otherwise.

use super::{
    job::{ChangeId, Cursor, Job, Keys, Progress, Task},
    query::Usage,
    settings::{Budget, Deletion, Edit, Request, Snapshot},
};
use ashlar_types::{
    Archived, BucketId, BucketName, Content, Lock, ObjectKey, Seal, Sequence, ShardOwner, Timestamp,
    UploadId, VersionUid,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The longest time for which a snapshot of a split bucket stops its writes.
pub const HOLD_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryCommand {
    /// Answers `Changed`, `Unchanged`, `Delayed`, or `Started` for a purge. It cancels a waiting request for the same setting.
    Edit {
        edit: Edit,
        user: String,
    },
    CancelRequest(u64),
    /// Gives a new bucket the cluster's default. It does nothing if the bucket has ever had history settings.
    Default {
        keep_ms: u64,
    },
    SetBudget(Budget),
    /// Carries out the requests and deletes the snapshots that are due. Answers `Advanced`.
    Advance,
    /// Answers `Snapshot`, or `Unchanged` if the schedule or job needs none. For a split bucket, the router adds the next three steps.
    Snapshot(NewSnapshot),
    /// To one member: stops the bucket's writes for up to 2 s. Answers `Time`.
    Hold {
        snapshot: u64,
    },
    /// To one member: marks the snapshot at this time, if there is one, and resumes writes.
    Release {
        snapshot: u64,
        time: Option<Timestamp>,
    },
    /// Completes a pending snapshot if no slice has begun since this generation, or abandons it.
    EndSnapshot {
        snapshot: u64,
        marked: Option<(Timestamp, u64)>,
    },
    /// Answers `Started`.
    Start {
        task: Task,
        keys: Keys,
        user: String,
    },
    /// Replaces the progress if its cursor is still `from`; otherwise refused with `Conflict`. An `end` ends the job.
    Report {
        job: u64,
        from: Cursor,
        progress: Box<Progress>,
    },
    CancelJob(u64),
    /// A rollback's delete of the key's object. Refused with `KeyChanged` or `NoSuchJob`.
    Remove {
        job: u64,
        key: ObjectKey,
        owner: String,
        salt: u128,
    },
    /// One step of a purge, with the job's keys. Answers `Erased`.
    Erase {
        job: u64,
        keys: Keys,
        from: Cursor,
    },
    /// To one member: removes some expired changes, and the uploads of a deleted bucket. Answers `Expired`.
    Expire,
    /// Replaces the seal of a hidden version. Answers `Unchanged` if that is gone.
    Reseal {
        key: ObjectKey,
        sequence: Sequence,
        uid: VersionUid,
        seal: Seal,
    },
    /// Allows writes again, after group 0 has recovered the bucket from this deletion.
    Reopen {
        deletion: u64,
        name: BucketName,
    },
    /// Ends the history of a deleted bucket that group 0 no longer has, so that `SealBucket` seals it.
    Abandon {
        deletion: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewSnapshot {
    Named(String),
    Scheduled,
    /// Sets `Job::began`.
    BeforeJob(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryDone {
    Changed,
    Unchanged,
    Delayed(Request),
    Started(Job),
    /// The requests that took effect.
    Advanced(Vec<Request>),
    Snapshot(Snapshot),
    Time(Timestamp),
    Erased {
        freed: Usage,
        next: Option<Cursor>,
    },
    Expired {
        changes: u64,
        more: bool,
    },
}

/// Writes the version of a change as a new version. Answers `Written`; refused with `KeyChanged` or `NoSuchJob`, and like any write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelete {
    pub bucket: BucketId,
    pub job: u64,
    pub key: ObjectKey,
    pub change: ChangeId,
    pub uid: VersionUid,
    pub salt: u128,
    /// These three replace the old version's. The rest of its metadata is copied.
    pub lock: Lock,
    pub seal: Option<Seal>,
    pub archived: Option<Archived>,
    /// The old version's content, with a new blob in place of each of its blobs.
    pub content: Content,
}

impl Undelete {
    /// The owner of the new shards of an entry.
    pub fn owner(uid: VersionUid, part_number: u16) -> ShardOwner {
        if part_number == 0 {
            ShardOwner::Version(uid)
        } else {
            ShardOwner::Part { upload: Self::upload(uid), part_number }
        }
    }

    /// A copy of a multipart object has no upload, but its parts need an owner.
    pub(crate) fn upload(uid: VersionUid) -> UploadId {
        UploadId { sequence: Sequence(0), salt: uid.0 }
    }
}

/// Commands of group 0 for a deleted bucket with history.
///
/// ```text
/// SealBucket (home) -> Retain -+-> Recover -> Reopen (home)
///                              '-> Forget -> Abandon, SealBucket, PurgeBucket (home)
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Frees the name, and keeps the row and the documents. If the bucket was recovered from this deletion, it only answers `Bucket`.
    Retain(Deletion),
    /// Answers `Bucket`. Refused with `BucketTaken`, `NoSuchUser` or `NoSuchBucket`.
    Recover { name: BucketName, owner: String },
    /// Refused with `Conflict` if the bucket was recovered from this deletion.
    Forget { deletion: u64 },
}
