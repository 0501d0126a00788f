//! Rebalancing: finds shards in the reverse index that must follow a moving slot or leave a drive, and queues
//! them.
//!
//! This module only creates repair rows; `repair` processes them like any others. A pass over a group that
//! finds nothing therefore proves that nothing is left to move there.

use super::{
    beyond_repair::is_beyond_repair,
    chunks::{QUESTIONS, STEP_CHUNKS, next_chunks},
    crowding::strays,
};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{DrivePage, FoundChunk, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, displaced_slots, margin, pg_margin};
use ashlar_types::{Chunk, DriveId, GroupId, ObjectError, PgId, ShardId, SlotIndex};
use futures_util::{StreamExt, stream};
use std::collections::BTreeSet;

/// Displaced shards found in a range of chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Displaced {
    /// Shards that have not moved yet.
    pub shards: u64,
    /// Placement groups that have such shards.
    pub pgs: BTreeSet<PgId>,
    /// Drives being drained that a chunk still references.
    pub drives: BTreeSet<DriveId>,
}

impl Displaced {
    pub fn add(&mut self, other: Self) {
        self.shards += other.shards;
        self.pgs.extend(other.pgs);
        self.drives.extend(other.drives);
    }
}

impl ObjectStore {
    /// Checks up to a few hundred chunks in the `wanted` placement groups, starting at `from`, and queues the
    /// shards that must move. Returns where the next step starts. Only for groups that have reached
    /// [`Feature::Repair`](ashlar_types::Feature::Repair).
    pub async fn queue_displaced(
        &self,
        group: GroupId,
        from: Walk,
        wanted: impl Fn(PgId) -> bool,
    ) -> Result<(Displaced, Walk), ObjectError> {
        let core = &self.0;
        let map = core.map();
        let (chunks, next) = next_chunks(core, &map, group, from, wanted).await?;
        Ok((queue(core, &map, group, chunks).await?, next))
    }

    /// The same for the chunks that the index by drive lists: all that have a shard on a drive outside their placement
    /// group, once the group is walked. Only from feature level 5 on. `None`: there are no more.
    #[ashlar_runtime::boxed]
    pub async fn queue_displaced_on(
        &self,
        group: GroupId,
        drive: DriveId,
        after: Option<ShardId>,
    ) -> Result<(Displaced, Option<ShardId>), ObjectError> {
        let (core, map) = (&self.0, self.0.map());
        let DrivePage { chunks, next } =
            core.ask(group, ask::DriveChunks { drive, after, limit: STEP_CHUNKS }).await?;
        Ok((queue(core, &map, group, chunks).await?, next))
    }
}

async fn queue(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    chunks: Vec<FoundChunk>,
) -> Result<Displaced, ObjectError> {
    let checked = stream::iter(chunks).map(|chunk| judge(core, map, chunk)).buffered(QUESTIONS);
    let (mut found, mut queued) = (Displaced::default(), Vec::new());
    for (displaced, row) in checked.collect::<Vec<_>>().await {
        found.add(displaced);
        queued.extend(row);
    }
    if !queued.is_empty() {
        // This does not advance the group's own walk.
        let step = WalkReverse { crowded: queued, from: Walk::Ended, to: Walk::Ended };
        core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
    }
    Ok(found)
}

/// The displaced shards of a chunk, and a row for those that have none yet.
#[ashlar_runtime::boxed]
async fn judge(core: &Core, map: &ClusterMap, chunk: FoundChunk) -> (Displaced, Option<CrowdedChunk>) {
    let FoundChunk {
        row: ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key },
        found,
        ..
    } = chunk;
    let chunk = &found.chunk;
    let drive_of = |slot: SlotIndex| Some((slot, chunk.slots.get(usize::from(slot.0)).copied().flatten()?));
    let leaving = (0..=u8::MAX).map(SlotIndex).take(chunk.slots.len()).filter_map(drive_of);
    let mut leaving: Vec<_> = leaving.filter(|(_, drive)| map.is_leaving(*drive)).collect();
    let mut slots = displaced_slots(map, chunk);
    let waiting: BTreeSet<_> = slots.iter().chain(&leaving).copied().collect();
    let mut blocking = slots.clone();
    blocking.retain(|(slot, drive)| map.is_leaving(*drive) || !is_place_taken(map, chunk, *slot));
    blocking.retain(|(_, drive)| !waits_for_later_moves(core, map, chunk, *drive));
    for (slot, drive) in waiting {
        if is_beyond_repair(core, map, ShardId { chunk: id, slot }, &found).await {
            blocking.retain(|(other, _)| *other != slot);
            leaving.retain(|(other, _)| *other != slot);
            if !map.is_removed(drive) {
                tracing::warn!(%drive, %key, chunk = %id, %slot, "a damaged shard of an unreadable object is left behind");
            }
        }
    }
    let displaced = Displaced {
        shards: blocking.len() as u64,
        pgs: (!blocking.is_empty()).then_some(chunk.pg).into_iter().collect(),
        drives: leaving.into_iter().map(|(_, drive)| drive).collect(),
    };
    // Strays do not delay the end of a move, but must have rows by then.
    slots.extend(strays(map, chunk).filter_map(drive_of));
    slots.sort_unstable();
    slots.dedup();
    slots.retain(|(slot, _)| found.repairs.iter().all(|(queued, _)| queued != slot));
    let row = CrowdedChunk { bucket, key, owner, chunk: id, slots };
    (displaced, Some(row).filter(|row| !row.slots.is_empty()))
}

/// Whether the chunk is safer than its placement group, which has yet to be spread. That begins only when this move has
/// ended, so the shard on this drive stays behind with its repair row.
fn waits_for_later_moves(core: &Core, map: &ClusterMap, chunk: &Chunk, drive: DriveId) -> bool {
    let Some(pg) = map.pgs.get(&chunk.pg).filter(|_| !map.is_lost(drive)) else { return false };
    let kept =
        Vec::from_iter(chunk.slots.iter().flatten().copied().filter(|drive| core.shards.answers(*drive)));
    let placed = pg_margin(map, pg);
    map.profiles.get(&pg.profile).is_some_and(|profile| placed < margin(map, profile, &kept))
        && core.outlook.goal(map, chunk).is_some_and(|goal| placed < goal)
}

/// Whether another shard of the chunk is on the drive that the slot moves to. The move must be able to end without
/// this shard, which keeps its repair row: the other one may be waiting for the very drive that the move releases.
fn is_place_taken(map: &ClusterMap, chunk: &Chunk, slot: SlotIndex) -> bool {
    let next = map.pgs.get(&chunk.pg).and_then(|pg| pg.slots.get(usize::from(slot.0))?.next);
    next.is_some() && chunk.slots.contains(&next)
}
