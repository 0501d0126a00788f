//! Commands of feature level 5 that check and change users, keys, policies and settings in one step.

use super::fixture::{BUCKET, Group, dump};
use crate::{
    command::{Command, Done, Outcome, PartitionCommand, Refusal, SystemCommand},
    query::{Answer, Query, UserRow},
    state::record,
    tables::{self, record::BucketRecord},
};
use ashlar_kv::Table;
use ashlar_types::{
    BucketName, GroupId, Versioning,
    service::{Quota, User},
};

pub(super) fn run(group: &mut Group, command: SystemCommand) -> Outcome {
    group.run_any(Command::System(command))
}

/// And nothing is changed.
#[track_caller]
pub(super) fn refused(group: &mut Group, command: SystemCommand) -> Refusal {
    let rows = |group: &Group| {
        let mut rows = dump(&group.kv);
        rows.retain(|(table, _), _| matches!(table, Table::Identities | Table::Directory));
        rows
    };
    let before = rows(group);
    let refusal = run(group, command).unwrap_err();
    assert_eq!(rows(group), before);
    refusal
}

pub(super) fn user(id: &str, display_name: &str, email: &str) -> User {
    User { id: id.into(), display_name: display_name.into(), email: email.into() }
}

pub(super) fn create(id: &str, key: &str, restore: bool) -> SystemCommand {
    SystemCommand::CreateUser {
        user: user(id, "name", "mail"),
        access_key: key.into(),
        secret: "s".into(),
        restore,
    }
}

pub(super) fn with_ann() -> Group {
    let mut group = Group::empty(GroupId::SYSTEM);
    group.raise();
    run(&mut group, create("ann", "K1", false)).unwrap();
    group
}

fn ann(group: &Group) -> UserRow {
    let Answer::Users(mut users) = group.query(Query::Users) else { panic!("another answer") };
    users.remove(0)
}

#[test]
fn a_user_is_created_with_its_key_or_not_at_all() {
    let mut group = with_ann();
    assert_eq!(refused(&mut group, create("ann", "K2", true)), Refusal::UserExists);
    assert_eq!(refused(&mut group, create("bob", "K1", false)), Refusal::AccessKeyTaken);
    run(&mut group, SystemCommand::DeleteUser { id: "ann".into() }).unwrap();
    assert_eq!(refused(&mut group, create("ann", "K2", false)), Refusal::UserWasDeleted);
    run(&mut group, create("ann", "K2", true)).unwrap();
    assert_eq!(ann(&group).access_keys, ["K2"]);
}

#[test]
fn keys_are_added_to_and_removed_from_what_exists() {
    let mut group = with_ann();
    run(&mut group, create("bob", "KB", false)).unwrap();
    let add =
        |user, key: &str| SystemCommand::AddAccessKey { user, access_key: key.into(), secret: "s".into() };
    assert_eq!(refused(&mut group, add(user("eve", "", ""), "K2")), Refusal::NoSuchUser);
    assert_eq!(refused(&mut group, add(user("ann", "Ann", ""), "KB")), Refusal::AccessKeyTaken);
    run(&mut group, add(user("ann", "Ann", ""), "K2")).unwrap();
    assert_eq!(ann(&group).user, user("ann", "Ann", "mail"));
    let remove = SystemCommand::RemoveAccessKey { id: "K1".into() };
    run(&mut group, remove.clone()).unwrap();
    assert_eq!(refused(&mut group, remove), Refusal::NoSuchAccessKey);
    assert_eq!(ann(&group).access_keys, ["K2"]);
}

#[test]
fn attach_and_detach_change_one_policy_and_report_when_they_do_nothing() {
    let mut group = with_ann();
    let attach = |policy: &str| SystemCommand::AttachPolicy { user: "ann".into(), policy: policy.into() };
    let detach = |policy: &str| SystemCommand::DetachPolicy { user: "ann".into(), policy: policy.into() };
    let remove = |name: &str| SystemCommand::RemovePolicy { name: name.into() };
    for name in ["a", "b"] {
        assert_eq!(refused(&mut group, attach(name)), Refusal::NoSuchPolicy);
        assert_eq!(refused(&mut group, remove(name)), Refusal::NoSuchPolicy);
        run(&mut group, SystemCommand::PutPolicy { name: name.into(), text: "t".into() }).unwrap();
        assert_eq!(refused(&mut group, detach(name)), Refusal::PolicyNotAttached);
        run(&mut group, attach(name)).unwrap();
        assert_eq!(refused(&mut group, attach(name)), Refusal::PolicyAttached);
    }
    assert_eq!(refused(&mut group, remove("a")), Refusal::PolicyInUse);
    run(&mut group, detach("a")).unwrap();
    run(&mut group, remove("a")).unwrap();
    assert_eq!(ann(&group).policies, ["b"]);
}

#[test]
fn a_document_that_changed_since_it_was_read_is_not_replaced() {
    let mut group = with_ann();
    let reserve = SystemCommand::ReserveBucket {
        name: BucketName::parse("abc").unwrap(),
        owner: "ann".into(),
        location: String::new(),
        group: GroupId(1),
        documents: [("rules".to_owned(), "first".to_owned())].into(),
    };
    let Ok(Done::Bucket(info)) = run(&mut group, reserve) else { panic!("no bucket") };
    let replace = |expected: &str| SystemCommand::ReplaceBucketDocument {
        bucket: info.id,
        name: "rules".into(),
        expected: expected.into(),
        document: "second".into(),
    };
    run(&mut group, replace("first")).unwrap();
    assert_eq!(refused(&mut group, replace("first")), Refusal::Conflict);
    run(
        &mut group,
        SystemCommand::SetBucketDocument { bucket: info.id, name: "rules".into(), document: None },
    )
    .unwrap();
    assert_eq!(refused(&mut group, replace("second")), Refusal::Conflict, "deleted rules stay deleted");
}

#[test]
fn one_limit_of_a_quota_changes_without_the_other() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let mut change = |bytes, objects| {
        group.run(PartitionCommand::ChangeQuota { bucket: BUCKET, bytes, objects }).unwrap();
        record::<BucketRecord>(&group.kv, Table::Buckets, &tables::bucket(BUCKET)).unwrap().unwrap().quota
    };
    change(Some(Some(5)), None);
    assert_eq!(change(None, Some(Some(7))), Quota { bytes: Some(5), objects: Some(7) });
    assert_eq!(change(Some(None), None), Quota { bytes: None, objects: Some(7) });
}
