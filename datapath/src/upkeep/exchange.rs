//! Shards that were handed off into each other's failure domains return together. One alone would put too many shards
//! of its chunk into a domain, for as long as the other's drive is down.

use ashlar_catalog::query::ChunkAnswer;
use ashlar_placement::{ClusterMap, displaced_slots, margin, stray_slots};
use ashlar_types::{DriveId, SlotIndex};
use std::collections::BTreeMap;

/// The slots that the repair of `slot` moves, and records in one command. None if it has to wait, or if the repair of
/// another slot moves it.
pub(super) fn moving_with(
    map: &ClusterMap,
    found: &ChunkAnswer,
    slot: SlotIndex,
    answers: impl Fn(DriveId) -> bool,
    takes_shards: impl Fn(DriveId) -> bool,
) -> Vec<SlotIndex> {
    let mut homes = returning(map, found, &answers);
    let Some(profile) = map.profiles.get(&found.profile).filter(|_| homes.contains_key(&slot)) else {
        return vec![slot];
    };
    let margin_after = |homes: &BTreeMap<SlotIndex, DriveId>, moves: &dyn Fn(DriveId) -> bool| {
        let drives = found.chunk.slots.iter().zip(0..).filter_map(|(drive, slot)| {
            let home = homes.get(&SlotIndex(slot)).copied().filter(|home| moves(*home));
            home.or(drive.filter(|drive| answers(*drive)))
        });
        margin(map, profile, &Vec::from_iter(drives))
    };
    let (now, at_home) = (margin_after(&homes, &|_| false), margin_after(&homes, &|_| true));
    let displaced = BTreeMap::from_iter(displaced_slots(map, &found.chunk));
    // Shards that are safer outside a crowded placement group wait until the rebalance has spread it. A group that stays
    // crowded for lack of space gets them back, unless it has no margin.
    let is_rebalancing =
        || map.pgs.values().flat_map(|pg| &pg.slots).any(|slot| slot.next.is_some_and(&takes_shards));
    if at_home < now && (at_home == 0 || is_rebalancing()) {
        let mut required = homes.clone();
        required.retain(|slot, _| displaced.contains_key(slot));
        if margin_after(&required, &|_| true) > at_home {
            homes = required;
        }
        if !homes.contains_key(&slot) {
            return Vec::new();
        }
    }
    let floor = now.min(margin_after(&homes, &|_| true));
    // Other nodes repair other slots meanwhile. At worst, all arrive in a domain before any leaves it.
    let (all, domain) = (homes.clone(), |drive| map.domain_of(drive, profile.domain));
    homes.retain(|_, home| margin_after(&all, &|other| domain(other) == domain(*home)) < floor);
    // A shard that has to leave its drive goes elsewhere if its own drive is full.
    homes.retain(|slot, home| takes_shards(*home) || !displaced.contains_key(slot));
    if !homes.contains_key(&slot) {
        return vec![slot];
    }
    homes.retain(|_, home| takes_shards(*home));
    let moves_all = homes.keys().next() == Some(&slot) && margin_after(&homes, &|_| true) >= floor;
    homes.into_keys().filter(|_| moves_all).collect()
}

/// Queued, readable shards outside their placement group, each with its own, unoccupied drive.
fn returning(
    map: &ClusterMap,
    found: &ChunkAnswer,
    answers: impl Fn(DriveId) -> bool,
) -> BTreeMap<SlotIndex, DriveId> {
    let chunk = &found.chunk;
    let with_home = |slot: SlotIndex| {
        let own = map.pgs.get(&chunk.pg)?.slots.get(usize::from(slot.0))?;
        let home = own.next.or(own.current).filter(|home| !chunk.slots.contains(&Some(*home)))?;
        let drive = (*chunk.slots.get(usize::from(slot.0))?)?;
        let is_queued = found.repairs.iter().any(|(queued, _)| *queued == slot);
        (is_queued && answers(drive)).then_some((slot, home))
    };
    stray_slots(map, chunk).filter_map(with_home).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Drive, DriveState, Labels, Node, NodeState, PlacementGroup, Slot};
    use ashlar_types::{
        Chunk, ClusterId, DriveUuid, FailureDomain, Interval, NodeId, PgId, Profile, ProfileId,
    };

    /// The slots that each repair moves. The profile is 2+1 on drives 10, 20 and 30; tens are nodes, and 29 is draining.
    fn moves(drives: [u32; 3], down: u32) -> [Vec<u8>; 3] {
        moves_in(2, [10, 20, 30].map(|id| (id, None)), drives, down)
    }

    /// The same with `k` data slots of three, and the current and the next drive of each.
    fn moves_in(k: u8, pg: [(u32, Option<u32>); 3], drives: [u32; 3], down: u32) -> [Vec<u8>; 3] {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let (mut map, profile, interval) =
            (ClusterMap::forming(ClusterId(1), node.clone()), ProfileId(1), Interval(1));
        map.profiles.insert(profile, Profile::new(k, 3 - k, FailureDomain::Node).unwrap());
        for id in 10..50_u32 {
            let (uuid, state) =
                (DriveUuid(id.into()), if id == 29 { DriveState::Draining } else { DriveState::In });
            map.nodes.insert(NodeId(id / 10), node.clone());
            map.drives.insert(DriveId(id), Drive { uuid, node: NodeId(id / 10), capacity_bytes: 1, state });
        }
        let slots = pg.map(|(id, next)| Slot { current: Some(DriveId(id)), next: next.map(DriveId) }).into();
        map.pgs.insert(PgId(1), PlacementGroup { profile, interval, slots });
        let chunk = Chunk { pg: PgId(1), interval, slots: drives.map(|id| Some(DriveId(id))).into() };
        let repairs = stray_slots(&map, &chunk).map(|slot| (slot, interval)).collect();
        let (found, is_up) =
            (ChunkAnswer { profile, blob_len: 1, chunk, repairs }, |drive: DriveId| drive.0 != down);
        [0, 1, 2].map(|slot| {
            moving_with(&map, &found, SlotIndex(slot), is_up, is_up).iter().map(|slot| slot.0).collect()
        })
    }

    #[test]
    fn no_shard_returns_to_a_node_before_the_other_leaves_it() {
        assert_eq!(moves([21, 11, 31], 0), [vec![0, 1], vec![], vec![2]]);
        assert_eq!(moves([29, 11, 31], 0), [vec![0, 1], vec![], vec![2]]);
        assert_eq!(moves([29, 11, 31], 20), [vec![], vec![], vec![2]]);
        assert_eq!(moves([21, 31, 11], 0), [vec![0, 1, 2], vec![], vec![]]);
        assert_eq!(moves([21, 11, 31], 20), [vec![], vec![], vec![2]]);
        assert_eq!(moves([21, 41, 31], 0), [vec![0], vec![], vec![2]]);
    }

    #[test]
    fn a_shard_returns_to_a_crowded_placement_group_only_when_the_rebalance_has_ended() {
        let returns =
            |k, last, drive| moves_in(k, [(10, None), (11, None), last], [10, 21, drive], 0)[1] == [1];
        assert!(!returns(1, (31, Some(30)), 30));
        assert!(returns(1, (30, None), 30));
        let displaced = moves_in(2, [(10, None), (11, None), (31, Some(30))], [10, 21, 31], 0);
        assert_eq!(displaced[1..], [vec![], vec![2]], "the rebalance waits for the last shard");
        assert!(!returns(2, (30, None), 30), "it would have no margin");
    }

    #[test]
    fn an_unreadable_or_crowded_shard_does_not_wait() {
        assert_eq!(moves([21, 11, 31], 11), [[0], [1], [2]]);
        assert_eq!(moves([21, 11, 12], 20), [[0], [1], [2]]);
    }
}
