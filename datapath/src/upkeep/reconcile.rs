//! Comparison of a group's metadata with its drives: a look at some chunks, which queues what is not as it should be.
//!
//! Commits, readers and moves make rows for what they see. This finds the rest: shards that a drive lost without a word, and slots
//! that were filled in a crowded place by somebody who died before saying so. The other way round, shards that nothing names,
//! see `standing`.

use super::crowding::{QUESTIONS, crowded, next_chunks};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{ChunkAnswer, ReversePosition, ReverseRow},
};
use ashlar_types::{DriveId, GroupId, MissingSlot, ObjectError, ShardId, SlotIndex};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;

/// Numbers of one comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    pub chunks: u64,
    /// Slots that no row had told of: queued now.
    pub queued: u64,
}

impl Compared {
    pub fn add(&mut self, other: Self) {
        self.chunks += other.chunks;
        self.queued += other.queued;
    }
}

struct Looked {
    row: ReverseRow,
    found: ChunkAnswer,
}

impl ObjectStore {
    /// Looks at some hundred chunks of a group from `from` on. Drives that do not answer are passed over. Gives where the next look
    /// begins. Only for groups that have reached
    /// [`FEATURE_LEVEL_UPKEEP`](ashlar_catalog::command::FEATURE_LEVEL_UPKEEP).
    pub async fn compare(&self, group: GroupId, from: Walk) -> Result<(Compared, Walk), ObjectError> {
        let core = &self.0;
        let map = core.map();
        let (rows, next) = next_chunks(core, &map, group, from, |_| true).await?;
        let looked_at = stream::iter(rows).map(|row| look(core, group, row)).buffered(QUESTIONS);
        let looked_at: Vec<Looked> = looked_at.try_filter_map(async |found| Ok(found)).try_collect().await?;
        let mut compared = Compared { chunks: looked_at.len() as u64, queued: 0 };
        let close: Vec<CrowdedChunk> = looked_at
            .iter()
            .filter_map(|Looked { row, found }| {
                let mut slots = crowded(&map, found);
                slots.retain(|(slot, _)| !is_queued(found, *slot));
                let ReverseRow { position: ReversePosition { owner, chunk }, bucket, key } = row.clone();
                (!slots.is_empty()).then_some(CrowdedChunk { bucket, key, owner, chunk, slots })
            })
            .collect();
        compared.queued += close.iter().map(|chunk| chunk.slots.len() as u64).sum::<u64>();
        if !close.is_empty() {
            // It is no step of the group's own walk.
            let step = WalkReverse { crowded: close, from: Walk::Ended, to: Walk::Ended };
            core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        }
        for (drive, shard) in lacking(core, &looked_at).await {
            let Some(looked) = looked_at.iter().find(|looked| looked.row.position.chunk == shard.chunk)
            else {
                continue;
            };
            compared.queued += u64::from(queue(core, group, drive, shard, &looked.row).await?);
        }
        Ok((compared, next))
    }
}

fn is_queued(found: &ChunkAnswer, slot: SlotIndex) -> bool {
    found.repairs.iter().any(|(queued, _)| *queued == slot)
}

async fn look(core: &Core, group: GroupId, row: ReverseRow) -> Result<Option<Looked>, ObjectError> {
    let ReversePosition { owner, chunk } = row.position;
    let question = ask::Chunk { bucket: row.bucket, key: row.key.clone(), owner, chunk };
    let found = core.ask(group, question).await?;
    Ok(found.map(|found| Looked { row, found: *found }))
}

/// Shards that metadata names on drives which say that they do not have them.
async fn lacking(core: &Core, looked_at: &[Looked]) -> Vec<(DriveId, ShardId)> {
    let mut by_drive: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
    for Looked { row, found } in looked_at {
        for (drive, slot) in found.chunk.slots.iter().zip((0..).map(SlotIndex)) {
            if let Some(drive) = drive.filter(|drive| core.shards.answers(*drive) && !is_queued(found, slot))
            {
                by_drive.entry(drive).or_default().push(ShardId { chunk: row.position.chunk, slot });
            }
        }
    }
    let mut lacking = Vec::new();
    for (drive, shards) in by_drive {
        match core.shards.lacking(drive, shards).await {
            Ok(shards) => lacking.extend(shards.into_iter().map(|shard| (drive, shard))),
            Err(error) => tracing::debug!(
                %drive,
                %error,
                "cannot check a drive for missing shards; skipping it"
            ),
        }
    }
    lacking
}

/// Whether there is a new row for a shard that is not where metadata names it, still.
pub(crate) async fn queue(
    core: &Core,
    group: GroupId,
    drive: DriveId,
    shard: ShardId,
    row: &ReverseRow,
) -> Result<bool, ObjectError> {
    let ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key } = row;
    let question = ask::Chunk { bucket: *bucket, key: key.clone(), owner: *owner, chunk: *id };
    let Some(now) = core.ask(group, question).await? else { return Ok(false) };
    let stands = now.chunk.slots.get(usize::from(shard.slot.0)).copied().flatten();
    if stands != Some(drive) || is_queued(&now, shard.slot) {
        return Ok(false);
    }
    let interval = core.map().pgs.get(&now.chunk.pg).map_or(now.chunk.interval, |pg| pg.interval);
    let slots = vec![MissingSlot { chunk: *id, slot: shard.slot, pg: now.chunk.pg, interval }];
    tracing::warn!(%drive, %shard, %key, "a shard is missing from its drive; queueing it for repair");
    let report = PartitionCommand::ReportSlots { bucket: *bucket, key: key.clone(), owner: *owner, slots };
    core.propose(group, None, report).await?;
    core.metrics.reported_slots.increment(1);
    Ok(true)
}
