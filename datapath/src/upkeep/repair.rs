//! Repair: rebuilds missing or damaged shards from the rest of their chunk, and moves misplaced ones.
//!
//! The gateway that wrote an object tries to complete it for some minutes. What it cannot complete, and what
//! readers find damaged, is queued in the repair rows of the object's group. The group's leader reads
//! them, and any node can process them. A shard goes to the slot's own drive or, if it cannot wait for that one, to another. Two
//! concurrent repairs of a slot are harmless: metadata records the first.

use super::{
    chunks::look_up,
    exchange::moving_with,
    fills::{Filled, Place, delete_unwanted, fill, placed},
    pacer::{AtOnce, Pacer},
    repair_action::{RepairAction, course},
    repair_page::{LOOKUPS, chunk_of, has_place, is_place_full},
};
use crate::{
    store::{Core, ObjectStore, REPAIR_PERMITS},
    write::{Rebuild, Source, Target, Writer, rebuild},
};
use ashlar_catalog::{
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse, WrittenSlot},
    query::{ChunkAnswer, RepairReason, RepairRow},
};
use ashlar_placement::{ClusterMap, margin};
use ashlar_types::{Blob, DriveId, GroupId, MissingSlot, ObjectError, PgId, SlotIndex};
use futures_util::{StreamExt, stream};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::sync::OwnedSemaphorePermit;

/// No further chunk of a page is begun after this time.
const PAGE_TIME: Duration = Duration::from_secs(5);
/// Turns that the repair of a large object takes. A smaller one takes a turn per `TURN_BYTES`.
const TURNS: u32 = 16;
const TURN_BYTES: u64 = 64 << 10;
/// Repairs recorded in metadata by one command.
const FILLS_MAX: usize = 256;
const NOT_REBUILT: ObjectError =
    ObjectError::Unavailable("too few other shards are readable, or the target drive is busy");
const LESS_SAFE: ObjectError = ObjectError::Unavailable(
    "the move would make an object less safe; it waits for other moves, or for drives that are down or full",
);

/// Result of processing repair rows.
#[derive(Clone, Debug, Default)]
pub struct Repaired {
    /// Slots that were repaired.
    pub repaired: usize,
    /// Slots whose drive accepts shards, but that could not be repaired, and the reason for one of them.
    pub failed: usize,
    pub failure: Option<ObjectError>,
    /// Rows at the end for which there was no time.
    pub left: usize,
}

impl ObjectStore {
    /// Processes rows of a page in order, for some seconds. All calls on this node together work on `at_once` large
    /// objects at a time. Rows that cannot be repaired now remain.
    #[ashlar_runtime::boxed]
    pub async fn repair<'a>(
        &'a self,
        group: GroupId,
        rows: Vec<(RepairReason, RepairRow)>,
        at_once: AtOnce<'a>,
    ) -> Repaired {
        let core = &self.0;
        let mut queue = Queue {
            core,
            group,
            at_once,
            end: core.now() + PAGE_TIME,
            rows: rows.into(),
            found: VecDeque::new(),
            last: None,
            failure: None,
        };
        let mut result = Repaired::default();
        let begun = stream::unfold(&mut queue, |queue| async move { Some((queue.next().await?, queue)) });
        let made = begun
            .boxed()
            .map(|begun| repair(core, group, begun, at_once))
            .buffer_unordered(REPAIR_PERMITS as usize)
            .filter_map(|made| {
                std::future::ready(made.unwrap_or_else(|error| {
                    (result.failed, result.failure) = (result.failed + 1, Some(error));
                    None
                }))
            });
        // Beside clients, shards are finished one by one, and a commit for each would cost as much as its rebuild.
        let batches = if core.throttle.is_throttling(core.now()) {
            made.chunks(FILLS_MAX).left_stream()
        } else {
            made.ready_chunks(FILLS_MAX).right_stream()
        };
        let repaired = batches
            .map(|made| record(core, group, made))
            // More shards are rebuilt in the meantime.
            .buffer_unordered(2)
            .fold(0, |sum, repaired| std::future::ready(sum + repaired))
            .await;
        match queue.failure {
            None => Repaired { repaired, left: queue.rows.len(), ..result },
            failure => Repaired { repaired, failed: result.failed + queue.rows.len(), failure, left: 0 },
        }
    }
}

/// The rows of one call that have not been begun.
struct Queue<'a> {
    core: &'a Core,
    group: GroupId,
    at_once: AtOnce<'a>,
    end: Duration,
    rows: VecDeque<(RepairReason, RepairRow)>,
    /// The chunks of the first rows.
    found: VecDeque<Option<ChunkAnswer>>,
    /// The row that was begun last.
    last: Option<MissingSlot>,
    failure: Option<ObjectError>,
}

/// A row whose turn has come.
struct Begun {
    reason: RepairReason,
    row: RepairRow,
    found: ChunkAnswer,
    turn: OwnedSemaphorePermit,
    /// The concurrency limit when `turn` was taken.
    admitted: usize,
}

impl Queue<'_> {
    /// Ends early, between two chunks, when the time is over, so that more urgent work need not wait.
    async fn next(&mut self) -> Option<Begun> {
        loop {
            if self.found.is_empty() {
                let chunks = self.rows.iter().take(LOOKUPS).map(|(_, row)| chunk_of(row)).collect();
                let found = look_up(self.core, self.group, chunks).await;
                self.found = found.map_err(|error| self.failure = Some(error)).ok()?.into();
            }
            let Some(found) = self.found.pop_front()? else {
                // The chunk has been deleted since, together with its row.
                self.last = self.rows.pop_front().map(|(_, row)| row.slot);
                continue;
            };
            let admitted = (self.at_once)();
            let permits = turns_of(found.blob_len) * permits_per_turn(admitted);
            let turn = Arc::clone(&self.core.repairs).acquire_many_owned(permits).await.ok()?;
            let chunk = self.rows.front()?.1.slot.chunk;
            if self.last.is_some_and(|last| last.chunk != chunk) && self.core.now() >= self.end {
                return None;
            }
            let (reason, row) = self.rows.pop_front()?;
            self.last = Some(row.slot);
            return Some(Begun { reason, row, found, turn, admitted });
        }
    }
}

/// A slot whose shard is written but not yet recorded in metadata.
struct Rebuilt {
    pg: PgId,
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
async fn record(core: &Core, group: GroupId, mut made: Vec<Vec<Rebuilt>>) -> usize {
    // After a change of their placement group, metadata might accept only some of the shards that move together.
    let map = core.map();
    let is_current =
        |made: &Rebuilt| map.pgs.get(&made.pg).is_some_and(|pg| pg.interval == made.slot.fill.interval);
    made.retain(|together| together.len() == 1 || together.iter().all(is_current));
    let (own, elsewhere): (Vec<_>, Vec<_>) =
        made.into_iter().flatten().partition(|made| made.place == Place::Own);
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

/// Whether a shard has to leave this drive, while the shard in its place may be waiting for space.
fn cannot_wait(core: &Core, slot: MissingSlot, drive: DriveId) -> bool {
    let map = core.map();
    let slots = (0..=u8::MAX).map(SlotIndex).take(map.pgs.get(&slot.pg).map_or(0, |pg| pg.slots.len()));
    map.is_leaving(drive)
        && slots.map(|other| MissingSlot { slot: other, ..slot }).any(|slot| is_place_full(core, slot))
}

/// Whether metadata may record this drive for the slot. A drive that is being drained may have been declared
/// empty since the write began; where the drive is the slot's own, fences prevent that.
pub(crate) fn may_stand(map: &ClusterMap, slot: MissingSlot, drive: DriveId) -> bool {
    !map.is_leaving(drive) || placed(map, slot) == Some(drive)
}

/// `None`: the slot has to wait for a drive or for another slot, or needs no repair any more.
async fn repair(
    core: &Arc<Core>,
    group: GroupId,
    begun: Begun,
    at_once: AtOnce<'_>,
) -> Result<Option<Vec<Rebuilt>>, ObjectError> {
    let Begun { reason, row, found, turn: _turn, admitted } = begun;
    let RepairRow { slot, bucket, key, owner } = &row;
    let Some(interval) = core.map().pgs.get(&slot.pg).map(|pg| pg.interval) else { return Ok(None) };
    let slot = MissingSlot { interval, ..*slot };
    let stands = found.chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    let home = core.home(group, *bucket).await?;
    // The new shard carries this write epoch, so that the orphan sweep does not delete it.
    let request = core.begin(home).await?;
    let target = Target {
        quota: None,
        bucket: *bucket,
        group: home,
        key: key.clone(),
        owner: *owner,
        profile: found.profile,
        writer: Writer::Job,
        inline_max: 0,
        request,
    };
    let made = |slot, drive, destination| {
        let stays = destination == Destination::Unmoved;
        let place = if stays { Place::Own } else { Place::of(&core.map(), slot, drive) };
        let slot = WrittenSlot { fill: target.fill(slot, drive), written: request.write_epoch, stays };
        Rebuilt { pg: row.slot.pg, slot, destination, place }
    };
    let (answers, takes_shards) =
        (|drive| core.shards.answers(drive), |drive| core.shards.takes_shards(drive));
    let (source, slots) = match reason {
        RepairReason::Missing => (Source::Others, vec![slot.slot]),
        RepairReason::Crowded => match course(&core.map(), &found, slot, row.slot.interval) {
            // Only a shard that has to leave its drive goes to another one than its own.
            RepairAction::Go
                if !has_place(core, slot) && stands.is_some_and(|drive| !core.map().is_leaving(drive)) =>
            {
                return Ok(None);
            }
            RepairAction::Wait if !stands.is_some_and(|drive| cannot_wait(core, slot, drive)) => {
                return Ok(None);
            }
            RepairAction::Go | RepairAction::Wait => {
                let map = core.map();
                let goal = || core.outlook.goal(&map, &found.chunk);
                let slots = moving_with(&map, (&found, slot.slot), goal, answers, takes_shards);
                (Source::Itself, slots.ok_or(LESS_SAFE)?)
            }
            RepairAction::Stay(drive) => return Ok(Some(vec![made(slot, drive, Destination::Unmoved)])),
            RepairAction::After(other, drive) => {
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
    let ChunkAnswer { profile, blob_len, chunk, repairs } = found;
    let is_good = |(drive, index): &(&Option<DriveId>, u8)| {
        let is_queued = repairs.iter().any(|(queued, _)| queued.0 == *index);
        drive.is_some_and(answers) && (reason == RepairReason::Crowded || !is_queued)
    };
    let good = Vec::from_iter(chunk.slots.iter().zip(0..).filter(is_good).filter_map(|(drive, _)| *drive));
    let has_margin =
        core.map().profiles.get(&profile).is_some_and(|profile| margin(&core.map(), profile, &good) > 0);
    let count = usize::try_from(slot.chunk.index).unwrap_or(usize::MAX).saturating_add(1);
    let mut blob = Blob {
        id: slot.chunk.blob,
        len: blob_len,
        crc64: 0,
        profile,
        group: home,
        write_epoch: request.write_epoch,
        chunks: vec![chunk; count],
    };
    let mut written = Vec::new();
    for slot in slots.iter().map(|index| MissingSlot { slot: *index, ..slot }) {
        // The permits are held during its pauses, so that fewer repairs run.
        let mut pacer = Pacer::new(core, at_once, admitted, has_margin);
        let rebuilt = rebuild(core, &target, &blob, (slot, source), Some(&mut pacer)).await;
        pacer.pause().await;
        let drive = match rebuilt {
            Rebuild::Written(drive) => drive,
            Rebuild::Later | Rebuild::NotHere if has_place(core, slot) => return Err(NOT_REBUILT),
            Rebuild::Later | Rebuild::NotHere | Rebuild::Unwanted => return Ok(None),
        };
        if !may_stand(&core.map(), slot, drive) || slots.len() > 1 && placed(&core.map(), slot) != Some(drive)
        {
            return Ok(None);
        }
        // The next slot may go to the drive that this one leaves.
        let held = blob.chunks.last_mut().and_then(|chunk| chunk.slots.get_mut(usize::from(slot.slot.0)));
        let is_same = held.and_then(|held| held.replace(drive)) == Some(drive);
        written.push(made(slot, drive, if is_same { Destination::SameDrive } else { Destination::New }));
    }
    Ok(Some(written).filter(|written| !written.is_empty()))
}

/// Many small shards are repaired with the permits of one large one.
fn turns_of(len: u64) -> u32 {
    u32::try_from(len / TURN_BYTES).unwrap_or(u32::MAX).clamp(1, TURNS)
}

fn permits_per_turn(at_once: usize) -> u32 {
    REPAIR_PERMITS / TURNS / u32::try_from(at_once).unwrap_or(1).clamp(1, REPAIR_PERMITS / TURNS)
}
