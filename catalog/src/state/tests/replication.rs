//! Replicas are ordered by their origin, and a pending row lasts until its very revision is acknowledged.

mod two_sites;

use super::fixture::{BUCKET, Group, blob, dump, etag, inline, key, of_blob};
use crate::{
    command::{ChangeVersion, Done, Outcome, PartitionCommand, PutVersion, Refusal},
    query::{Answer, Query},
    replication::{LaneState, ReplicationAnswer, ReplicationCommand, ReplicationQuery, Report},
};
use ashlar_types::{
    BucketName, ListEntry, ObjectMetadata, Sequence, Timestamp, VersionId, VersionQuery, VersionUid,
    Versioning,
    lineage::{LaneId, Lineage, Origin},
    replication::{Destination, Rule, Rules},
    service::ObjectChange,
};
use proptest::prelude::*;

fn group() -> Group {
    let mut group = Group::new(Versioning::Enabled);
    group.raise();
    group
}

fn run(group: &mut Group, command: ReplicationCommand) -> Done {
    group.run(PartitionCommand::Replication { bucket: BUCKET, command }).unwrap()
}

fn id(number: u64) -> VersionId {
    VersionId::Id { sequence: Sequence(number), salt: 77 }
}

fn arrive(group: &mut Group, number: u64, time: u64) -> Outcome {
    arrive_as(group, id(number), number, time)
}

fn arrive_as(group: &mut Group, version_id: VersionId, number: u64, time: u64) -> Outcome {
    let fresh = group.fresh();
    let content =
        if number.is_multiple_of(2) { inline(b"replica") } else { of_blob(&blob(fresh, 100, &[&[true; 3]])) };
    let (size, etag) = (content.manifest.len(), etag(number));
    let origin = Origin {
        version_id,
        time: Timestamp(time),
        size,
        etag: etag.clone(),
        crc64: 0,
        checksum: None,
        is_resent: false,
    };
    let lineage = Some(Box::new(Lineage { origin: Some(origin), ..Lineage::default() }));
    group.run(PartitionCommand::PutVersion(Box::new(PutVersion {
        bucket: BUCKET,
        key: key("k"),
        uid: VersionUid(fresh.into()),
        salt: 0,
        condition: Default::default(),
        metadata: ObjectMetadata { lineage, ..ObjectMetadata::default() },
        size,
        etag,
        crc64: 0,
        checksum: None,
        content,
    })))
}

/// The newest first, through pages of two.
fn listed(group: &Group) -> Vec<VersionId> {
    let (mut ids, mut query) = (Vec::new(), VersionQuery { max_entries: 2, ..VersionQuery::default() });
    loop {
        let Answer::Versions(page) = group.query(Query::Versions { bucket: BUCKET, query: query.clone() })
        else {
            panic!("another answer")
        };
        ids.extend(page.entries.iter().map(|entry| {
            if let ListEntry::Object(info) = entry { info.version_id } else { panic!("a prefix") }
        }));
        let Some(next) = page.next else { return ids };
        (query.key_after, query.version_after) = next;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: proptest::test_runner::RngSeed::Fixed(42), ..ProptestConfig::default() })]

    #[test]
    fn versions_are_ordered_by_origin_however_they_arrive(order in Just((0..9_u64).collect::<Vec<_>>()).prop_shuffle()) {
        let mut group = group();
        let old = [group.put("k"), group.put_blob("k", &blob(9000, 100, &[&[true; 3]]))];
        run(&mut group, ReplicationCommand::Receive);
        // Three in a millisecond before the old versions, and three in each of two after them.
        let (before, after) = (old[0].last_modified.0 - 1, old[1].last_modified.0 + 3_600_000);
        for number in order {
            let time = if number < 3 { before } else { after + number / 3 };
            prop_assert!(arrive(&mut group, number, time).is_ok());
            prop_assert_eq!(arrive(&mut group, number, time), Err(Refusal::Conflict));
        }
        let newest = group.put("k");
        prop_assert!(newest.last_modified.0 > after + 2);
        let old = old.map(|written| written.version_id.unwrap());
        let mut expected: Vec<_> = (0..3).map(id).chain(old).chain((3..9).map(id)).chain(newest.version_id).collect();
        expected.reverse();
        prop_assert_eq!(listed(&group), expected.clone());
        for version in expected {
            group.delete("k", Some(version)).unwrap();
        }
        prop_assert_eq!(arrive(&mut group, 0, before), Err(Refusal::Conflict));
        prop_assert_eq!(listed(&group), []);
    }
}

pub(super) fn lanes(group: &Group) -> Vec<LaneState> {
    let Answer::Replication(ReplicationAnswer::Lanes(lanes)) =
        group.query(Query::Replication { query: ReplicationQuery::Lanes(None) })
    else {
        panic!("another answer")
    };
    lanes
}

pub(super) fn configure(group: &mut Group) -> LaneId {
    let rule = Rule::everything(Destination { remote: None, bucket: BucketName::parse("other").unwrap() });
    run(
        group,
        ReplicationCommand::Configure(Some((Rules { rules: vec![rule], ..Rules::default() }, String::new()))),
    );
    lanes(group)[0].id
}

#[test]
fn a_replica_that_was_changed_before_the_configuration_sends_only_its_change() {
    let mut group = group();
    run(&mut group, ReplicationCommand::Receive);
    arrive(&mut group, 1, 10).unwrap();
    arrive(&mut group, 2, 20).unwrap();
    let change = ObjectChange::Tags(Vec::new());
    let change = ChangeVersion { bucket: BUCKET, key: key("k"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).unwrap();

    let lane = configure(&mut group);
    run(&mut group, ReplicationCommand::Advance(lane));
    let lane = lanes(&group).remove(0).lane;
    assert_eq!((lane.pending, lane.pending_bytes), (1, 0));
}

#[test]
fn a_row_stays_until_its_revision_is_acknowledged_and_holds_the_recovery_point() {
    let mut group = group();
    let old = group.put("old");
    let lane = configure(&mut group);
    let point = |group: &Group| lanes(group)[0].recovery_point();
    let new = group.put("new");
    let acknowledge = |group: &mut Group, number, revision| {
        let (name, written) = if number == 0 { ("new", &new) } else { ("old", &old) };
        let version = (key(name), written.version_id.unwrap());
        run(
            group,
            ReplicationCommand::Acknowledge(
                lane,
                vec![Report { number, version, revision, result: Ok(None) }],
            ),
        )
    };
    let written = new.last_modified;
    assert_eq!(point(&group), None, "before the walk");
    assert_eq!(run(&mut group, ReplicationCommand::Advance(lane)), Done::Purged { more: false });
    assert_eq!((lanes(&group)[0].lane.pending, point(&group)), (2, None));
    acknowledge(&mut group, 1, 1);
    assert_eq!(point(&group), Some(written));

    let change = ChangeVersion {
        bucket: BUCKET,
        key: key("new"),
        version: None,
        seen: None,
        change: ObjectChange::Tags(Vec::new()),
    };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).unwrap();
    assert_eq!(acknowledge(&mut group, 0, 1), Done::Purged { more: true });
    assert_eq!(point(&group), Some(written));
    acknowledge(&mut group, 0, 2);
    assert_eq!(point(&group), Some(Timestamp(group.now)));

    let gone = group.put("gone").version_id;
    group.delete("gone", gone).unwrap();
    group.put("left");
    assert_eq!((lanes(&group)[0].lane.dropped, lanes(&group)[0].lane.pending), (1, 1));
    run(&mut group, ReplicationCommand::Configure(None));
    run(&mut group, ReplicationCommand::Advance(lane));
    assert_eq!(lanes(&group), []);
}

/// A replica that replays its log applies in one batch what the leader applied one by one.
#[test]
fn the_walk_finds_versions_that_were_written_in_its_own_batch() {
    let mut group = group();
    group.put("k");
    let lane = configure(&mut group);
    run(&mut group, ReplicationCommand::Advance(lane));
    let replica = Group::empty(group.state.group());
    replica.state.apply(&group.entries, &(group.entries.len() as u64).to_be_bytes()).unwrap();
    assert_eq!(lanes(&replica)[0].lane.pending, 1);
    assert_eq!(dump(&replica.kv), dump(&group.kv));
}
