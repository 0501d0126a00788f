//! The state that a map reaches once all its moves have ended, and the bytes that they carry.

use crate::{
    ClusterMap, Domain, DriveState, NodeState, PgSizes, PlacementGroup, Slot, Space, add_placement_groups,
    margin, plan::plan_within, plan_voters, retire_profile, seal_profile, usable_bytes, voters_of,
    widen_domains,
};
use ashlar_types::{DriveId, FailureDomain, GroupId, NodeId, PgId, ProfileId};
use std::{collections::BTreeMap, sync::Arc};

/// A drive takes no new shards beyond this part of its capacity.
pub const USABLE_PERCENT: u64 = 95;

/// A cluster whose drives all answer and have all their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Projection {
    pub domain: FailureDomain,
    /// The failure domains that all data and metadata can lose.
    pub margin: i32,
    /// Bytes of objects that the drives of STANDARD can hold.
    pub usable_bytes: u64,
    pub fullest_drive_percent: u64,
}

#[derive(Clone, Debug)]
pub struct Forecast {
    /// Without draining nodes and drives, and without closed profiles.
    pub map: ClusterMap,
    pub outlook: Projection,
    /// Of shards, if all of them move before any is re-encoded.
    pub moved_bytes: u64,
    /// The most of those that one node sends or receives.
    pub busiest_node_bytes: u64,
}

impl Projection {
    pub fn of(map: &ClusterMap, sizes: &PgSizes) -> Self {
        let voters = map.groups.values().map(|group| group.voters.iter().map(|voter| voter.node).collect());
        Self::with_voters(map, sizes, voters)
    }

    fn with_voters(map: &ClusterMap, sizes: &PgSizes, voters: impl Iterator<Item = Vec<NodeId>>) -> Self {
        let domain = map.margin_domain();
        let mut margins: Vec<i32> = voters
            .filter(|_| domain != FailureDomain::Drive)
            .map(|voters| voter_margin(map, &voters, domain))
            .collect();
        let mut stored = BTreeMap::<DriveId, u128>::new();
        for (id, pg) in &map.pgs {
            let Some(mut profile) = map.profiles.get(&pg.profile).copied() else { continue };
            profile.domain = domain;
            let drives: Vec<_> =
                pg.slots.iter().filter_map(|slot| slot.current).filter(|at| !map.is_lost(*at)).collect();
            margins.push(margin(map, &profile, &drives));
            for drive in drives {
                *stored.entry(drive).or_default() += u128::from(slot_bytes(map, sizes, *id, pg));
            }
        }
        let fills = stored.into_iter().map(|(drive, bytes)| percent(bytes, capacity(map, drive).into()));
        Self {
            domain,
            margin: margins.into_iter().min().unwrap_or(0),
            usable_bytes: usable(map).unwrap_or(0),
            fullest_drive_percent: fills.max().unwrap_or(0),
        }
    }
}

/// Runs the same planner as the cluster.
pub fn forecast(start: &ClusterMap, sizes: &PgSizes) -> Forecast {
    let mut map = start.clone();
    add_placement_groups(&mut map);
    settle(&mut map, sizes);
    if remove_draining(&mut map) {
        settle(&mut map, sizes);
    }
    let (moved_bytes, busiest_node_bytes) = moved(start, &map, sizes);
    let sizes = re_encode(&mut map, sizes);
    settle(&mut map, &sizes);
    if map.margin_domain() != FailureDomain::Drive {
        widen_domains(&mut map);
    }
    let groups: Vec<GroupId> = map.groups.keys().copied().collect();
    let voters = plan_voters(&map, &groups, voters_of(&map, map.largest_parity().unwrap_or(0)));
    Forecast {
        outlook: Projection::with_voters(&map, &sizes, voters.into_values()),
        map,
        moved_bytes,
        busiest_node_bytes,
    }
}

/// Returns whether slots are left on removed drives. A drain keeps those that cannot move without loss of protection.
fn remove_draining(map: &mut ClusterMap) -> bool {
    for node in map.nodes.values_mut().filter(|node| node.state == NodeState::Draining) {
        node.state = NodeState::Out;
    }
    for drive in map.drives.values_mut().filter(|drive| drive.state == DriveState::Draining) {
        drive.state = DriveState::Out;
    }
    map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.current).any(|drive| map.is_lost(drive))
}

fn settle(map: &mut ClusterMap, sizes: &PgSizes) {
    for slot in map.pgs.values_mut().flat_map(|pg| &mut pg.slots) {
        *slot = Slot { current: slot.next.or(slot.current), next: None };
    }
    let used_percent = map.live_profiles().map(|(id, _)| (id, used_percent(map, sizes, id))).collect();
    for step in
        plan_within(map, &Space { used_percent, sizes: Arc::new(sizes.clone()), ..Space::default() }).moves
    {
        if let Some(slot) =
            map.pgs.get_mut(&step.pg).and_then(|pg| pg.slots.get_mut(usize::from(step.slot.0)))
        {
            slot.current = step.to;
        }
    }
}

/// In all, and at the busiest node.
fn moved(start: &ClusterMap, end: &ClusterMap, sizes: &PgSizes) -> (u64, u64) {
    let (mut sent, mut received) = (BTreeMap::<NodeId, u64>::new(), BTreeMap::<NodeId, u64>::new());
    for (id, pg) in &start.pgs {
        let slots = pg.slots.iter().zip(end.pgs.get(id).into_iter().flat_map(|pg| &pg.slots));
        for (from, to) in slots.filter(|(from, to)| to.current.is_some() && from.current != to.current) {
            for (drive, sums) in [(from.current, &mut sent), (to.current, &mut received)] {
                if let Some((node, _)) =
                    drive.filter(|at| !start.is_lost(*at)).and_then(|at| start.drive_node(at))
                {
                    *sums.entry(node).or_default() += slot_bytes(start, sizes, *id, pg);
                }
            }
        }
    }
    (received.values().sum(), sent.into_values().chain(received.into_values()).max().unwrap_or(0))
}

/// Retires the closed profiles, and spreads their data evenly over their successors.
fn re_encode(map: &mut ClusterMap, sizes: &PgSizes) -> PgSizes {
    let mut sizes = sizes.clone();
    for (old, retiring) in map.growth.retiring.clone() {
        let pgs = |profile| map.pgs.iter().filter(move |(_, pg)| pg.profile == profile).map(|(id, _)| *id);
        let bytes: u64 = pgs(old).filter_map(|id| sizes.bytes.remove(&id)).sum();
        let each = bytes / pgs(retiring.successor).count().max(1) as u64;
        pgs(retiring.successor).for_each(|id| *sizes.bytes.entry(id).or_default() += each);
        seal_profile(map, old);
        retire_profile(map, old);
    }
    sizes
}

fn voter_margin(map: &ClusterMap, voters: &[NodeId], level: FailureDomain) -> i32 {
    let mut domains = BTreeMap::<Domain, usize>::new();
    for voter in voters {
        *domains.entry(map.node_domain(*voter, level)).or_default() += 1;
    }
    let mut votes: Vec<usize> = domains.into_values().collect();
    votes.sort_unstable();
    let mut survived = 0;
    while votes.pop().is_some() && votes.iter().sum::<usize>() > voters.len() / 2 {
        survived += 1;
    }
    survived
}

/// Of the drives of a profile, by all profiles that share them.
fn used_percent(map: &ClusterMap, sizes: &PgSizes, profile: ProfileId) -> u64 {
    let label = |id| map.classes.profile_labels.get(&id);
    let sharing = map.pgs.iter().filter(|(_, pg)| label(pg.profile) == label(profile));
    let used =
        sharing.map(|(id, pg)| u128::from(slot_bytes(map, sizes, *id, pg)) * pg.slots.len() as u128).sum();
    percent(used, map.drives_of(profile).map(|drive| u128::from(capacity(map, drive))).sum())
}

fn usable(map: &ClusterMap) -> Option<u64> {
    let (id, profile) = map.profiles.get_key_value(&map.default_profile?)?;
    let drives =
        map.drives_of(*id).map(|drive| (drive, capacity(map, drive) / 100 * USABLE_PERCENT)).collect();
    u64::try_from(usable_bytes(map, profile, &drives) * u128::from(profile.k()) / u128::from(profile.slots()))
        .ok()
}

fn slot_bytes(map: &ClusterMap, sizes: &PgSizes, id: PgId, pg: &PlacementGroup) -> u64 {
    map.profiles.get(&pg.profile).map_or(0, |profile| sizes.of(id) / u64::from(profile.k()))
}

fn capacity(map: &ClusterMap, drive: DriveId) -> u64 {
    map.drives.get(&drive).map_or(0, |drive| drive.capacity_bytes)
}

fn percent(part: u128, whole: u128) -> u64 {
    u64::try_from((part * 100).div_ceil(whole.max(1))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assign_class, close_unused_profiles,
        testing::{PROFILE, TIB, add_drive, cluster, node, with_pgs},
    };
    use ashlar_types::{Profile, StorageClass};

    /// 2+2 on nodes of two drives, half full.
    fn half_full(nodes: u32) -> (ClusterMap, PgSizes) {
        let map = with_pgs(
            cluster(nodes as usize, 2),
            Profile::new(2, 2, FailureDomain::Node).unwrap(),
            nodes * 50,
        );
        let sizes =
            PgSizes { bytes: map.pgs.keys().map(|id| (*id, TIB / 100)).collect(), ..PgSizes::default() };
        (map, sizes)
    }

    #[test]
    fn a_drain_moves_what_the_node_holds_and_costs_a_voter() {
        let (mut map, sizes) = half_full(5);
        let same = forecast(&map, &sizes);
        assert_eq!((same.moved_bytes, same.outlook.margin, same.outlook.fullest_drive_percent), (0, 2, 50));
        map.nodes.get_mut(&NodeId(2)).unwrap().state = NodeState::Draining;
        let Forecast { moved_bytes, busiest_node_bytes, outlook, .. } = forecast(&map, &sizes);
        assert_eq!([moved_bytes, busiest_node_bytes], [TIB / 200 * 200; 2]);
        assert_eq!((outlook.margin, outlook.fullest_drive_percent), (1, 63));
        assert_eq!(outlook.usable_bytes, same.outlook.usable_bytes / 5 * 4);
    }

    #[test]
    fn drives_that_cannot_be_drained_safely_are_still_removed() {
        let mut map = with_pgs(cluster(3, 3), Profile::new(4, 2, FailureDomain::Node).unwrap(), 30);
        let sizes = PgSizes { bytes: map.pgs.keys().map(|id| (*id, 400)).collect(), ..PgSizes::default() };
        let of_node = map.drives.values_mut().filter(|drive| drive.node == NodeId(1));
        of_node.for_each(|drive| drive.state = DriveState::Draining);
        let end = forecast(&map, &sizes);
        assert_eq!((end.outlook.margin, end.moved_bytes), (0, 30 * 2 * 100));
    }

    #[test]
    fn new_nodes_a_removal_and_a_wider_profile_count_together() {
        let (mut map, sizes) = half_full(3);
        for id in 4..=7 {
            map.nodes.insert(NodeId(id), node(id, ""));
            add_drive(&mut map, NodeId(id), TIB);
            add_drive(&mut map, NodeId(id), TIB);
        }
        map.nodes.get_mut(&NodeId(2)).unwrap().state = NodeState::Draining;
        let profile = Profile::new(8, 4, FailureDomain::Node).unwrap();
        let wide = assign_class(&mut map, StorageClass::Standard, profile, None).unwrap();
        close_unused_profiles(&mut map, PROFILE, wide);
        let Forecast { moved_bytes, outlook, map, .. } = forecast(&map, &sizes);
        assert_eq!(Vec::from_iter(map.live_profiles()), [(wide, profile)]);
        // 1.5 TiB of objects take 2.25 of 12 TiB, and the new nodes get two thirds of the 3 TiB of old shards.
        assert_eq!(
            (outlook.margin, outlook.fullest_drive_percent, outlook.usable_bytes),
            (2, 19, TIB / 100 * 95 * 8)
        );
        assert!((190..=205).contains(&(moved_bytes * 100 / TIB)), "{moved_bytes}");
    }
}
