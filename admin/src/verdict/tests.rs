//! Tests of the verdict under each kind of failure.

use super::*;
use crate::stopping::{MayStop, decide};
use ashlar_member::{
    cluster::forming::{Choices, settle},
    shards::{fill::DriveSeen, replicas::Members},
};
use ashlar_placement::{
    Change, ChunkLayout, ClusterMap, Drive, DriveState, Exposure, Labels, Node, NodeState, what_if,
};
use ashlar_types::{ClusterId, DriveId, DriveUuid, GroupId, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const WALKED: Work = Work {
    missing_slots: 0,
    crowded_slots: 0,
    worst_missing: 0,
    repair_chunks: 0,
    garbage_rows: 0,
    garbage_bytes: None,
    oldest_garbage: None,
    walked: true,
    exact: true,
};

/// A cluster as `bootstrap` settles it, with everything in order.
fn cluster(nodes: u32, drives_per_node: u32) -> Seen {
    let node = |id: u32| Node {
        rpc: format!("10.0.0.{id}:9100"),
        s3: String::new(),
        labels: Labels::default(),
        state: NodeState::Member,
    };
    let mut map = ClusterMap::forming(ClusterId(1), node(1));
    map.nodes.extend((2..=nodes).map(|id| (NodeId(id), node(id))));
    for id in 0..nodes * drives_per_node {
        let node = NodeId(id / drives_per_node + 1);
        let drive =
            Drive { uuid: DriveUuid(u128::from(id)), node, capacity_bytes: 1 << 40, state: DriveState::In };
        map.drives.insert(DriveId(id + 1), drive);
    }
    settle(&mut map, &Choices::default()).unwrap();
    let groups = map.groups.keys().map(|id| {
        (*id, GroupSeen { is_led: true, has_room: true, work: Some(WALKED), exposure: None, members: None })
    });
    Seen {
        down: BTreeSet::new(),
        drives: BTreeMap::new(),
        problems: BTreeMap::new(),
        groups: groups.collect(),
        failed_replicas: BTreeSet::new(),
        damaged_replicas: BTreeSet::new(),
        damaged_values: BTreeSet::new(),
        absent_voters: BTreeSet::new(),
        restore: None,
        is_hold_unknown: false,
        short: BTreeSet::new(),
        filling: BTreeSet::new(),
        understood: Some(map.feature_level),
        too_old: BTreeSet::new(),
        sizes: Arc::default(),
        only_old_copies: BTreeSet::new(),
        others: Vec::new(),
        map: Arc::new(map),
    }
}

fn work(seen: &mut Seen, work: Option<Work>) {
    seen.groups.get_mut(&GroupId(1)).unwrap().work = work;
}

/// Gives group 1 a chunk with repair rows, whose good shards are on these drives.
fn queue(seen: &mut Seen, drives: &[u32]) {
    let pg = *seen.map.pgs.keys().next().unwrap();
    let layout = ChunkLayout { pg, drives: drives.iter().map(|id| Some(DriveId(*id))).collect() };
    seen.groups.get_mut(&GroupId(1)).unwrap().exposure =
        Some(Exposure::of(&seen.map, &[(layout, 1)], BTreeSet::new()));
}

fn drives(seen: &mut Seen, ids: impl IntoIterator<Item = u32>, state: DriveSeen) {
    seen.drives.extend(ids.into_iter().map(|id| (DriveId(id), state)));
}

fn down(seen: &mut Seen, ids: impl IntoIterator<Item = u32>) {
    *seen = ids.into_iter().fold(seen.clone(), |seen, id| seen.without(NodeId(id)));
}

struct Case {
    what: &'static str,
    seen: Seen,
    level: Level,
    reads: bool,
    writes: bool,
    margin: usize,
    line: &'static str,
    warnings: &'static [&'static str],
}

fn case(
    what: &'static str,
    (nodes, drives): (u32, u32),
    happens: impl FnOnce(&mut Seen),
    (level, reads, writes, margin): (Level, bool, bool, usize),
    line: &'static str,
    warnings: &'static [&'static str],
) -> Case {
    let mut seen = cluster(nodes, drives);
    happens(&mut seen);
    Case { what, seen, level, reads, writes, margin, line, warnings }
}

#[test]
fn each_condition_has_its_verdict() {
    use Level::{Danger, Look, Safe, Unknown};
    const SIX: (u32, u32) = (6, 2);
    let cases = [
        case(
            "nothing",
            SIX,
            |_| {},
            (Safe, true, true, 2),
            "SAFE: data survives the loss of 2 more nodes; reads and writes work",
            &[],
        ),
        case(
            "six drives in one node",
            (1, 6),
            |_| {},
            (Safe, true, true, 2),
            "SAFE: data survives the loss of 2 more drives; reads and writes work",
            &[],
        ),
        case(
            "a node is down",
            SIX,
            |seen| down(seen, [3]),
            (Look, true, true, 1),
            "LOOK: data survives the loss of 1 more node; reads and writes work",
            &["node 3 (10.0.0.3:9100) does not answer"],
        ),
        case(
            "two nodes are down",
            SIX,
            |seen| down(seen, [3, 4]),
            (Danger, true, true, 0),
            "DANGER: the loss of one more node makes data unreadable; reads and writes work",
            &["node 3 (", "node 4 ("],
        ),
        case(
            "three nodes are down, and metadata has lost its majority",
            SIX,
            |seen| down(seen, [1, 2, 3]),
            (Danger, false, false, 0),
            "DANGER: 3 metadata groups have no leader; their buckets are unavailable",
            &["metadata group 2 has no leader"],
        ),
        case(
            "three drives of three nodes have failed",
            SIX,
            |seen| drives(seen, [1, 3, 5], DriveSeen::Failed),
            (Danger, false, true, 0),
            "DANGER: part of the data cannot be read now",
            &["drive 1 of node 1 has failed", "drive 3 of node 2 has failed", "drive 5 of node 3 has failed"],
        ),
        case(
            "one of six drives is away",
            (1, 6),
            |seen| drives(seen, [2], DriveSeen::Failed),
            (Look, true, true, 1),
            "LOOK: data survives the loss of 1 more drive",
            &["drive 2 of node 1 has failed"],
        ),
        case(
            "two of six drives are away",
            (1, 6),
            |seen| drives(seen, [2, 3], DriveSeen::Failed),
            (Danger, true, false, 0),
            "DANGER: too few drives to write: 4 available, 5 needed; reads work",
            &["too few drives to write: 4 are available, a write needs 5"],
        ),
        case(
            "two of six drives are full",
            (1, 6),
            |seen| drives(seen, [2, 3], DriveSeen::Full),
            (Danger, true, false, 2),
            "DANGER: the store is full: new objects are refused; reads and deletes work",
            &["the store is full: 2 drives are full, 4 accept new shards, a write needs 5"],
        ),
        case(
            "the leader of a group has no room for metadata",
            SIX,
            |seen| seen.groups.get_mut(&GroupId(2)).unwrap().has_room = false,
            (Danger, true, false, 2),
            "DANGER: no space for metadata: new objects are refused; reads and deletes work",
            &[],
        ),
        case(
            "a drive is nearly full",
            (1, 6),
            |seen| drives(seen, [2], DriveSeen::NearlyFull),
            (Look, true, true, 2),
            "LOOK: data survives the loss of 2 more drives",
            &["drive 2 of node 1 is nearly full"],
        ),
        case(
            "a group is electing",
            SIX,
            |seen| seen.groups.get_mut(&GroupId(4)).unwrap().is_led = false,
            (Danger, false, false, 2),
            "DANGER: 1 metadata group has no leader",
            &["metadata group 4 has no leader"],
        ),
        case(
            "a replica has stopped on a node that answers",
            (3, 2),
            |seen| seen.failed_replicas.extend([(GroupId(4), NodeId(2))]),
            (Danger, true, true, 0),
            "DANGER: the loss of one more node makes data unreadable",
            &["node 2 has failed replicas of these metadata groups: 4"],
        ),
        case(
            "a leader has not said what work there is",
            SIX,
            |seen| work(seen, None),
            (Unknown, true, true, 2),
            "NOT KNOWN YET whether any shards are missing; reads and writes work",
            &[],
        ),
        case(
            "older data is still walked",
            SIX,
            |seen| work(seen, Some(Work { walked: false, ..WALKED })),
            (Unknown, true, true, 2),
            "NOT KNOWN YET",
            &[],
        ),
        case(
            "shards are missing though every drive is well",
            SIX,
            |seen| work(seen, Some(Work { missing_slots: 70, worst_missing: 1, ..WALKED })),
            (Look, true, true, 1),
            "LOOK: data survives the loss of 1 more node",
            &["missing shards: 70"],
        ),
        case(
            "shards stand crowded on nodes with as many drives as there is parity",
            SIX,
            |seen| work(seen, Some(Work { crowded_slots: 3, ..WALKED })),
            (Look, true, true, 1),
            "LOOK: data survives the loss of 1 more node",
            &["shards waiting to be rebalanced: 3"],
        ),
        case(
            "shards stand crowded on nodes with more drives than that",
            (6, 3),
            |seen| work(seen, Some(Work { crowded_slots: 3, ..WALKED })),
            (Look, true, true, 0),
            "LOOK: some data may not survive the loss of a node; reads and writes work",
            &["shards waiting to be rebalanced: 3"],
        ),
        case(
            "a node is down, and a shard may be missing beside its two",
            (3, 3),
            |seen| {
                down(seen, [1]);
                work(seen, Some(Work { missing_slots: 1, worst_missing: 1, ..WALKED }));
            },
            (Danger, false, true, 0),
            "DANGER: some data may be unavailable until all drives are back",
            &["node 1 (", "missing shards: 1"],
        ),
        case(
            "a node is down, and may hold three shards of a crowded object",
            (6, 3),
            |seen| {
                down(seen, [1]);
                work(seen, Some(Work { crowded_slots: 1, ..WALKED }));
            },
            (Danger, false, true, 0),
            "DANGER: some data may be unavailable until all drives are back",
            &["node 1 (", "shards waiting to be rebuilt or moved: 1"],
        ),
        case(
            "garbage alone is nothing to look at",
            SIX,
            |seen| work(seen, Some(Work { garbage_rows: 9000, ..WALKED })),
            (Safe, true, true, 2),
            "SAFE",
            &[],
        ),
        case(
            "all nodes run a newer build",
            SIX,
            |seen| seen.understood = Some(seen.map.feature_level + 1),
            (Look, true, true, 2),
            "LOOK: data survives the loss of 2 more nodes",
            &["the cluster is at feature level 1, but all nodes support level 2"],
        ),
        case(
            "a cluster of one drive",
            (1, 1),
            |_| {},
            (Look, true, true, 0),
            "LOOK: data does not survive the loss of a drive; reads and writes work",
            &[],
        ),
        case(
            "two nodes, of which one has all votes",
            (2, 2),
            |_| {},
            (Look, true, true, 0),
            "LOOK: data does not survive the loss of a node",
            &["metadata groups with a single voter"],
        ),
        case(
            "a replica is damaged",
            (3, 2),
            |seen| {
                let voter = seen.map.groups[&GroupId(4)].voters[0];
                seen.damaged_replicas.insert((GroupId(4), voter.node));
                seen.absent_voters.insert((GroupId(4), voter));
            },
            (Danger, true, true, 0),
            "DANGER: the loss of one more node",
            &["node "],
        ),
        case(
            "a group has fewer voters than the map gives it",
            (3, 2),
            |seen| {
                let voters = seen.map.groups[&GroupId(4)].voters[..1].to_vec();
                seen.groups.get_mut(&GroupId(4)).unwrap().members =
                    Some(Members { voters, is_changing: false });
            },
            (Look, true, true, 0),
            "LOOK: data does not survive the loss of a node",
            &["metadata groups that are changing their voters: 4"],
        ),
        case(
            "a drain has not begun to move",
            SIX,
            |seen| {
                Arc::make_mut(&mut seen.map).drives.get_mut(&DriveId(3)).unwrap().state = DriveState::Draining
            },
            (Look, true, true, 2),
            "LOOK",
            &["drives that are being drained: 3"],
        ),
        case(
            "removed and emptied drives count for nothing",
            SIX,
            |seen| {
                let drive = Drive {
                    state: DriveState::Out,
                    capacity_bytes: 0,
                    ..seen.map.drives[&DriveId(1)].clone()
                };
                Arc::make_mut(&mut seen.map).drives.extend((97..100).map(|id| (DriveId(id), drive.clone())));
                drives(seen, 97..100, DriveSeen::Failed);
                work(seen, Some(Work { crowded_slots: 3, ..WALKED }));
            },
            (Look, true, true, 1),
            "LOOK: data survives the loss of 1 more node",
            &["shards waiting to be rebalanced: 3"],
        ),
        case(
            "three shards of a chunk share a node",
            (6, 3),
            |seen| queue(seen, &[1, 2, 3, 4, 7, 10]),
            (Look, true, true, 0),
            "LOOK: some data may not survive the loss of a node",
            &[],
        ),
        case(
            "one object is lost",
            SIX,
            |seen| queue(seen, &[1, 3, 5]),
            (Danger, false, true, 2),
            "DANGER: 1 object is unreadable; other reads and writes work",
            &["chunks of objects that have too few shards to be read: 1"],
        ),
        case(
            "all voters of a group have damaged small objects",
            SIX,
            |seen| {
                let (id, group) = seen.map.groups.last_key_value().unwrap();
                seen.damaged_values = group.voters.iter().map(|voter| (*id, voter.node)).collect();
            },
            (Danger, false, true, 2),
            "DANGER: some small objects may be unreadable; other reads and writes work",
            &[],
        ),
        case(
            "a restore is being checked",
            SIX,
            |seen| {
                Arc::make_mut(&mut seen.map).feature_level = 5;
                seen.restore = Some(RestoreReport { groups_left: vec![2], ..RestoreReport::default() });
            },
            (Level::Restored, true, true, 0),
            "RESTORED",
            &["metadata groups whose objects were not checked since the restore: 2"],
        ),
    ];
    for Case { what, seen, level, reads, writes, margin, line, warnings } in cases {
        let verdict = judge(&seen);
        let context = format!("{what}: {verdict:#?}");
        assert_eq!((verdict.level, verdict.reads, verdict.writes), (level, reads, writes), "{context}");
        assert_eq!(verdict.margin, margin, "{context}");
        assert!(verdict.line.starts_with(line) && verdict.line.len() <= 80, "{context}");
        assert!(verdict.warnings.iter().all(|warning| !warning.to_do.is_empty()), "{context}");
        for expected in warnings {
            assert!(
                verdict.warnings.iter().any(|warning| warning.what.starts_with(expected)),
                "{expected}: {context}"
            );
        }
        if warnings.is_empty() {
            assert_eq!(verdict.warnings, [], "{context}");
        }
    }
}

#[test]
fn a_cluster_that_is_forming_says_what_comes_next() {
    let mut seen = cluster(1, 6);
    Arc::make_mut(&mut seen.map).phase = Phase::Forming;
    let verdict = judge(&seen);
    assert_eq!((verdict.level, verdict.reads, verdict.writes), (Level::Unknown, false, false));
    assert!(verdict.line.contains("ashlar cluster bootstrap") && verdict.line.len() <= 80);
}

/// The placement's own answer to what a stop would cost, with every set of nodes that are down already.
#[test]
fn stopping_a_node_costs_what_the_placement_says() {
    for (nodes, per_node) in [(3, 3), (4, 2), (6, 1)] {
        let all = cluster(nodes, per_node);
        for set in 0_u32..1 << nodes {
            let mut seen = all.clone();
            seen.down = (1..=nodes).filter(|id| set >> (id - 1) & 1 == 1).map(NodeId).collect();
            let away: BTreeSet<DriveId> = seen
                .map
                .drives
                .iter()
                .filter(|(_, d)| seen.down.contains(&d.node))
                .map(|(id, _)| *id)
                .collect();
            let expected = what_if(&seen.map, Change::Stop(NodeId(1)), &away);
            // Groups elect as they may; here only the drives are compared.
            let stopped = Seen { groups: all.groups.clone(), ..seen.without(NodeId(1)) };
            let verdict = judge(&stopped);
            assert_eq!(verdict.reads, expected.unreadable.is_empty(), "{nodes} nodes, down: {set:b}");
            assert_eq!(verdict.writes, expected.unwritable.is_empty(), "{nodes} nodes, down: {set:b}");
        }
    }
}

#[test]
fn crowded_shards_count_as_a_rebuild_while_a_drive_is_gone() {
    for (state, has_slots, expected) in [
        (DriveState::Draining, true, "shards waiting to be rebalanced: 3"),
        (DriveState::Lost, true, "shards waiting to be rebuilt or moved: 3"),
        (DriveState::Out, true, "shards waiting to be rebuilt or moved: 3"),
        (DriveState::Out, false, "shards waiting to be rebalanced: 3"),
    ] {
        let mut seen = cluster(6, 2);
        work(&mut seen, Some(Work { crowded_slots: 3, ..WALKED }));
        let map = Arc::make_mut(&mut seen.map);
        let drive = Drive { state, ..map.drives[&DriveId(1)].clone() };
        map.drives.insert(DriveId(if has_slots { 1 } else { 99 }), drive);
        let warnings = judge(&seen).warnings;
        assert!(warnings.iter().any(|warning| warning.what == expected), "{state:?}: {warnings:?}");
    }
}

#[test]
fn a_refused_stop_says_what_would_happen() {
    let mut seen = cluster(6, 2);
    down(&mut seen, [2, 3]);
    assert_eq!(judge(&seen).outage, None);
    let outage = judge(&seen.without(NodeId(1))).outage.unwrap();
    assert_eq!(
        outage.without("node 1"),
        "without node 1, 3 metadata groups would have no leader, making buckets unavailable"
    );
}

#[test]
fn the_only_voter_without_damaged_small_objects_may_not_stop() {
    let mut seen = cluster(3, 2);
    let id = *seen.map.groups.last_key_value().unwrap().0;
    let mut refused = |damaged: &[u32]| {
        seen.damaged_values = damaged.iter().map(|node| (id, NodeId(*node))).collect();
        let is_refused = |node: &u32| match decide(seen.clone(), &[NodeId(*node)], "it") {
            MayStop::No(reason) => reason.contains("small objects of metadata group"),
            MayStop::Yes(_) | MayStop::Perhaps(_) => false,
        };
        Vec::from_iter((1..=3).filter(is_refused))
    };
    assert_eq!([refused(&[1]), refused(&[1, 2]), refused(&[1, 2, 3])], [vec![], vec![3], vec![]]);
}

fn warning(seen: &Seen, code: &str) -> Option<String> {
    judge(seen).warnings.into_iter().find(|warning| warning.code == code).map(|warning| warning.what)
}

#[test]
fn placement_groups_that_were_empty_prove_no_outage() {
    let mut seen = cluster(6, 2);
    drives(&mut seen, [1, 3, 5], DriveSeen::Failed);
    for (failed, outage) in [(2, Outage::PossiblyUnreadable), (3, Outage::Unreadable)] {
        let is_failed = |slot: &&ashlar_placement::Slot| !seen.answers(slot.current.unwrap());
        let pg = seen.map.pgs.iter().find(|(_, pg)| pg.slots.iter().filter(is_failed).count() == failed);
        Arc::make_mut(&mut seen.sizes).pgs.bytes.insert(*pg.unwrap().0, 1);
        assert_eq!(judge(&seen).outage, Some(outage));
    }
}

#[test]
fn no_rebuild_is_promised_for_lost_old_copies() {
    let mut seen = cluster(6, 2);
    let exposure = Exposure { lost_old_copies: 2, ..Exposure::of(&seen.map, &[], BTreeSet::new()) };
    seen.groups.get_mut(&GroupId(1)).unwrap().exposure = Some(exposure);
    for (repair_chunks, is_promised) in [(2, false), (3, true)] {
        work(&mut seen, Some(Work { missing_slots: 7, repair_chunks, ..WALKED }));
        assert_eq!(
            warning(&seen, "old-copies-lost").unwrap(),
            "chunks of old copies that cannot be rebuilt: 2"
        );
        assert_eq!(
            (judge(&seen).level, warning(&seen, "shards-missing").is_some()),
            (Level::Look, is_promised)
        );
    }
}

#[test]
fn a_full_store_names_the_space_of_old_copies() {
    let mut seen = cluster(6, 2);
    drives(&mut seen, 1..=12, DriveSeen::Full);
    let group = Arc::make_mut(&mut seen.sizes).groups.entry(GroupId(1)).or_default();
    group.old.former.insert(seen.map.default_profile.unwrap(), 20 << 30);
    let full = warning(&seen, "store-full").unwrap();
    assert!(full.contains("; old copies take 30"), "{full}");
}

#[test]
fn a_metadata_disk_that_fills_up_is_named() {
    let mut seen = cluster(3, 2);
    seen.filling.insert(NodeId(2));
    let verdict = judge(&seen);
    assert_eq!((verdict.level, verdict.writes, verdict.warnings.len()), (Level::Look, true, 1));
    assert!(verdict.warnings[0].what.ends_with("small objects go to the drives: 2"));
}

#[test]
fn a_cluster_of_100_nodes_with_24_drives_each_is_judged_in_nodes() {
    let mut seen = cluster(100, 24);
    // Seven voters survive the loss of three nodes, although 8+4 survives that of four.
    assert_eq!(judge(&seen).line, "SAFE: data survives the loss of 3 more nodes; reads and writes work");
    down(&mut seen, [50]);
    assert_eq!(judge(&seen).line, "LOOK: data survives the loss of 2 more nodes; reads and writes work");
}

#[test]
fn an_unwritable_storage_class_shows_in_the_first_line() {
    let mut seen = cluster(6, 2);
    let (class, profile) = (ashlar_types::StorageClass::Glacier, "8+4".parse().unwrap());
    ashlar_placement::assign_class(Arc::make_mut(&mut seen.map), class, profile, None).unwrap();
    assert!(judge(&seen).line.ends_with("; reads and writes work"));
    // Nine drives are left: STANDARD needs five, GLACIER ten.
    drives(&mut seen, [1, 3, 5], DriveSeen::Full);
    let verdict = judge(&seen);
    assert!(verdict.writes && verdict.line.ends_with("; some writes fail"), "{verdict:?}");
}

#[test]
fn a_node_that_does_not_answer_may_be_running_but_refused() {
    let mut seen = cluster(6, 2);
    down(&mut seen, [3]);
    let warning = judge(&seen).warnings.into_iter().find(|warning| warning.code == "node-down").unwrap();
    assert!(warning.to_do.contains("if it is running, look for `refused`"), "{warning:?}");
}
