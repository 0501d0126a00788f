//! The order in which the misplaced shards of a chunk move, so that none goes to a drive that holds another.

use super::{crowding::strays, fills::placed};
use ashlar_catalog::query::ChunkAnswer;
use ashlar_placement::{ClusterMap, crowded_slots, displaced_slots};
use ashlar_types::{Chunk, DriveId, Interval, MissingSlot, SlotIndex};

/// The action for a good shard that has a repair row because it was crowded or had to leave its drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RepairAction {
    /// Move it to the drive that its placement group assigns.
    Go,
    /// It is placed as well as the others; remove the row.
    Stay(DriveId),
    Wait,
    /// Another slot of the chunk occupies its drive and must move first.
    After(SlotIndex, DriveId),
}

/// `slot` has the interval of the current map; the row may be from an `earlier` one.
pub(super) fn course(
    map: &ClusterMap,
    found: &ChunkAnswer,
    slot: MissingSlot,
    earlier: Interval,
) -> RepairAction {
    let chunk = &found.chunk;
    let stands = chunk.slots.get(usize::from(slot.slot.0)).copied().flatten();
    let Some(own) = placed(map, slot) else { return RepairAction::Wait };
    if stands == Some(own) && slot.interval > earlier {
        // A move was cancelled, or the drive is no longer being drained.
        return RepairAction::Stay(own);
    }
    let is_queued = |slot: SlotIndex| found.repairs.iter().any(|(queued, _)| *queued == slot);
    let occupants = (0..).map(SlotIndex).zip(&chunk.slots).filter(|(_, drive)| **drive == Some(own));
    // Of two occupants, the queued one may be waiting for this very slot.
    let other =
        occupants.map(|(other, _)| other).min_by_key(|other| (*other != slot.slot, is_queued(*other)));
    let Some(other) = other else { return RepairAction::Go };
    let profile = map.profiles.get(&found.profile);
    let is_crowded = profile.is_none_or(|profile| crowded_slots(map, profile, chunk).contains(&slot.slot));
    let has_to_leave = displaced_slots(map, chunk).iter().any(|(displaced, _)| *displaced == slot.slot);
    // A stray or one of two shards on a drive may be waiting for this drive. Slots that have only swapped drives
    // cannot move, and need not.
    let is_in_the_way = other != slot.slot && (strays(map, chunk).next().is_some() || shares_a_drive(chunk));
    match stands.filter(|_| !is_crowded && !has_to_leave && !is_in_the_way) {
        Some(stands) => RepairAction::Stay(stands),
        None if is_queued(other) => RepairAction::Wait,
        None => RepairAction::After(other, own),
    }
}

/// A restore can find two shards of a chunk on one drive, where different histories put them.
fn shares_a_drive(chunk: &Chunk) -> bool {
    chunk.slots.iter().enumerate().any(|(at, drive)| drive.is_some() && chunk.slots[..at].contains(drive))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upkeep::crowding::misplaced;
    use ashlar_placement::{Drive, DriveState, Labels, Node, NodeState, PlacementGroup, Slot};
    use ashlar_types::{
        BlobId, ChunkId, ClusterId, DriveUuid, FailureDomain, Feature, NodeId, PgId, Profile, ProfileId,
    };
    use std::collections::BTreeSet;

    const SLOTS: u32 = 5;
    /// The last one is outside the placement group.
    const DRIVES: u32 = SLOTS + 1;
    const PROFILE: ProfileId = ProfileId(1);

    fn map() -> ClusterMap {
        let (rpc, s3) = (String::new(), String::new());
        let node = Node { rpc, s3, labels: Labels::default(), state: NodeState::Member };
        let mut map = ClusterMap::forming(ClusterId(1), node);
        map.feature_level = Feature::ChunkLayouts.level();
        map.profiles.insert(PROFILE, Profile::new(3, 2, FailureDomain::Drive).unwrap());
        for id in 0..DRIVES {
            let (uuid, state) = (DriveUuid(id.into()), DriveState::In);
            map.drives.insert(DriveId(id), Drive { uuid, node: NodeId(1), capacity_bytes: 1, state });
        }
        let slots = (0..SLOTS).map(|id| Slot { current: Some(DriveId(id)), next: None }).collect();
        map.pgs.insert(PgId(1), PlacementGroup { profile: PROFILE, interval: Interval(1), slots });
        map
    }

    /// Queues what reconcile would, and follows each row once.
    fn pass(map: &ClusterMap, found: &mut ChunkAnswer) {
        let mut rows = misplaced(map, &map.profiles[&PROFILE], &found.chunk);
        rows.extend(found.repairs.iter().map(|(slot, _)| *slot));
        let listed = |rows: &BTreeSet<SlotIndex>| rows.iter().map(|slot| (*slot, Interval(1))).collect();
        found.repairs = listed(&rows);
        for slot in rows.clone() {
            let chunk = ChunkId { blob: BlobId(1), index: 0 };
            let row = MissingSlot { chunk, slot, pg: PgId(1), interval: Interval(1) };
            match course(map, found, row, Interval(1)) {
                RepairAction::Go => {
                    assert!(!found.chunk.slots.contains(&placed(map, row)), "{found:?}");
                    found.chunk.slots[usize::from(slot.0)] = placed(map, row);
                    rows.remove(&slot)
                }
                RepairAction::Stay(_) => rows.remove(&slot),
                RepairAction::After(other, _) => rows.insert(other),
                RepairAction::Wait => continue,
            };
            found.repairs = listed(&rows);
        }
    }

    #[test]
    fn from_every_layout_the_shards_reach_distinct_drives_of_their_placement_group() {
        let map = map();
        for layout in 0..DRIVES.pow(SLOTS) {
            let slots = (0..SLOTS).map(|slot| Some(DriveId(layout / DRIVES.pow(slot) % DRIVES))).collect();
            let chunk = Chunk { pg: PgId(1), interval: Interval(1), slots };
            let mut found = ChunkAnswer { profile: PROFILE, blob_len: 1, chunk, repairs: Vec::new() };
            for _ in 0..SLOTS * SLOTS {
                pass(&map, &mut found);
            }
            let drives: BTreeSet<_> = found.chunk.slots.iter().flatten().map(|drive| drive.0).collect();
            assert!(drives.into_iter().eq(0..SLOTS) && found.repairs.is_empty(), "{layout}: {found:?}");
        }
    }
}
