//! A census of the whole cluster, page by page: the chunks that lack shards if some drives are absent.

use crate::member::Member;
use ashlar_catalog::{
    Ask, ask,
    query::{ReversePosition, ReverseRow},
};
use ashlar_datapath::{CensusAt, CountedChunk, query_error};
use ashlar_metadata::ranges::ScanLease;
use ashlar_placement::{ClusterMap, PlacementGroup};
use ashlar_types::{DriveId, Feature, GroupId, ObjectError, PgId};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);

/// Where a census continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub group: GroupId,
    pub at: CensusAt,
}

/// The pagination cursor of a census. A client sends it back to get the next page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub position: Position,
    pub lease: ScanLease,
}

/// Which chunks a census lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    Unreadable,
    /// Those that lack any shard.
    Degraded,
}

pub struct Census<'a> {
    pub member: &'a Member,
    pub absent: BTreeSet<DriveId>,
    pub wanted: Wanted,
}

pub struct Affected {
    pub chunk: CountedChunk,
    /// Good shards that can be read, and the drives of those that could if the drives came back.
    pub present: usize,
    pub absent: Vec<DriveId>,
}

pub struct Page {
    pub found: Vec<Affected>,
    pub checked: usize,
    /// `None`: the census is complete.
    pub next: Option<Position>,
}

impl Position {
    pub fn first(group: GroupId) -> Self {
        Self { group, at: CensusAt::BEGIN }
    }

    /// The beginning of the first group of buckets after this one.
    pub fn after(map: &ClusterMap, group: GroupId) -> Option<Self> {
        map.groups.keys().find(|next| **next > group).map(|next| Self::first(*next))
    }
}

impl Cursor {
    pub fn to_text(self) -> String {
        let bytes = postcard::to_stdvec(&self).unwrap_or_default();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    pub fn parse(text: &str) -> Option<Self> {
        let pairs = text.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        postcard::from_bytes(&pairs.map(byte).collect::<Option<Vec<u8>>>()?).ok()
    }
}

impl Census<'_> {
    #[ashlar_runtime::boxed]
    pub async fn page(&self, from: Position) -> Result<Page, ObjectError> {
        let (health, map) = (&self.member.health, self.member.map.borrow().clone());
        // Only then is every chunk without a repair row on the drives of its placement group.
        let is_placed = health.exposure(from.group).is_some()
            && health.work(from.group).is_some_and(|work| work.walked)
            && map.drives.iter().all(|(id, drive)| {
                drive.is_emptied() || !map.is_leaving(*id) || ashlar_placement::is_placed_on(&map, *id)
            });
        let is_concerned = |pg: PgId| !is_placed || map.pgs.get(&pg).is_none_or(|pg| self.concerns(&map, pg));
        let (chunks, next) = self.member.store.census(from.group, from.at, &is_concerned).await?;
        let checked = chunks.len();
        let affected = |chunk: CountedChunk| {
            let kept = chunk.drives.iter().filter(|drive| !map.is_removed(**drive));
            let (present, absent): (Vec<DriveId>, _) = kept.partition(|drive| !self.absent.contains(drive));
            let enough = if self.wanted == Wanted::Degraded { chunk.slots } else { chunk.needed };
            (present.len() < enough).then_some(Affected { chunk, present: present.len(), absent })
        };
        let found = chunks.into_iter().filter_map(affected).collect();
        let next = next.map(|at| Position { at, ..from }).or_else(|| Position::after(&map, from.group));
        Ok(Page { found, checked, next })
    }

    /// Removes the chunks of old copies from a page of this group, and returns their number.
    #[ashlar_runtime::boxed]
    pub async fn remove_old_copies(&self, group: GroupId, page: &mut Page) -> Result<usize, ObjectError> {
        if page.found.is_empty() || !self.member.has(Feature::Restripe) {
            return Ok(0);
        }
        let row = |Affected { chunk, .. }: &Affected| ReverseRow {
            position: ReversePosition { owner: chunk.owner, chunk: chunk.chunk },
            bucket: chunk.bucket,
            key: chunk.key.clone(),
        };
        let (rows, before) = (page.found.iter().map(row).collect(), page.found.len());
        let asked = self.member.metadata.ask(group, ask::AreOldCopies { rows }, DEADLINE).await;
        let mut are_old = asked.map_err(query_error)?.into_iter();
        page.found.retain(|_| are_old.next() != Some(true));
        Ok(before - page.found.len())
    }

    fn is_there(&self, map: &ClusterMap, drive: DriveId) -> bool {
        !self.absent.contains(&drive) && !map.is_removed(drive)
    }

    fn concerns(&self, map: &ClusterMap, pg: &PlacementGroup) -> bool {
        let is_there = |drive| self.is_there(map, drive);
        let lacking = pg
            .slots
            .iter()
            .filter(|slot| !(slot.current.is_some_and(is_there) && slot.next.is_none_or(is_there)));
        let parity = map.profiles.get(&pg.profile).filter(|_| self.wanted == Wanted::Unreadable);
        lacking.count() > parity.map_or(0, |profile| usize::from(profile.m()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::command::Walk;

    #[test]
    fn a_cursor_survives_its_text_form() {
        for at in [CensusAt::BEGIN, CensusAt::Others(Walk::At { pg: PgId(300), after: None })] {
            let cursor = Cursor { position: Position { group: GroupId(7), at }, lease: ScanLease::default() };
            assert_eq!(Cursor::parse(&cursor.to_text()), Some(cursor));
        }
        for bad in ["", "0", "zz", "07ff"] {
            assert_eq!(Cursor::parse(bad), None, "{bad}");
        }
    }
}
