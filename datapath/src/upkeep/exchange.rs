//! The margin rule for moves: a readable shard moves only if its chunk keeps its margin, or the one that the plan gives its
//! placement group. If it cannot move alone, it moves in one commit with the shards that make room for it, or waits.

use ashlar_catalog::query::ChunkAnswer;
use ashlar_placement::{ClusterMap, handoff, margin};
use ashlar_types::{DriveId, SlotIndex};
use std::cell::LazyCell;

/// A slot, and the drive that its shard goes to.
type Step = (SlotIndex, DriveId);

/// The slots that the repair of `slot` moves, in order; empty if the repair of another slot moves it. `None`: it has to wait.
/// `goal` is the margin that is enough; by default, the one after all queued moves.
pub(super) fn moving_with(
    map: &ClusterMap,
    (found, slot): (&ChunkAnswer, SlotIndex),
    goal: impl Fn() -> Option<i32>,
    answers: impl Fn(DriveId) -> bool,
    takes_shards: impl Fn(DriveId) -> bool,
) -> Option<Vec<SlotIndex>> {
    let (chunk, alone) = (&found.chunk, Some(vec![slot]));
    let readable = |slot: SlotIndex| drive_of(found, slot).filter(|drive| answers(*drive));
    let (Some(profile), Some(from)) = (map.profiles.get(&found.profile), readable(slot)) else {
        return alone;
    };
    let margin_after = |steps: &[Step]| {
        let drives = (0..=u8::MAX).map(SlotIndex).take(chunk.slots.len()).filter_map(|slot| {
            steps.iter().find(|(moved, _)| *moved == slot).map_or_else(|| readable(slot), |(_, to)| Some(*to))
        });
        margin(map, profile, &Vec::from_iter(drives))
    };
    let (now, goal) = (
        margin_after(&[]),
        LazyCell::new(|| goal().unwrap_or_else(|| margin_after(&chains(map, found).concat()))),
    );
    let is_enough = |margin| margin >= now || margin >= *goal;
    let mut chains = chains(map, found);
    chains.retain(|chain| readable(chain[0].0).is_some() && takes_shards(chain[0].1));
    let Some(own) = chains.iter().find(|chain| chain[0].0 == slot) else {
        // It has to leave, and a full drive is in the way. Another may cost some of the margin, but not all.
        let others = chunk.slots.iter().flatten().copied().filter(|drive| *drive != from).collect();
        let to = handoff(map, chunk.pg, &others, |drive| drive != from && takes_shards(drive), 0);
        return alone.filter(|_| {
            to.map(|to| margin_after(&[(slot, to)])).is_none_or(|after| after > 0 || is_enough(after))
        });
    };
    // Other nodes repair other slots meanwhile. At worst, all arrive in a domain before any leaves it.
    let is_risky = |chain: &&Vec<Step>| {
        let domain = |drive| map.domain_of(drive, profile.domain);
        let arriving =
            chains.iter().map(|other| other[0]).filter(|(_, to)| domain(*to) == domain(chain[0].1));
        !is_enough(margin_after(&Vec::from_iter(arriving)))
    };
    if !is_risky(&own) {
        return alone;
    }
    let risky = chains.iter().filter(is_risky);
    let steps =
        Vec::from_iter(risky.flat_map(|chain| chain.iter().take_while(|(_, to)| takes_shards(*to))).copied());
    let blocks_rebuild = steps.iter().any(|(slot, _)| readable(*slot).is_none());
    let is_first = steps.first() == own.first();
    (blocks_rebuild || is_enough(margin_after(&steps)))
        .then(|| steps.iter().map(|(slot, _)| *slot).filter(|_| is_first).collect())
}

fn drive_of(found: &ChunkAnswer, slot: SlotIndex) -> Option<DriveId> {
    *found.chunk.slots.get(usize::from(slot.0))?
}

/// The queued moves of a chunk. The first of a chain goes to a free drive, each other to the drive that the one before leaves.
fn chains(map: &ClusterMap, found: &ChunkAnswer) -> Vec<Vec<Step>> {
    let steps = Vec::from_iter(found.repairs.iter().filter_map(|(slot, _)| {
        let own = map.pgs.get(&found.chunk.pg)?.slots.get(usize::from(slot.0))?;
        drive_of(found, *slot).and(Some((*slot, own.next.or(own.current)?)))
    }));
    let shards_on = |drive| found.chunk.slots.iter().filter(|held| **held == Some(drive)).count();
    let next = |(slot, _): &Step| {
        steps.iter().copied().find(|(_, to)| Some(*to) == drive_of(found, *slot) && shards_on(*to) == 1)
    };
    let firsts = steps.iter().filter(|(_, to)| shards_on(*to) == 0);
    firsts.map(|first| std::iter::successors(Some(*first), next).collect()).collect()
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
        moves_in((2, 1), [10, 20, 30], drives, down)
    }

    /// The same with `k` data slots, a planned margin, and any placement group.
    fn moves_in<const N: usize>(
        (k, goal): (u8, i32),
        pg: [u32; N],
        drives: [u32; N],
        down: u32,
    ) -> [Vec<u8>; N] {
        let index = |slot| SlotIndex(u8::try_from(slot).unwrap());
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let (mut map, profile, interval) =
            (ClusterMap::forming(ClusterId(1), node.clone()), ProfileId(1), Interval(1));
        map.profiles.insert(profile, Profile::new(k, index(N).0 - k, FailureDomain::Node).unwrap());
        for id in 10..50_u32 {
            let (uuid, state) =
                (DriveUuid(id.into()), if id == 29 { DriveState::Draining } else { DriveState::In });
            map.nodes.insert(NodeId(id / 10), node.clone());
            map.drives.insert(DriveId(id), Drive { uuid, node: NodeId(id / 10), capacity_bytes: 1, state });
        }
        let slots = pg.map(|id| Slot { current: Some(DriveId(id)), next: None }).into();
        map.pgs.insert(PgId(1), PlacementGroup { profile, interval, slots });
        let chunk = Chunk { pg: PgId(1), interval, slots: drives.map(|id| Some(DriveId(id))).into() };
        let repairs =
            (0..N).filter(|slot| pg[*slot] != drives[*slot]).map(|slot| (index(slot), interval)).collect();
        let (found, is_up) =
            (ChunkAnswer { profile, blob_len: 1, chunk, repairs }, |drive: DriveId| drive.0 != down);
        std::array::from_fn(|slot| {
            let moving = moving_with(&map, (&found, index(slot)), || Some(goal), is_up, is_up);
            let is_called = pg[slot] != down && !drives.contains(&pg[slot]);
            moving.iter().flatten().filter(|_| is_called).map(|slot| slot.0).collect()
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
    fn a_shard_returns_to_a_crowded_placement_group_only_if_the_plan_leaves_it_so() {
        let moves = |goal| moves_in((1, goal), [10, 11, 30], [10, 21, 31], 0);
        assert_eq!(moves(2), [vec![], vec![], vec![2]]);
        assert_eq!(moves(1), [vec![], vec![1], vec![2]]);
    }

    #[test]
    fn a_shard_moves_together_with_the_one_that_waits_for_its_drive() {
        assert_eq!(moves([20, 11, 30], 0), [vec![0, 1], vec![], vec![]]);
        assert_eq!(moves([11, 10, 20], 0)[2], [2]);
        assert_eq!(moves_in((2, 1), [11, 20, 10, 30], [20, 21, 10, 30], 21)[0], [0, 1], "which is rebuilt");
    }

    #[test]
    fn a_move_waits_for_a_drive_on_which_its_margin_depends() {
        let moves = |down| moves_in((2, 1), [10, 20, 30, 11], [10, 20, 30, 31], down)[3].len();
        assert_eq!([0, 10, 30].map(moves), [1, 1, 0]);
    }

    #[test]
    fn an_unreadable_or_crowded_shard_does_not_wait() {
        assert_eq!(moves([21, 11, 31], 11), [[0], [1], [2]]);
        assert_eq!(moves([21, 11, 12], 20), [vec![0], vec![], vec![2]]);
    }
}
