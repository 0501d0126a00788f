//! Repair: rebuilds missing or damaged shards from the rest of their chunk, and moves misplaced ones.
//!
//! The gateway that wrote an object tries to complete it for some minutes. What it cannot complete, and what
//! readers find damaged, is queued in the repair rows of the object's group. The group's leader reads
//! them, and any node can process them. A shard goes to the slot's own drive or, if it cannot wait for that one, to another. Two
//! concurrent repairs of a slot are harmless: metadata records the first.

use super::{
    chunks::look_up,
    course::{Course, course},
    exchange::moving_with,
    fills::{Filled, Place, allow_return, delete_unwanted, fill, placed},
    pacer::{AtOnce, Pacer},
};
use crate::{
    store::{Core, ObjectStore, REPAIR_PERMITS},
    write::{Rebuild, Source, Target, Writer, rebuild},
};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse, WrittenSlot},
    query::{ChunkAnswer, RepairReason, RepairRow, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, Slot, margin};
use ashlar_types::{
    Blob, ChunkId, DriveId, Feature, GroupId, MissingSlot, ObjectError, PgId, ShardId, SlotIndex,
};
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::RangeBounds,
    sync::Arc,
    time::Duration,
};
use tokio::sync::OwnedSemaphorePermit;

/// Rows of one page for each node that works on it, and at most.
pub(super) const PAGE: u32 = 256;
const PAGE_MAX: u32 = 32 * PAGE;
/// Rows whose chunks are looked up together.
const LOOKUPS: usize = 64;
/// No further chunk of a page is begun after this time.
const PAGE_TIME: Duration = Duration::from_secs(5);
/// The most slots per [`PAGE`] rows for which another drive is sought because their own accepts no shards. The search
/// reads metadata and often finds nothing.
const ELSEWHERE_MAX: usize = 16;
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
        let batches = if core.way.is_throttling(core.now()) {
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
fn has_place(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot).is_some_and(|drive| core.shards.takes_shards(drive))
}

/// Whether that drive is in service, but has no space.
fn is_place_full(core: &Core, slot: MissingSlot) -> bool {
    placed(&core.map(), slot)
        .is_some_and(|drive| core.shards.answers(drive) && !core.shards.takes_shards(drive))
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
            Course::Go
                if !has_place(core, slot) && stands.is_some_and(|drive| !core.map().is_leaving(drive)) =>
            {
                return Ok(None);
            }
            Course::Wait if !stands.is_some_and(|drive| cannot_wait(core, slot, drive)) => return Ok(None),
            Course::Go | Course::Wait => {
                let map = core.map();
                let goal = || core.outlook.goal(&map, &found.chunk);
                let slots = moving_with(&map, (&found, slot.slot), goal, answers, takes_shards);
                (Source::Itself, slots.ok_or(LESS_SAFE)?)
            }
            Course::Stay(drive) => return Ok(Some(vec![made(slot, drive, Destination::Unmoved)])),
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
        let Rebuild::Written(drive) = rebuilt else {
            return if has_place(core, slot) { Err(NOT_REBUILT) } else { Ok(None) };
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
