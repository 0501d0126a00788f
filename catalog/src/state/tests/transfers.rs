//! Transitions and restores: a version has the same bytes whatever its mover does, and when.

use super::fixture::{BUCKET, Group, blob, key, of_blob};
use crate::{
    command::{
        AgeStep, ChangeVersion, Expired, Expiry, FillSlot, Outcome, PartitionCommand, Refusal, Transfer,
        TransferBlob,
        TransferKind::{self, Release, Restore, Transition},
    },
    query::{Answer, Query, Transferred, VersionAnswer},
};
use ashlar_types::{
    Archived, Blob, BlobId, DriveId, RestoreTime, Timestamp, Versioning, service::ObjectChange,
};
use proptest::prelude::*;

const DAY: u64 = 86_400_000;
const FIRST: BlobId = BlobId(1);

fn archived(versioning: Versioning) -> Group {
    let mut group = Group::new(versioning);
    group.raise();
    group.put_blob("k", &blob(1, 100, &[&[true, true]]));
    transition(&mut group, "GLACIER");
    group
}

pub(super) fn transition(group: &mut Group, class: &str) {
    let VersionAnswer::Found { sequence, .. } = group.get("k", None) else { return };
    let expiry =
        Expiry { key: key("k"), sequence, due: Timestamp(0), what: Expired::Transition(class.into()) };
    let step = AgeStep::Expire { versions: vec![expiry], looked: vec![], salt: 0 };
    group.run(PartitionCommand::Age { bucket: BUCKET, step }).unwrap();
}

pub(super) fn restore(group: &mut Group, days: u64) -> Outcome {
    let change = ObjectChange::Restore(RestoreTime { lasts_ms: days * DAY, step_ms: DAY });
    let change = ChangeVersion { bucket: BUCKET, key: key("k"), version: None, seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change)))
}

/// The commands of a mover whose clock is far ahead, for all rows of a queue. Each new blob lacks a shard.
fn planned(group: &mut Group, kind: TransferKind) -> Vec<PartitionCommand> {
    let query = Query::Transfers { kind, until: Timestamp(u64::MAX), after: None, limit: 100 };
    let Answer::Transfers(rows) = group.query(query) else { panic!("another answer") };
    rows.into_iter().flat_map(|transfer| steps(group, transfer)).collect()
}

pub(super) fn steps(group: &mut Group, transfer: Transfer) -> Vec<PartitionCommand> {
    let Answer::Transferred(Transferred { class, entries }) =
        group.query(Query::Transferred(transfer.clone()))
    else {
        panic!("another answer");
    };
    let mut steps = Vec::new();
    for (entry, owner, old) in entries {
        let mut content =
            of_blob(&Blob { crc64: old.crc64, ..blob(group.fresh(), old.len, &[&[true, true, false]]) });
        content.manifest.entries[0].part_number = old.part_number;
        let blob =
            TransferBlob { transfer: transfer.clone(), entry, from: old.blob().unwrap().id, owner, content };
        steps.push(PartitionCommand::TransferBlob(Box::new(blob)));
    }
    steps.push(PartitionCommand::EndTransfer { transfer, class });
    steps
}

pub(super) fn work_off(group: &mut Group, kind: TransferKind) {
    for command in planned(group, kind) {
        let _may_be_early = group.run(command);
    }
}

/// The state of the latest version, and the blob that readers get.
fn seen(group: &Group) -> (Option<Archived>, Blob) {
    let VersionAnswer::Found { info, content: Some(content), .. } = group.get("k", None) else {
        panic!("it is gone")
    };
    (info.metadata.archived, content.manifest.entries[0].blob().unwrap().clone())
}

#[test]
fn a_blob_is_replaced_once_and_by_the_same_bytes_alone() {
    let mut group = archived(Versioning::Unversioned);
    let PartitionCommand::TransferBlob(mut other) = planned(&mut group, Transition).remove(0) else {
        panic!("no blob")
    };
    other.content.manifest.entries[0].crc64 ^= 1;
    assert_eq!(group.run(PartitionCommand::TransferBlob(other)), Err(Refusal::SizeMismatch));
    assert_eq!(seen(&group).1.id, FIRST);
    let late = planned(&mut group, Transition).remove(0);
    work_off(&mut group, Transition);
    assert_eq!(group.run(late), Err(Refusal::Conflict));
    let garbage = group.garbage().concat();
    assert!(garbage.len() == 2 && !garbage.contains(&FIRST), "the refused ones alone: {garbage:?}");
    assert_eq!(planned(&mut group, Transition), []);
}

#[test]
fn a_replaced_blob_stays_until_its_own_release_or_the_end_of_its_version() {
    let mut group = archived(Versioning::Unversioned);
    work_off(&mut group, Transition);
    let second = seen(&group).1.id;
    group.now += DAY;
    transition(&mut group, "DEEP_ARCHIVE");
    work_off(&mut group, Transition);
    assert!(group.garbage().is_empty());
    let earlier = planned(&mut group, Release).remove(0);
    group.run(earlier).unwrap();
    assert_eq!(group.garbage(), [[FIRST]]);
    let third = seen(&group).1.id;
    group.put("k");
    assert_eq!(group.garbage().concat(), [FIRST, third, second]);
}

#[test]
fn a_blob_that_comes_after_the_end_of_its_transition_is_refused() {
    let mut group = archived(Versioning::Unversioned);
    let [blob, end] = planned(&mut group, Transition).try_into().unwrap();
    group.run(end).unwrap();
    assert_eq!(group.run(blob), Err(Refusal::Conflict));
}

#[test]
fn a_restored_copy_lives_by_the_clock_of_the_group() {
    let mut group = archived(Versioning::Enabled);
    restore(&mut group, 1).unwrap();
    assert_eq!(restore(&mut group, 1), Err(Refusal::RestoreInProgress));
    let end = planned(&mut group, Restore).pop().unwrap();
    assert_eq!(group.run(end), Err(Refusal::Conflict), "nothing is copied yet");
    work_off(&mut group, Restore);
    work_off(&mut group, Restore);
    let (state, copy) = seen(&group);
    assert_eq!(state, Some(Archived::Restored { until: Timestamp(2 * DAY) }));
    assert_ne!(copy.id, FIRST);

    restore(&mut group, 3).unwrap();
    group.now = 3 * DAY;
    work_off(&mut group, Restore);
    assert_eq!(seen(&group), (Some(Archived::Restored { until: Timestamp(4 * DAY) }), copy.clone()));
    group.now = 4 * DAY;
    work_off(&mut group, Restore);
    assert_eq!((seen(&group).0, seen(&group).1.id), (Some(Archived::Stored), FIRST));
    assert_eq!(group.garbage(), [[copy.id]]);
    group.put("k");
    assert_eq!(restore(&mut group, 1), Err(Refusal::NotArchived));
}

#[test]
fn a_restored_copy_is_repaired_like_any_blob() {
    let mut group = archived(Versioning::Unversioned);
    restore(&mut group, 1).unwrap();
    work_off(&mut group, Restore);
    let row = group.repairs().remove(0);
    let (chunk, slot, interval) = (row.slot.chunk, row.slot.slot, row.slot.interval);
    let fill =
        FillSlot { bucket: BUCKET, key: row.key, owner: row.owner, chunk, slot, interval, drive: DriveId(9) };
    group.run(PartitionCommand::FillSlot(fill)).unwrap();
    assert_eq!(seen(&group).1.chunks[0].slots[2], Some(DriveId(9)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Commands of movers come late and in any order. The fixture checks the invariants after each.
    #[test]
    fn no_order_of_movers_and_clients_changes_bytes(versioned: bool, script in prop::collection::vec((0..12, 0..64_usize), 0..50)) {
        let mut group = archived(if versioned { Versioning::Enabled } else { Versioning::Unversioned });
        let (mut latest, mut on_their_way) = (1, Vec::new());
        for (step, choice) in script {
            match step {
                0 => {
                    latest = group.fresh();
                    group.put_blob("k", &blob(latest, 100, &[&[true, false]]));
                }
                1 => transition(&mut group, ["STANDARD_IA", "GLACIER", "DEEP_ARCHIVE"][choice % 3]),
                2 | 3 => drop(restore(&mut group, 1)),
                4 => group.now += DAY,
                5 | 6 => on_their_way.extend(planned(&mut group, [Transition, Restore, Release][choice % 3])),
                _ if on_their_way.is_empty() => {}
                _ => drop(group.run(on_their_way.remove(choice % on_their_way.len()))),
            }
            prop_assert_eq!(seen(&group).1.crc64, latest);
        }
        for kind in [Transition, Restore, Restore, Release] {
            group.now += 3 * DAY;
            work_off(&mut group, kind);
        }
        prop_assert!([Transition, Restore, Release].into_iter().all(|kind| planned(&mut group, kind).is_empty()));
    }
}
