//! Crowded slots, holds and counts, rule by rule. The model has them in random order.

use super::fixture::{BUCKET, Group, blob, if_absent, key, of_blob};
use crate::{
    command::{Command, Done, FillSlot, HOLD_MAX, PartitionCommand, Refusal, Walk, WalkReverse, WrittenSlot},
    query::{Answer, Query, RepairReason, WalkState, Work},
};
use ashlar_types::{
    BlobId, ChunkId, DriveId, ShardId, SlotIndex, Timestamp, Versioning, WriteCondition, WriteEpoch,
    limits::PART_MIN_LEN,
};

const WHOLE: &[&[bool]] = &[&[true, true, true]];
const SHORT: &[&[bool]] = &[&[true, false, false], &[true, false, true]];

fn shard(blob: u64, slot: u8) -> ShardId {
    ShardId { chunk: ChunkId { blob: BlobId(u128::from(blob)), index: 0 }, slot: SlotIndex(slot) }
}

pub(super) fn put_crowded(
    group: &mut Group,
    key: &str,
    id: u64,
    condition: WriteCondition,
) -> Result<Done, Refusal> {
    let put = group.put_command(key, of_blob(&blob(id, 20_000, WHOLE)), condition);
    group.run(PartitionCommand::PutVersion(Box::new(put)).with_crowded(vec![shard(id, 1)]))
}

fn hold(group: &mut Group, blobs: &[u128], for_ms: u64) -> Result<Done, Refusal> {
    let blobs = blobs.iter().copied().map(BlobId).collect();
    group.run(PartitionCommand::HoldBlobs { reader: 7, blobs, for_ms })
}

fn to_do(group: &Group) -> Vec<u128> {
    group.garbage_to_do(1).iter().flat_map(|row| &row.blobs).map(|blob| blob.id.0).collect()
}

#[test]
fn a_group_below_the_level_does_the_write_and_leaves_the_rows_out() {
    let mut group = Group::new(Versioning::Unversioned);
    assert!(put_crowded(&mut group, "a", 1, WriteCondition::default()).is_ok());
    assert_eq!((group.queued(), group.garbage()), (vec![], vec![]));
    group.raise();
    assert!(!group.work().walked, "what was written before is to be looked at");
    assert!(put_crowded(&mut group, "b", 2, WriteCondition::default()).is_ok());
    let rows = group.queued();
    assert_eq!(rows.len(), 1);
    let (reason, row) = &rows[0];
    assert_eq!(
        (*reason, row.slot.chunk, row.slot.slot),
        (RepairReason::Crowded, shard(2, 1).chunk, SlotIndex(1))
    );
    assert_eq!(row.key, key("b"));
}

#[test]
fn a_refused_write_with_crowded_slots_is_garbage_and_leaves_no_row() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    group.put("a");
    assert_eq!(put_crowded(&mut group, "a", 1, if_absent()), Err(Refusal::PreconditionFailed));
    assert_eq!((group.queued(), group.garbage()), (vec![], vec![vec![BlobId(1)]]));
}

#[test]
fn crowded_slots_of_parts_and_appends_are_moved_under_their_own_names() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let upload = group.create_upload("a");
    let part = group.part("a", upload, 3, of_blob(&blob(1, PART_MIN_LEN, WHOLE)));
    group.run(PartitionCommand::PutPart(Box::new(part)).with_crowded(vec![shard(1, 1)])).unwrap();
    group.put("b");
    let crate::query::VersionAnswer::Found { info, .. } = group.get("b", None) else { panic!("not found") };
    let append = group.appending(&info, of_blob(&blob(2, 20_000, WHOLE)));
    group.run(PartitionCommand::AppendVersion(Box::new(append)).with_crowded(vec![shard(2, 1)])).unwrap();
    for (reason, row) in group.queued() {
        assert_eq!(reason, RepairReason::Crowded);
        let fill = FillSlot {
            bucket: BUCKET,
            key: row.key,
            owner: row.owner,
            chunk: row.slot.chunk,
            slot: row.slot.slot,
            interval: row.slot.interval,
            drive: DriveId(40),
        };
        assert_eq!(group.run(PartitionCommand::FillSlot(fill)), Ok(Done::Nothing));
    }
    assert_eq!(group.queued(), []);
}

#[test]
fn slots_are_filled_many_at_a_time_and_each_has_an_answer() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    for (name, id) in [("a", 1), ("b", 2), ("c", 3)] {
        put_crowded(&mut group, name, id, WriteCondition::default()).unwrap();
    }
    let fill = |(_, row): &(RepairReason, crate::query::RepairRow)| FillSlot {
        bucket: BUCKET,
        key: row.key.clone(),
        owner: row.owner,
        chunk: row.slot.chunk,
        slot: row.slot.slot,
        interval: row.slot.interval,
        drive: DriveId(40),
    };
    let fills: Vec<FillSlot> = group.queued().iter().map(fill).collect();
    let written =
        |fill: &FillSlot, epoch| WrittenSlot { fill: fill.clone(), written: WriteEpoch(epoch), stays: false };
    // Changes nothing, and says where the group is.
    let asked = group.run_any(Command::AdvanceWriteEpoch { from: WriteEpoch(u64::MAX) });
    let Ok(Done::WriteEpoch(WriteEpoch(first))) = asked else { panic!("{asked:?}") };
    for epoch in first..first + 200 {
        group.run_any(Command::AdvanceWriteEpoch { from: WriteEpoch(epoch) }).unwrap();
    }
    let gone = FillSlot { chunk: shard(9, 1).chunk, ..fills[0].clone() };
    let old = written(&fills[1], first);
    let new = first + 200;
    let told = vec![written(&fills[0], new), old, written(&gone, new), written(&fills[2], new)];
    let filled = Done::Filled(vec![true, false, false, true]);
    assert_eq!(group.run(PartitionCommand::FillSlots(told.clone())), Ok(filled.clone()));
    assert_eq!(group.queued().iter().map(|(_, row)| row.key.clone()).collect::<Vec<_>>(), [key("b")]);
    assert_eq!(group.run(PartitionCommand::FillSlots(told)), Ok(filled), "again");

    // Where it stands already: only one that says so takes the row away.
    let here = FillSlot { drive: DriveId(2), ..fills[1].clone() };
    for (stays, rows) in [(false, 1), (true, 0)] {
        let told = vec![WrittenSlot { stays, ..written(&here, new) }];
        assert_eq!(group.run(PartitionCommand::FillSlots(told)), Ok(Done::Filled(vec![true])));
        assert_eq!(group.queued().len(), rows, "stays: {stays}");
    }
}

#[test]
fn a_slot_comes_back_to_a_drive_only_after_its_old_shard_there_is_deleted() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    put_crowded(&mut group, "a", 1, WriteCondition::default()).unwrap();
    let owner = group.queued()[0].1.owner;
    let fill_at = |drive, interval| {
        PartitionCommand::FillSlot(FillSlot {
            bucket: BUCKET,
            key: key("a"),
            owner,
            chunk: shard(1, 1).chunk,
            slot: SlotIndex(1),
            interval,
            drive: DriveId(drive),
        })
    };
    let fill = |drive| fill_at(drive, ashlar_types::Interval(9));
    let known = group.queued()[0].1.slot.interval;
    assert_eq!(group.run(fill_at(2, known)), Ok(Done::Nothing), "where it stands already");
    assert_eq!(group.queued().len(), 1, "it still stands crowded");
    assert_eq!(group.run(fill(40)), Ok(Done::Nothing));
    let rows = group.garbage_to_do(10);
    let [left] = rows.as_slice() else { panic!("{rows:?}") };
    let slots: Vec<_> = left.blobs[0].chunks.iter().flat_map(|chunk| chunk.slots.clone()).collect();
    assert_eq!(slots, [None, Some(DriveId(2))], "only the shard that was left");
    assert_eq!(left.blobs[0].chunks[0].pg, crate::state::NO_PG);
    // The new place fails, and the old drive is asked to take the shard again.
    let slot = ashlar_types::MissingSlot {
        chunk: shard(1, 1).chunk,
        slot: SlotIndex(1),
        pg: ashlar_types::PgId(1),
        interval: ashlar_types::Interval(9),
    };
    group
        .run(PartitionCommand::ReportSlots { bucket: BUCKET, key: key("a"), owner, slots: vec![slot] })
        .unwrap();
    assert_eq!(group.run(fill(2)), Err(Refusal::NoSuchVersion));
    group.run(PartitionCommand::GarbageDone { rows: vec![left.id] }).unwrap();
    assert_eq!(group.run(fill(2)), Ok(Done::Nothing));
    assert_eq!(group.queued(), []);
}

#[test]
fn what_is_read_is_no_garbage_to_anybody_for_a_day_at_most() {
    let mut group = Group::new(Versioning::Unversioned);
    assert_eq!(hold(&mut group, &[1], 1000), Err(Refusal::NotUnderstood));
    group.raise();
    for id in 1..=3 {
        group.put_blob("a", &blob(id, 20_000, WHOLE));
    }
    assert_eq!(to_do(&group), [1, 2]);
    hold(&mut group, &[1], 1000).unwrap();
    assert_eq!(to_do(&group), [2]);
    hold(&mut group, &[2], 10_000_000).unwrap();
    assert_eq!(to_do(&group), [0_u128; 0]);
    // Renewed again and again, by a reader that never ends.
    let day = u64::try_from(HOLD_MAX.as_millis()).unwrap();
    let first = group.now;
    while group.now < first + day - 10_000 {
        group.now += 5_000_000;
        group.now = group.now.min(first + day - 10_000);
        hold(&mut group, &[], 10_000_000).unwrap();
    }
    assert_eq!(to_do(&group), [0_u128; 0]);
    group.now = first + day;
    group.run_any(Command::Nothing).unwrap();
    assert_eq!(to_do(&group), [1, 2]);
    assert_eq!(hold(&mut group, &[], 1000), Err(Refusal::NoSuchVersion), "it has run out");

    hold(&mut group, &[1], 1000).unwrap();
    assert_eq!(to_do(&group), [2]);
    hold(&mut group, &[], 0).unwrap();
    assert_eq!(to_do(&group), [1, 2], "the reader has ended");
    assert_eq!(hold(&mut group, &[], 0), Ok(Done::Nothing));
}

#[test]
fn rows_from_before_the_level_are_counted_step_by_step() {
    let mut group = Group::new(Versioning::Unversioned);
    for id in 1..=4 {
        group.put_blob(&format!("k{id}"), &blob(id, 30_000, SHORT));
        group.put(&format!("k{id}"));
        group.put_blob(&format!("m{id}"), &blob(10 + id, 30_000, SHORT));
    }
    let expected = Work {
        missing_slots: 12,
        crowded_slots: 0,
        worst_missing: 2,
        repair_chunks: 8,
        garbage_rows: 4,
        garbage_bytes: None,
        oldest_garbage: group.work().oldest_garbage,
        walked: false,
        exact: true,
    };
    assert!(expected.oldest_garbage.is_some_and(|oldest| oldest > Timestamp(1_000)));
    assert_eq!(group.work(), expected, "counted by the question");
    group.raise();
    let mut last = group.work();
    assert!(!last.exact && last.missing_slots < 12, "{last:?}");
    // Nothing is crowded; the walk ends first, and steps continue until everything is counted.
    while !last.exact {
        let Answer::Walk(WalkState { walk, .. }) = group.query(Query::Walk) else { panic!("no walk answer") };
        let step = WalkReverse { crowded: vec![], from: walk, to: Walk::Ended };
        group.run(PartitionCommand::WalkReverse(Box::new(step))).unwrap();
        let now = group.work();
        assert!(now.missing_slots > last.missing_slots || now.garbage_rows > last.garbage_rows);
        last = now;
    }
    assert_eq!(last, Work { walked: true, ..expected });
}

#[test]
fn a_slot_whose_place_is_where_it_stands_after_all_is_not_moved() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    put_crowded(&mut group, "a", 1, WriteCondition::default()).unwrap();
    let (_, row) = group.queued()[0].clone();
    let stays = FillSlot {
        bucket: BUCKET,
        key: key("a"),
        owner: row.owner,
        chunk: row.slot.chunk,
        slot: row.slot.slot,
        // Its placement group has changed since.
        interval: ashlar_types::Interval(row.slot.interval.0 + 1),
        drive: DriveId(2),
    };
    assert_eq!(group.run(PartitionCommand::FillSlot(stays)), Ok(Done::Nothing));
    assert_eq!((group.queued(), group.garbage()), (vec![], vec![]));
}

/// The fill of the first queued slot with a shard on this drive.
pub(super) fn first_to(group: &Group, drive: u32) -> Vec<WrittenSlot> {
    let crate::query::RepairRow { slot, bucket, key, owner } = group.queued().remove(0).1;
    let fill = FillSlot {
        bucket,
        key,
        owner,
        chunk: slot.chunk,
        slot: slot.slot,
        interval: slot.interval,
        drive: DriveId(drive),
    };
    vec![WrittenSlot { fill, written: WriteEpoch(1), stays: false }]
}

#[test]
fn layouts_follow_the_repair_rows() {
    let layouts = |group: &Group| {
        let Answer::Layouts(layouts) = group.query(Query::Layouts) else { panic!("no layouts") };
        let drives = |drives: Vec<Option<DriveId>>| {
            drives.into_iter().map(|drive| drive.map_or(0, |drive| drive.0)).collect::<Vec<_>>()
        };
        layouts.map(|layouts| {
            layouts.into_iter().map(|(layout, chunks)| (drives(layout.drives), chunks)).collect::<Vec<_>>()
        })
    };
    let mut group = Group::new(Versioning::Unversioned);
    assert_eq!(layouts(&group), None, "below the level");
    group.raise();
    for (name, id) in [("a", 1), ("b", 2)] {
        group.put_blob(name, &blob(id, 20_000, &[&[true, false, true]]));
    }
    assert_eq!(layouts(&group), Some(vec![(vec![1, 0, 3], 2)]));
    group.run(PartitionCommand::FillMisplaced(first_to(&group, 40))).unwrap();
    assert_eq!(layouts(&group), Some(vec![(vec![1, 0, 3], 1), (vec![1, 40, 3], 1)]));
    group.run(PartitionCommand::FillSlots(first_to(&group, 2))).unwrap();
    group.delete("b", None).unwrap();
    assert_eq!(layouts(&group), Some(vec![]));
}

#[test]
fn a_shard_returns_to_a_drive_once_its_old_copy_is_kept() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    put_crowded(&mut group, "a", 1, WriteCondition::default()).unwrap();
    group.run(PartitionCommand::FillMisplaced(first_to(&group, 40))).unwrap();
    let back = PartitionCommand::FillSlots(first_to(&group, 2));
    assert_eq!((group.run(back.clone()), to_do(&group)), (Ok(Done::Filled(vec![false])), vec![1]));
    group.run(PartitionCommand::KeepShards(vec![(shard(1, 1), DriveId(2))])).unwrap();
    assert_eq!(to_do(&group), [0_u128; 0], "the copy would be deleted");
    assert_eq!(group.run(back), Ok(Done::Filled(vec![true])));
}
