//! Slot moves between drives: which moves a map starts, cancels and finishes, and which shards must follow.
//!
//! No I/O, like the plan. The cluster's leader executes the steps: a moving slot takes new shards at `next`,
//! older shards follow, and once no chunk references the old drive, `next` becomes `current`. Each step
//! raises the interval of its placement group, so that a writer with a stale map is detected.

use crate::{
    crowding::{change, margin, reverse_crowding_moves},
    domains::drives_of_silent_domains,
    map::{ClusterMap, Domain, DriveState, NodeState, PlacementGroup, Slot},
    plan::{Move, plan_within},
    planted::{Plant, planted},
    space::Space,
};
use ashlar_types::{Chunk, DriveId, FailureDomain, Interval, PgId, SlotIndex};
use std::collections::{BTreeMap, BTreeSet};

/// Slots that may be under way at a time, those of lost drives not counted: a move that was begun is hard to take back.
/// A cluster with more drives may move one slot for each, so that all its nodes have work.
const MOVING_MAX: usize = 64;

impl ClusterMap {
    /// Whether what the drive has is to go elsewhere. A drive that the map does not know is gone.
    pub fn is_leaving(&self, drive: DriveId) -> bool {
        !self.drives.get(&drive).is_some_and(|known| {
            let node = self.nodes.get(&known.node).map(|node| node.state);
            known.state == DriveState::In && node == Some(NodeState::Member)
        })
    }

    /// Whether the drive was removed, or has been down for so long that its shards are rebuilt.
    pub fn is_lost(&self, drive: DriveId) -> bool {
        !self.drives.get(&drive).is_some_and(|known| {
            let node = self.nodes.get(&known.node).map(|node| node.state);
            !matches!(known.state, DriveState::Out | DriveState::Lost)
                && node.is_some_and(|state| state != NodeState::Out)
        })
    }
}

/// The slots of a chunk whose shards have to leave their drives, as far as there is a place for them.
pub fn displaced_slots(map: &ClusterMap, chunk: &Chunk) -> Vec<(SlotIndex, DriveId)> {
    let Some(pg) = map.pgs.get(&chunk.pg) else { return Vec::new() };
    let slots = chunk.slots.iter().zip(&pg.slots).zip(0_u8..);
    slots
        .filter_map(|((written, slot), index)| {
            let drive = (*written)?;
            let target = slot.next.or(slot.current).filter(|target| !map.is_leaving(*target))?;
            let has_left = slot.next.is_some() && slot.current == Some(drive);
            (target != drive && (has_left || map.is_leaving(drive))).then_some((SlotIndex(index), drive))
        })
        .collect()
}

/// The slots of a chunk whose shards stand on drives that are to be left, and not in their own place there.
///
/// Fences tell of the places of a placement group only. A long write may have given such a shard to the drive before anybody thought
/// of leaving it.
pub fn stranded_slots<'a>(map: &'a ClusterMap, chunk: &'a Chunk) -> impl Iterator<Item = SlotIndex> + 'a {
    let placed = map.pgs.get(&chunk.pg).map_or(&[][..], |pg| &pg.slots);
    chunk.slots.iter().zip(0_u8..).filter_map(|(drive, index)| {
        let own = placed.get(usize::from(index)).and_then(|slot| slot.next.or(slot.current));
        let is_stranded = drive.is_some_and(|drive| own != Some(drive) && map.is_leaving(drive));
        is_stranded.then_some(SlotIndex(index))
    })
}

/// Which moves may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moves {
    All,
    /// Only those off drives that are lost.
    Rebuilds,
}

/// The map with all moves begun that may begin now; `false`: it stays as it was.
pub fn begin_moves(map: &mut ClusterMap) -> bool {
    begin_moves_within(map, &Space::default(), Moves::All)
}

/// The same, given how full the drives are.
pub fn begin_moves_within(map: &mut ClusterMap, space: &Space, moves: Moves) -> bool {
    let mut changed = give_up(map, space);
    let targets = map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.next);
    let mut moving = targets.filter(|next| !space.full.contains(next)).count();
    let planned = plan_within(map, space).moves;
    let mut by_pg: BTreeMap<PgId, Vec<Move>> = BTreeMap::new();
    planned.iter().for_each(|step| by_pg.entry(step.pg).or_default().push(*step));
    for step @ Move { pg: id, slot, from, to } in planned {
        let Some(to) = to else { continue };
        let is_lost = from.is_none_or(|from| map.is_lost(from));
        let Some(pg) = map.pgs.get(&id) else { continue };
        // What is there moves one by one, and not while something of the group is missing.
        let is_busy =
            pg.slots.iter().any(|slot| slot.next.is_some() || slot.current.is_none_or(|at| map.is_lost(at)));
        // A move waits for another one of its group, if the margin would dip between the two.
        let after = |steps: &[Move]| margin_after(map, pg, steps);
        let is_early = || after(&[step]) < after(&[]).min(after(&by_pg[&id]));
        if !is_lost
            && (is_busy
                || moving >= MOVING_MAX.max(map.drives.len())
                || moves == Moves::Rebuilds
                || is_early())
        {
            continue;
        }
        change(map, id, |pg| {
            let Some(slot) = pg.slots.get_mut(usize::from(slot.0)) else { return };
            // Nothing has to leave a drive that there is not.
            *slot = if from.is_none() {
                Slot { current: Some(to), next: None }
            } else {
                Slot { current: from, next: Some(to) }
            };
        });
        moving += 1;
        changed = true;
    }
    changed
}

/// The margin of a placement group when its moves in progress, and these, have ended.
fn margin_after(map: &ClusterMap, pg: &PlacementGroup, steps: &[Move]) -> Option<i32> {
    let drives = pg.slots.iter().zip(0..).filter_map(|(slot, index)| {
        steps.iter().find(|step| step.slot.0 == index).map_or(slot.next.or(slot.current), |step| step.to)
    });
    Some(margin(map, map.profiles.get(&pg.profile)?, &Vec::from_iter(drives)))
}

/// Gives up moves to drives that are leaving or full. Where the old drive can keep the slot, the move is reversed: the
/// map then still shows that shards may be on either drive, until a scan has found none. Otherwise the plan finds
/// another drive. Repair takes shards that cannot wait for a full drive elsewhere.
fn give_up(map: &mut ClusterMap, space: &Space) -> bool {
    let takes = |drive: DriveId| !map.is_leaving(drive) && !space.full.contains(&drive);
    let instead = |slot: &Slot| match slot.next {
        Some(next) if !takes(next) && slot.current.is_some_and(takes) => {
            Slot { current: slot.next, next: slot.current }
        }
        Some(next) if map.is_leaving(next) => Slot { current: slot.current, next: None },
        Some(_) | None => *slot,
    };
    let vain = map.pgs.iter().filter(|(_, pg)| pg.slots.iter().any(|slot| instead(slot) != *slot));
    let vain = vain.filter(|(id, pg)| !waits_for_space(map, (**id, pg), takes));
    let vain: Vec<(PgId, Vec<Slot>)> =
        vain.map(|(id, pg)| (*id, pg.slots.iter().map(instead).collect())).collect();
    let is_changed = !vain.is_empty();
    for (id, slots) in vain {
        change(map, id, |pg| pg.slots = slots);
    }
    is_changed
}

/// Whether a move to a full drive is kept: no drive with space gives its placement group a margin, and no drain waits for it.
fn waits_for_space(
    map: &ClusterMap,
    (id, pg): (PgId, &PlacementGroup),
    takes: impl Fn(DriveId) -> bool,
) -> bool {
    let has_margin = |steps: &[Move]| margin_after(map, pg, steps) > Some(0);
    let has_no_alternative = |(slot, index): (&Slot, u8)| {
        let step = |to| Move { pg: id, slot: SlotIndex(index), from: slot.current, to: Some(to) };
        slot.next.is_some_and(|next| !takes(next))
            && !map.drives_of(pg.profile).any(|to| takes(to) && has_margin(&[step(to)]))
    };
    pg.slots.iter().flat_map(|slot| [slot.current, slot.next]).flatten().all(|drive| !map.is_leaving(drive))
        && has_margin(&[])
        && pg.slots.iter().zip(0..).any(has_no_alternative)
}

/// Ends the moves of a placement group, if it is still as it was when nothing of it was found on the old drives.
pub fn end_moves(map: &mut ClusterMap, pg: PgId, seen: Interval) {
    if map.pgs.get(&pg).is_some_and(|pg| pg.interval == seen) {
        change(map, pg, |pg| {
            for slot in &mut pg.slots {
                if slot.next.is_some() {
                    *slot = Slot { current: slot.next, next: None };
                }
            }
        });
    }
}

/// Marks drives that have long been silent as lost, and takes back those that answer. At most m nodes are lost at a time
/// (drives, in a cluster of one node), by the smallest m in use: more suggest a common cause. A silent rack or zone is never lost, because its
/// rebuild would fill the others. Returns the drives that are too many.
pub fn count_lost(
    map: &mut ClusterMap,
    away: &BTreeSet<DriveId>,
    answers: impl Fn(DriveId) -> bool,
) -> Vec<DriveId> {
    let standard = map.default_profile.and_then(|id| map.profiles.get(&id)).copied();
    let Some(profile) = standard else { return Vec::new() };
    let is =
        |map: &ClusterMap, drive: &DriveId, state| map.drives.get(drive).is_some_and(|d| d.state == state);
    let drives: Vec<DriveId> = map.drives.keys().copied().collect();
    let set = |map: &mut ClusterMap, drive: DriveId, state| {
        if let Some(drive) = map.drives.get_mut(&drive) {
            drive.state = state;
        }
    };
    let back = BTreeSet::from_iter(
        drives.iter().copied().filter(|id| is(map, id, DriveState::Lost) && answers(*id)),
    );
    if !back.is_empty() {
        back.iter().for_each(|drive| set(map, *drive, DriveState::In));
        reverse_crowding_moves(map, |drive| back.contains(&drive));
    }
    // Those whose data is on other drives again do not count any more.
    let lost = drives.iter().filter(|drive| is(map, drive, DriveState::Lost) && is_placed_on(map, **drive));
    let (level, parity) = (profile.domain.min(FailureDomain::Node), map.smallest_parity().unwrap_or(0));
    let mut domains: BTreeSet<Domain> = lost.filter_map(|drive| map.domain_of(*drive, level)).collect();
    let (silent, mut too_many) = (unrebuilt_drives(map, answers), Vec::new());
    let away = away.difference(&silent).filter(|drive| is(map, drive, DriveState::In));
    for drive in away.copied().collect::<Vec<_>>() {
        let Some(domain) = map.domain_of(drive, level) else { continue };
        if domains.contains(&domain) || domains.len() < usize::from(parity) {
            domains.insert(domain);
            set(map, drive, DriveState::Lost);
        } else {
            too_many.push(drive);
        }
    }
    too_many
}

/// The drives for which the timer of [`count_lost`] does not run.
pub fn unrebuilt_drives(map: &ClusterMap, answers: impl Fn(DriveId) -> bool) -> BTreeSet<DriveId> {
    if planted(Plant::SilentRackRebuilt) { BTreeSet::new() } else { drives_of_silent_domains(map, answers) }
}

/// Whether a placement group still counts on the drive.
pub fn is_placed_on(map: &ClusterMap, drive: DriveId) -> bool {
    let mut slots = map.pgs.values().flat_map(|pg| &pg.slots);
    slots.any(|slot| slot.current == Some(drive) || slot.next == Some(drive))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        PgSizes,
        load::mix,
        plan_moves, set_failure_domain,
        testing::{PROFILE, TIB, add_drive, cluster, node, with_pgs},
    };
    use ashlar_types::{FailureDomain, NodeId, Profile};

    fn map() -> ClusterMap {
        let map = with_pgs(cluster(6, 2), Profile::new(2, 2, FailureDomain::Node).unwrap(), 100);
        assert_eq!(map.profiles[&PROFILE].slots(), 4);
        map
    }

    fn set(map: &mut ClusterMap, drive: u32, state: DriveState) {
        map.drives.get_mut(&DriveId(drive)).unwrap().state = state;
    }

    fn chunk(map: &ClusterMap, pg: PgId) -> Chunk {
        let PlacementGroup { interval, slots, .. } = &map.pgs[&pg];
        Chunk { pg, interval: *interval, slots: slots.iter().map(|slot| slot.current).collect() }
    }

    /// Ends moves and begins others until there are none, as if all shards followed at once.
    fn settle(map: &mut ClusterMap) {
        for _ in 0..1000 {
            for id in map.pgs.keys().copied().collect::<Vec<_>>() {
                let interval = map.pgs[&id].interval;
                if map.pgs[&id].slots.iter().any(|slot| slot.next.is_some()) {
                    end_moves(map, id, interval);
                }
            }
            if !begin_moves(map) {
                return;
            }
            assert_distinct_drives(map);
        }
        panic!("moves do not end");
    }

    fn assert_distinct_drives(map: &ClusterMap) {
        for pg in map.pgs.values() {
            let drives = Vec::from_iter(pg.slots.iter().flat_map(|slot| [slot.current, slot.next]).flatten());
            assert_eq!(BTreeSet::from_iter(&drives).len(), drives.len(), "{pg:?}");
        }
    }

    #[test]
    fn no_slot_moves_to_a_drive_that_another_slot_has_yet_to_leave() {
        let mut map = with_pgs(cluster(3, 3), "3+3".parse().unwrap(), 150);
        map.nodes.extend((1..).zip(["a", "b", "c", "a"]).map(|(id, rack)| (NodeId(id), node(id, rack))));
        for _ in 0..3 {
            add_drive(&mut map, NodeId(4), TIB);
        }
        // Each change comes before the moves of the last one have ended.
        for seed in 0..30 {
            let level = if seed % 6 < 3 { FailureDomain::Rack } else { FailureDomain::Node };
            set_failure_domain(&mut map, level).unwrap();
            let bytes = map
                .pgs
                .keys()
                .map(|pg| (*pg, (mix(pg.0.into(), seed) % 8).saturating_sub(5) << 30))
                .collect();
            let space = Space { sizes: PgSizes { bytes, ..PgSizes::default() }.into(), ..Space::default() };
            begin_moves_within(&mut map, &space, Moves::All);
            assert_distinct_drives(&map);
            for (id, pg) in map.pgs.clone() {
                end_moves(&mut map, id, pg.interval);
            }
        }
    }

    #[test]
    fn of_two_slots_on_one_drive_one_moves_away() {
        let mut map = with_pgs(cluster(1, 6), Profile::new(2, 2, FailureDomain::Node).unwrap(), 100);
        change(&mut map, PgId(1), |pg| pg.slots[0] = pg.slots[1]);
        assert!(begin_moves(&mut map));
        assert_eq!(plan_moves(&map), []);
        settle(&mut map);
        assert_distinct_drives(&map);
    }

    #[test]
    fn a_cluster_in_order_moves_nothing() {
        let mut map = map();
        let before = map.clone();
        assert!(!begin_moves(&mut map));
        assert_eq!(map, before);
        for pg in map.pgs.keys() {
            assert_eq!(displaced_slots(&map, &chunk(&map, *pg)), []);
        }
    }

    #[test]
    fn a_lost_drive_is_left_at_once_and_a_draining_one_bit_by_bit() {
        for state in [DriveState::Out, DriveState::Draining] {
            let mut map = map();
            let chunks: Vec<Chunk> = map.pgs.keys().map(|pg| chunk(&map, *pg)).collect();
            set(&mut map, 1, state);
            assert!(begin_moves(&mut map));
            for pg in map.pgs.values() {
                let moving = pg.slots.iter().filter(|slot| slot.next.is_some()).count();
                assert!(moving <= 1, "{pg:?}");
            }
            let left: BTreeSet<PgId> = chunks
                .iter()
                .filter(|chunk| chunk.slots.contains(&Some(DriveId(1))))
                .map(|chunk| chunk.pg)
                .collect();
            let displaced = chunks.iter().filter(|chunk| !displaced_slots(&map, chunk).is_empty());
            let displaced: BTreeSet<PgId> = displaced.map(|chunk| chunk.pg).collect();
            if state == DriveState::Out {
                assert_eq!(displaced, left);
            } else {
                assert!(!displaced.is_empty() && displaced.is_subset(&left));
            }
            settle(&mut map);
            assert!(!is_placed_on(&map, DriveId(1)));
        }
    }

    #[test]
    fn a_move_to_a_drive_that_is_lost_goes_elsewhere() {
        let mut map = map();
        set(&mut map, 1, DriveState::Out);
        assert!(begin_moves(&mut map));
        let (id, slot) = map
            .pgs
            .iter()
            .find_map(|(id, pg)| Some((*id, pg.slots.iter().position(|slot| slot.next.is_some())?)))
            .unwrap();
        let Slot { current, next } = map.pgs[&id].slots[slot];
        let mut written = chunk(&map, id);
        written.slots[slot] = next;
        set(&mut map, next.unwrap().0, DriveState::Out);
        assert!(begin_moves(&mut map));
        let now = map.pgs[&id].slots[slot];
        assert!(now.current == current && now.next.is_some() && now.next != next, "{now:?}");
        // A shard that had already arrived must move again.
        assert_eq!(
            displaced_slots(&map, &written).first(),
            Some(&(SlotIndex(u8::try_from(slot).unwrap()), next.unwrap()))
        );
    }

    #[test]
    fn no_more_is_lost_at_a_time_than_parity_can_restore() {
        // 2+2 over six nodes of two drives.
        let mut map = map();
        let drives = |ids: &[u32]| ids.iter().copied().map(DriveId).collect::<BTreeSet<_>>();
        let nobody = |_| false;
        assert_eq!(count_lost(&mut map, &drives(&[1, 2, 3, 5]), nobody), [DriveId(5)]);
        let lost = |map: &ClusterMap| {
            let lost = map.drives.iter().filter(|(_, drive)| drive.state == DriveState::Lost);
            lost.map(|(id, _)| id.0).collect::<Vec<_>>()
        };
        assert_eq!(lost(&map), [1, 2, 3]);
        begin_moves(&mut map);
        settle(&mut map);
        // What they had is elsewhere: others may follow.
        assert_eq!(count_lost(&mut map, &drives(&[5]), nobody), []);
        assert_eq!(lost(&map), [1, 2, 3, 5]);
        // They come back, one by one, and get their share again.
        assert_eq!(count_lost(&mut map, &drives(&[]), |drive| drive == DriveId(2)), []);
        assert_eq!(lost(&map), [1, 3, 5]);
        settle(&mut map);
        assert!(is_placed_on(&map, DriveId(2)) && !is_placed_on(&map, DriveId(1)));
    }

    #[test]
    fn a_group_that_has_changed_since_is_not_ended() {
        let mut map = map();
        set(&mut map, 1, DriveState::Out);
        begin_moves(&mut map);
        let moving = map.pgs.iter().find(|(_, pg)| pg.slots.iter().any(|slot| slot.next.is_some()));
        let (id, pg) = moving.map(|(id, pg)| (*id, pg.clone())).unwrap();
        end_moves(&mut map, id, Interval(pg.interval.0 - 1));
        assert_eq!(map.pgs[&id], pg);
        end_moves(&mut map, id, pg.interval);
        assert!(map.pgs[&id].slots.iter().all(|slot| slot.next.is_none()));
        assert!(map.pgs[&id].interval > pg.interval);
    }

    #[test]
    fn no_step_of_a_rebalance_lowers_the_margin() {
        for seed in 0..100 {
            let pick = |salt, count: u64| u32::try_from(mix(seed, salt) % count).unwrap();
            let profile: Profile = ["2+1", "2+2", "4+2", "3+3", "4+3"][pick(0, 5) as usize].parse().unwrap();
            let mut map = with_pgs(cluster(4 + pick(1, 3) as usize, 3), profile, 40);
            for (id, member) in &mut map.nodes {
                *member = node(id.0, ["a", "b", "c", "d"][id.0 as usize % 4]);
            }
            let mut held = map.pgs.clone();
            for round in 0..12 {
                if round < 4 {
                    for id in [10, 20].map(|salt| 1 + pick(salt + round, 8)) {
                        map.nodes.entry(NodeId(id)).or_insert(node(id, "a"));
                        add_drive(&mut map, NodeId(id), 2 * TIB);
                    }
                }
                begin_moves(&mut map);
                if round == u64::from(pick(9, 24)) {
                    set_failure_domain(&mut map, FailureDomain::Rack).unwrap();
                }
                for (id, pg) in map.pgs.clone() {
                    let of = |pg| margin_after(&map, pg, &[]);
                    assert!(of(&pg) >= of(&held[&id]), "seed {seed}, round {round}: {pg:?}");
                    end_moves(&mut map, id, pg.interval);
                }
                held.clone_from(&map.pgs);
            }
            settle(&mut map);
            assert_eq!(plan_moves(&map), [], "seed {seed}");
        }
    }

    #[test]
    fn drains_end_in_zones_whose_racks_have_the_same_names() {
        let mut map = cluster(6, 1);
        for (id, member) in &mut map.nodes {
            (member.labels.zone, member.labels.rack) = ((id.0 % 3).to_string(), (id.0 % 2).to_string());
        }
        let mut map = with_pgs(map, Profile::new(2, 1, FailureDomain::Zone).unwrap(), 100);
        set(&mut map, 1, DriveState::Draining);
        set(&mut map, 2, DriveState::Draining);
        settle(&mut map);
        assert_eq!([1, 2].map(|drive| is_placed_on(&map, DriveId(drive))), [false; 2]);
    }

    #[test]
    fn a_move_to_a_full_drive_is_kept_if_the_margin_depends_on_it() {
        let mut map = with_pgs(cluster(2, 2), Profile::new(2, 1, FailureDomain::Node).unwrap(), 10);
        map.nodes.insert(NodeId(3), node(3, ""));
        add_drive(&mut map, NodeId(3), 2 * TIB);
        assert!(begin_moves(&mut map));
        let space = Space { full: [DriveId(5)].into(), ..Space::default() };
        assert!(!give_up(&mut map, &space));
        let mut draining = map.clone();
        set(&mut draining, 1, DriveState::Draining);
        assert!(give_up(&mut draining, &space));
        add_drive(&mut map, NodeId(3), TIB);
        assert!(give_up(&mut map, &space));
    }

    #[test]
    fn a_rebuild_that_crowds_a_node_is_reversed_when_its_drives_return() {
        for (nodes, is_reversed) in [(4, true), (5, false)] {
            let profile = Profile::new(2, 2, FailureDomain::Node).unwrap();
            let mut map = with_pgs(cluster(nodes, 2), profile, 32);
            let away = BTreeSet::from_iter(map.drives.keys().copied().take(2));
            count_lost(&mut map, &away, |drive| !away.contains(&drive));
            begin_moves_within(&mut map, &Space::default(), Moves::Rebuilds);
            count_lost(&mut map, &BTreeSet::new(), |_| true);
            let targets = map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.next);
            assert_eq!(BTreeSet::from_iter(targets.map(|drive| away.contains(&drive))), [is_reversed].into());
        }
    }
}
