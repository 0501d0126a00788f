//! The metadata archive: the records that describe it, and the rules for what it covers and what may expire.
//!
//! All of it exists from feature level 6 on: `docs/formats/archive.md`, and decision 0026.

mod name;
mod object;
pub mod secrets;

pub use name::{Item, Name};
pub use object::Object;

use crate::encoding::Row;
use ashlar_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// A change that waits longer for its archive is late.
pub const LATE: Duration = Duration::from_secs(10);

/// The public half of a recovery key.
pub type PublicKey = [u8; 32];

/// The counts that every apply keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// Commands that a restore must bring back.
    pub count: u64,
    /// The time of the first one that the group's position lacks.
    pub pending_since: Timestamp,
    /// `count` at the last `Take` of a slice.
    pub last_take: u64,
    /// `count` at the last garbage that is not the archive's own.
    pub last_garbage: u64,
    /// `Drop` commands of slices.
    pub drops: u64,
}

/// The state of a group after one entry of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    pub index: u64,
    pub changes: u64,
    pub drops: u64,
    /// The number of the next garbage row.
    pub garbage: u64,
    pub clock: Timestamp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The last entry that it covers.
    pub index: u64,
    pub parts: u64,
    pub bytes: u64,
    /// Group 0: the secrets of the base, and of the entries after it, are sealed for this key. `None`: they are left out.
    pub key: Option<PublicKey>,
}

/// A state that the drives can restore: a complete base, and all entries from there to the cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub lineage: u64,
    pub base: Base,
    pub cut: Cut,
}

/// A group's part of a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// `None`: the group was added recently, and counts as empty.
    pub position: Option<Position>,
    /// It has all changes that were acknowledged before this time.
    pub complete_until: Timestamp,
}

/// The positions of all groups, which fit together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub number: u64,
    /// It has no change from after this time.
    pub time: Timestamp,
    pub groups: BTreeMap<GroupId, Listed>,
}

/// The record of a group's archive. Its leader replaces it as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    /// Rises by one with each replacement.
    pub revision: u64,
    /// A random number in the names of its objects. 0: the archive has not begun.
    pub lineage: u64,
    /// The entries after `start` and up to `tip` are on the drives, sealed for `key`.
    pub start: u64,
    pub tip: Cut,
    pub key: Option<PublicKey>,
    /// Their bytes since the last base began, and the objects that hold them.
    pub weight: u64,
    pub objects: u64,
    /// The index of the only base that may still become the position's.
    pub attempt: u64,
    pub position: Option<Position>,
    /// Indexes of bases, oldest first, each with the time when it became the position's.
    pub bases: Vec<(u64, Timestamp)>,
    /// Group 0: the last head that is on the drives.
    pub head: Option<Head>,
}

/// The sizes of one group, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// An estimate of the rows of clients' objects.
    pub tables: u64,
    /// The objects in its archive bucket.
    pub archive: u64,
}

impl Row for Changes {}
impl Row for Archive {}

/// The answer to [`Query::Archive`](crate::query::Query::Archive).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveState {
    pub archive: Archive,
    pub changes: Changes,
    pub clock: Timestamp,
}

impl ArchiveState {
    /// Whether the position follows the changes.
    pub fn is_current(&self) -> bool {
        let is_late = self.clock.since(self.changes.pending_since) > LATE && !self.has(self.changes.count);
        !is_late && self.archive.position.is_some_and(|position| position.base.index >= self.archive.start)
    }

    /// Whether the position has the first `count` changes.
    pub fn has(&self, count: u64) -> bool {
        self.archive.position.is_some_and(|position| position.cut.changes >= count)
    }
}

impl Head {
    /// The group's position, if it belongs to this lineage.
    pub fn position(&self, group: GroupId, lineage: u64) -> Option<Position> {
        self.groups.get(&group)?.position.filter(|position| position.lineage == lineage)
    }

    /// Everything that was acknowledged before this time is in it.
    pub fn complete_until(&self) -> Timestamp {
        self.groups.values().map(|listed| listed.complete_until).min().unwrap_or_default()
    }
}

impl Archive {
    /// The next revision, without an archive.
    #[must_use]
    pub fn cleared(&self) -> Self {
        Self { revision: self.revision, ..Self::default() }
    }

    /// Makes a complete base the position's. `bases` keeps about 24 entries for a window, which is enough for expiry.
    pub fn adopt(&mut self, base: Base, now: Timestamp, window: Duration) {
        self.position = Some(Position { lineage: self.lineage, base, cut: self.tip });
        if let [.., (_, before), _] = self.bases[..]
            && now.since(before) < window / 24
        {
            self.bases.pop();
        }
        self.bases.push((base.index, now));
        let oldest = self.oldest_base(now, window);
        self.bases.retain(|(index, _)| *index >= oldest);
    }

    /// The index of the base that the beginning of the window needs.
    fn oldest_base(&self, now: Timestamp, window: Duration) -> u64 {
        self.bases.iter().rev().find(|(_, since)| now.since(*since) >= window).map_or(0, |(index, _)| *index)
    }

    /// Whether a base or entries of this group are no longer needed. `head` is group 0's committed one.
    pub fn has_expired(&self, name: &Name, head: Option<&Head>, now: Timestamp, window: Duration) -> bool {
        let listed = head.and_then(|head| head.position(name.group, self.lineage));
        let kept = listed.map_or(0, |position| position.base.index.min(self.oldest_base(now, window)));
        let current = self.position.map_or(0, |position| position.base.index);
        name.lineage != self.lineage
            || match name.item {
                Item::Base { index, .. } => index < kept || (current < index && index < self.attempt),
                Item::Entries { last, .. } => last <= kept,
                Item::Head { .. } => false,
            }
    }
}
