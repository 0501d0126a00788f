//! Buckets and the users that own them: from the level of owners on no bucket is without its user, however deletes and
//! creates meet.

use super::fixture::Group;
use crate::{
    command::{Command, Done, Outcome, Refusal, SystemCommand},
    history::{Deletion, DirectoryCommand},
    query::{Answer, BucketPhase, BucketRow, Query},
    tenants::{Period, UsageQuery, UsedBy},
};
use ashlar_types::{BucketId, BucketName, Feature, GroupId, Timestamp, service::User};
use proptest::{collection::vec, prelude::*};
use std::collections::{BTreeMap, BTreeSet};

const USERS: [&str; 2] = ["me", "you"];
const NAMES: [&str; 3] = ["first", "second", "third"];

fn run(group: &mut Group, command: SystemCommand) -> Outcome {
    group.run_any(Command::System(command))
}

fn make(group: &mut Group, id: &str) -> Outcome {
    run(group, SystemCommand::PutUser { user: user(id) })
}

fn user(id: &str) -> User {
    User { id: id.into(), display_name: id.into(), email: String::new() }
}

fn delete(group: &mut Group, id: &str) -> Outcome {
    run(group, SystemCommand::DeleteUser { id: id.into() })
}

fn name(name: &str) -> BucketName {
    BucketName::parse(name).unwrap()
}

fn reserve(group: &mut Group, bucket: &str, owner: &str) -> Result<BucketId, Refusal> {
    let reserve = SystemCommand::ReserveBucket {
        name: name(bucket),
        owner: owner.into(),
        location: String::new(),
        group: GroupId(1),
        documents: BTreeMap::new(),
    };
    run(group, reserve).map(|done| match done {
        Done::Bucket(info) => info.id,
        other => panic!("{other:?}"),
    })
}

fn raise(group: &mut Group, level: u32) {
    group.run_any(Command::SetFeatureLevel { level }).unwrap();
}

fn raised() -> Group {
    let mut group = Group::empty(GroupId::SYSTEM);
    raise(&mut group, Feature::BucketOwners.level());
    group
}

#[test]
fn a_bucket_that_comes_before_the_delete_of_its_owner_keeps_it() {
    let mut group = raised();
    make(&mut group, "me").unwrap();
    let bucket = reserve(&mut group, "first", "me").unwrap();
    let refused = Err(Refusal::OwnsBucket { bucket: name("first") });
    assert_eq!(delete(&mut group, "me"), refused, "it is being made");
    run(&mut group, SystemCommand::ActivateBucket { bucket }).unwrap();
    assert_eq!(delete(&mut group, "me"), refused);
    run(&mut group, SystemCommand::RemoveBucket { bucket }).unwrap();
    assert_eq!(delete(&mut group, "me"), Ok(Done::Nothing));
}

#[test]
fn usage_pages_follow_the_deletion_and_recovery_of_buckets() {
    let mut group = raised();
    raise(&mut group, Feature::History.level());
    for user in USERS {
        make(&mut group, user).unwrap();
    }
    let [bucket, ..] = [("first", "me"), ("second", "me"), ("third", "you")].map(|(name, owner)| {
        let bucket = reserve(&mut group, name, owner).unwrap();
        run(&mut group, SystemCommand::ActivateBucket { bucket }).unwrap();
        bucket
    });
    let page = |group: &Group, user: Option<&str>, after: Option<UsedBy>| {
        let query = UsageQuery { period: Period::Day, name: "n".into(), user: user.map(Into::into), after };
        let Answer::Usage(rows) = group.query(Query::UsageOfAllBuckets { query }) else { panic!("no usage") };
        Vec::from_iter(rows.iter().map(|(by, _)| format!("{}/{}", by.user, by.bucket)))
    };
    assert_eq!(page(&group, None, None), ["me/first", "me/second", "you/third"]);

    let command = DirectoryCommand::Retain(Deletion { number: 1, time: Timestamp(1) });
    run(&mut group, SystemCommand::History { bucket, command }).unwrap();
    assert_eq!(page(&group, Some("me"), None), ["me/second", "me/sthree-1"]);
    assert_eq!(page(&group, None, Some(UsedBy::new("me", "second"))), ["me/sthree-1", "you/third"]);
    assert!(page(&group, Some("me"), Some(UsedBy::new("me", "sthree-1"))).is_empty());
    let active = Query::BucketPage { owner: "me".into(), prefix: "s".into(), after: String::new(), limit: 9 };
    assert!(matches!(group.query(active), Answer::Buckets(rows) if rows.len() == 1));

    let command = DirectoryCommand::Recover { name: name("back"), owner: "you".into() };
    run(&mut group, SystemCommand::History { bucket, command }).unwrap();
    assert_eq!(page(&group, None, None), ["me/second", "you/back", "you/third"]);
    assert_eq!(page(&group, Some("you"), None), ["you/back", "you/third"]);
}

#[test]
fn a_bucket_that_comes_after_the_delete_of_its_owner_is_not_made() {
    let mut group = raised();
    make(&mut group, "me").unwrap();
    delete(&mut group, "me").unwrap();
    assert_eq!(reserve(&mut group, "first", "me"), Err(Refusal::NoSuchUser));
    assert_eq!(group.query(Query::BucketRows), Answer::Buckets(vec![]));
}

#[test]
fn the_id_of_a_deleted_user_is_given_again_only_on_purpose() {
    let mut group = raised();
    make(&mut group, "me").unwrap();
    make(&mut group, "me").unwrap();
    delete(&mut group, "me").unwrap();
    assert_eq!(make(&mut group, "me"), Err(Refusal::UserWasDeleted));
    assert_eq!(reserve(&mut group, "first", "me"), Err(Refusal::NoSuchUser), "nobody was made");
    make(&mut group, "you").unwrap();
    run(&mut group, SystemCommand::RestoreUser { user: user("me") }).unwrap();
    make(&mut group, "me").unwrap();
    delete(&mut group, "me").unwrap();
    assert_eq!(make(&mut group, "me"), Err(Refusal::UserWasDeleted), "deleted once more");
}

/// Releases before the level apply the same commands, so replicas of both have to come to the same rows.
#[test]
fn below_the_level_nothing_is_asked_of_owners() {
    let mut group = Group::empty(GroupId::SYSTEM);
    raise(&mut group, Feature::BucketOwners.level() - 1);
    let bucket = reserve(&mut group, "first", "me").unwrap();
    make(&mut group, "me").unwrap();
    assert_eq!(delete(&mut group, "me"), Ok(Done::Nothing));
    raise(&mut group, Feature::BucketOwners.level());
    // A new user with the same id owns the bucket and keeps it.
    make(&mut group, "me").unwrap();
    assert_eq!(reserve(&mut group, "first", "me"), Ok(bucket));
    assert_eq!(delete(&mut group, "me"), Err(Refusal::OwnsBucket { bucket: name("first") }));
}

#[derive(Clone, Debug)]
enum Step {
    Make(usize),
    Restore(usize),
    Delete(usize),
    Reserve { name: usize, owner: usize },
    Activate(usize),
    Remove(usize),
    Abandon(usize),
    Raise,
}

fn step() -> impl Strategy<Value = Step> {
    let (user, name) = (0..USERS.len(), 0..NAMES.len());
    prop_oneof![
        6 => user.clone().prop_map(Step::Make),
        3 => user.clone().prop_map(Step::Restore),
        6 => user.clone().prop_map(Step::Delete),
        8 => (name.clone(), user).prop_map(|(name, owner)| Step::Reserve { name, owner }),
        3 => name.clone().prop_map(Step::Activate),
        3 => name.clone().prop_map(Step::Remove),
        1 => name.prop_map(Step::Abandon),
        1 => Just(Step::Raise),
    ]
}

/// The users that exist, the ids that none may get, and each bucket with its owner.
#[derive(Default)]
struct Model {
    users: BTreeSet<&'static str>,
    deleted: BTreeSet<&'static str>,
    buckets: BTreeMap<&'static str, (&'static str, BucketId, BucketPhase)>,
    raised: bool,
}

impl Model {
    fn step(&mut self, group: &mut Group, step: &Step) {
        match step {
            Step::Make(user) => {
                let made = make(group, USERS[*user]);
                if self.deleted.contains(USERS[*user]) {
                    assert_eq!(made, Err(Refusal::UserWasDeleted));
                } else {
                    made.unwrap();
                    self.users.insert(USERS[*user]);
                }
            }
            Step::Restore(id) => {
                run(group, SystemCommand::RestoreUser { user: user(USERS[*id]) }).unwrap();
                self.deleted.remove(USERS[*id]);
                self.users.insert(USERS[*id]);
            }
            Step::Delete(user) => self.delete(group, USERS[*user]),
            Step::Reserve { name, owner } => self.reserve(group, NAMES[*name], USERS[*owner]),
            Step::Activate(name) => {
                if let Some((_, bucket, phase)) = self.buckets.get_mut(NAMES[*name]) {
                    run(group, SystemCommand::ActivateBucket { bucket: *bucket }).unwrap();
                    *phase = BucketPhase::Active;
                }
            }
            Step::Remove(name) => {
                if let Some((_, bucket, _)) = self.buckets.remove(NAMES[*name]) {
                    run(group, SystemCommand::RemoveBucket { bucket }).unwrap();
                }
            }
            Step::Abandon(name) => {
                if let Some((_, bucket, phase)) = self.buckets.get(NAMES[*name]).copied() {
                    run(group, SystemCommand::AbandonBucket { bucket }).unwrap();
                    if phase == BucketPhase::Reserved {
                        self.buckets.remove(NAMES[*name]);
                    }
                }
            }
            Step::Raise => {
                raise(group, Feature::BucketOwners.level());
                self.raised = true;
            }
        }
    }

    fn delete(&mut self, group: &mut Group, user: &'static str) {
        let owned = self.buckets.iter().find(|(_, (owner, ..))| *owner == user);
        let expected = match owned {
            _ if !self.users.contains(user) => Err(Refusal::NoSuchUser),
            Some((bucket, _)) if self.raised => Err(Refusal::OwnsBucket { bucket: name(bucket) }),
            Some(_) | None => Ok(Done::Nothing),
        };
        assert_eq!(delete(group, user), expected);
        if expected.is_ok() {
            self.users.remove(user);
            if self.raised {
                self.deleted.insert(user);
            }
        }
    }

    fn reserve(&mut self, group: &mut Group, bucket: &'static str, owner: &'static str) {
        let reserved = reserve(group, bucket, owner);
        match self.buckets.get(bucket) {
            _ if self.raised && !self.users.contains(owner) => assert_eq!(reserved, Err(Refusal::NoSuchUser)),
            Some((known, id, _)) if *known == owner => assert_eq!(reserved, Ok(*id)),
            Some(_) => assert_eq!(reserved, Err(Refusal::BucketTaken)),
            None => {
                self.buckets.insert(bucket, (owner, reserved.unwrap(), BucketPhase::Reserved));
            }
        }
    }

    fn compare(&self, group: &Group) {
        let Answer::Buckets(rows) = group.query(Query::BucketRows) else { panic!("no buckets") };
        let row = |BucketRow { info, phase, .. }| (info.name.to_string(), (info.owner, info.id, phase));
        let found: BTreeMap<_, _> = rows.into_iter().map(row).collect();
        let told = self
            .buckets
            .iter()
            .map(|(name, (owner, id, phase))| ((*name).to_owned(), ((*owner).to_owned(), *id, *phase)));
        assert_eq!(found, told.collect());
        let Answer::Users(rows) = group.query(Query::Users) else { panic!("no users") };
        assert!(rows.iter().map(|row| row.user.id.as_str()).eq(self.users.iter().copied()));
    }
}

proptest! {
    #[test]
    fn users_and_buckets_match_the_model(steps in vec(step(), 1..60)) {
        let (mut group, mut model) = (Group::empty(GroupId::SYSTEM), Model::default());
        for step in &steps {
            model.step(&mut group, step);
            model.compare(&group);
        }
    }
}
