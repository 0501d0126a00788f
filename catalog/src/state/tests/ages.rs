//! What expires: found by its age alone, and gone only if it is as it was seen.

use super::fixture::{BUCKET, Group, inline, key, metadata, written};
use crate::{
    command::{AgeStep, ChangeVersion, Done, Expired, Expiry, Looked, Outcome, PartitionCommand, Refusal},
    query::{Ages, AgesState, Aging, AgingVersion, Answer, Query, VersionAnswer},
};
use ashlar_types::{
    Lock, LockMode, ObjectKey, ObjectMetadata, Retention, Timestamp, VersionId, Versioning, WriteCondition,
    service::{DeleteKey, Deleted, ObjectChange},
};
use proptest::prelude::*;

const DAY: u64 = 86_400_000;

fn age(group: &mut Group, step: AgeStep) -> Outcome {
    group.run(PartitionCommand::Age { bucket: BUCKET, step })
}

/// With rows by age for all that is there.
fn aging(versioning: Versioning) -> Group {
    let mut group = Group::new(versioning);
    group.raise();
    keep(&mut group);
    group
}

pub(super) fn keep(group: &mut Group) {
    while age(group, AgeStep::Keep { limit: 2 }) == Ok(Done::Purged { more: true }) {}
}

fn put(group: &mut Group, name: &str) {
    group.try_put(name, inline(b"small"), WriteCondition::default()).unwrap();
}

pub(super) fn aged(group: &Group, awaited: bool, until: u64) -> Vec<ObjectKey> {
    let (mut keys, mut after) = (Vec::new(), None);
    loop {
        let aged = Aging { awaited, from: Timestamp(0), until: Timestamp(until), after };
        let Ok(Answer::Aged(page)) = group.state.query(&Query::Aged { bucket: BUCKET, aged, limit: 2 })
        else {
            panic!("another answer");
        };
        keys.extend(page.keys.into_iter().map(|(_, key)| key));
        after = page.next;
        if after.is_none() {
            return keys;
        }
    }
}

pub(super) fn versions(group: &Group, name: &str) -> Vec<AgingVersion> {
    let query = Query::KeyVersions { bucket: BUCKET, keys: vec![key(name)], before: None };
    let Ok(Answer::KeyVersions(mut found)) = group.state.query(&query) else { panic!("another answer") };
    found.remove(0).versions
}

fn state(group: &Group) -> AgesState {
    let Ok(Answer::Ages(Some(state))) = group.state.query(&Query::Ages { bucket: BUCKET }) else {
        panic!("another answer");
    };
    state
}

pub(super) fn expire(
    group: &mut Group,
    name: &str,
    version: &AgingVersion,
    due: u64,
) -> Result<Deleted, Refusal> {
    let what = if version.noncurrent_since.is_none() && !version.is_delete_marker {
        Expired::Latest
    } else {
        Expired::Version
    };
    let expiry = Expiry { key: key(name), sequence: version.sequence, due: Timestamp(due), what };
    let salt = u128::from(group.fresh());
    let step = AgeStep::Expire { versions: vec![expiry], looked: vec![], salt };
    let Done::Deleted(mut results) = age(group, step)? else { panic!("another answer") };
    results.remove(0)
}

#[test]
fn versions_are_found_by_their_age() {
    let mut group = Group::new(Versioning::Enabled);
    group.raise();
    put(&mut group, "old");
    group.now += 10 * DAY;
    put(&mut group, "new");
    assert_eq!(state(&group).rows, Ages::None);
    age(&mut group, AgeStep::Keep { limit: 1 }).unwrap();
    assert_eq!(state(&group).rows, Ages::Growing { versions: 1 });
    keep(&mut group);
    assert_eq!(state(&group).rows, Ages::Whole);
    let now = group.now;
    assert_eq!(aged(&group, false, 5 * DAY), [key("old")]);
    put(&mut group, "old");
    assert_eq!(aged(&group, false, 5 * DAY), [], "it is noncurrent since now");
    assert_eq!(aged(&group, false, now + DAY), [key("new"), key("old"), key("old")]);

    let looked = Looked { rules: 7, at: Timestamp(now) };
    age(&mut group, AgeStep::Looked(looked)).unwrap();
    assert_eq!(state(&group).looked, Some(looked));
    while age(&mut group, AgeStep::Drop { limit: 1 }) == Ok(Done::Purged { more: true }) {
        put(&mut group, "other");
    }
    assert_eq!(state(&group), AgesState { rows: Ages::None, looked: None });
}

#[test]
fn only_what_is_as_it_was_seen_expires() {
    let mut group = aging(Versioning::Unversioned);
    put(&mut group, "a");
    let seen = versions(&group, "a").remove(0);
    let now = group.now;
    assert_eq!(expire(&mut group, "a", &seen, now + DAY), Err(Refusal::NoSuchVersion), "too early");
    put(&mut group, "a");
    assert_eq!(expire(&mut group, "a", &seen, now), Err(Refusal::NoSuchVersion), "another object");
    let seen = versions(&group, "a").remove(0);
    expire(&mut group, "a", &seen, now).unwrap();
    assert_eq!(versions(&group, "a"), []);
}

#[test]
fn a_version_becomes_a_marker_then_nothing() {
    let mut group = aging(Versioning::Enabled);
    put(&mut group, "a");
    let (seen, now) = (versions(&group, "a").remove(0), group.now);
    assert!(expire(&mut group, "a", &seen, now).unwrap().delete_marker.is_some());
    let [marker, old] = &versions(&group, "a")[..] else { panic!("a marker and a version") };
    assert!(marker.is_delete_marker && old.noncurrent_since.is_some());
    assert_eq!(expire(&mut group, "a", marker, now), Err(Refusal::NoSuchVersion), "it hides a version");
    assert_eq!(aged(&group, true, u64::MAX), []);
    expire(&mut group, "a", old, now).unwrap();
    assert_eq!(aged(&group, true, u64::MAX), [key("a")], "the marker has lost what it hid");
    let looked = vec![(Timestamp(group.now), key("a"))];
    age(&mut group, AgeStep::Expire { versions: vec![], looked, salt: 1 }).unwrap();
    assert_eq!(aged(&group, true, u64::MAX), []);
    expire(&mut group, "a", marker, now).unwrap();
    assert_eq!(versions(&group, "a"), []);
}

#[test]
fn a_version_gets_another_storage_class() {
    let mut group = aging(Versioning::Enabled);
    put(&mut group, "a");
    put(&mut group, "a");
    let now = group.now;
    for (index, version) in versions(&group, "a").iter().enumerate() {
        let what = Expired::Class(format!("COLD{index}"));
        let expiry = Expiry { key: key("a"), sequence: version.sequence, due: Timestamp(now), what };
        let late = Expiry { due: Timestamp(now + DAY), ..expiry.clone() };
        let step = AgeStep::Expire { versions: vec![late, expiry], looked: vec![], salt: 0 };
        let Ok(Done::Deleted(results)) = age(&mut group, step) else { panic!("another answer") };
        assert!(results[0] == Err(Refusal::NoSuchVersion) && results[1].is_ok(), "{results:?}");
    }
    let classes: Vec<_> = versions(&group, "a").into_iter().map(|version| version.storage_class).collect();
    assert_eq!(classes, [Some("COLD0".into()), Some("COLD1".into())]);
}

#[test]
fn a_lock_outlasts_all_rules() {
    let mut group = aging(Versioning::Enabled);
    let until = group.now + 10 * DAY;
    let retention = Some(Retention { mode: LockMode::Compliance, until: Timestamp(until) });
    let mut locked = group.put_command("a", inline(b"small"), WriteCondition::default());
    locked.metadata = ObjectMetadata { lock: Lock { retention, ..Lock::default() }, ..metadata() };
    written(group.run(PartitionCommand::PutVersion(Box::new(locked)))).unwrap();
    put(&mut group, "a");
    let (old, now) = (versions(&group, "a").remove(1), group.now);
    assert_eq!(expire(&mut group, "a", &old, now), Err(Refusal::Locked));
    assert_eq!(aged(&group, true, until - 1), []);
    assert_eq!(aged(&group, true, until), [key("a")], "the key is looked at when the lock ends");
    group.now = until;
    expire(&mut group, "a", &old, now).unwrap();
}

#[test]
fn what_decides_is_looked_at_when_it_changes() {
    let mut group = aging(Versioning::Enabled);
    put(&mut group, "a");
    assert_eq!(aged(&group, true, u64::MAX), []);
    let change = ObjectChange::Tags(vec![("keep".into(), "no".into())]);
    let change = ChangeVersion { bucket: BUCKET, key: key("a"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).unwrap();
    assert_eq!(aged(&group, true, u64::MAX), [key("a")]);
    assert_eq!(versions(&group, "a")[0].tags, [("keep".into(), "no".into())]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]
    /// The invariants are verified after each command.
    #[test]
    fn ages_follow_the_versions(
        versioned: bool,
        steps in proptest::collection::vec((0u8..9, 0usize..3), 1..40),
    ) {
        let mut group = Group::new(if versioned { Versioning::Enabled } else { Versioning::Unversioned });
        group.raise();
        for (step, which) in steps {
            let name = ["a", "b", "c"][which];
            match step {
                0 | 1 => put(&mut group, name),
                2 => drop(age(&mut group, AgeStep::Keep { limit: 2 }).unwrap()),
                3 if which == 0 => drop(age(&mut group, AgeStep::Drop { limit: 2 }).unwrap()),
                4 if versioned => group.set_versioning(Versioning::Suspended),
                5 if versioned => group.set_versioning(Versioning::Enabled),
                6 | 7 => {
                    let found = versions(&group, name);
                    if let Some(version) = found.get(which).or(found.first()) {
                        let now = group.now;
                        let _ = expire(&mut group, name, version, now);
                    }
                }
                _ => {
                    let version = versions(&group, name).get(which).map(|version| version.version_id);
                    let version = version.filter(|_| versioned);
                    let keys = vec![DeleteKey { key: key(name), version, condition: WriteCondition::default() }];
                    let salt = u128::from(group.fresh());
                    let owner = "me".to_owned();
                    group.run(PartitionCommand::DeleteVersions { bucket: BUCKET, keys, owner, salt }).unwrap();
                }
            }
        }
        let gone = matches!(group.get("absent", Some(VersionId::Null)), VersionAnswer::NoSuchVersion | VersionAnswer::NoSuchKey { .. });
        prop_assert!(gone);
    }
}
