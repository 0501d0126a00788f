//! Slots without a good shard, or with one in the wrong place, made whole from the others.
//!
//! The gateway that wrote an object tries for some minutes. What it could not do, and what readers find damaged, stands in the
//! repair rows of the object's group; the node that leads the group works them off. A shard goes to the slot's own drive, or, where
//! there is none at all, to another one. Two who repair a slot at once do no harm: metadata names the first.

use super::fills::{Filled, delete_unwanted, fill};
use crate::{
    store::{Core, ObjectStore},
    write::{Rebuild, Source, Target, rebuild},
};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, FEATURE_LEVEL_UPKEEP, PartitionCommand, Walk, WalkReverse, WrittenSlot},
    query::{ChunkAnswer, RepairReason, RepairRow},
};
use ashlar_placement::{ClusterMap, crowded_slots, displaced_slots};
use ashlar_types::{Blob, ChunkId, DriveId, GroupId, Interval, MissingSlot, ObjectError, SlotIndex};
use futures_util::{StreamExt, stream};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::Semaphore;

/// Rows of one page.
const PAGE: u32 = 256;
/// Another drive is looked for at most for so many slots of a page whose own drives take no shards: the search reads metadata, and
/// may well be in vain.
const ELSEWHERE_MAX: usize = 16;
/// That a large object takes to be repaired, and bytes of an object for each.
const TURNS: u8 = 16;
const TURN_BYTES: u64 = 64 << 10;
/// Slots told to metadata in one command.
const FILLS_MAX: usize = 256;

/// A page of rows that was worked on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairPage {
    /// Slots that are whole now.
    pub repaired: usize,
    /// The last row of the page, after which the next page begins; none: there are no more rows.
    pub next: Option<MissingSlot>,
}

impl ObjectStore {
    /// Works on the repair rows of a group after one, on so many `at_once`, and only on chunks that miss at `least` so many shards: those in
    /// most danger come first. What cannot be repaired now stays.
    pub async fn repair(
        &self,
        group: GroupId,
        after: Option<MissingSlot>,
        at_once: usize,
        least: usize,
    ) -> Result<RepairPage, ObjectError> {
        let core = &self.0;
        let mut rows = page(core, group, after).await?;
        let next = rows.last().map(|(_, row)| row.slot).filter(|_| rows.len() == PAGE as usize);
        if least > 1 {
            // Rows of one chunk follow each other.
            let mut missing: BTreeMap<ChunkId, usize> = BTreeMap::new();
            for (_, row) in rows.iter().filter(|(reason, _)| *reason == RepairReason::Missing) {
                *missing.entry(row.slot.chunk).or_default() += 1;
            }
            rows.retain(|(_, row)| missing.get(&row.slot.chunk).is_some_and(|count| *count >= least));
        }
        let mut elsewhere = 0;
        let hopeful = rows.into_iter().filter(|(reason, row)| {
            if own_drive(core, row.slot).is_some_and(|drive| core.shards.takes_shards(drive)) {
                return true;
            }
            elsewhere += 1;
            *reason == RepairReason::Missing && elsewhere <= ELSEWHERE_MAX
        });
        let turns = Semaphore::new(at_once.max(1) * usize::from(TURNS));
        let made = stream::iter(hopeful)
            .map(|(reason, row)| repair(core, &turns, group, reason, row))
            .buffer_unordered(at_once.max(1) * usize::from(TURNS))
            .filter_map(std::future::ready);
        let repaired = std::pin::pin!(made)
            .ready_chunks(FILLS_MAX)
            .map(|made| tell(core, group, made))
            // Further shards are made meanwhile.
            .buffer_unordered(2)
            .fold(0, |sum, repaired| std::future::ready(sum + repaired))
            .await;
        Ok(RepairPage { repaired, next })
    }
}

/// A slot that has its shard, for metadata to know.
struct Made {
    slot: WrittenSlot,
    place: Destination,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    New,
    /// That of the damaged one. An object may go on counting on it there, so it is not deleted where it is not wanted: shards are
    /// deleted by their id.
    OfTheOld,
    /// The shard stands where it stood, which is its place after all.
    Unmoved,
}

/// Returns how many slots are whole now.
async fn tell(core: &Core, group: GroupId, made: Vec<Made>) -> usize {
    let slots: Vec<WrittenSlot> = made.iter().map(|made| made.slot.clone()).collect();
    let filled = fill(core, group, &slots).await;
    let unwanted = made
        .iter()
        .zip(&filled)
        .filter(|(made, filled)| made.place == Destination::New && **filled == Filled::Unwanted);
    delete_unwanted(core, unwanted.map(|(made, _)| &made.slot)).await;
    let is_repaired =
        |(made, filled): &(&Made, &Filled)| made.place != Destination::Unmoved && **filled == Filled::Yes;
    let repaired = made.iter().zip(&filled).filter(is_repaired).count();
    core.metrics.rebuilt_slots.increment(repaired as u64);
    repaired
}

async fn page(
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

/// The drive that the placement group names for the slot.
fn own_drive(core: &Core, slot: MissingSlot) -> Option<DriveId> {
    placed(&core.map(), slot)
}

fn placed(map: &ClusterMap, slot: MissingSlot) -> Option<DriveId> {
    let placed = map.pgs.get(&slot.pg)?.slots.get(usize::from(slot.slot.0))?;
    placed.next.or(placed.current)
}

/// Whether metadata may come to name a drive for the slot. One that is to be left may have been called empty since the shard was
/// begun; in its own place fences see to it.
pub(crate) fn may_stand(map: &ClusterMap, slot: MissingSlot, drive: DriveId) -> bool {
    !map.is_leaving(drive) || placed(map, slot) == Some(drive)
}

/// `None`: not now.
async fn repair(
    core: &Arc<Core>,
    turns: &Semaphore,
    group: GroupId,
    reason: RepairReason,
    row: RepairRow,
) -> Option<Made> {
    let made = try_to_repair(core, turns, group, reason, &row).await;
    made.unwrap_or_else(|error| {
        tracing::debug!(
            chunk = %row.slot.chunk,
            slot = %row.slot.slot,
            %error,
            "cannot repair a shard; retrying in the next pass"
        );
        None
    })
}

async fn try_to_repair(
    core: &Arc<Core>,
    turns: &Semaphore,
    group: GroupId,
    reason: RepairReason,
    row: &RepairRow,
) -> Result<Option<Made>, ObjectError> {
    let RepairRow { slot, bucket, key, owner } = row;
    let Some(interval) = core.map().pgs.get(&slot.pg).map(|pg| pg.interval) else { return Ok(None) };
    let slot = MissingSlot { interval, ..*slot };
    let query = ask::Chunk { bucket: *bucket, key: key.clone(), owner: *owner, chunk: slot.chunk };
    // Gone since, with its row.
    let Some(found) = core.ask(group, query).await? else { return Ok(None) };
    let stands = found.chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    // Its write epoch is that of the new shard, so that no sweep takes it for a forgotten one.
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
    let made = |drive, place| {
        let stays = place == Destination::Unmoved;
        let slot = WrittenSlot { fill: target.fill(slot, drive), written: request.write_epoch, stays };
        Some(Made { slot, place })
    };
    let source = match reason {
        RepairReason::Missing => Source::Others,
        RepairReason::Crowded => match course(&core.map(), &found, slot, row.slot.interval) {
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
                // It is no step of the group's own walk.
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
    // With its turn, so that fewer are at work.
    core.rest(core.now().saturating_sub(began)).await;
    let Rebuild::Written(drive) = rebuilt else { return Ok(None) };
    if !may_stand(&core.map(), slot, drive) {
        return Ok(None);
    }
    Ok(made(drive, if stands == Some(drive) { Destination::OfTheOld } else { Destination::New }))
}

/// What becomes of a good shard that has a row because it stood crowded, or had to leave its drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// To the drive that its placement group names.
    Go,
    /// It stands as well as the others, and the row goes.
    Stay(DriveId),
    Wait,
    /// Another slot of the chunk stands in its place, and has to be sent to its own first.
    After(SlotIndex, DriveId),
}

/// `slot` is of the map as it is, the row of an `earlier` interval.
fn course(map: &ClusterMap, found: &ChunkAnswer, slot: MissingSlot, earlier: Interval) -> Course {
    let chunk = &found.chunk;
    let stands = chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    let Some(own) = placed(map, slot) else { return Course::Wait };
    if stands == Some(own) && slot.interval > earlier {
        // A move was given up, or its drive is kept after all.
        return Course::Stay(own);
    }
    let other = (0..).map(SlotIndex).zip(&chunk.slots).find(|(_, drive)| **drive == Some(own));
    let Some((other, _)) = other else { return Course::Go };
    let profile = map.profiles.get(&found.profile);
    let is_crowded = profile.is_none_or(|profile| crowded_slots(map, profile, chunk).contains(&slot.slot));
    let has_to_leave = displaced_slots(map, chunk).iter().any(|(displaced, _)| *displaced == slot.slot);
    match stands.filter(|_| !is_crowded && !has_to_leave) {
        Some(stands) => Course::Stay(stands),
        None if found.repairs.iter().any(|(queued, _)| *queued == other) => Course::Wait,
        None => Course::After(other, own),
    }
}

/// Many small shards are made in the turn of a large one.
fn turns_of(len: u64) -> u32 {
    u32::try_from(len / TURN_BYTES).unwrap_or(u32::MAX).clamp(1, u32::from(TURNS))
}
