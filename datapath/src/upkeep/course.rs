//! The order in which the misplaced shards of a chunk move, so that none goes to a drive that holds another.

use super::{crowding::strays, fills::placed};
use ashlar_catalog::query::ChunkAnswer;
use ashlar_placement::{ClusterMap, crowded_slots, displaced_slots};
use ashlar_types::{DriveId, Interval, MissingSlot, SlotIndex};

/// The action for a good shard that has a repair row because it was crowded or had to leave its drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// Move it to the drive that its placement group assigns.
    Go,
    /// It is placed as well as the others; remove the row.
    Stay(DriveId),
    Wait,
    /// Another slot of the chunk occupies its drive and must move first.
    After(SlotIndex, DriveId),
}

/// `slot` has the interval of the current map; the row may be from an `earlier` one.
pub(super) fn course(map: &ClusterMap, found: &ChunkAnswer, slot: MissingSlot, earlier: Interval) -> Course {
    let chunk = &found.chunk;
    let stands = chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    let Some(own) = placed(map, slot) else { return Course::Wait };
    if stands == Some(own) && slot.interval > earlier {
        // A move was cancelled, or the drive is no longer being drained.
        return Course::Stay(own);
    }
    let other = (0..).map(SlotIndex).zip(&chunk.slots).find(|(_, drive)| **drive == Some(own));
    let Some((other, _)) = other else { return Course::Go };
    let profile = map.profiles.get(&found.profile);
    let is_crowded = profile.is_none_or(|profile| crowded_slots(map, profile, chunk).contains(&slot.slot));
    let has_to_leave = displaced_slots(map, chunk).iter().any(|(displaced, _)| *displaced == slot.slot);
    // A stray may be waiting for this drive. Slots that have only swapped drives cannot move, and need not.
    let is_in_the_way = other != slot.slot && strays(map, chunk).next().is_some();
    match stands.filter(|_| !is_crowded && !has_to_leave && !is_in_the_way) {
        Some(stands) => Course::Stay(stands),
        None if found.repairs.iter().any(|(queued, _)| *queued == other) => Course::Wait,
        None => Course::After(other, own),
    }
}
