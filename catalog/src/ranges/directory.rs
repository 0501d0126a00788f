//! The record that a split bucket has in its home group.

use super::map::{KeySpan, RangeMap};
use crate::encoding::{Extensions, kept};
use ashlar_types::{GroupId, Timestamp, WriteEpoch};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The most ranges that a split may ask for. Every slice rewrites the directory, and gateways read it whole.
pub const RANGES_MAX: usize = 1024;

/// The reason why a key without an owner is unavailable.
pub const LOST: &str = "the key's range was lost in a recovery; see `ashlar status`";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// The owners as of the last finished slice. `None`: the range was lost in a recovery.
    pub owners: RangeMap<Option<GroupId>>,
    /// The groups that have or may have a share, each with whether it has the home's fences.
    pub members: BTreeMap<GroupId, bool>,
    /// The number of the last slice or check.
    pub generation: u64,
    pub slice: Option<Slice>,
    /// In the order of their keys.
    pub moves: VecDeque<Move>,
    /// Changes whenever another move becomes the first.
    pub move_number: u64,
    /// The plans that were replaced before their end.
    pub cancelled_plans: u64,
    pub versions_moved: u64,
    /// An operator chose the ranges.
    pub is_manual: bool,
    /// The revision of the settings that all members have.
    pub synced_revision: u64,
    pub revision: u64,
    /// No member accepts shards from before this write epoch of the home.
    pub floor: WriteEpoch,
    /// The home's write epoch at the last check. Older orphans may belong to objects that a recovery has lost.
    pub checked_epoch: Option<WriteEpoch>,
    pub is_checking: bool,
    /// A delete of the bucket has stopped all writes.
    pub is_closing: bool,
    pub is_deleted: bool,
    /// The distribution of the quota that is in progress, and its deadline.
    pub round: Option<(u64, Timestamp)>,
    #[serde(skip)]
    pub kept: Extensions,
}

kept!(Directory);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The keys that are left.
    pub span: KeySpan,
    /// Only the keys of this group move.
    pub from: Option<GroupId>,
    pub to: GroupId,
    /// The move ends after so many more versions, and the next one continues there.
    pub versions: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    pub span: KeySpan,
    pub from: GroupId,
    pub to: GroupId,
    /// As counted before it began.
    pub versions: u64,
    pub move_number: u64,
}

impl Directory {
    /// Whether no rows are on their way between groups.
    pub fn is_settled(&self) -> bool {
        self.slice.is_none() && !self.is_checking
    }

    /// The groups that may own the key, the likelier one first.
    pub fn candidates(&self, key: &str) -> impl Iterator<Item = GroupId> {
        let target = self.slice.iter().filter(move |slice| slice.span.contains(key)).map(|slice| slice.to);
        target.chain(self.owners.get(key))
    }

    /// Continues the first move after the slice, unless the moves were replaced meanwhile.
    pub(crate) fn advance(&mut self, slice: &Slice) {
        if slice.move_number != self.move_number {
            return;
        }
        if let Some(left) = self.moves.front_mut().and_then(|first| first.versions.as_mut()) {
            *left = left.saturating_sub(slice.versions);
        }
        while let Some(first) = self.moves.front_mut() {
            if let Some(end) = &slice.span.end {
                first.span.start = end.max(&first.span.start).clone();
                if !first.span.is_empty() && first.versions != Some(0) {
                    break;
                }
            }
            self.moves.pop_front();
            self.move_number += 1;
        }
    }
}
