//! Group 0: map, joins, directory, keys; and outcomes that are remembered.

use super::fixture::{Group, dump};
use crate::{
    command::{Command, Done, Entry, JoinDrive, JoinNode, Outcome, Refusal, SystemCommand},
    query::{Answer, BucketPhase, Query, UserRow},
    state::{FLOOR_DISTANCE, Restart, StateError},
};
use ashlar_kv::Table;
use ashlar_placement::{self as placement, ClusterMap, Labels, Node, NodeState};
use ashlar_types::{
    BucketId, BucketName, ClusterId, DriveId, DriveUuid, ETagPolicy, Feature, GroupId, Incarnation, MapEpoch,
    NodeId, ReplicaId, RequestId, Revision, SessionId, Timestamp, WriteEpoch,
    service::{BucketInfo, User},
};

impl Group {
    fn system(&mut self, command: SystemCommand) -> Outcome {
        self.run_any(Command::System(command))
    }
}

fn node(rpc: &str) -> Node {
    Node { rpc: rpc.into(), s3: "http://s3".into(), labels: Labels::default(), state: NodeState::Member }
}

fn map() -> ClusterMap {
    ClusterMap::forming(ClusterId(5), node("one:1"))
}

fn formed() -> Group {
    let mut group = Group::empty(GroupId::SYSTEM);
    assert_eq!(group.system(SystemCommand::Form { map: Box::new(map()) }), Ok(Done::Map(MapEpoch(1))));
    group
}

#[test]
fn a_cluster_is_formed_once() {
    let mut group = Group::empty(GroupId::SYSTEM);
    assert_eq!(group.state.map(), None);
    let update = SystemCommand::UpdateMap { expected: MapEpoch(0), map: Box::new(map()) };
    assert_eq!(group.system(update), Err(Refusal::MapChanged { epoch: MapEpoch(0) }));
    let mut group = formed();
    assert_eq!(group.state.map().as_deref(), Some(&map()));
    assert_eq!(group.system(SystemCommand::Form { map: Box::new(map()) }), Ok(Done::Map(MapEpoch(1))));
    let other = ClusterMap { cluster: ClusterId(6), ..map() };
    let refused = group.system(SystemCommand::Form { map: Box::new(other) });
    assert_eq!(refused, Err(Refusal::MapChanged { epoch: MapEpoch(1) }));
    assert_eq!(group.query(Query::Map), Answer::Map(Some(Box::new(map()))));
}

#[test]
fn a_map_is_replaced_only_by_the_one_made_from_it() {
    let mut group = formed();
    let next = |epoch| Box::new(ClusterMap { epoch: MapEpoch(epoch), feature_level: 9, ..map() });
    let update =
        |expected, epoch| SystemCommand::UpdateMap { expected: MapEpoch(expected), map: next(epoch) };
    let changed = Err(Refusal::MapChanged { epoch: MapEpoch(1) });
    assert_eq!(group.system(update(2, 3)), changed);
    assert_eq!(group.system(update(1, 3)), changed);
    assert_eq!(group.system(update(0, 1)), changed);
    assert_eq!(group.system(update(1, 2)), Ok(Done::Map(MapEpoch(2))));
    assert_eq!(group.state.map().unwrap().feature_level, 9);
    assert_eq!(group.system(update(1, 2)), Err(Refusal::MapChanged { epoch: MapEpoch(2) }));
    let stranger = Box::new(ClusterMap { cluster: ClusterId(6), epoch: MapEpoch(3), ..map() });
    let stranger = SystemCommand::UpdateMap { expected: MapEpoch(2), map: stranger };
    assert_eq!(group.system(stranger), Err(Refusal::MapChanged { epoch: MapEpoch(2) }));
}

#[test]
fn a_map_that_resets_most_voters_of_a_group_is_refused() {
    let mut group = formed();
    let id = GroupId(1);
    let mut epoch = 1;
    // Voters as node and incarnation.
    let mut update = |voters: &[(u32, u32)]| {
        let replica = |(node, incarnation): &(u32, u32)| ReplicaId {
            node: NodeId(*node),
            incarnation: Incarnation(*incarnation),
        };
        let mut next = ClusterMap { epoch: MapEpoch(epoch + 1), ..map() };
        let voters = voters.iter().map(replica).collect();
        next.groups.insert(id, placement::Group { voters, learners: Vec::new() });
        let done = group.system(SystemCommand::UpdateMap { expected: MapEpoch(epoch), map: Box::new(next) });
        epoch += u64::from(done.is_ok());
        done.map(|_| ())
    };
    let refused = Err(Refusal::GroupForgotten { group: id });
    assert_eq!(update(&[(1, 1)]), Ok(()));
    assert_eq!(update(&[(1, 2)]), refused, "the only voter");
    assert_eq!(update(&[(1, 1), (2, 1), (3, 1)]), Ok(()));
    assert_eq!(update(&[(1, 2), (2, 2), (3, 2)]), refused);
    assert_eq!(update(&[(4, 2), (2, 2), (3, 2)]), refused, "one of three is no majority");
    assert_eq!(update(&[(1, 2), (2, 1), (3, 1)]), Ok(()), "a damaged one is replaced");
    assert_eq!(update(&[(4, 1), (5, 1), (6, 1)]), Ok(()), "those that were there bring the others in");
}

fn join(token: u8, rpc: &str, uuids: &[u128]) -> SystemCommand {
    SystemCommand::JoinNode(JoinNode {
        token_hash: [token; 32],
        rpc: rpc.into(),
        s3: "http://s3".into(),
        labels: Labels::default(),
        drives: uuids
            .iter()
            .map(|uuid| JoinDrive { uuid: DriveUuid(*uuid), capacity_bytes: 1 << 30 })
            .collect(),
    })
}

fn joined(outcome: Outcome) -> (NodeId, Vec<(DriveUuid, DriveId)>, ClusterMap) {
    match outcome {
        Ok(Done::Joined { node, drives, map }) => (node, drives, *map),
        other => panic!("{other:?}"),
    }
}

fn put_token(group: &mut Group, token: u8) {
    let expires = Timestamp(group.now + 1_000);
    group.system(SystemCommand::PutJoinToken { token_hash: [token; 32], expires }).unwrap();
}

#[test]
fn a_token_lets_one_node_in() {
    let mut group = formed();
    assert_eq!(group.system(join(1, "two:1", &[10, 11])), Err(Refusal::BadToken));
    put_token(&mut group, 1);
    let (node, drives, map) = joined(group.system(join(1, "two:1", &[11, 10])));
    assert_eq!(node, NodeId(2));
    assert_eq!(drives, [(DriveUuid(11), DriveId(1)), (DriveUuid(10), DriveId(2))]);
    assert_eq!(map.epoch, MapEpoch(2));
    assert_eq!(map.groups[&GroupId::SYSTEM].learners[0].node, NodeId(2));
    assert_eq!(group.state.map().as_deref(), Some(&map));
    // The same drives again, however late; others never.
    group.now += 10_000;
    assert_eq!(joined(group.system(join(1, "two:1", &[10, 11]))), (node, drives, map));
    assert_eq!(group.system(join(1, "three:1", &[12])), Err(Refusal::BadToken));
    put_token(&mut group, 1);
    assert_eq!(group.system(join(1, "three:1", &[12])), Err(Refusal::BadToken), "used is used");
}

#[test]
fn an_expired_token_lets_nobody_in() {
    let mut group = formed();
    put_token(&mut group, 1);
    // The next command is stamped with the very moment at which it ends.
    group.now += 998;
    assert_eq!(group.system(join(1, "two:1", &[10])), Err(Refusal::BadToken));
    put_token(&mut group, 2);
    group.now += 997;
    joined(group.system(join(2, "two:1", &[10])));
}

#[test]
fn known_drives_bring_their_node_back_under_its_old_numbers() {
    let mut group = formed();
    for token in 1..=4 {
        put_token(&mut group, token);
    }
    joined(group.system(join(1, "two:1", &[10, 11])));
    joined(group.system(join(2, "three:1", &[20])));
    // Moved, with one more drive.
    let (node, drives, map) = joined(group.system(join(3, "two:2", &[10, 11, 12])));
    assert_eq!(node, NodeId(2));
    let ids: Vec<_> = drives.iter().map(|(_, id)| *id).collect();
    assert_eq!(ids, [DriveId(1), DriveId(2), DriveId(4)]);
    assert_eq!(map.nodes[&node].rpc, "two:2");
    assert_eq!(map.groups[&GroupId::SYSTEM].learners.len(), 2);
    let mixed = group.system(join(4, "four:1", &[10, 20]));
    assert_eq!(mixed, Err(Refusal::DriveKnownElsewhere { uuid: DriveUuid(20) }));
    // The refusal did not use the token up.
    joined(group.system(join(4, "four:1", &[40])));
}

fn reserve(name: &str, owner: &str) -> SystemCommand {
    SystemCommand::ReserveBucket {
        name: BucketName::parse(name).unwrap(),
        owner: owner.into(),
        location: "here".into(),
        group: GroupId(3),
        documents: std::collections::BTreeMap::new(),
    }
}

#[test]
fn a_bucket_name_is_reserved_activated_and_freed() {
    let mut group = formed();
    let Ok(Done::Bucket(info)) = group.system(reserve("first", "me")) else { panic!("not reserved") };
    assert_eq!((info.id, info.group, info.created), (BucketId(1), GroupId(3), Timestamp(group.now)));
    assert_eq!(group.system(reserve("first", "me")), Ok(Done::Bucket(info.clone())));
    assert_eq!(group.system(reserve("first", "you")), Err(Refusal::BucketTaken));
    let by_name = Query::Bucket { name: info.name.clone() };
    let phase = |group: &Group| match group.query(by_name.clone()) {
        Answer::Bucket(row) => row.map(|row| row.phase),
        other => panic!("{other:?}"),
    };
    assert_eq!(phase(&group), Some(BucketPhase::Reserved));
    let owned = |group: &Group, owner: &str| match group.query(Query::Buckets { owner: owner.into() }) {
        Answer::Buckets(rows) => rows.into_iter().map(|row| row.info.name.to_string()).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert!(owned(&group, "me").is_empty(), "not active yet");
    let activate = SystemCommand::ActivateBucket { bucket: info.id };
    group.system(activate.clone()).unwrap();
    assert_eq!(phase(&group), Some(BucketPhase::Active));
    let Ok(Done::Bucket(other)) = group.system(reserve("another", "me")) else { panic!("not reserved") };
    group.system(SystemCommand::ActivateBucket { bucket: other.id }).unwrap();
    assert_eq!(owned(&group, "me"), ["another", "first"]);
    assert!(owned(&group, "you").is_empty());
    let remove = SystemCommand::RemoveBucket { bucket: info.id };
    group.system(remove.clone()).unwrap();
    group.system(remove).unwrap();
    assert_eq!(phase(&group), None);
    assert_eq!(group.system(activate), Err(Refusal::NoSuchBucket));
    // Numbers are never given twice.
    let Ok(Done::Bucket(again)) = group.system(reserve("first", "you")) else { panic!("not reserved") };
    assert_eq!(again.id, BucketId(3));
    let Answer::Buckets(all) = group.query(Query::BucketRows) else { panic!("no buckets") };
    assert_eq!(all.len(), 2);
}

#[test]
fn users_their_keys_and_their_policies() {
    let mut group = formed();
    let user = |id: &str| User { id: id.into(), display_name: id.into(), email: String::new() };
    let key = |id: &str, user: &str| SystemCommand::PutAccessKey {
        id: id.into(),
        secret: "s".into(),
        user: user.into(),
    };
    assert_eq!(group.system(key("k1", "me")), Err(Refusal::NoSuchUser));
    for id in ["me", "you"] {
        group.system(SystemCommand::PutUser { user: user(id) }).unwrap();
    }
    for command in [key("k1", "me"), key("k2", "me"), key("k3", "you")] {
        group.system(command).unwrap();
    }
    assert_eq!(group.system(key("k1", "you")), Err(Refusal::AccessKeyTaken));

    let policies = |user: &str, names: &[&str]| SystemCommand::SetUserPolicies {
        user: user.into(),
        policies: names.iter().map(|name| (*name).into()).collect(),
    };
    assert_eq!(group.system(policies("me", &["read"])), Err(Refusal::NoSuchPolicy));
    let put = |text: &str| SystemCommand::PutPolicy { name: "read".into(), text: text.into() };
    group.system(put("{}")).unwrap();
    group.system(policies("me", &["read"])).unwrap();
    let ask = |group: &Group, id: &str| match group.query(Query::AccessKey { id: id.into() }) {
        Answer::AccessKey(key) => key,
        other => panic!("{other:?}"),
    };
    let first = ask(&group, "k2").unwrap();
    assert_eq!((first.user.clone(), first.policies[0].text.as_str()), (user("me"), "{}"));
    group.system(put("{1}")).unwrap();
    let second = ask(&group, "k2").unwrap();
    assert!(second.policies[0].revision > first.policies[0].revision);
    assert!(ask(&group, "k3").unwrap().policies.is_empty());
    let delete_policy = SystemCommand::DeletePolicy { name: "read".into() };
    assert_eq!(group.system(delete_policy.clone()), Err(Refusal::PolicyInUse));

    // A new name changes nothing else.
    let renamed = User { display_name: "Me".into(), ..user("me") };
    group.system(SystemCommand::PutUser { user: renamed.clone() }).unwrap();
    let row = |user, keys: &[&str], policies: &[&str]| UserRow {
        user,
        access_keys: keys.iter().map(|key| (*key).into()).collect(),
        policies: policies.iter().map(|policy| (*policy).into()).collect(),
    };
    let all = vec![row(renamed, &["k1", "k2"], &["read"]), row(user("you"), &["k3"], &[])];
    assert_eq!(group.query(Query::Users), Answer::Users(all));
    group.system(SystemCommand::DeleteAccessKey { id: "k2".into() }).unwrap();
    assert_eq!(ask(&group, "k2"), None);
    group.system(SystemCommand::DeleteUser { id: "me".into() }).unwrap();
    assert_eq!((ask(&group, "k1"), group.query(Query::User { id: "me".into() })), (None, Answer::User(None)));
    group.system(delete_policy).unwrap();
    assert_eq!(group.query(Query::Policies), Answer::Policies(Vec::new()));
    assert_eq!(group.query(Query::Users), Answer::Users(vec![row(user("you"), &["k3"], &[])]));
}

#[test]
fn what_is_set_for_a_bucket_goes_with_it() {
    let mut group = formed();
    let settings = |group: &Group, bucket| match group.query(Query::BucketSettings { bucket }) {
        Answer::BucketSettings(settings) => settings,
        other => panic!("{other:?}"),
    };
    let Ok(Done::Bucket(made)) = group.system(reserve("first", "me")) else { panic!("not reserved") };
    assert_eq!((made.settings, settings(&group, made.id)), (Revision(0), None));
    let set = |name: &str, document: Option<&str>| SystemCommand::SetBucketDocument {
        bucket: made.id,
        name: name.into(),
        document: document.map(str::to_owned),
    };
    group.system(set("policy", Some("{}"))).unwrap();
    let Ok(Done::Bucket(last)) = group.system(set("cors", Some("<C/>"))) else { panic!("not set") };
    let Ok(Done::Bucket(now)) = group.system(set("policy", None)) else { panic!("not set") };
    assert!(now.settings > last.settings);
    let kept = settings(&group, made.id).unwrap();
    assert_eq!(
        (kept.revision, kept.documents.into_iter().collect::<Vec<_>>()),
        (now.settings, vec![("cors".to_owned(), "<C/>".to_owned())])
    );
    group.system(SystemCommand::RemoveBucket { bucket: made.id }).unwrap();
    assert_eq!(settings(&group, made.id), None);
    assert_eq!(group.system(set("policy", Some("{}"))), Err(Refusal::NoSuchBucket));
}

fn requests(group: &Group) -> usize {
    dump(&group.kv).keys().filter(|(table, _)| *table == Table::Requests).count()
}

#[test]
fn outcomes_are_remembered_until_their_epoch_is_below_the_floor() {
    let mut group = formed();
    let entry = |write_epoch, sequence| Entry {
        request: Some(RequestId { write_epoch: WriteEpoch(write_epoch), session: SessionId(2), sequence }),
        stamp: Timestamp(0),
        command: Command::System(reserve("bucket", "me")),
    };
    let first = group.apply(entry(0, 1));
    group.system(SystemCommand::RemoveBucket { bucket: BucketId(1) }).unwrap();
    assert_eq!(group.apply(entry(0, 1)), first, "a retry does not reserve again");
    let by_name = Query::Bucket { name: BucketName::parse("bucket").unwrap() };
    assert_eq!(group.query(by_name.clone()), Answer::Bucket(None));
    for epoch in 0..FLOOR_DISTANCE {
        group.run_any(Command::AdvanceWriteEpoch { from: WriteEpoch(epoch) }).unwrap();
    }
    assert_eq!(group.apply(entry(0, 1)), first);
    group.run_any(Command::AdvanceWriteEpoch { from: WriteEpoch(FLOOR_DISTANCE) }).unwrap();
    assert_eq!(group.apply(entry(0, 1)), Err(Refusal::Expired));
    assert_eq!(group.query(by_name), Answer::Bucket(None));
}

#[test]
fn old_outcomes_are_forgotten_a_few_with_each_entry() {
    let group = formed();
    let nothing = |write_epoch, sequence| Entry {
        request: Some(RequestId { write_epoch: WriteEpoch(write_epoch), session: SessionId(2), sequence }),
        stamp: Timestamp(0),
        command: Command::Nothing,
    };
    let entries: Vec<_> = (0..1_500).map(|sequence| nothing(0, sequence)).collect();
    group.state.apply(&entries, b"").unwrap();
    let kept = requests(&group);
    assert!(kept >= 1_500);
    let advance = |from| Entry {
        request: None,
        stamp: Timestamp(0),
        command: Command::AdvanceWriteEpoch { from: WriteEpoch(from) },
    };
    let entries: Vec<_> = (0..=FLOOR_DISTANCE).map(advance).collect();
    group.state.apply(&entries, b"").unwrap();
    assert_eq!(requests(&group), kept - 1_000, "bounded when the floor moves");
    let entries: Vec<_> = (0..50).map(|sequence| nothing(10, sequence)).collect();
    group.state.apply(&entries, b"").unwrap();
    assert_eq!(requests(&group), kept - 1_000 - 4 * 50 + 50, "four go for one that comes");
    let entries: Vec<_> = (50..250).map(|sequence| nothing(10, sequence)).collect();
    group.state.apply(&entries, b"").unwrap();
    assert_eq!(requests(&group), 250, "and none of those that count");
}

#[test]
fn a_reservation_is_given_up_only_before_the_bucket_is_used() {
    let mut group = formed();
    let reserve = |group: &mut Group, name: &str| {
        let reserve = SystemCommand::ReserveBucket {
            name: BucketName::parse(name).unwrap(),
            owner: "me".into(),
            location: String::new(),
            group: GroupId(1),
            documents: std::collections::BTreeMap::new(),
        };
        match group.system(reserve).unwrap() {
            Done::Bucket(info) => info.id,
            other => panic!("{other:?}"),
        }
    };
    let (first, second) = (reserve(&mut group, "first"), reserve(&mut group, "second"));
    group.system(SystemCommand::ActivateBucket { bucket: first }).unwrap();
    for bucket in [first, second, second] {
        assert_eq!(group.system(SystemCommand::AbandonBucket { bucket }), Ok(Done::Nothing));
    }
    let Answer::Buckets(rows) = group.query(Query::BucketRows) else { panic!("no rows") };
    assert_eq!(rows.iter().map(|row| row.info.id).collect::<Vec<_>>(), [first]);
    assert_eq!(group.system(SystemCommand::ActivateBucket { bucket: second }), Err(Refusal::NoSuchBucket));
    assert_ne!(reserve(&mut group, "second"), second, "bucket ids are given once");
}

#[test]
fn commands_above_the_level_of_the_group_are_refused() {
    let mut group = Group::empty(GroupId::SYSTEM);
    // A group of a release before the first level.
    let record = crate::tables::record::GroupRecord::default();
    let mut batch = ashlar_kv::Batch::default();
    batch.put(Table::Meta, crate::tables::GROUP, crate::encoding::encode_row(&record));
    ashlar_kv::Kv::write(&group.kv, batch).unwrap();
    group.state =
        crate::state::StateMachine::open(GroupId::SYSTEM, std::sync::Arc::new(group.kv.clone())).unwrap();
    let form = SystemCommand::Form { map: Box::new(map()) };
    assert_eq!(group.system(form.clone()), Err(Refusal::NotUnderstood));
    assert_eq!(group.run_any(Command::Nothing), Ok(Done::Nothing));
    assert_eq!(group.run_any(Command::SetFeatureLevel { level: 1 }), Ok(Done::Nothing));
    assert_eq!(group.state.group_state().feature_level, 1);
    assert!(group.system(form).is_ok());
    assert_eq!(group.run_any(Command::SetFeatureLevel { level: 0 }), Ok(Done::Nothing));
    assert_eq!(group.state.group_state().feature_level, 1, "never lowered");
}

#[test]
fn a_replica_stops_where_its_group_goes_beyond_it() {
    let mut group = formed();
    let level = ashlar_types::FEATURE_LEVEL + 1;
    let before = dump(&group.kv);
    let entry = Entry {
        request: Some(group.request()),
        stamp: Timestamp(0),
        command: Command::SetFeatureLevel { level },
    };
    let stopped = group.state.apply(std::slice::from_ref(&entry), b"");
    assert!(matches!(stopped, Err(StateError::FeatureLevel { level: l }) if l == level));
    assert_eq!(dump(&group.kv), before);
    assert!(matches!(group.state.apply(&[], b""), Err(StateError::Failed)));
    // Tables of a newer release are not opened.
    let mut record: crate::tables::record::GroupRecord =
        crate::encoding::decode_row(&before[&(Table::Meta, crate::tables::GROUP.to_vec())]).unwrap();
    record.feature_level = level;
    let mut batch = ashlar_kv::Batch::default();
    batch.put(Table::Meta, crate::tables::GROUP, crate::encoding::encode_row(&record));
    ashlar_kv::Kv::write(&group.kv, batch).unwrap();
    let opened = crate::state::StateMachine::open(GroupId::SYSTEM, std::sync::Arc::new(group.kv.clone()));
    assert!(matches!(opened.err(), Some(StateError::FeatureLevel { .. })));
}

#[test]
fn the_tags_of_a_bucket_are_in_the_directory() {
    let mut group = formed();
    let reserve = SystemCommand::ReserveBucket {
        name: BucketName::parse("abc").unwrap(),
        owner: "me".into(),
        location: String::new(),
        group: GroupId(1),
        documents: std::collections::BTreeMap::new(),
    };
    let Ok(Done::Bucket(made)) = group.system(reserve) else { panic!("not reserved") };
    assert_eq!(made.etags, ETagPolicy::Md5);
    let set = |bucket| SystemCommand::SetETagPolicy { bucket, etags: ETagPolicy::Opaque };
    let changed = BucketInfo { etags: ETagPolicy::Opaque, ..made.clone() };
    assert_eq!(group.system(set(made.id)), Ok(Done::Bucket(changed.clone())));
    let Answer::Bucket(Some(row)) = group.query(Query::Bucket { name: made.name }) else { panic!("no row") };
    assert_eq!(row.info, changed);
    assert_eq!(group.system(set(BucketId(999))), Err(Refusal::NoSuchBucket));
}

#[test]
fn buckets_are_found_by_id_and_listed_in_pages() {
    let mut group = Group::empty(GroupId::SYSTEM);
    for (name, owner) in
        [("aaa", "me"), ("baa", "me"), ("baaa", "me"), ("bab", "you"), ("bac", "me"), ("caa", "me")]
    {
        let Ok(Done::Bucket(info)) = group.system(reserve(name, owner)) else { panic!("not reserved") };
        group.system(SystemCommand::ActivateBucket { bucket: info.id }).unwrap();
        let by_name = group.query(Query::Bucket { name: info.name });
        assert_eq!(group.query(Query::BucketById { bucket: info.id }), by_name);
    }
    group.system(reserve("bad", "me")).unwrap();
    let page = |group: &Group, prefix: &str, after: &str, limit| {
        let query =
            Query::BucketPage { owner: "me".into(), prefix: prefix.into(), after: after.into(), limit };
        let Answer::Buckets(rows) = group.query(query) else { panic!("another answer") };
        rows.into_iter().map(|row| row.info.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(page(&group, "", "", 2), ["aaa", "baa"]);
    assert_eq!(page(&group, "", "baa", 9), ["baaa", "bac", "caa"]);
    assert_eq!(page(&group, "baa", "aaa", 9), ["baa", "baaa"]);
    assert_eq!(page(&group, "ba", "baaa", 9), ["bac"]);
    assert!(page(&group, "a", "c", 9).is_empty() && page(&group, "", "", 0).is_empty());

    let mut snapshot = group.state.snapshot().unwrap();
    let pieces: Vec<_> = std::iter::from_fn(|| snapshot.next_piece().transpose()).collect();
    let Ok(Done::Bucket(info)) = group.system(reserve("cab", "me")) else { panic!("not reserved") };
    assert_eq!(page(&group, "c", "", 9), ["caa"]);
    group.system(SystemCommand::ActivateBucket { bucket: info.id }).unwrap();
    assert_eq!(page(&group, "c", "", 9), ["caa", "cab"]);
    let Answer::Bucket(Some(row)) = group.query(Query::Bucket { name: BucketName::parse("caa").unwrap() })
    else {
        panic!("no bucket")
    };
    group.system(SystemCommand::RemoveBucket { bucket: row.info.id }).unwrap();
    assert_eq!(page(&group, "c", "", 9), ["cab"]);
    group.state.install(&mut pieces.into_iter()).unwrap();
    assert_eq!(page(&group, "c", "", 9), ["caa"]);
}

#[test]
fn a_restore_writes_its_settings_if_the_map_has_the_level_before_the_group() {
    for (feature_level, written) in [(Feature::Settings.level() - 1, 0), (Feature::Settings.level(), 1)] {
        let group = formed();
        assert!(!Feature::Settings.is_enabled_at(group.state.group_state().feature_level));
        let (map, settings) =
            (Some(ClusterMap { feature_level, ..map() }), vec![("hold".into(), "1".into())]);
        group.state.recover_group(b"", Restart { map, settings, ..Restart::default() }).unwrap();
        let Answer::Settings(settings) = group.query(Query::Settings) else { panic!("another answer") };
        assert_eq!(settings.len(), written);
    }
}
