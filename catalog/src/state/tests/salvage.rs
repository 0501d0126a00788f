//! The repair of small objects from the bases and entries of an archive.

use super::fixture::{BUCKET, GROUP, Group, blob, completion, dump, if_absent, inline, of_blob};
use crate::{
    archive::{Archive, Cut, Position},
    command::{AppendVersion, Command, Entry, PartitionCommand},
    query::VersionAnswer,
    state::{RescanStep, StateMachine},
};
use ashlar_kv::{FjallMemory, FjallOptions};
use ashlar_runtime::sync::Arc;
use ashlar_types::{Content, Timestamp, Versioning, WriteCondition};
use std::convert::Infallible;

fn base(state: &StateMachine) -> Vec<Vec<u8>> {
    let mut snapshot = state.snapshot().unwrap();
    std::iter::from_fn(|| snapshot.next_piece().unwrap()).collect()
}

/// A replica of the group whose only value file is gone.
fn damaged(group: &Group, dir: &tempfile::TempDir) -> StateMachine {
    let kv = FjallMemory::new(FjallOptions::default()).open(dir.path()).unwrap();
    let state = StateMachine::open(GROUP, Arc::new(kv)).unwrap();
    state.install(&mut base(&group.state).into_iter().map(Ok::<_, Infallible>)).unwrap();
    std::fs::write(dir.path().join("1/values/0"), "").unwrap();
    assert_eq!(state.rescan().step(1000).unwrap(), RescanStep::Sound);
    state
}

fn put(group: &mut Group, key: &str, bytes: &'static [u8]) {
    group.try_put(key, inline(bytes), WriteCondition::default()).unwrap();
}

/// The log also has refused writes: an append at the same offset before it and one after it, and a PUT.
fn append(group: &mut Group, key: &str, bytes: &'static [u8]) {
    let VersionAnswer::Found { info, .. } = group.get(key, None) else { panic!("{key}") };
    for (added, condition) in
        [(&[8; 600][..], if_absent()), (bytes, Default::default()), (&[9; 700], Default::default())]
    {
        let append = AppendVersion { condition, ..group.appending(&info, inline(added)) };
        assert_eq!(group.run(PartitionCommand::AppendVersion(Box::new(append))).is_ok(), added == bytes);
    }
    group.try_put(key, inline(&[9; 600]), if_absent()).unwrap_err();
}

#[test]
fn overwritten_and_appended_objects_are_repaired_from_a_base_and_its_entries() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    for key in ["kept", "overwritten", "grown"] {
        put(&mut group, key, &[1; 600]);
    }
    // The first object of entries begins before the base.
    let first = group.entries.len();
    append(&mut group, "grown", &[6; 100]);
    let pieces = base(&group.state);
    put(&mut group, "overwritten", &[2; 600]);
    group.try_put("new", Content::default(), WriteCondition::default()).unwrap();
    for key in ["grown", "new"] {
        append(&mut group, key, &[4; 600]);
        append(&mut group, key, &[5; 600]);
    }
    let dir = tempfile::tempdir().unwrap();
    let state = damaged(&group, &dir);

    let mut salvage = state.begin_salvage().unwrap();
    assert_eq!(salvage.wanted(), 4);
    pieces.iter().for_each(|piece| salvage.piece(&state, piece).unwrap());
    assert_eq!((salvage.repaired, salvage.wanted()), (1, 3));
    group.entries[first..].iter().for_each(|entry| salvage.command(&state, &entry.command).unwrap());
    assert_eq!((salvage.repaired, salvage.wanted()), (4, 0));
    assert!(dump(&*state.kv) == dump(&group.kv));
}

#[test]
fn inline_parts_from_a_base_and_from_entries_are_joined_in_their_order() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let upload = group.create_upload("key");
    // Like an encrypted part, each has some inline bytes and a blob.
    let put_part = |group: &mut Group, number: u16, bytes: &'static [u8]| {
        let mut content = inline(bytes);
        content.manifest.entries[0].crc64 = bytes[0].into();
        content
            .manifest
            .entries
            .extend(of_blob(&blob(bytes[0].into(), 5 << 20, &[&[true; 3]])).manifest.entries);
        (number, group.put_part("key", upload, number, content).unwrap())
    };
    let second = put_part(&mut group, 2, &[2; 200]);
    let (pieces, from) = (base(&group.state), group.entries.len());
    let third = put_part(&mut group, 3, &[3; 200]);
    put_part(&mut group, 1, &[9; 200]);
    let first = put_part(&mut group, 1, &[1; 200]);
    group.complete(completion("key", upload, &[first, second, third])).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let state = damaged(&group, &dir);

    let mut salvage = state.begin_salvage().unwrap();
    pieces.iter().for_each(|piece| salvage.piece(&state, piece).unwrap());
    group.entries[from..].iter().for_each(|entry| salvage.command(&state, &entry.command).unwrap());
    assert_eq!(salvage.repaired, 1);
    assert!(dump(&*state.kv) == dump(&group.kv));
}

#[test]
fn only_objects_that_a_whole_search_has_missed_count_as_absent_from_the_archive() {
    let mut group = Group::new(Versioning::Enabled);
    group.raise();
    put(&mut group, "key", &[1; 600]);
    put(&mut group, "key", &[2; 600]);
    let dir = tempfile::tempdir().unwrap();
    let state = damaged(&group, &dir);

    let mut salvage = state.begin_salvage().unwrap();
    let last: &Command = &group.entries.last().unwrap().command;
    salvage.command(&state, last).unwrap();
    assert_eq!(state.unsearched_values().len(), 1);
    assert!(state.damaged_versions().unwrap().not_in_archive.is_empty());
    let changes = state.archive().changes.count;
    state.end_salvage(salvage, Some(changes));

    let found = state.damaged_versions().unwrap();
    assert!(found.versions.keys().eq(&found.not_in_archive));
    assert_eq!(Vec::from_iter(found.versions.values().map(|version| version.bucket)), [BUCKET]);
    assert_eq!(state.begin_salvage().unwrap().wanted(), 0);

    // The archive catches up.
    let position = Position { lineage: 1, cut: Cut { changes, ..Cut::default() }, ..Position::default() };
    let archive = Archive { revision: 1, lineage: 1, position: Some(position), ..Archive::default() };
    let entry = Entry { request: None, stamp: Timestamp(0), command: Command::SetArchive(Box::new(archive)) };
    assert!(state.apply(&[entry], b"").unwrap()[0].is_ok());
    assert_eq!(state.begin_salvage().unwrap().wanted(), 1);
}
