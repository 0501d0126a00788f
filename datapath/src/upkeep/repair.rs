//! Repair: rebuilds missing or damaged shards from the rest of their chunk, and moves misplaced ones.
//!
//! The gateway that wrote an object tries to complete it for some minutes. What it cannot complete, and what
//! readers find damaged, is queued in the repair rows of the object's group; the group's leader processes
//! them. A shard goes to the slot's own drive or, if it cannot wait for that one, to another. Two
//! concurrent repairs of a slot are harmless: metadata records the first.

use super::{
    course::{Course, course},
    fills::{Filled, Place, allow_return, delete_unwanted, fill, placed},
};
use crate::{
    store::{Core, ObjectStore},
    write::{Rebuild, Source, Target, rebuild},
};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, FEATURE_LEVEL_UPKEEP, PartitionCommand, Walk, WalkReverse, WrittenSlot},
    query::{ChunkAnswer, RepairReason, RepairRow},
};
use ashlar_placement::{ClusterMap, Slot};
use ashlar_types::{Blob, DriveId, GroupId, MissingSlot, ObjectError, ShardId, SlotIndex};
use futures_util::{StreamExt, stream};
use std::{ops::RangeBounds, sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// Rows of one page.
pub(super) const PAGE: u32 = 256;
/// No further chunk of a page is begun after this time.
const PAGE_TIME: Duration = Duration::from_secs(5);
/// The most slots per page for which another drive is sought because their own accepts no shards. The search
/// reads metadata and often finds nothing.
const ELSEWHERE_MAX: usize = 16;
/// Permits that the repair of a large object takes. A smaller one takes a permit per `TURN_BYTES`.
const TURNS: u8 = 16;
const TURN_BYTES: u64 = 64 << 10;
/// Slots recorded in metadata by one command.
const FILLS_MAX: usize = 256;
const NOT_REBUILT: ObjectError =
    ObjectError::Unavailable("too few other shards are readable, or the target drive is busy");

/// Result of processing one page of repair rows.
#[derive(Clone, Debug, Default)]
pub struct RepairPage {
    /// Slots that were repaired.
    pub repaired: usize,
    /// Slots whose drive accepts shards, but that could not be repaired, and the reason for one of them.
    pub failed: usize,
    pub failure: Option<ObjectError>,
    /// Rows of the page, whatever their chunks lack, whose good shards wait for space on their drive.
    pub without_space: usize,
    /// The row after which the next page begins; none: there are no more rows.
    pub next: Option<MissingSlot>,
}

impl ObjectStore {
    /// Processes one page of a group's repair rows, `at_once` large objects at a time. Only chunks that are
    /// `lacking` so many shards are processed, so that callers can put the most endangered first; 0 selects those
    /// whose shards only have to move. Rows that cannot be repaired now remain.
    pub async fn repair(
        &self,
        group: GroupId,
        after: Option<MissingSlot>,
        at_once: usize,
        lacking: impl RangeBounds<usize> + Send,
    ) -> Result<RepairPage, ObjectError> {
        let core = &self.0;
        let rows = page(core, group, after).await?;
        let last = rows.last().map(|(_, row)| row.slot).filter(|_| rows.len() == PAGE as usize);
        let hopeful = select(core, &rows, lacking);
        let map = core.map();
        let home = |(_, row): &(RepairReason, RepairRow)| {
            Some((ShardId { chunk: row.slot.chunk, slot: row.slot.slot }, placed(&map, row.slot)?))
        };
        allow_return(core, group, hopeful.iter().filter_map(home).collect()).await?;
        let mut hopeful = hopeful.into_iter().peekable();
        let (end, mut started) = (core.now() + PAGE_TIME, None);
        // A page that takes long ends early, between two chunks, so that more urgent work need not wait for it.
        let in_time = std::iter::from_fn(|| {
            let goes_on = |(_, row): &(RepairReason, RepairRow)| {
                started.is_none_or(|started: MissingSlot| started.chunk == row.slot.chunk || core.now() < end)
            };
            let (reason, row) = hopeful.next_if(goes_on)?;
            started = Some(row.slot);
            Some((reason, row))
        });
        let waiting = rows
            .iter()
            .filter(|(reason, row)| *reason == RepairReason::Crowded && is_place_full(core, row.slot));
        let mut result = RepairPage { without_space: waiting.count(), ..RepairPage::default() };
        let turns = Semaphore::new(at_once.max(1) * usize::from(TURNS));
        let made = stream::iter(in_time)
            .map(|(reason, row)| repair(core, &turns, group, reason, row))
            .buffer_unordered(at_once.max(1) * usize::from(TURNS))
            .filter_map(|made| {
                std::future::ready(made.unwrap_or_else(|error| {
                    (result.failed, result.failure) = (result.failed + 1, Some(error));
                    None
                }))
            });
        let repaired = made
            .ready_chunks(FILLS_MAX)
            .map(|made| record(core, group, made))
            // More shards are rebuilt in the meantime.
            .buffer_unordered(2)
            .fold(0, |sum, repaired| std::future::ready(sum + repaired))
            .await;
        Ok(RepairPage { repaired, next: if hopeful.peek().is_some() { started } else { last }, ..result })
    }
}

/// The rows of the chunks that lack so many shards, without those that no drive can take.
fn select(
    core: &Core,
    rows: &[(RepairReason, RepairRow)],
    lacking: impl RangeBounds<usize>,
) -> Vec<(RepairReason, RepairRow)> {
    let map = core.map();
    // The rows of one chunk follow each other.
    let chunks = rows.chunk_by(|(_, a), (_, b)| a.slot.chunk == b.slot.chunk);
    let wanted =
        chunks.filter(|rows| lacking.contains(&lacked(&map, rows, |drive| core.shards.answers(drive))));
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
        elsewhere <= ELSEWHERE_MAX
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

/// A slot whose shard is written but not yet recorded in metadata.
struct Rebuilt {
    slot: WrittenSlot,
    destination: Destination,
    place: Place,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    New,
    /// The drive of the damaged shard. An object may still reference it there and shards are deleted by id,
    /// so it is not deleted even if metadata refuses it.
    SameDrive,
    /// The shard was not moved: it is already on a suitable drive.
    Unmoved,
}

/// Records the shards in metadata, and returns how many slots were repaired.
async fn record(core: &Core, group: GroupId, made: Vec<Rebuilt>) -> usize {
    let (own, elsewhere): (Vec<_>, Vec<_>) = made.into_iter().partition(|made| made.place == Place::Own);
    record_at(core, group, own, Place::Own).await + record_at(core, group, elsewhere, Place::Elsewhere).await
}

async fn record_at(core: &Core, group: GroupId, made: Vec<Rebuilt>, place: Place) -> usize {
    let slots: Vec<WrittenSlot> = made.iter().map(|made| made.slot.clone()).collect();
    let filled = fill(core, group, &slots, place).await;
    let unwanted = made
        .iter()
        .zip(&filled)
        .filter(|(made, filled)| made.destination == Destination::New && **filled == Filled::Unwanted);
    delete_unwanted(core, unwanted.map(|(made, _)| &made.slot)).await;
    let is_repaired = |(made, filled): &(&Rebuilt, &Filled)| {
        made.destination != Destination::Unmoved && **filled == Filled::Yes
    };
    let repaired = made.iter().zip(&filled).filter(is_repaired).count();
    core.metrics.rebuilt_slots.increment(repaired as u64);
    repaired
}

pub(super) async fn page(
    core: &Core,
    group: GroupId,
    after: Option<MissingSlot>,
) -> Result<Vec<(RepairReason, RepairRow)>, ObjectError> {
    if core.map().feature_level >= FEATURE_LEVEL_UPKEEP {
        let query = ask::RepairsByReason { after, limit: PAGE };
        return core.ask(group, query).await;
    }
    let rows = core.ask(group, ask::Repairs { after, limit: PAGE }).await?;
    Ok(rows.into_iter().map(|row| (RepairReason::Missing, row)).collect())
}

/// Whether the drive that the placement group assigns to the slot accepts shards.
fn has_place(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot).is_some_and(|drive| core.shards.takes_shards(drive))
}

/// Whether that drive is in service, but has no space.
fn is_place_full(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot)
        .is_some_and(|drive| core.shards.answers(drive) && !core.shards.takes_shards(drive))
}

/// Whether metadata may record this drive for the slot. A drive that is being drained may have been declared
/// empty since the write began; where the drive is the slot's own, fences prevent that.
pub(crate) fn may_stand(map: &ClusterMap, slot: MissingSlot, drive: DriveId) -> bool {
    !map.is_leaving(drive) || placed(map, slot) == Some(drive)
}

/// `None`: the slot has to wait for a drive or for another slot, or needs no repair any more.
async fn repair(
    core: &Arc<Core>,
    turns: &Semaphore,
    group: GroupId,
    reason: RepairReason,
    row: RepairRow,
) -> Result<Option<Rebuilt>, ObjectError> {
    let RepairRow { slot, bucket, key, owner } = &row;
    let Some(interval) = core.map().pgs.get(&slot.pg).map(|pg| pg.interval) else { return Ok(None) };
    let slot = MissingSlot { interval, ..*slot };
    let query = ask::Chunk { bucket: *bucket, key: key.clone(), owner: *owner, chunk: slot.chunk };
    // The chunk may have been deleted since, together with its row.
    let Some(found) = core.ask(group, query).await? else { return Ok(None) };
    let stands = found.chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    // The new shard carries this write epoch, so that the orphan sweep does not delete it.
    let request = core.begin(group).await?;
    let target = Target {
        bucket: *bucket,
        group,
        key: key.clone(),
        owner: *owner,
        profile: found.profile,
        has_client: false,
        inline_max: 0,
        request,
    };
    let made = |drive, destination| {
        let stays = destination == Destination::Unmoved;
        let place = if stays { Place::Own } else { Place::of(&core.map(), slot, drive) };
        let slot = WrittenSlot { fill: target.fill(slot, drive), written: request.write_epoch, stays };
        Some(Rebuilt { slot, destination, place })
    };
    let source = match reason {
        RepairReason::Missing => Source::Others,
        RepairReason::Crowded => match course(&core.map(), &found, slot, row.slot.interval) {
            // Only a shard that has to leave its drive goes to another one than its own.
            Course::Go
                if !has_place(core, slot) && stands.is_some_and(|drive| !core.map().is_leaving(drive)) =>
            {
                return Ok(None);
            }
            Course::Go => Source::Itself,
            Course::Stay(drive) => return Ok(made(drive, Destination::Unmoved)),
            Course::Wait => return Ok(None),
            Course::After(other, drive) => {
                let crowded = CrowdedChunk {
                    bucket: *bucket,
                    key: key.clone(),
                    owner: *owner,
                    chunk: slot.chunk,
                    slots: vec![(other, drive)],
                };
                // This does not advance the group's own walk.
                let step = WalkReverse { crowded: vec![crowded], from: Walk::Ended, to: Walk::Ended };
                core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
                return Ok(None);
            }
        },
    };
    let ChunkAnswer { profile, blob_len, chunk, repairs: _ } = *found;
    let count = usize::try_from(slot.chunk.index).unwrap_or(usize::MAX).saturating_add(1);
    let blob = Blob {
        id: slot.chunk.blob,
        len: blob_len,
        crc64: 0,
        profile,
        group,
        write_epoch: request.write_epoch,
        chunks: vec![chunk; count],
    };
    let _turn = turns.acquire_many(turns_of(blob_len)).await;
    let began = core.now();
    let rebuilt = rebuild(core, &target, &blob, slot, source).await;
    // The permits are held while resting, so that fewer repairs run.
    core.rest(core.now().saturating_sub(began)).await;
    let Rebuild::Written(drive) = rebuilt else {
        return if has_place(core, slot) { Err(NOT_REBUILT) } else { Ok(None) };
    };
    if !may_stand(&core.map(), slot, drive) {
        return Ok(None);
    }
    Ok(made(drive, if stands == Some(drive) { Destination::SameDrive } else { Destination::New }))
}

/// Many small shards are repaired with the permits of one large one.
fn turns_of(len: u64) -> u32 {
    u32::try_from(len / TURN_BYTES).unwrap_or(u32::MAX).clamp(1, u32::from(TURNS))
}
