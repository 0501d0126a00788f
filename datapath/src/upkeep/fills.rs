//! Slot fills: records in metadata, in batches, which drive now holds the shard of a slot.
//!
//! The orphan sweep deletes an unreferenced shard once its write epoch is below the group's floor, so no
//! reference to it may be recorded after that.

use crate::store::{Core, WRONG_OUTCOME};
use ashlar_catalog::command::{Done, FEATURE_LEVEL_SETTINGS, PartitionCommand, WrittenSlot};
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, GroupId, ObjectError, ShardId};
use futures_util::future::join_all;
use std::collections::BTreeMap;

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

/// Records the drives of the slots in metadata.
pub(crate) async fn fill(core: &Core, group: GroupId, slots: &[WrittenSlot]) -> Vec<Filled> {
    let filled = if core.map().feature_level >= FEATURE_LEVEL_SETTINGS {
        fill_together(core, group, slots).await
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
) -> Result<Vec<Filled>, ObjectError> {
    let command = PartitionCommand::FillSlots(slots.to_vec());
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
