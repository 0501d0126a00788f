//! Scrub results: queues shards for repair that a drive found damaged before any reader did.

use super::{
    chunks::next_chunks,
    reconcile::{is_only_moving, is_queued, queue},
};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{PartitionCommand, Walk},
};
use ashlar_placement::Slot;
use ashlar_types::{DriveId, GroupId, MissingSlot, ObjectError, PgId, ShardId, ShardMeta, SlotIndex};
use std::collections::BTreeSet;

impl ObjectStore {
    /// Queues the shard for repair. `false`: no object references it on this drive, or it is already queued.
    #[ashlar_runtime::boxed]
    pub async fn report_damaged(&self, drive: DriveId, shard: ShardMeta) -> Result<bool, ObjectError> {
        let core: &Core = &self.0;
        let ShardMeta { id, pg, interval, group, owner, bucket, key, .. } = shard;
        if core.map().is_group_dropped(group) {
            return Ok(false);
        }
        let question = ask::Chunk { bucket, key: key.clone(), owner, chunk: id.chunk };
        let Some(found) = core.ask(group, question).await? else { return Ok(false) };
        let stands = found.chunk.slots.get(usize::from(id.slot.0)).copied().flatten();
        let slots = vec![MissingSlot { chunk: id.chunk, slot: id.slot, pg, interval }];
        if stands != Some(drive)
            || is_queued(&found, id.slot) && !is_only_moving(core, group, slots[0]).await?
        {
            return Ok(false);
        }
        core.propose(group, None, PartitionCommand::ReportSlots { bucket, key, owner, slots }).await?;
        core.metrics.reported_slots.increment(1);
        Ok(true)
    }

    /// Queues shards that are too damaged to identify their object, and returns how many were found. Only
    /// placement groups with a slot on the drive are searched; reconciliation finds a shard that was handed
    /// off to this drive from another.
    #[ashlar_runtime::boxed]
    pub async fn report_undescribed(
        &self,
        drive: DriveId,
        shards: &BTreeSet<ShardId>,
    ) -> Result<u64, ObjectError> {
        let core = &self.0;
        let map = core.map();
        let is_here = |slot: &Slot| slot.current == Some(drive) || slot.next == Some(drive);
        let has_slot = |pg: PgId| map.pgs.get(&pg).is_some_and(|pg| pg.slots.iter().any(is_here));
        let mut queued = 0;
        for group in map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
            let mut at = Walk::Begin;
            while at != Walk::Ended {
                let began = core.now();
                let (rows, next) = next_chunks(core, &map, group, at, has_slot).await?;
                for row in rows.into_iter().map(|chunk| chunk.row) {
                    let chunk = row.position.chunk;
                    let [first, last] = [0, u8::MAX].map(|slot| ShardId { chunk, slot: SlotIndex(slot) });
                    for shard in shards.range(first..=last) {
                        queued += u64::from(queue(core, group, drive, *shard, &row).await?);
                    }
                }
                at = next;
                core.rest(core.now().saturating_sub(began)).await;
            }
        }
        Ok(queued)
    }
}
