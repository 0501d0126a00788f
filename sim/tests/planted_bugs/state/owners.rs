//! What is new with feature level 3: a bucket comes before or after the delete of its owner, and is never left without it.

use ashlar_catalog::{
    command::{Command, Entry, Outcome, SystemCommand},
    state::StateMachine,
};
use ashlar_kv::MemKv;
use ashlar_types::{BucketName, Feature, GroupId, Timestamp, service::User};
use std::{collections::BTreeMap, sync::Arc};

pub(super) fn are_there() -> Result<(), String> {
    let directory = StateMachine::open(GroupId::SYSTEM, Arc::new(MemKv::new())).unwrap();
    let run = |command| -> Outcome {
        let entry = Entry { request: None, stamp: Timestamp(1_000), command };
        directory.apply(&[entry], b"").unwrap().remove(0)
    };
    let reserve = |name: &str| {
        run(Command::System(SystemCommand::ReserveBucket {
            name: BucketName::parse(name).unwrap(),
            owner: "me".to_owned(),
            location: String::new(),
            group: GroupId(1),
            documents: BTreeMap::new(),
        }))
    };
    let delete = || run(Command::System(SystemCommand::DeleteUser { id: "me".to_owned() }));
    let make = || {
        let user = User { id: "me".to_owned(), display_name: String::new(), email: String::new() };
        run(Command::System(SystemCommand::RestoreUser { user })).unwrap();
    };
    run(Command::SetFeatureLevel { level: Feature::BucketOwners.level() }).unwrap();
    make();
    delete().unwrap();
    if reserve("late").is_ok() {
        return Err("a bucket is made for a user who was deleted".to_owned());
    }
    make();
    reserve("early").unwrap();
    if delete().is_ok() {
        return Err("a user is deleted who has a bucket".to_owned());
    }
    Ok(())
}
