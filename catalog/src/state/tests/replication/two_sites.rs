//! Changes of one key on two sites merge to the same result on both.

use super::{arrive, arrive_as, configure, group, id, lanes, listed, run};
use crate::{
    command::{ChangeVersion, Done, PartitionCommand, Refusal},
    notify::{LISTENERS, NotifyCommand},
    query::{Answer, Query, VersionAnswer},
    replication::{Met, OVERDUE, Offer, ReplicationCommand, VersionStep},
    state::tests::{
        ages,
        fixture::{BUCKET, Group, etag, key},
        notify,
    },
};
use ashlar_types::{
    BucketName, Bypass, LockMode, Retention, Timestamp, VersionId, VersionInfo, Versioning,
    event::{EventName, ObjectEvent},
    lineage::Origin,
    replication::{Changeable, Destination, Envelope, Grants, Presence, Rule, Rules},
    service::ObjectChange,
};
use proptest::prelude::*;

const DAY: u64 = 86_400_000;

fn receiving() -> Group {
    let mut group = group();
    run(&mut group, ReplicationCommand::Receive);
    group
}

fn current(group: &Group) -> VersionInfo {
    let VersionAnswer::Found { info, .. } = group.get("k", None) else { panic!("it is absent") };
    *info
}

fn offer(info: &VersionInfo, delete: Option<Bypass>) -> ReplicationCommand {
    let origin = Origin {
        version_id: info.version_id,
        time: info.last_modified,
        size: 0,
        etag: etag(0),
        crc64: 0,
        checksum: None,
        is_resent: true,
    };
    let grants = Grants { shorten_governance: true, lift_hold: true };
    let offer = Offer { key: key("k"), origin, marker_of: None, changeable: Changeable::of(info), grants };
    let details = info.metadata.lineage.as_ref().unwrap().details;
    ReplicationCommand::Arrive(
        Box::new((offer, Envelope { details, then: info.metadata.lock.then, ..Envelope::default() })),
        delete,
    )
}

fn retain(group: &mut Group, retention: Option<(LockMode, u64)>) -> bool {
    let retention = retention.map(|(mode, days)| Retention { mode, until: Timestamp(days * DAY) });
    let change = ObjectChange::Retention { retention, bypass: Bypass::Governance };
    let change = ChangeVersion { bucket: BUCKET, key: key("k"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).is_ok()
}

fn two_sites() -> [Group; 2] {
    [receiving(), receiving()].map(|mut site| arrive(&mut site, 2, 10).map(|_| site).unwrap())
}

/// Each site receives what the other had before.
fn exchange([a, b]: &mut [Group; 2]) {
    let (of_a, of_b) = (offer(&current(a), None), offer(&current(b), None));
    run(a, of_b);
    run(b, of_a);
}

#[test]
fn compliance_wins_with_its_date_and_a_longer_governance_follows_whichever_came_first() {
    for later in [0, 1] {
        let mut sites = two_sites();
        sites[later].now += 1000;
        assert!(
            retain(&mut sites[0], Some((LockMode::Compliance, 1)))
                && retain(&mut sites[1], Some((LockMode::Governance, 3)))
        );
        exchange(&mut sites);
        for site in &mut sites {
            assert!(!retain(site, None));
            site.now = 2 * DAY;
            assert_eq!(site.delete("k", Some(id(2))), Err(Refusal::Locked));
            assert!(retain(site, None) && site.delete("k", Some(id(2))).is_ok());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: proptest::test_runner::RngSeed::Fixed(67), ..ProptestConfig::default() })]

    #[test]
    fn retentions_merge_alike_in_any_order(steps in proptest::collection::vec((0..2_usize, 0..4_usize, 1..5_u64), 1..8)) {
        let mut sites = two_sites();
        for (site, step, days) in steps {
            if step == 3 {
                let sent = offer(&current(&sites[site]), None);
                run(&mut sites[1 - site], sent);
            } else {
                retain(&mut sites[site], LockMode::ALL.get(step).map(|mode| (*mode, days)));
            }
        }
        exchange(&mut sites);
        prop_assert_eq!(current(&sites[0]).metadata.lock, current(&sites[1]).metadata.lock);
    }
}

#[test]
fn the_marker_of_a_lifecycle_rule_hides_only_the_version_that_it_expired() {
    for receives_before in [true, false] {
        let mut group = if receives_before { receiving() } else { group() };
        let old = group.put("k");
        let rule = Rule { existing: false, ..Rule::everything(other()) };
        run(
            &mut group,
            ReplicationCommand::Configure(Some((
                Rules { rules: vec![rule], ..Rules::default() },
                "d".into(),
            ))),
        );
        group.now += 2 * DAY;
        let version = ages::versions(&group, "k").remove(0);
        let marker = ages::expire(&mut group, "k", &version, 0).unwrap().delete_marker.unwrap();
        assert!(ages::versions(&group, "k")[0].last_modified.0 > 2 * DAY);
        run(&mut group, ReplicationCommand::Receive);
        arrive(&mut group, 1, 10).unwrap();
        arrive(&mut group, 2, DAY).unwrap();
        assert_eq!(listed(&group), [id(2), marker, old.version_id.unwrap(), id(1)]);
    }
}

#[test]
fn a_lone_marker_stays_a_week_where_older_versions_may_arrive() {
    let mut group = receiving();
    group.delete("k", None).unwrap();
    let marker = ages::versions(&group, "k").remove(0);
    group.now += 6 * DAY;
    assert_eq!(ages::expire(&mut group, "k", &marker, 0), Err(Refusal::Locked));
    group.now += 2 * DAY;
    assert!(ages::expire(&mut group, "k", &marker, 0).is_ok());
}

fn other() -> Destination {
    Destination { remote: None, bucket: BucketName::parse("other").unwrap() }
}

#[test]
fn the_newer_null_version_keeps_the_id_and_the_other_stays() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let own = group.put("k").last_modified;
    group.set_versioning(Versioning::Enabled);
    let lane = configure(&mut group);
    run(&mut group, ReplicationCommand::Advance(lane));
    run(&mut group, ReplicationCommand::Receive);
    for time in [DAY, 10] {
        arrive_as(&mut group, VersionId::Null, 1, time).unwrap();
        assert_eq!(arrive_as(&mut group, VersionId::Null, 1, time), Err(Refusal::Conflict));
    }
    let all = [VersionId::Null, VersionId::Null.unique(own), VersionId::Null.unique(Timestamp(10))];
    assert_eq!((listed(&group), current(&group).last_modified.0), (all.into(), DAY));
    all.into_iter().rev().for_each(|version| drop(group.delete("k", Some(version)).unwrap()));
    assert_eq!(arrive_as(&mut group, VersionId::Null, 1, DAY), Err(Refusal::Conflict));
    assert_eq!((listed(&group), lanes(&group)[0].lane.pending), (Vec::new(), 0));
    assert!(arrive_as(&mut group, VersionId::Null, 1, 2 * DAY).is_ok());
}

#[test]
fn a_delete_is_remembered_on_both_sides_and_outlives_a_refill() {
    let ([mut source, _], mut late) = (two_sites(), receiving());
    let info = current(&source);
    assert_eq!(run(&mut late, offer(&info, Some(Bypass::Nothing))), Done::Presence(Presence::Deleted));
    assert_eq!(arrive(&mut late, 2, 10), Err(Refusal::Conflict));

    let rules =
        Rules { rules: vec![Rule { deletes: true, ..Rule::everything(other()) }], ..Rules::default() };
    run(&mut source, ReplicationCommand::Configure(Some((rules, "d".into()))));
    source.delete("k", Some(id(2))).unwrap();
    let old = lanes(&source)[0].id;
    run(&mut source, ReplicationCommand::Meet(old, Met::Refill(None)));
    let new = lanes(&source)[1].id;
    while run(&mut source, ReplicationCommand::Advance(new)) == (Done::Purged { more: true }) {}
    assert_eq!(Vec::from_iter(lanes(&source).iter().map(|state| (state.id, state.lane.pending))), [(new, 1)]);
    // A later delete removes the rows of those that are a week old.
    source.now += 8 * DAY;
    let other = source.put("other").version_id;
    source.delete("other", other).unwrap();
    assert_eq!(run(&mut source, offer(&info, None)), Done::Presence(Presence::Deleted));
}

#[test]
fn a_late_skip_of_a_version_does_not_skip_its_delete() {
    let mut group = receiving();
    let rules = vec![Rule { deletes: true, ..Rule::everything(other()) }];
    run(&mut group, ReplicationCommand::Configure(Some((Rules { rules, ..Rules::default() }, "d".into()))));
    let (lane, version) = (lanes(&group)[0].id, group.put("k").version_id.unwrap());
    group.delete("k", Some(version)).unwrap();
    for (number, pending) in [(0, 1), (1, 0)] {
        let skip = VersionStep::Skip(Some((number, "why".into())));
        run(&mut group, ReplicationCommand::Version(lane, key("k"), version, skip));
        assert_eq!(lanes(&group)[0].lane.pending, pending);
    }
}

#[test]
fn late_replicas_and_overdue_rows_have_events_of_their_own() {
    let mut group = receiving();
    notify::notify(&mut group, NotifyCommand::Listen { bucket: Some(BUCKET), for_ms: DAY });
    let lane = configure(&mut group);
    let written = group.put("k").last_modified;
    arrive(&mut group, 1, 10).unwrap();
    for time in [group.now, written.plus(OVERDUE).0, written.plus(2 * OVERDUE).0] {
        group.now = time;
        run(&mut group, ReplicationCommand::ReportOverdue(lane));
    }
    let Answer::Queued(page) = group.query(Query::Queued { queue: LISTENERS.into(), after: 0, limit: 9 })
    else {
        panic!("another answer")
    };
    let events = Vec::from_iter(page.events.iter().map(|event: &ObjectEvent| (event.name, event.cause.name)));
    assert_eq!(
        events,
        [
            (EventName::Put, None),
            (EventName::Put, Some(EventName::Superseded)),
            (EventName::ReplicationOverdue, None)
        ]
    );
}

#[test]
fn the_newest_version_is_sent_again_only_if_a_late_replica_may_hide_it() {
    for (arrived, stored, pending) in [([1, 2], [1, 2], 0), ([2, 1], [2, 1], 1), ([2, 1], [1, 2], 1)] {
        let mut group = receiving();
        let rule = Rule { existing: false, ..Rule::everything(other()) };
        let mut rules = Rules { rules: vec![rule], ..Rules::default() };
        rules.route_mut(&other()).forwards = true;
        run(&mut group, ReplicationCommand::Configure(Some((rules, "d".into()))));
        let lane = lanes(&group)[0].id;
        for number in arrived {
            arrive(&mut group, number, 10 * number).unwrap();
        }
        for number in stored {
            let step = VersionStep::Stored { revision: 1, remote_id: Some(number.to_string()) };
            run(&mut group, ReplicationCommand::Version(lane, key("k"), id(number), step));
        }
        assert_eq!(lanes(&group)[0].lane.pending, pending, "arrived {arrived:?}, stored {stored:?}");
    }
}
