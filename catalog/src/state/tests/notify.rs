//! Event notifications: queued in the apply that causes them, one queue for each target, within a limit.

use super::fixture::{BUCKET, Group, if_absent, inline};
use crate::{
    command::{Command, Done, PartitionCommand, Refusal},
    notify::{LISTENERS, NotifyCommand, Queues},
    query::{Answer, Query},
};
use ashlar_types::{
    FEATURE_LEVEL, Versioning,
    event::{EventName, EventRule},
};

pub(super) fn notify(group: &mut Group, command: NotifyCommand) -> Done {
    group.run(PartitionCommand::Notify(command)).unwrap()
}

/// Each rule is a target and a prefix.
pub(super) fn group_with(rules: &[(&str, &str)]) -> Group {
    group_at(FEATURE_LEVEL, rules)
}

fn group_at(level: u32, rules: &[(&str, &str)]) -> Group {
    let mut group = Group::new(Versioning::Unversioned);
    group.run_any(Command::SetFeatureLevel { level }).unwrap();
    let events = [EventName::Put, EventName::Delete].into_iter().collect();
    let rule = |(target, prefix): &(&str, &str)| EventRule {
        target: (*target).into(),
        prefix: (*prefix).into(),
        events,
        ..EventRule::default()
    };
    notify(
        &mut group,
        NotifyCommand::SetRules { bucket: BUCKET, rules: rules.iter().map(rule).collect(), document: None },
    );
    group
}

pub(super) fn queues(group: &Group) -> Queues {
    let Answer::Queues(queues) = group.query(Query::Queues) else { panic!("another answer") };
    queues
}

fn queued(group: &Group, queue: &str) -> Vec<String> {
    let Answer::Queued(page) = group.query(Query::Queued { queue: queue.into(), after: 0, limit: 1000 })
    else {
        panic!("another answer")
    };
    assert_eq!(queues(group).by_name.get(queue).map_or(0, |queue| queue.events), page.events.len() as u64);
    page.events.iter().map(|event| format!("{:?} {}", event.name, event.key)).collect()
}

#[test]
fn a_target_gets_the_commits_that_its_rules_select_and_has_its_own_cursor() {
    let mut group = group_with(&[("all", ""), ("a", "a")]);
    group.put("a");
    group.try_put("a", inline(b"x"), if_absent()).unwrap_err();
    group.put("b");
    group.delete("a", None).unwrap();
    group.delete("a", None).unwrap();
    assert_eq!(queued(&group, "all"), ["Put a", "Put b", "Delete a"]);
    notify(&mut group, NotifyCommand::Remove { queue: "all".into(), through: 2, are_lost: false });
    assert_eq!(queued(&group, "all"), ["Delete a"]);
    assert_eq!(queued(&group, "a"), ["Put a", "Delete a"]);
}

#[test]
fn beyond_the_limit_only_the_longest_queue_loses_events_and_no_write_fails() {
    let mut group = group_with(&[("down", "d"), ("up", "u")]);
    group.put("u");
    let limit = 5 * queues(&group).bytes();
    notify(&mut group, NotifyCommand::SetLimit { bytes: limit });
    for number in 0..10 {
        group.put(&format!("d{number}"));
    }
    let (kept, queues) = (queued(&group, "down"), queues(&group));
    assert_eq!(kept, ["Put d7", "Put d8", "Put d9"]);
    assert_eq!((queues.by_name["down"].lost, queues.by_name["up"].lost), (7, 0));
    assert!(queues.bytes() <= limit);
}

#[test]
fn events_outlive_their_bucket_and_then_their_queue_goes() {
    let mut group = group_with(&[("t", "")]);
    group.put("a");
    group.delete("a", None).unwrap();
    group.run(PartitionCommand::SealBucket { bucket: BUCKET }).unwrap();
    group.run(PartitionCommand::PurgeBucket { bucket: BUCKET, limit: 10 }).unwrap();
    assert_eq!(queued(&group, "t"), ["Put a", "Delete a"]);
    notify(&mut group, NotifyCommand::Remove { queue: "t".into(), through: 2, are_lost: false });
    assert_eq!(queues(&group).by_name, [].into());
}

#[test]
fn listeners_get_events_only_while_their_lease_lasts() {
    for bucket in [Some(BUCKET), None] {
        let mut group = group_with(&[]);
        group.put("before");
        notify(&mut group, NotifyCommand::Listen { bucket, for_ms: 1000 });
        group.put("during");
        group.now += 1000;
        group.put("after");
        assert_eq!(queued(&group, LISTENERS), ["Put during"]);
    }
}

#[test]
fn filters_are_only_literal_below_level_6() {
    for (level, expected) in [(5, &["Put a+b"][..]), (6, &["Put a+b", "Put a b"])] {
        let mut group = group_at(level, &[("t", "a+")]);
        group.put("a+b");
        group.put("a b");
        assert_eq!(queued(&group, "t"), expected);
    }
}

#[test]
fn a_group_below_level_5_has_no_rules() {
    let set = NotifyCommand::SetRules { bucket: BUCKET, rules: Vec::new(), document: None };
    assert_eq!(
        Group::new(Versioning::Unversioned).run(PartitionCommand::Notify(set)),
        Err(Refusal::NotUnderstood)
    );
}
