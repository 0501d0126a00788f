//! Reads a page of a group's repair rows, and selects those that can be processed now by how many shards their chunks lack.

use super::{
    chunks::look_up,
    fills::{allow_return, placed},
};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    query::{RepairReason, RepairRow, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, Slot};
use ashlar_types::{ChunkId, DriveId, Feature, GroupId, MissingSlot, ObjectError, ShardId, SlotIndex};
use std::{collections::BTreeMap, ops::RangeBounds};

/// Rows of one page for each node that works on it, and at most.
pub(super) const PAGE: u32 = 256;
const PAGE_MAX: u32 = 32 * PAGE;
/// Rows whose chunks are looked up together.
pub(super) const LOOKUPS: usize = 64;
/// The most slots per [`PAGE`] rows for which another drive is sought because their own accepts no shards. The search
/// reads metadata and often finds nothing.
const ELSEWHERE_MAX: usize = 16;

/// A page of repair rows.
#[derive(Clone, Debug, Default)]
pub struct RepairPage {
    /// Those to process, each with the drive that gets its shard, if that accepts shards.
    pub rows: Vec<(Option<DriveId>, (RepairReason, RepairRow))>,
    /// Rows of the page, whatever their chunks lack, whose good shards wait for space on their drive.
    pub without_space: usize,
    /// The row after which the next page begins; none: there are no more rows.
    pub next: Option<MissingSlot>,
}

impl ObjectStore {
    /// Reads a page of a group's repair rows for so many nodes, on the group's leader. Only chunks that are `lacking` so
    /// many shards are selected, so that callers can put the most endangered first; 0 selects those whose shards only
    /// have to move.
    pub async fn repair_page(
        &self,
        group: GroupId,
        after: Option<MissingSlot>,
        nodes: u32,
        lacking: impl RangeBounds<usize> + Send,
    ) -> Result<RepairPage, ObjectError> {
        let (core, limit) = (&self.0, PAGE.saturating_mul(nodes).clamp(PAGE, PAGE_MAX));
        let mut rows = page(core, group, after, limit).await?;
        // The rows of a chunk stay together.
        let cut = rows.get(limit as usize - 1).map(|(_, row)| row.slot.chunk);
        rows.retain(|(_, row)| Some(row.slot.chunk) != cut);
        let next = cut.and(rows.last()).map(|(_, row)| row.slot);
        let hopeful = select(core, &rows, &lost_strays(core, group, &rows).await?, lacking);
        let map = core.map();
        let home = |(_, row): &(RepairReason, RepairRow)| {
            Some((ShardId { chunk: row.slot.chunk, slot: row.slot.slot }, placed(&map, row.slot)?))
        };
        allow_return(core, group, hopeful.iter().filter_map(home).collect()).await?;
        let waiting = rows
            .iter()
            .filter(|(reason, row)| *reason == RepairReason::Crowded && is_place_full(core, row.slot));
        let receiver =
            |row: &RepairRow| placed(&map, row.slot).filter(|drive| core.shards.takes_shards(*drive));
        let selected = hopeful.into_iter().map(|row| (receiver(&row.1), row));
        Ok(RepairPage { rows: selected.collect(), without_space: waiting.count(), next })
    }
}

pub(super) fn chunk_of(row: &RepairRow) -> ReverseRow {
    let position = ReversePosition { owner: row.owner, chunk: row.slot.chunk };
    ReverseRow { position, bucket: row.bucket, key: row.key.clone() }
}

/// The shards on lost drives, of each chunk that seems to lack none. A row does not say where a stray is.
async fn lost_strays(
    core: &Core,
    group: GroupId,
    rows: &[(RepairReason, RepairRow)],
) -> Result<BTreeMap<ChunkId, usize>, ObjectError> {
    let (map, answers, mut lost) = (core.map(), |drive| core.shards.answers(drive), BTreeMap::new());
    let is_lost = |drive: &&DriveId| map.is_lost(**drive) && !answers(**drive);
    if !map.drives.iter().any(|(id, drive)| is_lost(&id) && !drive.is_emptied()) {
        return Ok(lost);
    }
    let chunks = rows.chunk_by(|(_, a), (_, b)| a.slot.chunk == b.slot.chunk);
    let whole = Vec::from_iter(
        chunks.filter(|rows| lacked(&map, rows, answers) == 0).map(|rows| chunk_of(&rows[0].1)),
    );
    for rows in whole.chunks(LOOKUPS) {
        for (found, row) in look_up(core, group, rows.to_vec()).await?.into_iter().zip(rows) {
            lost.extend(found.map(|found| {
                (row.position.chunk, found.chunk.slots.iter().flatten().filter(is_lost).count())
            }));
        }
    }
    Ok(lost)
}

/// The rows of the chunks that lack so many shards, without those that no drive can take.
fn select(
    core: &Core,
    rows: &[(RepairReason, RepairRow)],
    lost_strays: &BTreeMap<ChunkId, usize>,
    lacking: impl RangeBounds<usize>,
) -> Vec<(RepairReason, RepairRow)> {
    let map = core.map();
    // The rows of one chunk follow each other.
    let chunks = rows.chunk_by(|(_, a), (_, b)| a.slot.chunk == b.slot.chunk);
    let wanted = chunks.filter(|rows| {
        let strays = lost_strays.get(&rows[0].1.slot.chunk).unwrap_or(&0);
        lacking.contains(&(strays + lacked(&map, rows, |drive| core.shards.answers(drive))))
    });
    let mut elsewhere = 0;
    let is_any_leaving = map.drives.iter().any(|(id, drive)| map.is_leaving(*id) && !drive.is_emptied());
    let is_hopeful = |(reason, row): &&(RepairReason, RepairRow)| {
        if has_place(core, row.slot) {
            return true;
        }
        if *reason == RepairReason::Crowded {
            // The shard may be on a drive that cannot wait for space.
            return is_any_leaving && is_place_full(core, row.slot);
        }
        elsewhere += 1;
        elsewhere <= ELSEWHERE_MAX * rows.len().div_ceil(PAGE as usize)
    };
    wanted.flatten().filter(is_hopeful).cloned().collect()
}

/// The number of unreadable shards of a chunk, from its rows. A shard that has to leave a dead drive has a
/// `Crowded` row like one that has to leave a sound drive, but it is as lost as one with a `Missing` row.
fn lacked(map: &ClusterMap, rows: &[(RepairReason, RepairRow)], answers: impl Fn(DriveId) -> bool) -> usize {
    let Some(pg) = rows.first().and_then(|(_, row)| map.pgs.get(&row.slot.pg)) else { return rows.len() };
    let lacks = |(slot, index): &(&Slot, u8)| {
        let is_dead = slot.current.is_some_and(|drive| !answers(drive));
        match rows.iter().find(|(_, row)| row.slot.slot == SlotIndex(*index)) {
            Some((reason, _)) => *reason == RepairReason::Missing || is_dead,
            // Without a row, the shard of a slot that moves is on its next drive already.
            None => slot.next.map_or(is_dead, |drive| !answers(drive)),
        }
    };
    pg.slots.iter().zip(0_u8..).filter(lacks).count()
}

pub(super) async fn page(
    core: &Core,
    group: GroupId,
    after: Option<MissingSlot>,
    limit: u32,
) -> Result<Vec<(RepairReason, RepairRow)>, ObjectError> {
    if core.map().has(Feature::Repair) {
        let query = ask::RepairsByReason { after, limit };
        return core.ask(group, query).await;
    }
    let rows = core.ask(group, ask::Repairs { after, limit }).await?;
    Ok(rows.into_iter().map(|row| (RepairReason::Missing, row)).collect())
}

/// Whether the drive that the placement group assigns to the slot accepts shards.
pub(super) fn has_place(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot).is_some_and(|drive| core.shards.takes_shards(drive))
}

/// Whether that drive is in service, but has no space.
pub(super) fn is_place_full(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot)
        .is_some_and(|drive| core.shards.answers(drive) && !core.shards.takes_shards(drive))
}
