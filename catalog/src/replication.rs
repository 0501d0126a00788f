//! Replication in a partition group: a queue of pending versions for each destination of a bucket, and the commands
//! and queries about it. All exist from feature level 5 on: `docs/formats/replication.md`.

use crate::{
    encoding::{Extensions, Row, kept},
    import::{ImportAnswer, ImportCommand, ImportQuery},
};
use ashlar_types::{
    BucketId, Bypass, ObjectKey, Sequence, Timestamp, VersionId, Versioning,
    event::EventRule,
    lineage::{LaneId, Origin},
    replication::{Changeable, Destination, Envelope, Grants, Peer, Rules},
    service::{BucketInfo, Quota},
};
use serde::{Deserialize, Serialize};

/// The most destinations of one bucket. Every write of the bucket adds a row for each.
pub const DESTINATIONS_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationCommand {
    /// Replaces the rules and the document that they were made from. A destination that stays keeps its queue.
    Configure(Option<(Rules, String)>),
    /// A bounded step of a lane's walk over existing versions, or of its removal. Answers `Purged`.
    Advance(LaneId),
    /// Answers `Purged`, with `more` if a version has changed since it was sent.
    Acknowledge(LaneId, Vec<Report>),
    /// Queues versions again that the destination lacks. Answers `Filled`: whether each was queued.
    Resend(LaneId, Vec<(ObjectKey, VersionId)>),
    /// Prepares the bucket for replicas.
    Receive,
    /// Stores a delete marker, or merges changes. Answers `Presence`.
    Offer(Box<Offer>),
    Import(Box<ImportCommand>),
    /// Records the result of a handshake. This and the following exist from feature level 6 on.
    Meet(LaneId, Met),
    /// Adds, changes or removes the rule that leads to the paired site.
    Pair(Option<Pairing>),
    /// `Offer` with its envelope. With a bypass it then deletes the version, or is refused with `Locked`.
    Arrive(Box<(Offer, Envelope)>, Option<Bypass>),
    /// Changes the row of one version, in the group that owns its key.
    Version(LaneId, ObjectKey, VersionId, VersionStep),
    /// Raises the events of rows that have become overdue. Answers `Purged`.
    ReportOverdue(LaneId),
}

/// A pending row is overdue at this age, as with the Replication Time Control of S3.
pub const OVERDUE: std::time::Duration = std::time::Duration::from_mins(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Met {
    /// The destination is the one that the lane has filled.
    Same(Peer),
    /// The destination is gone, another one, or being restored.
    Other,
    /// A new lane sends everything again, to this destination.
    Refill(Option<Peer>),
    /// This cluster has this new restore count.
    Restored(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pairing {
    pub destination: Destination,
    pub peer: Peer,
    pub deletes: bool,
    /// See `Route::own_restore`. Only a new lane takes it.
    pub own_restore: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionStep {
    /// Takes the row out of the queue. A sender gives its number and a reason, because a delete or a resend may have
    /// replaced it. Answers `Filled`.
    Skip(Option<(u64, String)>),
    /// Queues a copy with this time, which makes the version current at the destination. Answers `Filled`.
    Repeat(Timestamp),
    /// A store that orders versions by their arrival has stored this revision. Answers like `Acknowledge`.
    Stored { revision: u32, remote_id: Option<String> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub key: ObjectKey,
    pub origin: Origin,
    /// The owner of a delete marker; `None` for an object.
    pub marker_of: Option<String>,
    pub changeable: Changeable,
    pub grants: Grants,
}

/// The result of sending one pending row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub number: u64,
    /// A key that has moved has another number in its new group, so the number alone may name another version.
    pub version: (ObjectKey, VersionId),
    pub revision: u32,
    /// The id that another store gave the version, or why it failed.
    pub result: Result<Option<String>, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lane {
    pub destination: Destination,
    pub created: Timestamp,
    /// Its rule was removed. Nothing is sent, and its rows are being deleted.
    pub is_removed: bool,
    /// The marker of the listing of existing versions, while that lasts.
    pub walk: Option<(String, Option<VersionId>)>,
    /// No row has a number below `first`, or from `next` on.
    pub first: u64,
    pub next: u64,
    pub pending: u64,
    pub pending_bytes: u64,
    /// Pending rows that were not written in their version's commit.
    pub existing: u64,
    /// Pending rows whose last attempt failed.
    pub failed: u64,
    pub sent: u64,
    pub sent_bytes: u64,
    /// Versions that were deleted before they were sent.
    pub dropped: u64,
    /// Rows below this number may have come from another group, and be as old as this.
    pub moved: Option<(u64, Timestamp)>,
    #[serde(skip)]
    pub kept: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    pub number: u64,
    pub key: ObjectKey,
    pub version_id: VersionId,
    /// The bytes to send.
    pub size: u64,
    pub since: Timestamp,
    pub kind: PendingKind,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PendingKind {
    Written,
    Existing,
    Resent,
    /// See [`VersionStep::Repeat`].
    Repeated(Timestamp),
    Deleted(Box<DeletedVersion>),
    /// A version that both sites had. A restore may have brought it back after its delete had crossed.
    Restored,
}

/// The data that a destination needs to delete a version that no longer exists here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedVersion {
    /// Only its identity, its lock and its lineage are set.
    pub info: ashlar_types::VersionInfo,
    pub bypass: Bypass,
    /// A refill may replace the lane while the row moves between groups.
    pub destination: Destination,
    pub remote_id: Option<String>,
}

impl Pending {
    /// Whether the row is younger than what it stands for, so that its time is no recovery point.
    pub fn is_existing(&self) -> bool {
        !matches!(self.kind, PendingKind::Written | PendingKind::Deleted(_))
    }

    /// Whether the destination may have deleted the version before this cluster was `restored`.
    pub fn may_be_revived(&self, restored: Option<Timestamp>) -> bool {
        self.kind == PendingKind::Restored
            || matches!(self.kind, PendingKind::Written | PendingKind::Existing)
                && restored > Some(self.since)
    }

    /// The id by which commands name the row.
    pub fn id(&self) -> VersionId {
        let PendingKind::Deleted(deleted) = &self.kind else { return self.version_id };
        self.version_id.unique(deleted.info.last_modified)
    }
}

/// The settings of a bucket that its home group keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeSettings {
    pub versioning: Versioning,
    pub quota: Quota,
    pub events: (Vec<EventRule>, Option<String>),
    pub rules: Rules,
    pub lanes: Vec<LaneId>,
    pub receives: bool,
}

/// The sequence of a version, where it differs from the one in its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub sequence: Sequence,
    pub deleted: Option<Timestamp>,
    #[serde(skip)]
    pub kept: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneState {
    pub bucket: BucketInfo,
    pub id: LaneId,
    pub lane: Lane,
    /// The time of its first pending row.
    pub oldest: Option<Timestamp>,
    /// The group's clock. No later commit has an earlier time.
    pub clock: Timestamp,
}

impl LaneState {
    /// Adds what another group has finished.
    pub fn add_totals(&mut self, other: &Lane) {
        self.lane.sent += other.sent;
        self.lane.sent_bytes = self.lane.sent_bytes.saturating_add(other.sent_bytes);
        self.lane.dropped += other.dropped;
    }

    /// Adds the state of the same lane in another group of a split bucket.
    pub fn add(&mut self, other: Self) {
        self.add_totals(&other.lane);
        let (lane, more) = (&mut self.lane, other.lane);
        lane.walk = lane.walk.take().into_iter().chain(more.walk).min_by(|a, b| a.0.cmp(&b.0));
        lane.pending += more.pending;
        lane.pending_bytes += more.pending_bytes;
        lane.existing += more.existing;
        lane.failed += more.failed;
        self.clock = self.clock.min(other.clock);
        self.oldest = self.oldest.into_iter().chain(other.oldest).min().map(|oldest| oldest.min(self.clock));
    }

    /// The time before which the destination has everything. `None` while existing versions are still to be found or sent.
    pub fn recovery_point(&self) -> Option<Timestamp> {
        (self.lane.walk.is_none() && self.lane.existing == 0).then(|| self.oldest.unwrap_or(self.clock))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationQuery {
    /// The lanes of one bucket, or of all.
    Lanes(Option<BucketId>),
    Rules(BucketId),
    Document(BucketId),
    /// Rows from this number on: those of the queue, or skipped ones.
    Pending {
        bucket: BucketId,
        lane: LaneId,
        from: u64,
        limit: u32,
    },
    /// The imports of all buckets.
    Imports,
    Import(BucketId, ImportQuery),
    Settings(BucketId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationAnswer {
    Lanes(Vec<LaneState>),
    Rules(Option<Rules>),
    Document(Option<String>),
    Pending(Vec<Pending>),
    Import(ImportAnswer),
    Settings(Option<Box<HomeSettings>>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationRefusal {
    NotVersioned,
    /// Versioning cannot be suspended.
    Configured,
    OtherNullVersion,
    TooManyNewer,
    InvalidTime,
    /// The run of an import has ended, or the bucket's versioning has changed under it.
    ImportEnded,
    ChangedHere,
    OtherSource,
}

impl Row for Rules {}
kept!(Lane, Placed);
impl Row for Pending {}
impl Row for Vec<LaneId> {}
