//! The import of a bucket from another store: its record, its report, and the commands and queries about them. All exist
//! from feature level 5 on: `docs/formats/import.md`.

use crate::encoding::Row;
use ashlar_types::{
    ObjectKey, Sequence, Timestamp, VersionId, VersionInfo, lineage::Lineage, replication::Changeable,
    service::BucketInfo,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Exceptions of each kind that a report names. All are counted.
pub const NAMED_MAX: u64 = 1_000_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub remote: String,
    /// The remote's, at the start of the run.
    pub url: String,
    /// Its name at the source, which need not be a valid name here.
    pub bucket: String,
    /// Removes what has vanished at the source, and lifts the locks that were lifted there.
    pub deletes: bool,
    /// Reads every version on both sides.
    pub reads: bool,
    /// Does not look for changed tags and locks where that takes a request for each version.
    pub is_quick: bool,
    pub skips_settings: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub options: Options,
    /// Versions of earlier runs belong to an import that was finished, and count as a client's.
    pub first_run: u64,
    pub run: u64,
    pub started: Timestamp,
    pub updated: Timestamp,
    pub position: Position,
    pub tally: Tally,
    /// Why it waits, or why it has stopped.
    pub error: Option<String>,
    /// Rows with exceptions of this run.
    pub named: u64,
    /// A hash of each bucket setting as it was imported.
    pub settings: BTreeMap<String, [u8; 32]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub phase: Phase,
    /// The phase has handled all keys up to this one, in the order of their listing.
    pub after: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Follows the source's ListObjectVersions.
    #[default]
    Versions,
    /// Follows its ListObjectsV2, where the former is missing or incomplete.
    Objects,
    /// Follows the listing here, for keys that the source lacks.
    Local,
    Settings,
    Done,
    /// Cancelled, or refused by the source.
    Stopped,
    /// Its rows are being deleted.
    Finished,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    /// Keys whose latest version is no delete marker.
    pub objects: u64,
    /// With the latest ones, without delete markers.
    pub versions: u64,
    pub delete_markers: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub source: Amount,
    pub here: Amount,
    /// Found on both sides after the copying.
    pub arrived: Amount,
    /// By this run.
    pub copied: Amount,
    /// Versions whose content was read again for a comparison. The others were compared by MD5 or ETag.
    pub by_content: u64,
    /// Versions whose tags or lock this run has changed.
    pub updated: u64,
    pub exceptions: BTreeMap<ExceptionKind, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exception {
    pub kind: ExceptionKind,
    /// Empty for a setting.
    pub key: String,
    pub version: String,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExceptionKind {
    Failed,
    /// A version of the source is not here, because its key was changed here.
    Conflict,
    /// A key that was changed here and lacks nothing.
    ChangedHere,
    Vanished,
    Deleted,
    /// A bucket setting that has not arrived.
    Setting,
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportCommand {
    /// Begins a new run, which ends the one before it.
    Start(Options),
    /// Refused with `Conflict` unless the run is at `from`.
    Advance { run: u64, from: Position, progress: Box<Progress> },
    /// Sets the reason for waiting, or with `stops` ends the run.
    Fail { run: u64, error: String, stops: bool },
    /// The lineage has the run and the origin.
    PutMarker { key: ObjectKey, lineage: Box<Lineage>, owner: String },
    /// Sets the tags and the lock of the version with this id and time, or with `None` deletes it.
    Change { run: u64, key: ObjectKey, version: VersionId, time: Timestamp, to: Option<Changeable> },
    /// Ends the tracking of changes.
    Finish,
    /// Deletes some rows of a finished import. Answers `Purged`.
    Purge,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub to: Position,
    /// Without the counts of exceptions.
    pub tally: Tally,
    pub exceptions: Vec<Exception>,
    pub settings: Option<BTreeMap<String, [u8; 32]>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportQuery {
    Record,
    Exceptions {
        from: u64,
    },
    /// The versions of a key below this sequence.
    Key {
        key: ObjectKey,
        below: Option<Sequence>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportAnswer {
    Records(Vec<(BucketInfo, Import)>),
    Exceptions { run: u64, page: Vec<Exception> },
    Key(KeyVersions),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyVersions {
    /// A client or a lifecycle rule has written, changed or deleted the key.
    pub is_changed: bool,
    /// The newest first.
    pub versions: Vec<VersionInfo>,
    pub next: Option<Sequence>,
}

impl Import {
    pub fn is_running(&self) -> bool {
        self.position.phase < Phase::Done
    }

    pub fn owns(&self, lineage: Option<&Lineage>) -> bool {
        lineage.and_then(Lineage::import_run).is_some_and(|run| run >= self.first_run)
    }
}

impl Amount {
    pub fn count(&mut self, is_delete_marker: bool, is_latest: bool, bytes: u64) {
        let (objects, versions) = ((is_latest && !is_delete_marker).into(), (!is_delete_marker).into());
        self.add(Self { objects, versions, delete_markers: is_delete_marker.into(), bytes });
    }

    fn add(&mut self, other: Self) {
        self.objects = self.objects.saturating_add(other.objects);
        self.versions = self.versions.saturating_add(other.versions);
        self.delete_markers = self.delete_markers.saturating_add(other.delete_markers);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    pub fn entries(self) -> u64 {
        self.versions + self.delete_markers
    }
}

impl Tally {
    /// All but the counts of exceptions.
    pub fn add(&mut self, other: &Self) {
        self.source.add(other.source);
        self.here.add(other.here);
        self.arrived.add(other.arrived);
        self.copied.add(other.copied);
        self.by_content = self.by_content.saturating_add(other.by_content);
        self.updated = self.updated.saturating_add(other.updated);
    }

    /// Returns whether the exception is among those that are named.
    pub fn count(&mut self, kind: ExceptionKind) -> bool {
        let count = self.exceptions.entry(kind).or_default();
        *count += 1;
        *count <= NAMED_MAX
    }

    pub fn has_failures(&self) -> bool {
        use ExceptionKind::{Conflict, Failed, Setting};
        [Failed, Conflict, Setting].iter().any(|kind| self.exceptions.contains_key(kind))
    }
}

impl Progress {
    /// Adds the progress that follows it.
    pub fn extend(&mut self, next: Self) {
        self.tally.add(&next.tally);
        self.exceptions.extend(next.exceptions);
        self.to = next.to;
    }
}

impl ExceptionKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Conflict => "conflict",
            Self::ChangedHere => "changed-here",
            Self::Vanished => "vanished",
            Self::Deleted => "deleted",
            Self::Setting => "setting",
            Self::Note => "note",
        }
    }
}

impl Row for Import {}
impl Row for Exception {}
