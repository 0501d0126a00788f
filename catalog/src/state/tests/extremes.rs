//! Apply is total: no command, with any field at an extreme size, panics or stops a replica.
//!
//! Fields are changed in the encoding, so that every field of every command is reached, future ones too: each
//! byte is taken for the start of a number, a string and a list, and what still decodes is applied. The commands
//! after it are applied as well, because a row can be harmless until it is read.

use super::fixture::{BUCKET, Group, blob, completion, dump, inline, key, of_blob};
use crate::{
    command::{
        AgeStep, ChangeVersion, Command, Entry, NAME_LEN_MAX, PartitionCommand, Refusal, SystemCommand,
        golden,
    },
    encoding::{decode, encode},
    query::VersionAnswer,
    state::StateMachine,
};
use ashlar_kv::{Batch, FjallKv, FjallOptions, Kv, MemKv};
use ashlar_runtime::sync::Arc;
use ashlar_types::{
    BucketId, GroupId, Timestamp, Versioning, WriteCondition,
    limits::PART_MIN_LEN,
    service::{ObjectChange, User},
};
use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

const LONG: usize = 70_000;
const MANY: usize = 1_100;

fn varint<T: serde::Serialize>(number: T) -> Vec<u8> {
    postcard::to_vec(&number).unwrap()
}

/// Each with a description of what was changed.
fn extremes(command: &Command) -> Vec<(String, Command)> {
    let bytes = encode(command);
    let mut found = Vec::new();
    // Behind the format version and the kind of the command.
    for at in 2 + usize::from(bytes[1] < 2)..bytes.len() {
        let Ok((number, after)) = postcard::take_from_bytes::<u128>(&bytes[at..]) else { continue };
        let with = |field: &[u8], rest: &[u8]| decode::<Command>(&[&bytes[..at], field, rest].concat()).ok();
        let mut add = |what: &str, changed: Option<Command>| {
            found.extend(changed.map(|changed| (format!("{what} at byte {at}"), changed)));
        };
        let largest = [u128::MAX, u64::MAX.into(), u32::MAX.into(), u16::MAX.into()];
        add("the largest number", largest.into_iter().find_map(|largest| with(&varint(largest), after)));
        add("zero", with(&[0], after));
        if let Some(rest) = usize::try_from(number).ok().and_then(|len| after.get(len..)) {
            add("an empty string", with(&[0], rest));
            for len in [1_024, LONG] {
                add("a long string", with(&[varint(len), vec![b'x'; len]].concat(), rest));
            }
        }
        if number == 1 {
            let times = |count: usize, len: usize| {
                with(&[varint(count), after[..len].repeat(count)].concat(), &after[len..])
            };
            if let Some(len) = (1..=after.len()).find(|len| times(3, *len).is_some()) {
                add("an empty list", times(0, len));
                add("a long list", times(MANY, len));
            }
        }
    }
    found.retain(|(_, changed)| changed != command);
    found
}

/// Gives how many changed commands were applied, and what went wrong.
fn apply_extremes(id: GroupId, history: &[Entry]) -> (usize, BTreeSet<String>) {
    let (mut count, mut failures) = (0, BTreeSet::new());
    let before = MemKv::new();
    let state = StateMachine::open(id, Arc::new(before.clone())).unwrap();
    for (index, entry) in history.iter().enumerate() {
        let mut rows = Batch::default();
        dump(&before).into_iter().for_each(|((table, key), value)| rows.put(table, key, value));
        for (what, command) in extremes(&entry.command) {
            // A level from the future stops a replica on purpose; only the leader's own release proposes levels.
            if matches!(command, Command::SetFeatureLevel { .. }) {
                continue;
            }
            let kv = MemKv::new();
            kv.write(rows.clone()).unwrap();
            let changed = StateMachine::open(id, Arc::new(kv)).unwrap();
            let entries = [&[Entry { command, ..entry.clone() }], &history[index + 1..]].concat();
            count += 1;
            let failure = match catch_unwind(AssertUnwindSafe(|| changed.apply(&entries, b""))) {
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "a panic".to_owned(),
            };
            let name: String = format!("{:?}", entry.command).chars().take(50).collect();
            failures.insert(format!("entry {index}, {name}: {what}: {failure}"));
        }
        state.apply(std::slice::from_ref(entry), b"").unwrap();
    }
    (count, failures)
}

/// A command of every kind. Most are refused, unless the history before them has what they name.
fn add_every_kind(group: &mut Group, is_system: bool) {
    let commands = golden::all().map(|(command, _)| command);
    for command in commands.filter(|command| matches!(command, Command::System(_)) == is_system) {
        let entry = Entry { request: None, stamp: Timestamp(group.now), command };
        group.entries.push(entry);
    }
}

fn user(id: &str) -> User {
    User { id: id.into(), display_name: "d".into(), email: "e".into() }
}

#[test]
fn no_command_of_group_0_stops_a_replica() {
    for is_raised in [false, true] {
        let mut group = Group::empty(GroupId::SYSTEM);
        if is_raised {
            group.raise();
        }
        for command in [
            SystemCommand::PutUser { user: user("u") },
            SystemCommand::PutUser { user: user("o") },
            SystemCommand::PutPolicy { name: "n".into(), text: "t".into() },
            SystemCommand::SetUserPolicies { user: "u".into(), policies: vec!["n".into()] },
        ] {
            group.run_any(Command::System(command)).unwrap();
        }
        add_every_kind(&mut group, true);
        let (count, failures) = apply_extremes(GroupId::SYSTEM, &group.entries);
        assert!(failures.is_empty(), "{failures:#?}");
        assert!(count > 200, "{count}");
    }
}

#[test]
fn no_command_of_a_partition_stops_a_replica() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    group.run(PartitionCommand::Age { bucket: BUCKET, step: AgeStep::Keep { limit: 9 } }).unwrap();
    group.put("log");
    let VersionAnswer::Found { info, .. } = group.get("log", None) else { panic!("it was put") };
    let append = group.appending(&info, inline(b"more"));
    group.run(PartitionCommand::AppendVersion(Box::new(append))).unwrap();
    group.set_versioning(Versioning::Enabled);
    let written = group.put_blob("k", &blob(1, 100, &[&[true, false]]));
    let change = ObjectChange::Tags(vec![("a".into(), "b".into())]);
    let change = ChangeVersion { bucket: BUCKET, key: key("k"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change))).unwrap();
    let upload = group.begin_upload("k", "me");
    let first = group.put_part("k", upload, 1, of_blob(&blob(2, PART_MIN_LEN, &[&[true]]))).unwrap();
    let second = group.put_part("k", upload, 2, inline(b"end")).unwrap();
    let completed = group.complete(completion("k", upload, &[(1, first), (2, second)])).unwrap();
    group.delete("k", None).unwrap();
    group.delete_if("k", written.version_id, WriteCondition::default()).unwrap();
    group.delete("k", completed.version_id).unwrap();
    group.run(PartitionCommand::CreateBucket { bucket: super::fixture::bucket_info(BucketId(300)) }).unwrap();
    add_every_kind(&mut group, false);
    let (count, failures) = apply_extremes(super::fixture::GROUP, &group.entries);
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(count > 1_000, "{count}");
}

/// The log of a cluster that is stuck on such an entry is applied again by this release, on the real engine.
#[test]
fn a_name_that_is_too_long_for_a_row_is_refused_at_every_level() {
    let dir = tempfile::tempdir().unwrap();
    let kv = FjallKv::open(dir.path(), FjallOptions::default()).unwrap();
    let state = StateMachine::open(GroupId::SYSTEM, Arc::new(kv)).unwrap();
    let apply = |command: SystemCommand| {
        let entry = Entry { request: None, stamp: Timestamp(1), command: Command::System(command) };
        state.apply(&[entry], b"").unwrap().remove(0).map(|_| ())
    };
    let (longest, too_long) = ("x".repeat(NAME_LEN_MAX), "x".repeat(NAME_LEN_MAX + 1));
    assert_eq!(apply(SystemCommand::PutUser { user: user(&longest) }), Ok(()));
    assert_eq!(apply(SystemCommand::DeleteAccessKey { id: longest.clone() }), Ok(()));
    for command in [
        SystemCommand::DeleteAccessKey { id: too_long.clone() },
        SystemCommand::DeletePolicy { name: too_long.clone() },
        SystemCommand::DeleteUser { id: too_long.clone() },
        SystemCommand::PutAccessKey { id: too_long.clone(), secret: "s".into(), user: longest },
    ] {
        assert!(command.check_lengths().is_err(), "it is not proposed");
        assert_eq!(apply(command), Err(Refusal::EntityTooLarge));
    }
    // Older releases answer this before they use the name, and replicas of both must agree.
    let of_nobody = SystemCommand::PutAccessKey { id: too_long, secret: "s".into(), user: "nobody".into() };
    assert_eq!(apply(of_nobody), Err(Refusal::NoSuchUser));
}
