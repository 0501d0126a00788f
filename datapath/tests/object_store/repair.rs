//! Missing shards are rebuilt from the others.

use crate::{
    cluster::StoredShard,
    world::{Choice, World, ms, profile, settle, while_time_passes},
};
use ashlar_catalog::command::{FencePg, PartitionCommand, SupersededSlot};
use ashlar_datapath::Background;
use ashlar_types::Interval;

#[tokio::test]
async fn a_shard_that_a_reader_missed_is_made_again() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    let bytes = world.bytes(3_000_000);
    world.put("key", &bytes).await.unwrap();
    let shards = world.drives.shards();
    // Readers ask for data slots only.
    let (drive, shard) = *shards.iter().find(|(_, shard)| shard.slot.0 < 4).unwrap();
    world.drives.remove(drive, shard);
    assert_eq!(world.read("key").await.unwrap(), bytes);
    while world.repairs().is_empty() {
        settle().await;
    }

    let page = world.repair(2, ..).await;
    assert_eq!((page.repaired, page.left), (1, 0));
    assert!(world.repairs().is_empty());
    let again = world.drives.shards().into_iter().filter(|(_, found)| *found == shard).collect::<Vec<_>>();
    assert_eq!(again, [(drive, shard)], "in its place");
    assert_eq!(world.repair(2, ..).await.repaired, 0);
    // The new shard is as good as the one before: two others may go.
    for (at, other) in
        shards.into_iter().filter(|(_, other)| other.chunk == shard.chunk && *other != shard).take(2)
    {
        world.drives.remove(at, other);
    }
    assert_eq!(world.read("key").await.unwrap(), bytes);
}

/// Data and parity, rows that are full, short, and so short that a data slot has nothing.
#[tokio::test]
async fn a_shard_that_is_made_again_is_the_one_that_was_lost() {
    for len in [20_000, 4096, 2048 * 4 * 3 + 1, 2048 * 4 * 3 + 5000] {
        let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
        world.put("key", &world.bytes(len)).await.unwrap();
        for (drive, shard) in world.drives.shards() {
            let before = world.drives.shard(drive, shard).unwrap();
            assert!(world.store.report_damaged(drive, before.meta.clone()).await.unwrap());
            world.drives.remove(drive, shard);
            assert_eq!(world.repair(2, ..).await.repaired, 1);
            let after = world.drives.shard(drive, shard).unwrap();
            let units = |stored: StoredShard| -> Vec<_> {
                stored.units.into_iter().map(|unit| (unit.bytes, unit.sum)).collect()
            };
            assert_eq!(units(after), units(before), "{len} bytes, {shard}");
        }
    }
}

#[tokio::test]
async fn a_repair_in_vain_deletes_no_shard_that_an_object_counts_on() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.put("key", &world.bytes(20_000)).await.unwrap();
    let (drive, shard) = world.drives.shards()[0];
    let meta = world.drives.shard(drive, shard).unwrap().meta;
    // A false report: the shard is good.
    assert!(world.store.report_damaged(drive, meta.clone()).await.unwrap());
    // The slot has moved, and this gateway has not heard of it.
    let fence = FencePg {
        pg: meta.pg,
        interval: Interval(meta.interval.0 + 1),
        quorum: 5,
        superseded: vec![SupersededSlot { slot: shard.slot, drive }],
    };
    world.metadata.apply(None, PartitionCommand::FencePg(fence)).unwrap();
    assert_eq!(world.repair(2, ..).await.repaired, 0);
    assert!(world.drives.shard(drive, shard).is_some());
}

#[tokio::test]
async fn shards_that_vanish_during_a_repair_are_a_loss_only_if_their_object_exists() {
    for is_deleted in [false, true] {
        let world = World::new(Choice::of(profile(4, 2, 1000, 0)));
        world.put("key", &world.bytes(32 * 4096)).await.unwrap();
        let shards = world.drives.shards();
        let (drive, shard) = shards[0];
        assert!(
            world.store.report_damaged(drive, world.drives.shard(drive, shard).unwrap().meta).await.unwrap()
        );
        shards.iter().for_each(|(drive, _)| world.drives.fault(*drive, |faults| faults.holds_get = true));
        let collect = async {
            world.drives.until(|drives| drives.gets() >= 4).await;
            if is_deleted {
                world.delete("key").await;
            }
            for (drive, shard) in &shards {
                world.drives.remove(*drive, *shard);
                world.drives.fault(*drive, |faults| faults.holds_get = false);
            }
        };
        let (page, ()) = tokio::join!(world.repair(1, ..), collect);
        assert_eq!((page.repaired, page.failed), (0, usize::from(!is_deleted)));
    }
}

#[tokio::test]
async fn objects_that_miss_most_are_repaired_first() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    let mut lost = Vec::new();
    for (key, count) in [("a", 1), ("b", 2), ("c", 1)] {
        let before = world.drives.shards();
        world.put(key, &world.bytes(20_000)).await.unwrap();
        let mut new = world.drives.shards();
        new.retain(|place| !before.contains(place));
        let chunk = new[0].1.chunk;
        lost.extend(new.into_iter().filter(|(_, shard)| shard.chunk == chunk).take(count));
    }
    for (drive, shard) in &lost {
        let meta = world.drives.shard(*drive, *shard).unwrap().meta;
        assert!(world.store.report_damaged(*drive, meta).await.unwrap());
        world.drives.remove(*drive, *shard);
    }
    assert_eq!(world.repair(2, 2..).await.repaired, 2);
    let mut left: Vec<_> = world.repairs().iter().map(|row| row.key.as_str().to_owned()).collect();
    left.sort_unstable();
    assert_eq!(left, ["a", "c"]);
    assert_eq!(world.repair(2, ..).await.repaired, 2);
}

#[tokio::test]
async fn rebalance_leaves_chunks_that_lack_a_shard_to_repair() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.put("key", &world.bytes(20_000)).await.unwrap();
    let (drive, shard) = world.drives.shards()[0];
    assert!(world.store.report_damaged(drive, world.drives.shard(drive, shard).unwrap().meta).await.unwrap());
    world.drives.remove(drive, shard);
    assert_eq!(world.repair(2, 0..=0).await.repaired, 0);
    assert_eq!(world.repair(2, 1..).await.repaired, 1);
}

#[tokio::test]
async fn a_repair_beside_clients_pauses_within_a_shard_and_requests_nothing_ahead() {
    repair_beside_clients(1, 85).await;
}

#[tokio::test]
async fn a_repair_beside_clients_pauses_twice_as_long_while_its_chunk_has_a_margin() {
    repair_beside_clients(2, 170).await;
}

/// Expects this pause after 15 ms of work.
async fn repair_beside_clients(m: u8, pause_ms: u64) {
    let world = World::new(Choice::of(profile(4, m, 1000, 0)));
    world.put("key", &world.bytes(32 * 4096)).await.unwrap();
    let shards = world.drives.shards();
    let (drive, shard) = shards[0];
    let before = world.drives.shard(drive, shard).unwrap();
    assert!(world.store.report_damaged(drive, before.meta.clone()).await.unwrap());
    world.drives.remove(drive, shard);
    world.store.set_background(Background::default(), 15);
    let hold = |holds| {
        shards.iter().for_each(|(drive, _)| world.drives.fault(*drive, |faults| faults.holds_get = holds))
    };
    hold(true);
    let watch = async {
        world.drives.until(|drives| drives.gets() == 4).await;
        world.clock.advance(ms(15));
        hold(false);
        world.drives.until(|drives| drives.appended(drive) > 32).await;
        world.clock.advance(ms(pause_ms - 1));
        settle().await;
        assert_eq!((world.drives.appended(drive), world.drives.requested()), (32 + 1, 4));
        hold(true);
        world.clock.advance(ms(1));
        settle().await;
        assert_eq!(world.drives.gets(), 8);
        world.clock.advance(ms(15));
        hold(false);
        world.drives.until(|drives| drives.appended(drive) > 33).await;
        // A shard that has taken two minutes is finished without further pauses.
        hold(true);
        world.clock.advance(ms(120_000));
        world.drives.until(|drives| drives.gets() == 12).await;
        world.clock.advance(ms(15));
        hold(false);
        world.drives.until(|drives| drives.appended(drive) == 2 * 32).await;
        // Each of the three slow stripes is followed by a single one. The other 28 are read four at a time.
        assert_eq!(world.drives.gets(), 4 * (4 + 7));
    };
    let (repaired, ()) = tokio::join!(world.repair(1, ..), watch);
    assert_eq!(repaired.repaired, 1);
    assert_eq!(world.drives.shard(drive, shard).unwrap().units, before.units);
}

#[tokio::test]
async fn a_rebuild_reads_around_a_drive_only_when_it_is_very_late() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 20, 0)) });
    world.put("key", &world.bytes(20_000)).await.unwrap();
    // The gateway learns that drives answer at once.
    world.read("key").await.unwrap();
    let shards = world.drives.shards();
    let holder = |slot| *shards.iter().find(|(_, shard)| shard.slot.0 == slot).unwrap();
    let ((drive, shard), (late, _)) = (holder(0), holder(1));
    world.store.report_damaged(drive, world.drives.shard(drive, shard).unwrap().meta).await.unwrap();
    world.drives.remove(drive, shard);
    world.drives.fault(late, |faults| faults.holds_get = true);
    let (mut repair, before) = (Box::pin(world.repair(1, ..)), world.drives.gets_of(late));
    let waiting = async {
        world.drives.until(|drives| drives.gets_of(late) > before).await;
        settle().await;
        let asked = world.drives.gets();
        world.clock.advance(ms(150));
        settle().await;
        assert_eq!(world.drives.gets(), asked);
    };
    tokio::select! {
        _ = &mut repair => panic!("the repair did not wait"),
        () = waiting => {}
    }
    assert_eq!(while_time_passes(&world, ms(10), repair).await.repaired, 1);
}
