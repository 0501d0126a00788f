//! Slot fills: records in metadata, in batches, which drive now holds the shard of a slot.
//!
//! The orphan sweep deletes an unreferenced shard once its write epoch is below the group's floor, so no
//! reference to it may be recorded after that.

use crate::store::{Core, WRONG_OUTCOME};
use ashlar_catalog::{
    ask,
    command::{Done, PartitionCommand, WrittenSlot},
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, Feature, GroupId, MissingSlot, ObjectError, ShardId};
use futures_util::future::join_all;
use std::{collections::BTreeMap, sync::atomic::Ordering};

/// Write epochs that may pass between writing a shard and recording it, in groups too old to check the
/// shard's write epoch themselves: half the distance to the floor.
const EPOCHS_MAX: u64 = 72;

/// Result of recording a shard that was written late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filled {
    Yes,
    /// Nothing needs the shard.
    Unwanted,
    /// The repair row remains.
    Unknown,
}

/// The place of a written shard: its slot's own drive, or another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Own,
    /// Not on the slot's own drive: the shard is queued to be moved there.
    Elsewhere,
}

impl Place {
    pub(crate) fn of(map: &ClusterMap, slot: MissingSlot, drive: DriveId) -> Self {
        let is_own = !map.has(Feature::ChunkLayouts) || placed(map, slot) == Some(drive);
        if is_own { Self::Own } else { Self::Elsewhere }
    }
}

/// The drive that the placement group assigns to the slot.
pub(crate) fn placed(map: &ClusterMap, slot: MissingSlot) -> Option<DriveId> {
    let placed = map.pgs.get(&slot.pg)?.slots.get(usize::from(slot.slot.0))?;
    placed.next.or(placed.current)
}

/// Cancels the garbage collection of old copies of these shards on these drives. A slot cannot return to a drive
/// while its old copy there awaits deletion.
pub(crate) async fn allow_return(
    core: &Core,
    group: GroupId,
    shards: Vec<(ShardId, DriveId)>,
) -> Result<(), ObjectError> {
    if shards.is_empty() || !core.map().has(Feature::KeptShards) {
        return Ok(());
    }
    let left = core.ask(group, ask::LeftShards { shards }).await?;
    if !left.is_empty() {
        let _alone = core.exclude_collection(group).await;
        core.propose(group, None, PartitionCommand::KeepShards(left)).await?;
    }
    Ok(())
}

/// Records the drives of the slots in metadata.
pub(crate) async fn fill(core: &Core, group: GroupId, slots: &[WrittenSlot], place: Place) -> Vec<Filled> {
    let filled = if slots.is_empty() {
        Ok(Vec::new())
    } else if core.map().has(Feature::BatchedFills) {
        fill_together(core, group, slots, place).await
    } else {
        Ok(join_all(slots.iter().map(|slot| fill_one(core, group, slot))).await)
    };
    filled.unwrap_or_else(|error| {
        tracing::debug!(
            %group,
            slots = slots.len(),
            %error,
            "cannot record new shards in metadata; they stay queued for repair"
        );
        vec![Filled::Unknown; slots.len()]
    })
}

async fn fill_together(
    core: &Core,
    group: GroupId,
    slots: &[WrittenSlot],
    place: Place,
) -> Result<Vec<Filled>, ObjectError> {
    let command = match place {
        Place::Own => PartitionCommand::FillSlots(slots.to_vec()),
        Place::Elsewhere => PartitionCommand::FillMisplaced(slots.to_vec()),
    };
    let Done::Filled(filled) = core.propose(group, None, command).await? else { return Err(WRONG_OUTCOME) };
    Ok(filled.into_iter().map(|filled| if filled { Filled::Yes } else { Filled::Unwanted }).collect())
}

async fn fill_one(core: &Core, group: GroupId, slot: &WrittenSlot) -> Filled {
    let Ok(request) = core.begin(group).await else { return Filled::Unknown };
    if request.write_epoch.0 > slot.written.0 + EPOCHS_MAX {
        return Filled::Unknown;
    }
    let command = PartitionCommand::FillSlot(slot.fill.clone());
    match core.propose(group, Some(request), command).await {
        Ok(_) => Filled::Yes,
        Err(ObjectError::NoSuchVersion) => Filled::Unwanted,
        Err(error) => {
            tracing::debug!(
                drive = %slot.fill.drive,
                %error,
                "cannot record a new shard in metadata; it stays queued for repair"
            );
            Filled::Unknown
        }
    }
}

/// Deletes shards that turned out not to be needed.
pub(crate) async fn delete_unwanted(core: &Core, slots: impl Iterator<Item = &WrittenSlot>) {
    if core.keeps_all_shards.load(Ordering::Relaxed) {
        return;
    }
    let mut by_drive: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
    for WrittenSlot { fill, .. } in slots {
        by_drive.entry(fill.drive).or_default().push(ShardId { chunk: fill.chunk, slot: fill.slot });
    }
    let deletes = by_drive.into_iter().map(|(drive, shards)| async move {
        let count = shards.len();
        let delete = core.shards.delete(drive, shards);
        let deleted = core.env.clock.timeout(core.settings.cleanup_deadline, delete).await;
        if !matches!(deleted, Ok(Ok(()))) {
            tracing::info!(
                %drive,
                shards = count,
                "cannot delete unneeded shards; the next orphan sweep will delete them"
            );
        }
    });
    join_all(deletes).await;
}
