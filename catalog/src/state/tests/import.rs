//! An import never replaces or revives what was changed here, and only its current run writes.

use super::fixture::{BUCKET, Group, etag, inline, key};
use crate::{
    command::{Done, Outcome, PartitionCommand, PutVersion, Refusal},
    import::{ImportAnswer, ImportCommand, ImportQuery, Options, Position, Progress},
    query::{Answer, Query},
    replication::{ReplicationAnswer, ReplicationCommand, ReplicationQuery, ReplicationRefusal},
};
use ashlar_types::{
    ObjectMetadata, Timestamp, VersionId, VersionUid, Versioning,
    lineage::{Lineage, Origin, Source},
};

const CHANGED: Outcome = Err(Refusal::Replication(ReplicationRefusal::ChangedHere));

fn command(group: &mut Group, command: ImportCommand) -> Outcome {
    group.run(PartitionCommand::Replication {
        bucket: BUCKET,
        command: ReplicationCommand::Import(Box::new(command)),
    })
}

fn ask(group: &Group, query: ImportQuery) -> ImportAnswer {
    let Answer::Replication(ReplicationAnswer::Import(answer)) =
        group.query(Query::Replication { query: ReplicationQuery::Import(BUCKET, query) })
    else {
        panic!("another answer")
    };
    answer
}

fn start(group: &mut Group) -> u64 {
    group.raise();
    command(group, ImportCommand::Start(Options::default())).unwrap();
    let ImportAnswer::Records(records) = ask(group, ImportQuery::Record) else { panic!("another answer") };
    records[0].1.run
}

fn copy(group: &mut Group, run: u64, name: &str, version_id: VersionId, time: u64) -> Outcome {
    let (uid, etag, time) = (VersionUid(group.fresh().into()), etag(time), Timestamp(time));
    let origin =
        Origin { version_id, time, size: 4, etag: etag.clone(), crc64: 0, checksum: None, is_resent: false };
    let lineage =
        Lineage { source: Source::Import { run, time }, origin: Some(origin), ..Lineage::default() };
    let metadata = ObjectMetadata { lineage: Some(Box::new(lineage)), ..ObjectMetadata::default() };
    let put = PutVersion {
        bucket: BUCKET,
        key: key(name),
        uid,
        salt: 0,
        condition: Default::default(),
        metadata,
        size: 4,
        etag,
        crc64: 0,
        checksum: None,
        content: inline(b"data"),
    };
    group.run(PartitionCommand::PutVersion(Box::new(put)))
}

fn times(group: &Group, name: &str) -> Vec<u64> {
    let ImportAnswer::Key(found) = ask(group, ImportQuery::Key { key: key(name), below: None }) else {
        panic!("another answer")
    };
    found.versions.iter().map(|info| info.last_modified.0).collect()
}

#[test]
fn keys_that_clients_wrote_or_deleted_are_left_alone() {
    for versioning in [Versioning::Unversioned, Versioning::Enabled, Versioning::Suspended] {
        let mut group = Group::new(versioning);
        group.put("from before");
        let run = start(&mut group);
        for name in ["overwritten", "deleted", "deleted by id", "untouched"] {
            copy(&mut group, run, name, VersionId::Null, 1).unwrap();
        }
        group.put("overwritten");
        group.delete("deleted", None).unwrap();
        group.delete("deleted by id", Some(VersionId::Null)).unwrap();
        group.delete("deleted before its copy", None).unwrap();
        let run = start(&mut group);
        for name in ["from before", "overwritten", "deleted", "deleted by id", "deleted before its copy"] {
            assert_eq!(copy(&mut group, run, name, VersionId::Null, 2), CHANGED, "{versioning:?}: {name}");
            let delete = ImportCommand::Change {
                run,
                key: key(name),
                version: VersionId::Null,
                time: Timestamp(1),
                to: None,
            };
            assert_eq!(command(&mut group, delete), CHANGED);
        }
        for time in [2, 3] {
            copy(&mut group, run, "untouched", VersionId::Null, time).unwrap();
        }
        assert_eq!(copy(&mut group, run, "untouched", VersionId::Null, 2), Err(Refusal::Conflict));
        assert_eq!(times(&group, "untouched"), [3]);
    }
}

#[test]
fn only_a_null_version_replaces_the_null_version() {
    let mut group = Group::new(Versioning::Suspended);
    let (run, id) = (start(&mut group), |number: u8| format!("{number:032x}").parse().unwrap());
    for (version, time) in [(VersionId::Null, 1), (id(1), 5), (id(2), 2)] {
        copy(&mut group, run, "k", version, time).unwrap();
    }
    assert_eq!(times(&group, "k"), [5, 2, 1]);
    copy(&mut group, run, "k", VersionId::Null, 3).unwrap();
    assert_eq!((times(&group, "k"), group.counters().bytes), (vec![5, 3, 2], 12));
}

#[test]
fn progress_counts_once_and_an_ended_run_writes_nothing() {
    let mut group = Group::new(Versioning::Unversioned);
    let (old, run) = (start(&mut group), start(&mut group));
    let ended = Err(Refusal::Replication(ReplicationRefusal::ImportEnded));
    assert_eq!(copy(&mut group, old, "k", VersionId::Null, 1), ended);
    let progress = Box::new(Progress {
        to: Position { after: "k".into(), ..Position::default() },
        ..Progress::default()
    });
    let advance = ImportCommand::Advance { run, from: Position::default(), progress };
    assert_eq!(
        [advance.clone(), advance].map(|advance| command(&mut group, advance)),
        [Ok(Done::Nothing), Err(Refusal::Conflict)]
    );
    group.delete("k", None).unwrap();
    command(&mut group, ImportCommand::Fail { run, error: String::new(), stops: true }).unwrap();
    assert_eq!(copy(&mut group, run, "other", VersionId::Null, 1), ended);
    command(&mut group, ImportCommand::Finish).unwrap();
    while command(&mut group, ImportCommand::Purge) == Ok(Done::Purged { more: true }) {}
    let run = start(&mut group);
    copy(&mut group, run, "k", VersionId::Null, 1).unwrap();
}
