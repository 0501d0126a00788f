//! A census of the whole cluster, page by page: the chunks that lack shards if some drives are absent.
//!
//! It alone decides whether a version is readable, for the restore report, `objects`, `status` and the removal checks.

use crate::{cluster::hold::Hold, member::Member};
use ashlar_catalog::{
    Ask, ask,
    query::{Holder, ReversePosition, ReverseRow},
};
use ashlar_datapath::{CensusAt, CountedChunk, query_error};
use ashlar_metadata::ranges::ScanLease;
use ashlar_placement::{ClusterMap, PlacementGroup};
use ashlar_types::{BucketId, DriveId, Feature, GroupId, ObjectError, PgId, ShardOwner};
use futures_util::future::join_all;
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
    /// `None`: a version, as far as older nodes can tell.
    pub holder: Option<Holder>,
}

impl Affected {
    /// The same for all chunks of a version or an upload.
    pub fn object(&self) -> ShardOwner {
        match self.chunk.owner {
            ShardOwner::Part { upload, .. } => ShardOwner::Part { upload, part_number: 0 },
            version @ ShardOwner::Version(_) => version,
        }
    }

    /// The temporary copy of an archived version counts as one, because the version survives its loss.
    pub fn is_old_copy(&self) -> bool {
        matches!(self.holder, Some(Holder::OldCopy | Holder::RestoredCopy(_)))
    }

    /// Whether it is a part of the metadata archive, and so of no client's object.
    pub fn is_metadata_archive(&self) -> bool {
        self.chunk.bucket == BucketId::ARCHIVE
    }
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
        let bytes = postcard::to_vec(&self).unwrap_or_default();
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
            && self.member.restore_hold() == Hold::No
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
            (present.len() < enough).then_some(Affected {
                chunk,
                present: present.len(),
                absent,
                holder: None,
            })
        };
        let found = self.with_holders(from.group, chunks.into_iter().filter_map(affected).collect()).await?;
        let next = next.map(|at| Position { at, ..from }).or_else(|| Position::after(&map, from.group));
        Ok(Page { found, checked, next })
    }

    /// Leaves out the chunks that were deleted meanwhile.
    async fn with_holders(&self, group: GroupId, found: Vec<Affected>) -> Result<Vec<Affected>, ObjectError> {
        if found.is_empty() || !self.member.has(Feature::Restripe) {
            return Ok(found);
        }
        let row = |Affected { chunk, .. }: &Affected| ReverseRow {
            position: ReversePosition { owner: chunk.owner, chunk: chunk.chunk },
            bucket: chunk.bucket,
            key: chunk.key.clone(),
        };
        let (rows, metadata, found) =
            (found.iter().map(row).collect(), &self.member.metadata, found.into_iter());
        if !self.member.has(Feature::ChunkHolders) {
            let are_old =
                metadata.ask(group, ask::AreOldCopies { rows }, DEADLINE).await.map_err(query_error)?;
            let asking = found.zip(are_old).map(|(it, is_old)| async move {
                let mut holder = is_old.then_some(Holder::OldCopy);
                if let (ShardOwner::Part { upload, .. }, None) = (it.chunk.owner, holder) {
                    let question = ask::Upload { bucket: it.chunk.bucket, key: it.chunk.key.clone(), upload };
                    holder =
                        metadata.ask(group, question, DEADLINE).await.ok().flatten().map(|_| Holder::Upload);
                }
                Affected { holder, ..it }
            });
            return Ok(join_all(Vec::from_iter(asking)).await);
        }
        let holders = metadata.ask(group, ask::Holders { rows }, DEADLINE).await.map_err(query_error)?;
        Ok(found
            .zip(holders)
            .filter_map(|(it, holder)| Some(Affected { holder: Some(holder?), ..it }))
            .collect())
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
