//! Reconciliation: compares a group's metadata with its drives and queues missing or crowded shards for
//! repair.
//!
//! Commits, readers and rebalancing queue the problems that they see. This finds the rest: shards that a
//! drive lost silently, and shards that were written to a crowded failure domain by a node that crashed
//! before it reported them. For the opposite case, shards that no object references, see `standing`.

use super::{chunks::next_chunks, crowding::crowded};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{ChunkAnswer, FoundChunk, RepairReason, ReversePosition, ReverseRow},
};
use ashlar_types::{BlobId, ChunkId, DriveId, GroupId, MissingSlot, ObjectError, ShardId, SlotIndex};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

/// Totals of one reconciliation step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    pub chunks: u64,
    /// Slots that had no repair row and have one now.
    pub queued: u64,
    /// Shards that were not checked, because their drives did not respond.
    pub skipped: u64,
}

impl Compared {
    pub fn add(&mut self, other: Self) {
        self.chunks += other.chunks;
        self.queued += other.queued;
        self.skipped += other.skipped;
    }
}

impl ObjectStore {
    /// Checks up to a few hundred chunks of a group, starting at `from`, and returns where the next step
    /// starts. Drives that do not respond are skipped. Only for groups that have reached
    /// [`Feature::Repair`](ashlar_types::Feature::Repair).
    #[ashlar_runtime::boxed]
    pub async fn compare(&self, group: GroupId, from: Walk) -> Result<(Compared, Walk), ObjectError> {
        self.compare_some(group, from, None).await
    }

    /// The same for these drives and their placement groups alone. Fails if one of them cannot be checked.
    pub async fn compare_drives(
        &self,
        group: GroupId,
        from: Walk,
        drives: &BTreeSet<DriveId>,
    ) -> Result<(Compared, Walk), ObjectError> {
        self.compare_some(group, from, Some(drives)).await
    }

    #[ashlar_runtime::boxed]
    async fn compare_some(
        &self,
        group: GroupId,
        from: Walk,
        only: Option<&BTreeSet<DriveId>>,
    ) -> Result<(Compared, Walk), ObjectError> {
        let core = &self.0;
        let map = core.map();
        let wanted = |pg| {
            let slots = map.pgs.get(&pg).into_iter().flat_map(|pg| &pg.slots);
            let mut drives = slots.flat_map(|slot| [slot.current, slot.next]).flatten();
            only.is_none_or(|only| drives.any(|drive| only.contains(&drive)))
        };
        let (checked, next) = next_chunks(core, &map, group, from, wanted).await?;
        let mut compared = Compared { chunks: checked.len() as u64, ..Compared::default() };
        let close: Vec<CrowdedChunk> = checked
            .iter()
            .filter_map(|FoundChunk { row, found, .. }| {
                let mut slots = crowded(&map, found);
                slots.retain(|(slot, _)| !is_queued(found, *slot));
                let ReverseRow { position: ReversePosition { owner, chunk }, bucket, key } = row.clone();
                (!slots.is_empty()).then_some(CrowdedChunk { bucket, key, owner, chunk, slots })
            })
            .collect();
        compared.queued += close.iter().map(|chunk| chunk.slots.len() as u64).sum::<u64>();
        if !close.is_empty() {
            // This does not advance the group's own walk.
            let step = WalkReverse { crowded: close, from: Walk::Ended, to: Walk::Ended };
            core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        }
        for (drive, shard) in lacking(core, &checked, only, &mut compared.skipped).await? {
            let Some(chunk) = checked.iter().find(|chunk| chunk.row.position.chunk == shard.chunk) else {
                continue;
            };
            compared.queued += u64::from(queue(core, group, drive, shard, &chunk.row).await?);
        }
        Ok((compared, next))
    }
}

pub(super) fn is_queued(found: &ChunkAnswer, slot: SlotIndex) -> bool {
    found.repairs.iter().any(|(queued, _)| *queued == slot)
}

/// Shards that metadata places on a drive which reports that it does not have them.
async fn lacking(
    core: &Core,
    checked: &[FoundChunk],
    only: Option<&BTreeSet<DriveId>>,
    skipped: &mut u64,
) -> Result<Vec<(DriveId, ShardId)>, ObjectError> {
    let is_asked = |drive: &DriveId| only.is_none_or(|only| only.contains(drive));
    let mut by_drive: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
    for FoundChunk { row, found, .. } in checked {
        for (drive, slot) in found.chunk.slots.iter().zip((0..).map(SlotIndex)) {
            if let Some(drive) = drive.filter(is_asked) {
                by_drive.entry(drive).or_default().push(ShardId { chunk: row.position.chunk, slot });
            }
        }
    }
    let is_down = |drive: &DriveId, _: &mut Vec<ShardId>| only.is_none() && !core.shards.answers(*drive);
    *skipped += by_drive.extract_if(.., is_down).map(|(_, shards)| shards.len() as u64).sum::<u64>();
    let asked = by_drive.into_iter().map(|(drive, shards)| async move {
        (drive, shards.len(), core.shards.lacking(drive, shards).await)
    });
    let mut lacking = Vec::new();
    for (drive, count, answer) in join_all(asked).await {
        match answer {
            Ok(shards) => lacking.extend(shards.into_iter().map(|shard| (drive, shard))),
            Err(_) if only.is_some() => {
                return Err(ObjectError::Unavailable("a drive to be checked does not respond"));
            }
            Err(error) => {
                tracing::debug!(%drive, %error, "cannot check a drive for missing shards; skipping it");
                *skipped += count as u64;
            }
        }
    }
    Ok(lacking)
}

/// Whether the slot has a repair row that counts its shard as good.
pub(super) async fn is_only_moving(
    core: &Core,
    group: GroupId,
    slot: MissingSlot,
) -> Result<bool, ObjectError> {
    let last_of = |chunk| MissingSlot { chunk, slot: SlotIndex(u8::MAX), ..slot };
    let before = match (slot.chunk, slot.slot.0) {
        (ChunkId { blob, index: 0 }, 0) => {
            blob.0.checked_sub(1).map(|id| last_of(ChunkId { blob: BlobId(id), index: u32::MAX }))
        }
        (ChunkId { blob, index }, 0) => Some(last_of(ChunkId { blob, index: index - 1 })),
        (_, index) => Some(MissingSlot { slot: SlotIndex(index - 1), ..slot }),
    };
    Ok(super::repair_page::page(core, group, before, 1).await?.first().is_some_and(|(reason, row)| {
        *reason == RepairReason::Crowded && (row.slot.chunk, row.slot.slot) == (slot.chunk, slot.slot)
    }))
}

/// Queues a lost shard for repair. `false`: metadata no longer places it on this drive, or already knows of the loss.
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
    let interval = core.map().pgs.get(&now.chunk.pg).map_or(now.chunk.interval, |pg| pg.interval);
    let slots = vec![MissingSlot { chunk: *id, slot: shard.slot, pg: now.chunk.pg, interval }];
    if stands != Some(drive) || is_queued(&now, shard.slot) && !is_only_moving(core, group, slots[0]).await? {
        return Ok(false);
    }
    tracing::warn!(%drive, %shard, %key, "a shard is missing from its drive; queueing it for repair");
    let report = PartitionCommand::ReportSlots { bucket: *bucket, key: key.clone(), owner: *owner, slots };
    core.propose(group, None, report).await?;
    core.metrics.reported_slots.increment(1);
    Ok(true)
}
