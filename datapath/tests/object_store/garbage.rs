//! Garbage collection deletes unreferenced data and nothing else.

use crate::world::{Choice, GROUP, World, collect as collect_body, ms, profile, settle, world};
use ashlar_catalog::command::{Command, PartitionCommand};
use ashlar_datapath::{EARLY_GRACE, HoldsTaken};
use ashlar_placement::DriveState;
use ashlar_types::{DriveId, Feature, service::Selection};
use futures_util::{FutureExt, StreamExt};
use std::{pin::pin, time::Duration};

const GRACE: Duration = Duration::from_secs(3600);

async fn collect(world: &World) -> usize {
    world.store.collect_garbage(GROUP, GRACE).await.unwrap()
}

#[tokio::test]
async fn overwritten_and_deleted_bytes_are_gone_after_the_grace_and_not_before() {
    let world = world();
    let kept = world.bytes(30_000);
    world.put("kept", &kept).await.unwrap();
    let shards = world.drives.shards();
    world.put("k", &world.bytes(50_000)).await.unwrap();
    world.put("k", &world.bytes(50_000)).await.unwrap();
    world.delete("k").await;
    let all = world.drives.shards().len();
    world.metadata.pass(GRACE - ms(1000));
    assert_eq!((collect(&world).await, world.drives.shards().len()), (0, all));
    world.metadata.pass(ms(1000));
    assert_eq!(collect(&world).await, 2);
    assert_eq!((world.drives.shards(), world.garbage_rows()), (shards, 0));
    assert_eq!(world.read("kept").await.unwrap(), kept);
}

#[tokio::test]
async fn rows_of_drives_that_do_not_answer_stay_until_they_do() {
    for fault in [true, false] {
        let world = world();
        world.put("k", &world.bytes(20_000)).await.unwrap();
        world.delete("k").await;
        world.metadata.pass(GRACE);
        let (drive, _) = world.drives.shards()[0];
        world.drives.fault(drive, |faults| (faults.down, faults.fails_delete) = (fault, !fault));
        assert_eq!((collect(&world).await, world.garbage_rows()), (0, 1));
        assert!(world.drives.shards().iter().all(|(left, _)| *left == drive));
        world.drives.fault(drive, |faults| *faults = Default::default());
        assert_eq!((collect(&world).await, world.garbage_rows()), (1, 0));
        assert_eq!(world.drives.shards(), []);
    }
}

async fn delete_ten(world: &World) {
    for number in 0..10 {
        let key = format!("k{number}");
        world.put(&key, &world.bytes(20_000)).await.unwrap();
        world.delete(&key).await;
    }
    world.metadata.pass(GRACE);
}

#[tokio::test]
async fn rows_that_wait_for_a_drive_do_not_hold_up_the_space_of_others() {
    for raised in [false, true] {
        let tune = |settings: &mut ashlar_datapath::Settings| settings.garbage_rows = 2;
        let world = World::new(Choice { tune, ..Choice::of(profile(4, 2, 100, 0)) });
        if raised {
            world.metadata.raise_level();
        }
        let away = DriveId(3);
        delete_ten(&world).await;
        world.drives.fault(away, |faults| faults.down = true);
        assert_eq!((collect(&world).await, world.garbage_rows()), (0, 10));
        assert!(world.drives.shards().iter().all(|(drive, _)| *drive == away));
        // Nor do the rows that were left hold up later ones.
        world.drives.fault(away, |faults| faults.down = false);
        delete_ten(&world).await;
        world.drives.fault(away, |faults| faults.down = true);
        collect(&world).await;
        assert!(world.drives.shards().iter().all(|(drive, _)| *drive == away), "{raised}");
        world.drives.fault(away, |faults| faults.down = false);
        assert_eq!((collect(&world).await, world.drives.shards(), world.garbage_rows()), (20, vec![], 0));
    }
}

#[tokio::test]
async fn a_full_drive_loses_its_garbage() {
    let world = world();
    world.put("k", &world.bytes(50_000)).await.unwrap();
    world.delete("k").await;
    world.metadata.pass(GRACE);
    (1..=8).for_each(|drive| world.drives.fault(DriveId(drive), |faults| faults.full = true));
    assert_eq!((collect(&world).await, world.drives.shards()), (1, vec![]));
}

#[tokio::test]
async fn what_is_being_read_stays_however_long_that_takes() {
    let world = world();
    world.metadata.raise_level();
    let bytes = world.bytes(200_000);
    world.put("k", &bytes).await.unwrap();
    let mut body = world.open("k", Selection::Whole).await.unwrap().body.unwrap();
    let first = body.next().await.unwrap().unwrap();
    world.delete("k").await;
    let shards = world.drives.shards();
    for hour in 0..3 {
        let quarter = GRACE / 4;
        for _ in 0..4 {
            settle().await;
            world.clock.advance(quarter);
            settle().await;
            world.metadata.pass(quarter);
        }
        assert_eq!((collect(&world).await, world.drives.shards()), (0, shards.clone()), "after {hour} hours");
    }
    let rest = collect_body(body).await.unwrap();
    assert_eq!([first, rest].concat(), bytes);
    assert_eq!(world.repairs(), []);
    // The hold ends with the read.
    let is_hold = |command: &Command| {
        matches!(command, Command::Partition(PartitionCommand::HoldBlobs { for_ms: 0, .. }))
    };
    world.metadata.until_proposed(is_hold, 1).await;
    assert_eq!((collect(&world).await, world.drives.shards()), (1, vec![]));
}

/// Advances both clocks.
async fn pass(world: &World, time: Duration) {
    settle().await;
    world.metadata.pass(time);
    world.clock.advance(time);
    settle().await;
}

/// Lets time pass until running reads have taken their holds; `meanwhile` runs after that wait has begun.
async fn holds_taken(world: &World, meanwhile: impl Future<Output = ()>) -> HoldsTaken {
    pass(world, ms(1)).await;
    let mut waiting = pin!(world.store.wait_for_holds(GROUP));
    assert!(waiting.as_mut().now_or_never().is_none());
    meanwhile.await;
    for _ in 0..EARLY_GRACE.as_secs() {
        pass(world, ms(1000)).await;
        if let Some(taken) = waiting.as_mut().now_or_never() {
            return taken.unwrap().unwrap();
        }
    }
    panic!("the wait for holds does not end");
}

fn holds_proposed(world: &World) -> usize {
    let is_hold =
        |command: &&Command| matches!(command, Command::Partition(PartitionCommand::HoldBlobs { .. }));
    world.metadata.proposals.borrow().iter().filter(is_hold).count()
}

#[tokio::test]
async fn early_collection_spares_a_slow_download_of_a_deleted_object() {
    let world = world();
    world.metadata.raise_level();
    let bytes = world.bytes(200_000);
    world.put("read", &bytes).await.unwrap();
    let of_read = world.drives.shards();
    world.put("unread", &world.bytes(50_000)).await.unwrap();
    let mut body = world.open("read", Selection::Whole).await.unwrap().body.unwrap();
    let first = body.next().await.unwrap().unwrap();
    world.delete("read").await;
    world.delete("unread").await;
    // For longer than the first hold lasts.
    for round in 0..8 {
        let taken = holds_taken(&world, async {}).await;
        assert_eq!(world.store.collect_garbage_early(taken).await.unwrap(), usize::from(round == 0));
        assert_eq!(world.drives.shards(), of_read);
    }
    assert!(holds_proposed(&world) <= 5, "{} holds in 80 seconds", holds_proposed(&world));
    assert_eq!([first, collect_body(body).await.unwrap()].concat(), bytes);
    let taken = holds_taken(&world, async {}).await;
    assert_eq!((world.store.collect_garbage_early(taken).await.unwrap(), world.drives.shards()), (1, vec![]));
}

#[tokio::test]
async fn early_collection_leaves_what_was_deleted_during_its_wait_and_what_backups_name() {
    let world = world();
    world.metadata.raise_level();
    for key in ["oldest", "older", "late"] {
        world.put(key, &world.bytes(20_000)).await.unwrap();
    }
    world.delete("oldest").await;
    pass(&world, ms(5000)).await;
    world.delete("older").await;
    let taken = holds_taken(&world, world.delete("late")).await;
    let early = async |taken| world.store.collect_garbage_early(taken).await.unwrap();
    assert_eq!(early(taken.older_than(EARLY_GRACE + ms(6000))).await, 0);
    assert_eq!(early(taken.older_than(EARLY_GRACE + ms(4000))).await, 1);
    assert_eq!((early(taken).await, world.garbage_rows()), (1, 1));
    assert_eq!(collect(&world).await, 0);
}

#[tokio::test]
async fn the_full_grace_holds_while_a_node_of_the_release_before_may_run() {
    let world = world();
    world.metadata.raise_level();
    world.metadata.set_map(|map| map.feature_level = Feature::EarlyGarbage.level() - 1);
    assert!(matches!(world.store.wait_for_holds(GROUP).now_or_never(), Some(Ok(None))));
}

#[tokio::test]
async fn a_short_read_commits_nothing() {
    let world = world();
    world.metadata.raise_level();
    world.put("k", &world.bytes(200_000)).await.unwrap();
    let body = world.open("k", Selection::Whole).await.unwrap().body.unwrap();
    pass(&world, ms(1900)).await;
    collect_body(body).await.unwrap();
    pass(&world, ms(1900)).await;
    assert_eq!(holds_proposed(&world), 0);
}

#[tokio::test]
async fn a_read_renews_its_hold_now_and_then_whatever_the_grace() {
    let world = world();
    world.metadata.raise_level();
    world.metadata.set_map(|map| map.read_grace_ms = 0);
    world.put("k", &world.bytes(200_000)).await.unwrap();
    let mut body = world.open("k", Selection::Whole).await.unwrap().body.unwrap();
    body.next().await.unwrap().unwrap();
    for _ in 0..20 {
        settle().await;
        world.clock.advance(ms(100));
    }
    settle().await;
    assert_eq!(holds_proposed(&world), 1);
}

#[tokio::test]
async fn what_was_deleted_while_it_was_read_is_not_called_damaged() {
    let world = world();
    let bytes = world.bytes(200_000);
    world.put("k", &bytes).await.unwrap();
    let mut body = world.open("k", Selection::Whole).await.unwrap().body.unwrap();
    body.next().await.unwrap().unwrap();
    world.delete("k").await;
    world.metadata.pass(GRACE);
    // Without holds, as long as a node of an older release may be there.
    assert_eq!(collect(&world).await, 1);
    assert!(collect_body(body).await.is_err());
    settle().await;
    let is_report =
        |command: &Command| matches!(command, Command::Partition(PartitionCommand::ReportSlots { .. }));
    assert!(!world.metadata.proposals.borrow().iter().any(is_report));
}

#[tokio::test]
async fn a_drive_that_is_out_is_not_waited_for() {
    let world = world();
    world.put("k", &world.bytes(20_000)).await.unwrap();
    world.delete("k").await;
    world.metadata.pass(GRACE);
    let (drive, _) = world.drives.shards()[0];
    world.drives.fault(drive, |faults| faults.down = true);
    world.metadata.set_map(|map| map.drives.get_mut(&drive).unwrap().state = DriveState::Out);
    assert_eq!(collect(&world).await, 1);
}

#[tokio::test]
async fn copies_that_repair_may_have_made_are_deleted_as_well() {
    let world = world();
    world.put("k", &world.bytes(20_000)).await.unwrap();
    let (from, shard) = world.drives.shards()[0];
    // The placement group has moved the slot since the write.
    let holds = |drive| world.drives.shards().iter().any(|(d, s)| *d == drive && s.chunk == shard.chunk);
    let to = (1..=8).map(DriveId).find(|drive| !holds(*drive)).unwrap();
    world.metadata.set_map(|map| {
        for pg in map.pgs.values_mut() {
            for slot in &mut pg.slots {
                if slot.current == Some(from) {
                    slot.current = Some(to);
                    pg.interval.0 += 1;
                }
            }
        }
    });
    world.drives.place(to, shard, world.drives.shard(from, shard).unwrap());
    world.delete("k").await;
    world.metadata.pass(GRACE);
    assert_eq!(collect(&world).await, 1);
    assert_eq!(world.drives.shards(), []);
}
