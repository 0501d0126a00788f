use super::*;
use crate::{
    DriveState, count_lost, is_exposed, plan, plan_voters,
    testing::{PROFILE, TIB, cluster, moved, with_pgs},
    voters_of,
};
use ashlar_types::{GroupId, PgId};

/// One node of two drives for each letter, which is its rack.
fn racks(letters: &str, profile: &str) -> ClusterMap {
    let mut map = cluster(letters.len(), 2);
    for (node, letter) in map.nodes.values_mut().zip(letters.chars()) {
        node.labels.rack = letter.to_string().trim().to_owned();
    }
    with_pgs(map, profile.parse().unwrap(), 150)
}

fn over_racks(letters: &str, profile: &str) -> ClusterMap {
    let mut map = racks(letters, profile);
    set_failure_domain(&mut map, FailureDomain::Rack).unwrap();
    let moves = plan(&map).moves;
    moved(map, &moves)
}

fn rack(name: &str) -> Labels {
    Labels { rack: name.to_owned(), zone: String::new() }
}

#[test]
fn a_new_level_moves_slots_of_the_same_profile_until_no_rack_has_more_than_m() {
    for (letters, profile) in [("aaabbbccc", "4+2"), ("aaaabbcc", "2+2"), ("aaabbbcccddd", "6+2")] {
        let map = over_racks(letters, profile);
        assert_ne!(map.pgs, racks(letters, profile).pgs);
        assert_eq!((map.profiles.len(), plan(&map)), (1, Default::default()), "{letters}");
    }
}

#[test]
fn a_level_that_the_cluster_cannot_hold_is_refused() {
    for (letters, profile, reason) in [
        ("aab cc", "4+2", "these would have none: 4."),
        ("aaabbb", "2+2", "at least 3 racks, but there would be 2"),
        ("aaabbbccc", "6+2", "at most 2 in each rack"),
        ("aAbbcc", "2+2", "`a` and `A` differ only"),
    ] {
        let error = set_failure_domain(&mut racks(letters, profile), FailureDomain::Rack).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    let map = over_racks("aabbc", "2+2");
    assert!(label_nodes(&mut map.clone(), &[(NodeId(5), rack("a"))].into()).is_err());
    assert!(label_nodes(&mut map.clone(), &[(NodeId(1), rack(""))].into()).is_err());
    assert_eq!(["", "A", "a", "d"].map(|name| admits_labels(&map, &rack(name))), [false, false, true, true]);
}

#[test]
fn a_label_set_by_command_stays_until_the_configuration_changes_it() {
    let (mut map, id) = (over_racks("aabbcc", "2+2"), NodeId(1));
    label_nodes(&mut map, &[(id, rack("b"))].into()).unwrap();
    assert_eq!(with_configured_labels(&map, id, &rack("a")), None);
    let zoned = Labels { zone: "z".into(), ..rack("a") };
    let map = with_configured_labels(&map, id, &zoned).unwrap().unwrap();
    assert_eq!(map.nodes[&id].labels, Labels { zone: "z".into(), ..rack("b") });
    assert!(with_configured_labels(&map, id, &rack("")).unwrap().is_err());
    let map = with_configured_labels(&map, id, &rack("c")).unwrap().unwrap();
    assert_eq!((&map.nodes[&id].labels, &map.growth), (&rack("c"), &Default::default()));
}

#[test]
fn no_rack_has_the_majority_of_a_group() {
    for (letters, profile, spread) in [
        ("aaabbbccc", "4+2", [1, 2, 2]),
        ("aaabbbccc", "6+3", [2, 2, 3]),
        ("aaabbbc", "2+2", [1, 2, 2]),
        ("aaaaabc", "2+2", [1, 1, 1]),
    ] {
        let map = over_racks(letters, profile);
        let groups: Vec<GroupId> = (0..9).map(GroupId).collect();
        for voters in plan_voters(&map, &groups, voters_of(&map, map.profiles[&PROFILE].m())).values() {
            let in_rack = |name| voters.iter().filter(|id| map.nodes[id].labels.rack == name).count();
            let mut counts = ["a", "b", "c"].map(in_rack);
            counts.sort_unstable();
            assert_eq!(counts, spread, "{letters}");
        }
    }
}

#[test]
fn the_timer_gives_up_at_most_m_nodes_and_never_a_rack() {
    let lost_of = |nodes: &[u32]| {
        let mut map = over_racks("aabbbccc", "4+2");
        let away = map.drives.iter().filter(|(_, drive)| nodes.contains(&drive.node.0));
        let away: BTreeSet<DriveId> = away.map(|(id, _)| *id).collect();
        count_lost(&mut map, &away, |drive| !away.contains(&drive));
        let lost = map.drives.values().filter(|drive| drive.state == DriveState::Lost);
        Vec::from_iter(lost.map(|drive| drive.node.0).collect::<BTreeSet<_>>())
    };
    assert_eq!(lost_of(&[1, 2]), []);
    assert_eq!(lost_of(&[1, 2, 3]), [3]);
    assert_eq!(lost_of(&[3, 4, 6]), [3, 4]);
}

#[test]
fn a_short_commit_is_exposed_while_the_rack_that_lacks_a_shard_has_a_drive() {
    let map = over_racks("aabbcc", "4+2");
    let all: Vec<DriveId> = map.pgs[&PgId(1)].slots.iter().filter_map(|slot| slot.current).collect();
    let in_rack = |drive| map.domain_of(drive, FailureDomain::Rack);
    assert!(!is_exposed(&map, PgId(1), &all, |_| true));
    assert!(is_exposed(&map, PgId(1), &all[1..], |_| true));
    assert!(!is_exposed(&map, PgId(1), &all[1..], |drive| in_rack(drive) != in_rack(all[0])));
    assert!(!is_exposed(&racks("aabbcc", "4+2"), PgId(1), &all[1..], |_| true));
}

#[test]
fn the_smallest_rack_limits_the_usable_space() {
    let usable = |letters, profile| {
        let map = over_racks(letters, profile);
        usable_bytes(&map, &map.profiles[&PROFILE], &map.drives.keys().map(|id| (*id, TIB)).collect())
    };
    assert_eq!(usable("aaabbbccc", "4+2"), u128::from(18 * TIB));
    assert_eq!(usable("aaaabbbbc", "4+2"), u128::from(6 * TIB));
    assert_eq!(usable("aaaaaabc", "2+2"), u128::from(8 * TIB));
    assert_eq!(fillable(vec![1000, 10, 10], &"2+2".parse().unwrap()), 40);
    assert_eq!(fillable(vec![10], &"4+2".parse().unwrap()), 10);
}

#[test]
fn nodes_in_service_share_a_host_if_only_the_ports_of_their_addresses_differ() {
    let mut map = cluster(5, 1);
    let addresses = ["[fd00::1]:7000", "[fd00::1]:7001", "[fd00::2]:7000", "a:7000", "a:7001"];
    map.nodes.values_mut().zip(addresses).for_each(|(node, rpc)| node.rpc = rpc.to_owned());
    map.nodes.values_mut().next_back().unwrap().state = crate::NodeState::Out;
    let counts: Vec<_> = map.nodes.keys().map(|node| map.nodes_on_host(*node)).collect();
    assert_eq!(counts, [2, 2, 1, 1, 1]);
}
