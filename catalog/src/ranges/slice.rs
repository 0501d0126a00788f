//! The rows of a slice on their way between two groups. Indexes do not travel: the target rebuilds them.

use super::map::KeySpan;
use crate::{notify::Barrier, replication::Pending, values::RepairReason};
use ashlar_types::{Interval, Sequence, ShardId, Timestamp, Versioning, lineage::LaneId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The kinds of rows that are found by their object key, in the order in which they move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Section {
    #[default]
    Versions,
    Current,
    Uploads,
    Parts,
    Completed,
    Placed,
    Changed,
    /// This and the following exist from feature level 6 on.
    Hidden,
    Changes,
    /// No row: the last page has one such item if the bucket has history.
    History,
}

impl Section {
    pub(crate) const ALL: [Self; 9] = [
        Self::Versions,
        Self::Current,
        Self::Uploads,
        Self::Parts,
        Self::Completed,
        Self::Placed,
        Self::Changed,
        Self::Hidden,
        Self::Changes,
    ];
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub section: Section,
    pub row: Vec<u8>,
}

/// One row, with the rows that belong to it. Values are encoded as in their tables, with all extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub section: Section,
    pub row: Bytes,
    pub value: Bytes,
    /// A paged manifest is joined.
    pub manifest: Option<Bytes>,
    pub inline: Option<Bytes>,
    /// In the order of their shards.
    pub repairs: Vec<MovedRepair>,
    pub pending: Vec<(LaneId, Pending)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedRepair {
    pub shard: ShardId,
    pub interval: Interval,
    pub reason: RepairReason,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub from: Cursor,
    pub items: Vec<Item>,
    /// `None`: this is the last page.
    pub next: Option<Cursor>,
    pub handover: Handover,
}

/// The state of the source that the target has to continue from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    pub span: KeySpan,
    pub sealed_at: Timestamp,
    pub revision: u64,
    /// The rows depend on these two settings, which a recovered home may have forgotten.
    pub versioning: Versioning,
    pub receives: bool,
    pub next_sequence: Sequence,
    /// Transitions are queued by time, so the source cannot tell whether one is for this slice.
    pub has_transitions: bool,
    pub barriers: Vec<Barrier>,
}
