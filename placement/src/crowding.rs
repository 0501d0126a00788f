//! How a chunk's shards share their fate: slots that stand too close, and the losses that the chunk survives.
//!
//! Owns no state. Judges where shards are now by the map as it is now, whatever the placement group wants.

use crate::map::{ClusterMap, Domain, PlacementGroup, Slot};
use ashlar_types::{Chunk, DriveId, FailureDomain, Interval, PgId, Profile, SlotIndex};
use std::collections::BTreeMap;

/// The fewest slots that have to move so that no failure domain of the profile's level holds more shards of the chunk
/// than the fullest one holds slots of its placement group. In order. Without any, the chunk survives what its placement
/// group survives; how well that stands, the map says by itself.
///
/// Of the slots in a domain those move that are not where their placement group has them, so that a shard that another
/// drive took in goes home; parity before data, because reads need it less. Drives that the map does not know are passed
/// over.
pub fn crowded_slots(map: &ClusterMap, profile: &Profile, chunk: &Chunk) -> Vec<SlotIndex> {
    let own = map.pgs.get(&chunk.pg).map_or(&[][..], |pg| &pg.slots);
    let limit = fullest_domain(map, profile, own.iter().filter_map(|slot| slot.next.or(slot.current)));
    let mut domains: BTreeMap<Domain, Vec<(bool, SlotIndex)>> = BTreeMap::new();
    for (drive, slot) in chunk.slots.iter().zip(0_u8..) {
        let Some(drive) = drive else { continue };
        let Some(domain) = map.domain_of(*drive, profile.domain) else { continue };
        let is_home = own
            .get(usize::from(slot))
            .is_some_and(|own| own.current == Some(*drive) || own.next == Some(*drive));
        domains.entry(domain).or_default().push((is_home, SlotIndex(slot)));
    }
    let mut crowded = Vec::new();
    for mut slots in domains.into_values() {
        slots.sort_unstable_by_key(|(is_home, slot)| (!is_home, slot.0));
        crowded.extend(slots.into_iter().skip(limit.max(1)).map(|(_, slot)| slot));
    }
    crowded.sort_unstable();
    crowded
}

/// The slots of a chunk whose shards are on drives outside its placement group. A chunk without any survives
/// whatever its placement group survives, also when drives are down.
pub fn stray_slots<'a>(map: &'a ClusterMap, chunk: &'a Chunk) -> impl Iterator<Item = SlotIndex> + 'a {
    let own = map.pgs.get(&chunk.pg).map_or(&[][..], |pg| &pg.slots);
    let is_outside = move |drive: DriveId| own.iter().all(|slot| slot.next.or(slot.current) != Some(drive));
    let slots = chunk.slots.iter().zip(0_u8..);
    slots.filter(move |(drive, _)| drive.is_some_and(is_outside)).map(|(_, slot)| SlotIndex(slot))
}

/// Makes nodes the failure domain of each profile that began on one node, once all its placement groups survive
/// the loss of any node and none of their slots moves.
pub fn widen_domains(map: &mut ClusterMap) {
    for (id, profile) in map.profiles.clone() {
        let mut wider = profile;
        wider.domain = FailureDomain::Node;
        let is_spread = |pg: &PlacementGroup| {
            let is_at_rest = pg.slots.iter().all(|slot| slot.current.is_some() && slot.next.is_none());
            let drives = pg.slots.iter().filter_map(|slot| slot.current);
            is_at_rest && fullest_domain(map, &wider, drives) <= usize::from(profile.m())
        };
        if profile.domain == FailureDomain::Drive
            && map.pgs.values().filter(|pg| pg.profile == id).all(is_spread)
        {
            map.profiles.insert(id, wider);
        }
    }
}

/// Reverses the moves off these drives that lower the margin without need: the drive is back in service, or the failure
/// domains have changed.
pub fn reverse_crowding_moves(map: &mut ClusterMap, is_affected: impl Fn(DriveId) -> bool) {
    let reversed = |slot: &Slot| match (slot.current, slot.next) {
        (Some(drive), Some(_)) if is_affected(drive) && !map.is_leaving(drive) => {
            Slot { current: slot.next, next: slot.current }
        }
        _ => *slot,
    };
    let safer = map.pgs.iter().filter_map(|(id, pg)| {
        let (profile, slots) =
            (*map.profiles.get(&pg.profile)?, Vec::from_iter(pg.slots.iter().map(reversed)));
        let mut by_nodes = profile;
        by_nodes.domain = FailureDomain::Node;
        let margins = |slots: &[Slot]| {
            let drives = Vec::from_iter(slots.iter().filter_map(|slot| slot.next.or(slot.current)));
            [profile, by_nodes].map(|profile| margin(map, &profile, &drives))
        };
        (slots != pg.slots && margins(&slots) > margins(&pg.slots)).then_some((*id, slots))
    });
    for (id, slots) in Vec::from_iter(safer) {
        change(map, id, |pg| pg.slots = slots);
    }
}

/// Changes a placement group and raises its interval.
pub(crate) fn change(map: &mut ClusterMap, pg: PgId, change: impl FnOnce(&mut PlacementGroup)) {
    if let Some(pg) = map.pgs.get_mut(&pg) {
        change(pg);
        pg.interval = Interval(pg.interval.0 + 1);
    }
}

fn fullest_domain(map: &ClusterMap, profile: &Profile, drives: impl Iterator<Item = DriveId>) -> usize {
    let mut held: BTreeMap<Domain, usize> = BTreeMap::new();
    for domain in drives.filter_map(|drive| map.domain_of(drive, profile.domain)) {
        *held.entry(domain).or_default() += 1;
    }
    held.into_values().max().unwrap_or_default()
}

/// How many more losses of a whole failure domain of the profile's level a chunk survives whose good shards are on these
/// drives, whichever domains are lost. Negative: so many shards are short of what a read needs.
///
/// Drives that the map does not know stand alone.
pub fn margin(map: &ClusterMap, profile: &Profile, good: &[DriveId]) -> i32 {
    let mut domains: BTreeMap<Domain, usize> = BTreeMap::new();
    for drive in good {
        let domain = map.domain_of(*drive, profile.domain).unwrap_or(Domain::Drive(*drive));
        *domains.entry(domain).or_default() += 1;
    }
    let mut held: Vec<usize> = domains.into_values().collect();
    held.sort_unstable();
    let (k, mut left) = (usize::from(profile.k()), good.len());
    if left < k {
        return i32::try_from(left).unwrap_or(i32::MAX) - i32::from(profile.k());
    }
    let mut survived = 0;
    // The worst case: the domains with the most shards go first.
    while let Some(lost) = held.pop() {
        left -= lost;
        if left < k {
            break;
        }
        survived += 1;
    }
    survived
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        map::Slot,
        testing::{PROFILE, cluster_of},
    };
    use ashlar_types::{Interval, PgId};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const LEVELS: [FailureDomain; 3] = [FailureDomain::Drive, FailureDomain::Node, FailureDomain::Rack];

    fn chunk(slots: Vec<Option<DriveId>>) -> Chunk {
        Chunk { pg: PgId(1), interval: Interval(1), slots }
    }

    /// Three racks, one of them without a label on its nodes.
    fn racked(drives: &[usize]) -> ClusterMap {
        let mut map = cluster_of(drives);
        for (id, node) in &mut map.nodes {
            node.labels.rack = ["", "a", "b"][id.0 as usize % 3].to_owned();
        }
        map
    }

    /// Distinct drives of the map, one a slot, some slots empty.
    fn world() -> impl Strategy<Value = (ClusterMap, Profile, Vec<Option<DriveId>>)> {
        (1_u8..5, 0_u8..4, 0..LEVELS.len(), prop::collection::vec(1_usize..4, 2..6)).prop_flat_map(
            |(k, m, level, drives)| {
                let profile = Profile::new(k, m, LEVELS[level]).unwrap();
                let ids: Vec<DriveId> = (1..).map(DriveId).take(drives.iter().sum()).collect();
                let slots = usize::from(k + m);
                (Just(ids).prop_shuffle(), prop::collection::vec(prop::bool::weighted(0.8), slots)).prop_map(
                    move |(ids, written)| {
                        let mut ids = ids.into_iter();
                        let slots =
                            written.into_iter().map(|written| if written { ids.next() } else { None });
                        (racked(&drives), profile, slots.collect())
                    },
                )
            },
        )
    }

    fn subsets<T: Copy>(of: &[T]) -> impl Iterator<Item = Vec<T>> + '_ {
        (0_u32..1 << of.len()).map(|set| {
            of.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1).map(|(_, item)| *item).collect()
        })
    }

    proptest! {
        #[test]
        fn no_smaller_set_of_slots_would_do(
            (mut map, profile, slots) in world(),
            own in prop::collection::vec(1_u32..10, 0..8),
        ) {
            let slot = |drive: &u32| Slot { current: Some(DriveId(*drive)), next: None };
            let pg = PlacementGroup {
                profile: PROFILE,
                interval: Interval(1),
                slots: own.iter().map(slot).collect(),
            };
            map.pgs.insert(PgId(1), pg);
            let limit = own
                .iter()
                .filter_map(|drive| map.domain_of(DriveId(*drive), profile.domain))
                .map(|domain| {
                    let domains = own.iter().map(|drive| map.domain_of(DriveId(*drive), profile.domain));
                    domains.filter(|other| *other == Some(domain.clone())).count()
                })
                .max()
                .unwrap_or(1);
            let written: Vec<usize> = (0..slots.len()).filter(|slot| slots[*slot].is_some()).collect();
            let stays = |moved: &[usize]| {
                let left = written.iter().filter(|slot| !moved.contains(slot));
                fullest_domain(&map, &profile, left.map(|slot| slots[*slot].unwrap())) <= limit
            };
            let fewest = subsets(&written).filter(|moved| stays(moved)).map(|moved| moved.len()).min();
            let crowded = crowded_slots(&map, &profile, &chunk(slots.clone()));
            prop_assert!(crowded.is_sorted());
            let moved: Vec<usize> = crowded.iter().map(|slot| usize::from(slot.0)).collect();
            prop_assert!(stays(&moved));
            prop_assert_eq!(Some(moved.len()), fewest);
        }

        #[test]
        fn the_margin_is_that_of_the_worst_losses((map, profile, slots) in world()) {
            let good: Vec<DriveId> = slots.into_iter().flatten().collect();
            let domain = |drive: &DriveId| map.domain_of(*drive, profile.domain).unwrap();
            let domains: BTreeSet<Domain> = good.iter().map(domain).collect();
            let domains: Vec<&Domain> = domains.iter().collect();
            let fatal = subsets(&domains).filter(|lost| {
                good.iter().filter(|drive| !lost.contains(&&domain(drive))).count() < usize::from(profile.k())
            });
            let fewest = fatal.map(|lost| i32::try_from(lost.len()).unwrap()).min().unwrap();
            let found = margin(&map, &profile, &good);
            let short = i32::try_from(good.len()).unwrap() - i32::from(profile.k());
            prop_assert_eq!(found, if short < 0 { short } else { fewest - 1 });
            if profile.domain == FailureDomain::Drive {
                prop_assert_eq!(found, short);
            }
        }
    }

    #[test]
    fn the_slot_that_is_not_at_home_moves() {
        // 2+1 over three nodes of two drives; node 3 was down, and its slot went to the other drive of node 1.
        let mut map = cluster_of(&[2, 2, 2]);
        let profile = Profile::new(2, 1, FailureDomain::Node).unwrap();
        let own = |drive| Slot { current: Some(DriveId(drive)), next: None };
        let group = |slots| PlacementGroup { profile: PROFILE, interval: Interval(1), slots };
        let written = |drives: [u32; 3]| chunk(drives.map(|drive| Some(DriveId(drive))).to_vec());
        map.pgs.insert(PgId(1), group(vec![own(5), own(1), own(3)]));
        assert_eq!(crowded_slots(&map, &profile, &written([2, 1, 3])), [SlotIndex(0)]);
        assert_eq!(crowded_slots(&map, &profile, &written([5, 1, 3])), []);
        // The group itself has no more room: a chunk on its assigned drives is not crowded.
        map.pgs.insert(PgId(1), group(vec![own(1), own(2), own(3)]));
        assert_eq!(crowded_slots(&map, &profile, &written([1, 2, 3])), []);
        map.pgs.clear();
        assert_eq!(crowded_slots(&map, &profile, &written([2, 1, 3])), [SlotIndex(1)]);
    }

    #[test]
    fn a_shard_that_costs_a_loss_is_crowded_though_no_domain_holds_more_than_parity() {
        // 4+2 over six nodes of two drives, one a node; node 6 was away, and node 1 took its shard in.
        let profile = Profile::new(4, 2, FailureDomain::Node).unwrap();
        let mut map = cluster_of(&[2; 6]);
        let slots = [1, 3, 5, 7, 9, 11].map(|drive| Slot { current: Some(DriveId(drive)), next: None });
        let pg = PlacementGroup { profile: PROFILE, interval: Interval(1), slots: slots.to_vec() };
        map.pgs.insert(PgId(1), pg);
        let drives = [1, 3, 5, 7, 9, 2].map(DriveId);
        assert_eq!(margin(&map, &profile, &drives), 1);
        assert_eq!(crowded_slots(&map, &profile, &chunk(drives.map(Some).to_vec())), [SlotIndex(5)]);
    }

    #[test]
    fn a_grown_cluster_counts_in_nodes_once_its_slots_have_moved() {
        let mut map = cluster_of(&[4, 2, 2]);
        map.profiles.insert(PROFILE, Profile::new(2, 2, FailureDomain::Drive).unwrap());
        map.default_profile = Some(PROFILE);
        assert_eq!(map.margin_domain(), FailureDomain::Node);
        let slot =
            |current, next: Option<u32>| Slot { current: Some(DriveId(current)), next: next.map(DriveId) };
        for (last, domain) in [
            (slot(3, None), FailureDomain::Drive),
            (slot(3, Some(7)), FailureDomain::Drive),
            (slot(7, None), FailureDomain::Node),
        ] {
            let slots = vec![slot(1, None), slot(2, None), slot(5, None), last];
            map.pgs.insert(PgId(1), PlacementGroup { profile: PROFILE, interval: Interval(1), slots });
            widen_domains(&mut map);
            assert_eq!(map.profiles[&PROFILE].domain, domain, "{last:?}");
        }
        let written = chunk([2, 1, 5, 8].map(|drive| Some(DriveId(drive))).to_vec());
        assert_eq!(stray_slots(&map, &written).collect::<Vec<_>>(), [SlotIndex(3)]);
    }

    #[test]
    fn shards_on_one_node_go_together() {
        let map = cluster_of(&[2, 2, 1, 1]);
        let profile = Profile::new(2, 2, FailureDomain::Node).unwrap();
        let good = |drives: &[u32]| drives.iter().copied().map(DriveId).collect::<Vec<_>>();
        assert_eq!(margin(&map, &profile, &good(&[1, 3, 5, 6])), 2);
        assert_eq!(margin(&map, &profile, &good(&[1, 2, 5, 6])), 1);
        assert_eq!(margin(&map, &profile, &good(&[1, 2, 5])), 0);
        assert_eq!(margin(&map, &profile, &good(&[1])), -1);
        assert_eq!(margin(&map, &profile, &good(&[1, 70, 71, 72])), 2, "unknown drives stand alone");
    }
}
