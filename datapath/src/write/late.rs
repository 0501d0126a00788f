//! Missing slots of a committed write, completed by the gateway that wrote it.
//!
//! A slot that was left behind may still finish from its buffers: its drive was asked to flush and was only
//! slow. Otherwise the shard is rebuilt from the others (`rebuild`). Metadata is then updated, which removes
//! the commit's repair row. If the gateway dies or no drive accepts the shard, the repair row remains.

use super::{
    fan_out::LateSlot,
    rebuild::{Rebuild, Source, rebuild},
    slot_stream::SlotEnd,
    target::Target,
};
use crate::{
    store::Core,
    upkeep::{
        fills::{Filled, Place, delete_unwanted, fill},
        repair::may_stand,
    },
};
use ashlar_catalog::command::WrittenSlot;
use ashlar_runtime::ClockExt;
use ashlar_types::{Blob, DriveId, MissingSlot, ShardId};
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

/// Tries to rebuild a slot, after pauses that double: the last one begins four minutes after the first.
const TRIES_MAX: u32 = 9;
const PAUSE_FIRST: Duration = Duration::from_secs(1);

/// Works in the background. Bounded by the deadlines of its steps and the number of tries.
pub(crate) fn complete(core: &Arc<Core>, target: &Target, blob: &Blob, late: Vec<LateSlot>) {
    let missing: Vec<MissingSlot> = blob.missing().collect();
    if missing.is_empty() {
        return;
    }
    let Ok(place) = Arc::clone(&core.incomplete).try_acquire_owned() else {
        tracing::warn!(
            blob = %blob.id,
            slots = missing.len(),
            "too many incomplete writes; leaving the missing shards to background repair"
        );
        return;
    };
    let (core, target, blob) = (Arc::clone(core), target.clone(), blob.clone());
    let tasks = core.env.tasks.clone();
    let task = async move {
        let _place = place;
        let settled = join_all(late.into_iter().map(|slot| finish(&core, &target, &missing, slot))).await;
        for slot in missing {
            if !settled.contains(&Some(shard(slot))) {
                again_and_again(&core, &target, &blob, slot).await;
            }
        }
    };
    tasks.spawn("complete-write", task).detach();
}

fn shard(slot: MissingSlot) -> ShardId {
    ShardId { chunk: slot.chunk, slot: slot.slot }
}

/// Waits for a slot that is still being written. Returns its shard if it needs no further work.
async fn finish(
    core: &Arc<Core>,
    target: &Target,
    missing: &[MissingSlot],
    mut late: LateSlot,
) -> Option<ShardId> {
    let slot = missing.iter().find(|slot| shard(**slot) == late.shard)?;
    match core.env.clock.timeout(core.settings.late_deadline, late.stream.end()).await {
        Ok(SlotEnd::Committed) => {}
        Ok(SlotEnd::Failed(_) | SlotEnd::Cancelled) | Err(_) => return None,
    }
    let drive = late.stream.drive;
    drop(late);
    match report(core, target, *slot, drive).await {
        Filled::Yes => core.metrics.filled_slots.increment(1),
        Filled::Unwanted => {}
        Filled::Unknown => return None,
    }
    Some(shard(*slot))
}

async fn again_and_again(core: &Arc<Core>, target: &Target, blob: &Blob, slot: MissingSlot) {
    let mut pause = PAUSE_FIRST;
    for _ in 0..TRIES_MAX {
        let rebuilt = {
            let _turn = core.rebuilds.acquire().await;
            rebuild(core, target, blob, (slot, Source::Others), None).await
        };
        match rebuilt {
            Rebuild::Written(drive) => {
                if report(core, target, slot, drive).await == Filled::Yes {
                    core.metrics.rebuilt_slots.increment(1);
                }
                return;
            }
            Rebuild::NotHere | Rebuild::Unwanted => return,
            Rebuild::Later => core.env.clock.sleep(pause).await,
        }
        pause *= 2;
    }
    tracing::warn!(
        chunk = %slot.chunk,
        slot = %slot.slot,
        "cannot complete a missing shard; leaving it to background repair"
    );
}

/// Has metadata name the drive in the slot. A shard that nothing needs is deleted.
async fn report(core: &Core, target: &Target, slot: MissingSlot, drive: DriveId) -> Filled {
    if !may_stand(&core.map(), slot, drive) {
        return Filled::Unknown;
    }
    let written =
        WrittenSlot { fill: target.fill(slot, drive), written: target.request.write_epoch, stays: false };
    let filled =
        fill(core, target.group, std::slice::from_ref(&written), Place::of(&core.map(), slot, drive)).await;
    let filled = filled.into_iter().next().unwrap_or(Filled::Unknown);
    if filled == Filled::Unwanted {
        delete_unwanted(core, std::iter::once(&written)).await;
    }
    filled
}
