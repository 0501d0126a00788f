use super::*;
use crate::testing::{cluster, with_pgs};
use ashlar_types::{FailureDomain, MapEpoch, Profile};

/// Nodes in three racks, with so many open groups.
fn running(nodes: usize, groups: u32, level: FailureDomain) -> ClusterMap {
    let mut map = cluster(nodes, 2);
    map.nodes.iter_mut().for_each(|(id, node)| node.labels.rack = format!("r{}", id.0 % 3));
    let mut map = with_pgs(map, Profile::new(2, 2, level).unwrap(), 1);
    start_groups(&mut map, groups, |_| true).unwrap();
    (1..=groups).for_each(|id| open_group(&mut map, GroupId(id)));
    map
}

#[test]
fn groups_are_wanted_when_nodes_outnumber_them_or_all_are_heavy() {
    let wanted =
        |nodes, groups, bytes| wanted_group_count(&running(nodes, groups, FailureDomain::Node), bytes);
    assert_eq!([wanted(8, 2, 0), wanted(9, 8, 0), wanted(18, 18, 0), wanted(19, 18, 0)], [2, 18, 18, 38]);
    assert_eq!([wanted(3, 8, HEAVY_BYTES), wanted(3, 8, HEAVY_BYTES + 1)], [8, 9]);
    assert_eq!([wanted(1000, 8, 0), wanted(3, GROUPS_MAX, u64::MAX)], [GROUPS_MAX; 2]);
}

#[test]
fn new_groups_even_out_the_votes_of_the_usable_nodes() {
    for (nodes, groups) in [(100, 200), (1000, GROUPS_MAX)] {
        let mut map = running(nodes, 1, FailureDomain::Node);
        start_groups(&mut map, groups - 1, |node| node != NodeId(7)).unwrap();
        let mut votes: BTreeMap<NodeId, usize> = BTreeMap::new();
        for voter in map.hosted_groups().flat_map(|(_, group)| &group.voters) {
            *votes.entry(voter.node).or_default() += 1;
        }
        assert!(votes.remove(&NodeId(7)) <= Some(1));
        assert_eq!(votes.len(), nodes - 1);
        assert!(votes.values().max().unwrap() - votes.values().min().unwrap() <= 1, "{votes:?}");
    }
}

#[test]
fn no_group_starts_weaker_than_the_others() {
    let mut three = running(3, 1, FailureDomain::Node);
    let refused = start_groups(&mut three, 1, |node| node != NodeId(2));
    assert_eq!(refused, Err(StartGroupsError::TooFewNodes { needed: 3, usable: 2 }));
    let mut racks = running(9, 1, FailureDomain::Rack);
    assert_eq!(start_groups(&mut racks, 1, |node| node.0 % 3 > 0), Err(StartGroupsError::TooFewDomains));
    assert_eq!(racks, running(9, 1, FailureDomain::Rack));
    assert_eq!(start_groups(&mut racks, 1, |node| node != NodeId(3)), Ok(()));
}

#[test]
fn the_number_of_a_dropped_group_is_not_reused() {
    let start = |map: &mut ClusterMap| {
        start_groups(map, 1, |_| true).unwrap();
        map.growth.new_groups.last_key_value().unwrap().0.0
    };
    let dropped =
        |map: &ClusterMap| (0..6).filter(|id| map.is_group_dropped(GroupId(*id))).collect::<Vec<_>>();
    let mut backup = running(3, 2, FailureDomain::Node);
    let mut map = backup.clone();
    assert_eq!((start(&mut map), dropped(&map)), (3, vec![]));
    map.growth.new_groups.clear();
    open_group(&mut map, GroupId(3));
    assert_eq!((start(&mut map), dropped(&map)), (4, vec![3]));
    assert!(dropped(&backup).is_empty(), "a node with an old map must keep its replicas");
    backup.epoch = MapEpoch(HISTORY_EPOCHS);
    assert_eq!((dropped(&backup), start(&mut backup)), (vec![3, 4, 5], 100_001));
}
