//! Changes of the map as differences.

use super::fixture::Group;
use crate::{
    command::{Command, Done, Refusal, SystemCommand},
    encoding::encode,
};
use ashlar_placement::{
    ClusterMap, Drive, DriveState, Labels, Moves, Node, NodeState, PlacementGroup, Slot, Space,
    begin_moves_within,
};
use ashlar_types::{
    ClusterId, DriveId, DriveUuid, FailureDomain, Feature, GroupId, Interval, MapEpoch, NodeId, PgId,
    Profile, ProfileId,
};

/// 8+4 on twelve drives a node, with 96 slots on each drive.
fn cluster(nodes: u32) -> ClusterMap {
    let node =
        Node { rpc: "rpc".into(), s3: "s3".into(), labels: Labels::default(), state: NodeState::Member };
    let (mut map, profile, drives) =
        (ClusterMap::forming(ClusterId(5), node.clone()), ProfileId(1), nodes * 12);
    map.feature_level = Feature::MapDifferences.level();
    map.nodes = (1..=nodes).map(|id| (NodeId(id), node.clone())).collect();
    for id in 1..=drives {
        let (uuid, node) = (DriveUuid(id.into()), NodeId(id % nodes + 1));
        map.drives.insert(DriveId(id), Drive { uuid, node, capacity_bytes: 1 << 40, state: DriveState::In });
    }
    map.profiles.insert(profile, Profile::new(8, 4, FailureDomain::Node).unwrap());
    for id in 1..=drives * 8 {
        let slots = (id..id + 12).map(|at| Slot { current: Some(DriveId(at % drives + 1)), next: None });
        map.pgs.insert(PgId(id), PlacementGroup { profile, interval: Interval(1), slots: slots.collect() });
    }
    map
}

fn formed(map: &ClusterMap) -> Group {
    let mut group = Group::empty(GroupId::SYSTEM);
    group.run_any(Command::System(SystemCommand::Form { map: Box::new(map.clone()) })).unwrap();
    group
}

fn with_lost_drive(map: &ClusterMap) -> ClusterMap {
    let mut next = ClusterMap { epoch: MapEpoch(map.epoch.0 + 1), ..map.clone() };
    next.drives.get_mut(&DriveId(140)).unwrap().state = DriveState::Lost;
    assert!(begin_moves_within(&mut next, &Space::default(), Moves::Rebuilds));
    next
}

#[test]
fn a_difference_applies_only_to_its_base_and_only_from_level_5() {
    let known = cluster(12);
    let (mut group, next) = (formed(&known), with_lost_drive(&known));
    let change = Command::System(SystemCommand::replace_map(&known, &next));
    assert_eq!(group.run_any(change.clone()), Ok(Done::Map(next.epoch)));
    assert_eq!(group.run_any(change.clone()), Err(Refusal::MapChanged { epoch: next.epoch }));
    assert_eq!(group.state.map().as_deref(), Some(&next));

    let old = ClusterMap { feature_level: Feature::MapDifferences.level() - 1, ..known };
    assert!(matches!(SystemCommand::replace_map(&old, &next), SystemCommand::UpdateMap { .. }));
    assert_eq!(formed(&old).run_any(change), Err(Refusal::NotUnderstood));
}

#[test]
fn the_command_for_a_lost_drive_does_not_grow_with_the_cluster() {
    let [small, large] = [100, 1000].map(|nodes| {
        let known = cluster(nodes);
        let bytes = encode(&SystemCommand::replace_map(&known, &with_lost_drive(&known))).len();
        println!("{nodes} nodes: {bytes} bytes, for a map of {}", encode(&known).len());
        bytes
    });
    assert!(large < small * 11 / 10 && large < 8 << 10, "{small} and {large}");
}
