//! Lifecycle changes a version only if everything that its rule relied on is unchanged.

use super::fixture::{BUCKET, Group, inline, key};
use crate::{
    command::{
        AgeStep, ChangeVersion, Command, Done, Expired, PartitionCommand, Refusal, SeenKey, SeenVersion,
        fingerprint,
    },
    query::{Aging, AgingVersion, Answer, Query, VersionAnswer},
};
use ashlar_types::{Feature, Timestamp, Versioning, service::ObjectChange};

fn aging(versioning: Versioning) -> Group {
    let mut group = Group::new(versioning);
    group.raise();
    group.run(PartitionCommand::Age { bucket: BUCKET, step: AgeStep::Keep { limit: 9 } }).unwrap();
    group
}

fn look(group: &Group) -> Vec<AgingVersion> {
    let Answer::KeyVersions(mut found) =
        group.query(Query::KeyVersions { bucket: BUCKET, keys: vec![key("k")], before: None })
    else {
        panic!("another answer");
    };
    found.remove(0).versions
}

fn command(due: &[(&AgingVersion, Expired)], kept: &[AgingVersion]) -> PartitionCommand {
    let seen = |(version, what): &(&AgingVersion, Expired)| SeenVersion {
        sequence: version.sequence,
        fingerprint: fingerprint(version),
        due: Timestamp(0),
        what: what.clone(),
    };
    let kept = kept.iter().map(|version| version.sequence).collect();
    let keys = vec![SeenKey { key: key("k"), kept, versions: due.iter().map(seen).collect() }];
    PartitionCommand::Age { bucket: BUCKET, step: AgeStep::ExpireSeen { keys, salt: 1 } }
}

fn expire(
    group: &mut Group,
    due: &[(&AgingVersion, Expired)],
    kept: &[AgingVersion],
) -> Vec<Result<(), Refusal>> {
    let Ok(Done::Deleted(results)) = group.run(command(due, kept)) else { panic!("another answer") };
    results.into_iter().map(|result| result.map(|_| ())).collect()
}

fn append(group: &mut Group) {
    let VersionAnswer::Found { info, .. } = group.get("k", None) else { panic!("no object") };
    let append = group.appending(&info, inline(b"more"));
    group.run(PartitionCommand::AppendVersion(Box::new(append))).unwrap();
}

fn retag(group: &mut Group) {
    let change = ObjectChange::Tags(vec![("keep".into(), "yes".into())]);
    let change = ChangeVersion { bucket: BUCKET, key: key("k"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).unwrap();
}

#[test]
fn an_object_that_was_appended_to_or_retagged_is_neither_deleted_nor_moved() {
    for change in [append, retag] {
        for what in [Expired::Latest, Expired::Class("GLACIER".into()), Expired::Transition("GLACIER".into())]
        {
            let mut group = aging(Versioning::Unversioned);
            group.put("k");
            let before = look(&group);
            change(&mut group);
            let after = look(&group);
            assert_eq!(expire(&mut group, &[(&before[0], what.clone())], &[]), [Err(Refusal::Conflict)]);
            assert_eq!(look(&group), after);
            let now = Timestamp(group.now);
            let aged = Aging { awaited: true, from: now, until: now, after: None };
            let Answer::Aged(again) = group.query(Query::Aged { bucket: BUCKET, aged, limit: 9 }) else {
                panic!("another answer");
            };
            assert_eq!(again.keys, [(now, key("k"))], "the rules get to see it again");
            assert_eq!(expire(&mut group, &[(&after[0], what)], &[]), [Ok(())]);
            assert_ne!(look(&group), after);
        }
    }
}

#[test]
fn a_version_that_became_noncurrent_is_not_moved_by_the_rule_for_current_ones() {
    let mut group = aging(Versioning::Enabled);
    group.put("k");
    let seen = look(&group);
    group.put("k");
    let due = [(&seen[0], Expired::Transition("GLACIER".into()))];
    assert_eq!(expire(&mut group, &due, &[]), [Err(Refusal::Conflict)]);
}

#[test]
fn old_versions_stay_when_a_newer_one_that_was_counted_is_gone() {
    // The latest one, whose deletion makes the kept one current, or the kept one itself.
    for deleted in [0, 1] {
        let mut group = aging(Versioning::Enabled);
        (0..4).for_each(|_| drop(group.put("k")));
        let seen = look(&group);
        group.delete("k", Some(seen[deleted].version_id)).unwrap();
        let due = [(&seen[2], Expired::Version), (&seen[3], Expired::Version)];
        assert_eq!(expire(&mut group, &due, &seen[1..2]), [Err(Refusal::Conflict), Err(Refusal::Conflict)]);
        assert_eq!(expire(&mut group, &due[1..], &seen[2..3]), [Ok(())]);
        assert_eq!(look(&group).len(), 2);
    }
}

#[test]
fn the_command_needs_feature_level_5() {
    let mut group = Group::new(Versioning::Unversioned);
    group.run_any(Command::SetFeatureLevel { level: Feature::Lifecycle.level() }).unwrap();
    group.put("k");
    let seen = look(&group);
    assert_eq!(group.run(command(&[(&seen[0], Expired::Latest)], &[])), Err(Refusal::NotUnderstood));
}
