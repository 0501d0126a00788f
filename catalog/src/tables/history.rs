//! The rows of bucket history, from feature level 6 on. `docs/formats/history.md` has the byte tables.

use super::{escaped, parse_escaped};
use crate::{
    encoding::{Extensions, Row, decode, encode, kept},
    history::{Actor, Budget, ChangeId, ChangeKind, Coverage, Job, Limit, Progress, Settings, Usage},
    tables::record::{BucketRecord, CounterRecord, ObjectRecord, VersionRecord},
};
use ashlar_types::{BucketId, ETag, ObjectChecksum, ObjectKey, Sequence, Timestamp, VersionUid};
use serde::{Deserialize, Serialize};

/// `Meta`, followed by a bucket: its [`HistoryRecord`].
pub const HISTORIES: &[u8] = b"history/";
/// `Directory`, followed by a bucket: the row of a deleted bucket that can be recovered.
pub const DELETED_BUCKETS: &[u8] = &[3];
pub const DUE_CHANGE: u8 = 9;
const OWNER_MOVED: u8 = 2;
/// The holder of the changes that wait for the end of their retention. No snapshot has this id.
pub const RETENTION: u64 = 0;

/// The tags of the fields of `BucketRecord`, `VersionRecord` and `CounterRecord`.
const RECORDING: u32 = 8;
const TRACE: u32 = 3;
const USAGE: u32 = 1;

/// So much of a hidden version's key and metadata is covered by the fixed size of its change.
const METADATA_BYTES_FREE: usize = 256;

impl Usage {
    /// It counts only what cannot change while the version is hidden.
    pub(crate) fn of_hidden(key: &ObjectKey, object: &ObjectRecord) -> Self {
        let pairs = object.metadata.user.iter().chain(&object.metadata.tags);
        let described =
            key.as_str().len() + pairs.map(|(name, value)| name.len() + value.len()).sum::<usize>();
        let hidden_bytes = object.size + described.saturating_sub(METADATA_BYTES_FREE) as u64;
        Self { changes: 0, hidden_versions: 1, hidden_bytes }
    }
}

/// The state of a version before a change. Reads of a moment need only the changes of current versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Was {
    Current = 0,
    Noncurrent = 1,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRecord {
    pub settings: Settings,
    pub coverage: Coverage,
    /// No later change has an earlier time.
    pub floor: Timestamp,
    /// The snapshot for which writes are stopped, and until when.
    pub hold: Option<(u64, Timestamp)>,
    /// No change before this time waits for the end of its retention.
    pub expired_to: Timestamp,
    /// Deleted snapshots that may still hold changes, each with the same position.
    pub released: Vec<(u64, Timestamp)>,
    /// Only in the home: the progress of the running job or else of `last_job`.
    pub progress: Progress,
    pub last_job: Option<Job>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// The part of a [`HistoryRecord`] that every write needs. It is a field of the bucket's record, so it costs no further read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    pub keeps_all: bool,
    pub newest_snapshot: Option<Timestamp>,
    pub floor: Timestamp,
    pub held_until: Timestamp,
    pub limit: Limit,
    pub budget: Budget,
    pub is_deleted: bool,
}

/// The field that links a version to its history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// When it last became current or grew. 0: before any readable moment.
    pub since: Timestamp,
    /// The changes that reference it. A hidden version is removed with the last of them.
    pub changes: u64,
    /// Some of them have an earlier sequence of it, so it has a row of [`moved`].
    pub has_moved: bool,
}

/// `Changes`. The version was current from `from` until the time in the row's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    pub from: Timestamp,
    pub uid: VersionUid,
    pub sequence: Sequence,
    pub kind: ChangeKind,
    pub by: Actor,
    pub is_hiding: bool,
    pub before_append: Option<Box<BeforeAppend>>,
    /// [`RETENTION`], or the snapshot under which it is indexed.
    pub holder: u64,
    #[serde(skip)]
    pub kept: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeforeAppend {
    pub size: u64,
    pub etag: ETag,
    pub crc64: u64,
    pub checksum: Option<ObjectChecksum>,
    pub last_modified: Timestamp,
}

/// The state of a slice's source that its target continues from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryHandover {
    pub coverage: Coverage,
    pub floor: Timestamp,
}

kept!(HistoryRecord, ChangeRecord);
impl Row for HistoryHandover {}

impl HistoryRecord {
    /// The ids and times of the snapshots whose versions must stay, including broken ones.
    pub fn pins(&self) -> impl DoubleEndedIterator<Item = (u64, Timestamp)> {
        self.settings.snapshots.iter().filter_map(|snapshot| {
            let time =
                if snapshot.is_pending { self.coverage.marks.get(&snapshot.id)? } else { &snapshot.time };
            Some((snapshot.id, *time))
        })
    }

    /// The time after which a running job needs all changes.
    pub fn job_pin(&self) -> Option<Timestamp> {
        self.settings.job.as_ref()?.pin()
    }
}

impl Recording {
    pub fn is_full(&self, usage: Usage, bucket_quota: Option<u64>) -> bool {
        (self.keeps_all || self.newest_snapshot.is_some())
            && (self.budget.is_full
                || usage.reaches(self.limit.bytes(bucket_quota.or(self.budget.owner_quota))))
    }
}

impl BucketRecord {
    /// `None`: the bucket has never had history.
    pub fn recording(&self) -> Option<Recording> {
        decode(self.kept.get(RECORDING)?).ok()
    }

    /// Whether only its past is left.
    pub fn is_deleted(&self) -> bool {
        self.recording().is_some_and(|recording| recording.is_deleted)
    }

    pub(crate) fn set_recording(&mut self, history: &HistoryRecord) {
        let settings = &history.settings;
        let recording = Recording {
            keeps_all: settings.keep_ms > 0 || history.job_pin().is_some(),
            newest_snapshot: history.pins().map(|(_, time)| time).max(),
            floor: history.floor,
            held_until: history.hold.map(|(_, until)| until).unwrap_or_default(),
            limit: settings.limit,
            budget: settings.budget,
            is_deleted: settings.deleted.is_some(),
        };
        self.kept.put(RECORDING, encode(&recording));
    }
}

impl VersionRecord {
    pub fn trace(&self) -> Trace {
        self.kept.get(TRACE).and_then(|field| decode(field).ok()).unwrap_or_default()
    }

    pub(crate) fn set_trace(&mut self, trace: Trace) {
        if trace == Trace::default() { self.kept.remove(TRACE) } else { self.kept.put(TRACE, encode(&trace)) }
    }
}

impl CounterRecord {
    pub fn history(&self) -> Usage {
        self.kept.get(USAGE).and_then(|field| decode(field).ok()).unwrap_or_default()
    }

    pub(crate) fn count_history(&mut self, change: Usage, with: fn(u64, u64) -> u64) {
        let usage = self.history().combine(change, with);
        if usage == Usage::default() { self.kept.remove(USAGE) } else { self.kept.put(USAGE, encode(&usage)) }
    }

    /// An estimate of the size of the bucket's rows, with those of its history.
    pub fn metadata_bytes(&self) -> u64 {
        self.counters.with_history(self.history()).metadata_bytes()
    }
}

pub fn history(bucket: BucketId) -> Vec<u8> {
    [HISTORIES, &super::bucket(bucket)].concat()
}

pub fn deleted_bucket(bucket: BucketId) -> Vec<u8> {
    [DELETED_BUCKETS, &super::bucket(bucket)].concat()
}

/// `Changes`: the oldest of a key first.
pub fn change(bucket: BucketId, key: &ObjectKey, was: Was, id: ChangeId) -> Vec<u8> {
    [&escaped(bucket, key)[..], &[was as u8], &id.time.0.to_be_bytes(), &id.number.to_be_bytes()].concat()
}

/// The first possible row of that time.
pub fn changes_from(bucket: BucketId, key: &ObjectKey, was: Was, time: Timestamp) -> Vec<u8> {
    change(bucket, key, was, ChangeId { time, number: 0 })
}

pub fn parse_change(row: &[u8]) -> Option<(ObjectKey, Was, ChangeId)> {
    let (key, rest) = parse_escaped(row)?;
    let (was, rest) = rest.split_first()?;
    let (time, number) = rest.split_first_chunk()?;
    let id = ChangeId {
        time: Timestamp(u64::from_be_bytes(*time)),
        number: u64::from_be_bytes(number.try_into().ok()?),
    };
    Some((key, if *was == 0 { Was::Current } else { Was::Noncurrent }, id))
}

/// `Due`: the changes of a holder by time. `change` is their row, or empty for a bound.
pub fn due(bucket: BucketId, holder: u64, time: Timestamp, change: &[u8]) -> Vec<u8> {
    [&[DUE_CHANGE][..], &bucket.0.to_be_bytes(), &holder.to_be_bytes(), &time.0.to_be_bytes(), change]
        .concat()
}

/// The row of `Changes` that a row of `Due` is for.
pub fn parse_due(row: &[u8]) -> &[u8] {
    row.get(1 + 3 * size_of::<u64>()..).unwrap_or_default()
}

/// `Owners`: the present sequence of a version that has made room for a replica.
pub fn moved(bucket: BucketId, key: &ObjectKey, uid: VersionUid) -> Vec<u8> {
    [&escaped(bucket, key)[..], &[OWNER_MOVED], &uid.0.to_be_bytes()].concat()
}
