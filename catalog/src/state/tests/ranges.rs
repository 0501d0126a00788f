//! Slices between two groups, command by command. The protocols above them are tested in `ashlar_metadata::ranges`.

use super::{
    ages,
    fixture::{BUCKET, Dump, Group, blob, completion, dump, if_absent, inline, key, of_blob},
    notify, pages, replication, restripe, transfers, upkeep,
};
use crate::{
    command::{Command, Done, FencePg, Outcome, PartitionCommand, Refusal, SupersededSlot, TransferKind},
    query::{Answer, ContentWanted, Query},
    ranges::{Cursor, HomeCommand, KeySpan, Obstacle, RangeAnswer, RangeDone, RangeQuery, ShareCommand},
    replication::{ReplicationCommand, Report},
    state::StateMachine,
    tables::{self, record::ManifestRecord},
};
use ashlar_kv::{FjallKv, FjallOptions, Kv, Table};
use ashlar_types::{
    DriveId, GroupId, Interval, PgId, Sequence, SlotIndex, Timestamp, Versioning, WriteEpoch,
};
use std::sync::Arc;

fn ask(group: &Group, query: RangeQuery) -> RangeAnswer {
    let Answer::Ranges(answer) = group.query(Query::Ranges { query }) else { panic!("another answer") };
    answer
}

pub(super) fn tell(group: &mut Group, command: ShareCommand) -> Outcome {
    group.run(PartitionCommand::Share { bucket: BUCKET, command })
}

fn update(home: &Group, member: &mut Group) {
    let update = match ask(home, RangeQuery::Update(BUCKET)) {
        RangeAnswer::Update(update, _) => ShareCommand::Update(update),
        RangeAnswer::UpdateWithHistory(update, history) => ShareCommand::UpdateWithHistory(update, history),
        _ => panic!("not split"),
    };
    assert_eq!(tell(member, update), Ok(Done::Purged { more: false }));
}

fn home(versioning: Versioning) -> Group {
    let mut home = Group::new(versioning);
    home.raise();
    home
}

/// Splits the bucket, and returns a second member without keys.
pub(super) fn split(home: &mut Group) -> Group {
    let command = HomeCommand::Plan { move_number: 0, moves: Vec::new(), is_manual: true };
    home.run(PartitionCommand::Home { bucket: BUCKET, command }).unwrap();
    let mut member = Group::empty(GroupId(2));
    member.raise();
    member.run(PartitionCommand::CountSizes).unwrap();
    update(home, &mut member);
    member
}

/// Seals all keys, and returns the command that takes them.
pub(super) fn seal(source: &mut Group, generation: u64) -> Result<ShareCommand, Obstacle> {
    let seal = ShareCommand::Seal { generation, span: KeySpan::default(), not_after: Timestamp(u64::MAX) };
    let Ok(Done::Range(RangeDone::Sealed(sealed))) = tell(source, seal) else { panic!("refused") };
    sealed?;
    let query = RangeQuery::Page { bucket: BUCKET, generation, from: Cursor::default(), limit: 100 };
    let RangeAnswer::Page(page) = ask(source, query) else { panic!("not sealed") };
    Ok(ShareCommand::Take { generation, page })
}

pub(super) fn move_all(source: &mut Group, target: &mut Group, generation: u64) -> ShareCommand {
    let take = seal(source, generation).unwrap();
    target.now = target.now.max(source.now);
    assert_eq!(tell(target, take.clone()), Ok(Done::Range(RangeDone::Taken(None))));
    assert_eq!(tell(source, ShareCommand::Drop { generation, limit: 100 }), Ok(Done::Purged { more: false }));
    take
}

fn object_rows(group: &Group) -> Dump {
    let mut rows = dump(&group.kv);
    rows.retain(|(table, _), _| (Table::Current..=Table::Repair).contains(table));
    rows
}

/// A manifest may be divided into other pages when it arrives.
fn with_whole_manifest(group: &Group) -> (Dump, ManifestRecord) {
    let (mut rows, head) = (object_rows(group), tables::version(BUCKET, &key("k"), Sequence(1)));
    rows.retain(|(table, row), _| *table != Table::Manifest || !row.starts_with(&head));
    (rows, crate::state::pages::whole(&group.kv, &head).unwrap().unwrap())
}

#[test]
fn moved_objects_are_dropped_without_reading_them_and_count_for_the_page() {
    let mut home = home(Versioning::Unversioned);
    for number in 0..70 {
        // A part has a manifest, so the object's record does not give the length of its row.
        let mut content = inline(&[7; 32 << 10]);
        content.manifest.entries[0].part_number = number % 2;
        home.try_put(&number.to_string(), content, if_absent()).unwrap();
    }
    split(&mut home);
    seal(&mut home, 1).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let kv = Arc::new(FjallKv::open(dir.path(), FjallOptions::default()).unwrap());
    let mut empty = kv.replace().unwrap();
    empty.separate_values().unwrap();
    empty.commit().unwrap();
    let on_disk = StateMachine::open(super::fixture::GROUP, kv).unwrap();
    on_disk.apply(&home.entries, b"sealed").unwrap();
    std::fs::remove_file(dir.path().join("1/values/0")).unwrap();

    let dropped = tell(&mut home, ShareCommand::Drop { generation: 1, limit: 100 });
    let left = dump(&home.kv).keys().filter(|(table, _)| *table == Table::Inline).count();
    assert_eq!((&dropped, left), (&Ok(Done::Purged { more: true }), 70 - 64));
    assert_eq!(on_disk.apply(&home.entries[home.entries.len() - 1..], b"dropped").unwrap(), [dropped]);
}

#[test]
fn every_row_arrives_unchanged_and_none_becomes_garbage() {
    let mut home = pages::uploaded(true);
    transfers::transition(&mut home, "GLACIER");
    transfers::work_off(&mut home, TransferKind::Transition);
    transfers::restore(&mut home, 1).unwrap();
    upkeep::put_crowded(&mut home, "null", 1000, if_absent()).unwrap();
    home.set_versioning(Versioning::Enabled);
    home.put("null");
    home.delete("null", None).unwrap();
    let upload = home.create_upload("open");
    home.put_part("open", upload, 1, of_blob(&blob(1001, 9, &[&[true, false]]))).unwrap();
    ages::keep(&mut home);
    let (mut before, work, mut member) = (with_whole_manifest(&home), home.work(), split(&mut home));
    ages::keep(&mut member);
    move_all(&mut home, &mut member, 1);
    // Only the times of former copies change: the member begins to count them now.
    let (mut copies, arrived) = (before.1.copies().unwrap(), with_whole_manifest(&member));
    let since = arrived.1.copies().unwrap().former[0].0;
    copies.former.iter_mut().for_each(|(replaced, _)| *replaced = since.max(*replaced));
    before.1.set_copies(&copies);
    assert_eq!((arrived, member.work()), (before, work));
    assert_eq!((object_rows(&home), home.garbage()), Default::default());
    assert_eq!(ages::aged(&member, true, member.now), ["k", "null"].map(key));
    // The fixture checks that the new version is the latest.
    member.put("null");
    transfers::work_off(&mut member, TransferKind::Release);
    assert_eq!(member.garbage().concat().len(), 9, "the copies from before the transition");
}

#[test]
fn a_sealed_slice_serves_nothing_frees_nothing_and_keeps_its_outcomes() {
    let mut home = home(Versioning::Unversioned);
    let written = home.put("k");
    let first = home.entries.last().unwrap().clone();
    split(&mut home);
    seal(&mut home, 1).unwrap();
    let read = Query::Version { bucket: BUCKET, key: key("k"), version: None, content: ContentWanted::No };
    assert_eq!(home.query(read), Answer::NotOwner);
    assert_eq!(home.try_put("new", of_blob(&blob(1, 9, &[&[true]])), if_absent()), Err(Refusal::NotOwner));
    assert_eq!((home.delete("k", None), home.garbage().len()), (Err(Refusal::NotOwner), 0));
    assert_eq!(home.apply(first), Ok(Done::Written(Box::new(written))));
}

#[test]
fn a_late_take_brings_nothing_back() {
    let mut home = home(Versioning::Unversioned);
    home.put("k");
    let mut member = split(&mut home);
    let take = move_all(&mut home, &mut member, 1);
    member.delete("k", None).unwrap();
    tell(&mut member, take.clone()).unwrap();
    move_all(&mut member, &mut home, 2);
    assert_eq!(tell(&mut member, take), Err(Refusal::Conflict));
    assert_eq!((object_rows(&home), object_rows(&member)), Default::default());
}

#[test]
fn a_take_waits_for_the_clock_and_the_settings_of_its_source() {
    let mut home = home(Versioning::Suspended);
    let mut member = split(&mut home);
    home.now += 500;
    let take = seal(&mut home, 1).unwrap();
    assert_eq!(tell(&mut member, take), Err(Refusal::Retry));
    member.now += 1000;
    let enable = PartitionCommand::SetVersioning { bucket: BUCKET, versioning: Versioning::Enabled };
    assert_eq!(home.run(enable.clone()), Err(Refusal::NotOwner));
    home.run(PartitionCommand::ForAllRanges(Box::new(enable))).unwrap();
    let take = seal(&mut home, 1).unwrap();
    assert_eq!(tell(&mut member, take.clone()), Err(Refusal::Retry));
    update(&home, &mut member);
    tell(&mut member, take).unwrap();
}

#[test]
fn a_member_holds_shards_against_the_fences_and_the_floor_of_the_home() {
    let mut home = home(Versioning::Unversioned);
    let superseded = vec![SupersededSlot { slot: SlotIndex(0), drive: DriveId(1) }];
    home.run(PartitionCommand::FencePg(FencePg {
        pg: PgId(1),
        interval: Interval(4),
        quorum: 1,
        superseded,
    }))
    .unwrap();
    let mut member = split(&mut home);
    let RangeAnswer::Fences(fences, None) = ask(&home, RangeQuery::Fences(PgId(0))) else {
        panic!("no fences")
    };
    tell(&mut member, ShareCommand::AddFences(fences)).unwrap();
    move_all(&mut home, &mut member, 1);
    member.put_blob("k", &blob(1, 9, &[&[true, true]]));
    assert_eq!(member.repairs().len(), 1);
    for from in (0..146).map(WriteEpoch) {
        home.run_any(Command::AdvanceWriteEpoch { from }).unwrap();
    }
    update(&home, &mut member);
    assert_eq!(
        member.try_put("late", of_blob(&blob(2, 9, &[&[true, true]])), if_absent()),
        Err(Refusal::Expired)
    );
    let fill = PartitionCommand::FillSlots(upkeep::first_to(&member, 9));
    assert_eq!(member.run(fill), Ok(Done::Filled(vec![false])));
}

#[test]
fn a_slice_waits_for_old_copies_and_a_repeated_fill_is_not_called_unwanted() {
    let mut home = home(Versioning::Unversioned);
    upkeep::put_crowded(&mut home, "k", 1, if_absent()).unwrap();
    let fill = PartitionCommand::FillSlots([upkeep::first_to(&home, 9), upkeep::first_to(&home, 9)].concat());
    home.run(fill.clone()).unwrap();
    let mut member = split(&mut home);
    assert_eq!(seal(&mut home, 1), Err(Obstacle::OldCopies));
    let rows = home.garbage_to_do(10).iter().map(|row| row.id).collect();
    home.run(PartitionCommand::GarbageDone { rows }).unwrap();
    assert_eq!(seal(&mut home, 1), Err(Obstacle::OldCopies), "the home may have ended this slice");
    move_all(&mut home, &mut member, 2);
    assert_eq!(home.run(fill), Err(Refusal::NotOwner));
}

#[test]
fn the_parts_of_a_version_count_towards_the_size_of_a_slice() {
    let mut home = home(Versioning::Unversioned);
    let upload = home.create_upload("k");
    let parts = Vec::from_iter((1..=20).map(|number| {
        let content = of_blob(&blob(number.into(), 5 << 20, &[&[true; 3]]));
        (number, home.put_part("k", upload, number, content).unwrap())
    }));
    home.complete(completion("k", upload, &parts)).unwrap();
    let span = |end: Option<&str>| KeySpan { start: String::new(), end: end.map(Into::into) };
    for (bytes_max, end) in [(4096, Some("k\0")), (8192, None)] {
        let cut = RangeQuery::Cut { bucket: BUCKET, span: span(None), limit: 100, bytes_max };
        assert_eq!(ask(&home, cut), RangeAnswer::Cut(span(end), 1));
    }
}

#[test]
fn old_copies_are_counted_in_the_group_that_they_move_to() {
    let mut home = restripe::two_objects();
    restripe::restripe(&mut home);
    home.now += 60_000;
    let mut member = split(&mut home);
    move_all(&mut home, &mut member, 1);
    assert_eq!([&home, &member].map(restripe::former), [0, 130]);
    move_all(&mut member, &mut home, 2);
    assert_eq!([&home, &member].map(restripe::former), [130, 0]);
    transfers::work_off(&mut home, TransferKind::Release);
    assert_eq!(restripe::former(&home), 0);
}

#[test]
fn events_of_a_moved_key_wait_for_those_in_its_old_group() {
    let mut home = notify::group_with(&[("hook", "")]);
    home.put("k");
    let mut member = split(&mut home);
    move_all(&mut home, &mut member, 1);
    member.put("k");
    move_all(&mut member, &mut home, 2);
    home.put("k");
    let [home, member] = [&home, &member].map(notify::queues);
    assert_eq!([&home, &member].map(|queues| (queues.deliverable("hook"), queues.last)), [(1, 2), (0, 1)]);
    assert!(!member.barriers[0].is_passed(&home));
}

#[test]
fn a_moved_pending_row_holds_the_recovery_point_and_ignores_its_old_number() {
    let mut home = home(Versioning::Enabled);
    let lane = replication::configure(&mut home);
    let of_lane = |command| PartitionCommand::Replication { bucket: BUCKET, command };
    let oldest = home.put("z");
    home.put("a");
    let mut member = split(&mut home);
    member.run(of_lane(ReplicationCommand::Advance(lane))).unwrap();
    move_all(&mut home, &mut member, 1);
    let report =
        Report { number: 0, version: (key("z"), oldest.version_id.unwrap()), revision: 1, result: Ok(None) };
    member.run(of_lane(ReplicationCommand::Acknowledge(lane, vec![report]))).unwrap();
    let [left, moved] = [&home, &member].map(|group| replication::lanes(group).remove(0));
    assert_eq!((left.lane.pending, left.lane.dropped, moved.lane.pending), (0, 0, 2));
    assert_eq!(moved.recovery_point(), Some(oldest.last_modified));
}

#[cfg(debug_assertions)]
#[test]
fn planted_bugs_are_caught() {
    use crate::ranges::planted::{
        Plant::{self, *},
        plant,
    };
    type Test = fn();
    let table: [(Test, &[Plant]); 8] = [
        (
            every_row_arrives_unchanged_and_none_becomes_garbage,
            &[DropMakesGarbage, SequenceStaysBehind, DueNotRebuilt],
        ),
        (
            a_sealed_slice_serves_nothing_frees_nothing_and_keeps_its_outcomes,
            &[WriteWithoutOwner, ReadWithoutOwner, NotOwnerFreesBlobs, OwnerBeforeOutcome],
        ),
        (a_late_take_brings_nothing_back, &[LateTakeApplied]),
        (a_take_waits_for_the_clock_and_the_settings_of_its_source, &[ClockStaysBehind, SettingsStayBehind]),
        (a_member_holds_shards_against_the_fences_and_the_floor_of_the_home, &[ForeignEpochAccepted]),
        (a_slice_waits_for_old_copies_and_a_repeated_fill_is_not_called_unwanted, &[OldCopiesIgnored]),
        (events_of_a_moved_key_wait_for_those_in_its_old_group, &[EventsOvertake]),
        (a_moved_pending_row_holds_the_recovery_point_and_ignores_its_old_number, &[PendingTimeLost]),
    ];
    for (test, bugs) in table {
        for bug in bugs {
            plant(Some(*bug));
            let result = std::panic::catch_unwind(test);
            plant(None);
            assert!(result.is_err(), "{bug:?} survives");
        }
    }
}
