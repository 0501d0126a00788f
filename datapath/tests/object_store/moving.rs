//! Drives that are emptied: their shards follow the slots.

use crate::world::{Choice, GROUP, World, key, payload, profile, put};
use ashlar_catalog::{
    MetadataApi, ask,
    command::Walk,
    query::{ContentWanted, VersionAnswer},
};
use ashlar_datapath::Displaced;
use ashlar_placement::{DriveState, PlacementGroup, begin_moves, end_moves, is_placed_on};
use ashlar_types::{BodyFrame, ChunkId, DriveId, PgId, SlotIndex};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::time::Duration;
use tokio::sync::oneshot;

const LEFT: DriveId = DriveId(1);

pub async fn look(world: &World) -> Displaced {
    let (mut found, mut at) = (Displaced::default(), Walk::Begin);
    while at != Walk::Ended {
        let (displaced, next) = world.store.queue_displaced(GROUP, at, |_| true).await.unwrap();
        found.add(displaced);
        at = next;
    }
    found
}

/// Ends the moves of groups of which nothing is left to move, and begins others; `false`: there are none.
fn go_on(world: &World, found: &Displaced) -> bool {
    let mut goes_on = false;
    world.metadata.set_map(|map| {
        let is_done = |(id, pg): &(&PgId, &PlacementGroup)| {
            !found.pgs.contains(id) && pg.slots.iter().any(|slot| slot.next.is_some())
        };
        let done: Vec<_> = map.pgs.iter().filter(is_done).map(|(id, pg)| (*id, pg.interval)).collect();
        for (pg, interval) in done {
            end_moves(map, pg, interval);
        }
        begin_moves(map);
        goes_on = is_placed_on(map, LEFT);
    });
    goes_on
}

async fn emptied(state: DriveState) {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.metadata.raise_level();
    let objects: Vec<(String, Bytes)> =
        (0..40).map(|number| (number.to_string(), world.bytes(30_000 + number))).collect();
    for (key, bytes) in &objects {
        world.put(key, bytes).await.unwrap();
    }
    let held = || world.drives.shards().into_iter().filter(|(drive, _)| *drive == LEFT).count();
    assert!(held() > 10);
    world.metadata.set_map(|map| map.drives.get_mut(&LEFT).unwrap().state = state);
    if state == DriveState::Out {
        world.drives.fault(LEFT, |faults| faults.down = true);
    }
    let mut found = Displaced::default();
    let mut rounds = 0;
    while go_on(&world, &found) || found.shards > 0 || rounds == 0 {
        found = look(&world).await;
        // Written while slots move.
        let key = format!("late-{rounds}");
        world.put(&key, &objects[0].1).await.unwrap();
        world.repair(2, ..).await;
        rounds += 1;
        assert!(rounds < 100, "{found:?}");
    }
    assert_eq!(look(&world).await, Displaced::default());
    assert!(world.repairs().is_empty());
    // It is pulled, and two others fail.
    for drive in [LEFT, DriveId(2), DriveId(3)] {
        world.drives.fault(drive, |faults| faults.down = true);
    }
    for (key, bytes) in &objects {
        assert_eq!(&world.read(key).await.unwrap(), bytes, "{key}");
    }
}

#[tokio::test]
async fn a_drive_that_is_drained_is_not_needed_any_more() {
    emptied(DriveState::Draining).await;
}

#[tokio::test]
async fn what_a_lost_drive_had_is_made_again() {
    emptied(DriveState::Out).await;
}

/// Slots that name the drive, and have no row.
fn forgotten(world: &World, name: &str) -> Vec<(ChunkId, SlotIndex)> {
    let (bucket, key) = (world.bucket.id, key(name));
    let question = ask::Version { bucket, key, version: None, content: ContentWanted::Yes };
    let answer = world.metadata.answer(question);
    let VersionAnswer::Found { content: Some(content), .. } = *answer else { panic!("not found") };
    let queued: Vec<_> = world.repairs().iter().map(|row| (row.slot.chunk, row.slot.slot)).collect();
    let chunks = content.manifest.blobs().flat_map(|blob| {
        blob.chunks.iter().zip(0..).map(|(chunk, index)| (ChunkId { blob: blob.id, index }, chunk.clone()))
    });
    let named = chunks.flat_map(|(id, chunk)| {
        let slots = chunk.slots.into_iter().zip((0..).map(SlotIndex));
        slots.filter(|(drive, _)| *drive == Some(LEFT)).map(move |(_, slot)| (id, slot))
    });
    named.filter(|slot| !queued.contains(slot)).collect()
}

#[tokio::test]
async fn an_upload_that_began_before_a_drive_was_drained_does_not_count_on_it() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.metadata.raise_level();
    // So many are away that the drive stands in for others.
    let away = [3, 4, 5].map(DriveId);
    away.iter().for_each(|drive| world.drives.fault(*drive, |faults| faults.down = true));
    let (bytes, (go_on_sending, goes_on)) = (world.bytes(600_000), oneshot::channel());
    let (first, last) = (bytes.slice(..590_000), bytes.slice(590_000..));
    let rest = stream::once(async move {
        goes_on.await.unwrap();
        Ok(BodyFrame::Data(last))
    });
    let sent = stream::iter([Ok(BodyFrame::Data(first))]).chain(rest);
    let write = world.store.put_object(put("long", payload(Box::pin(sent), Some(bytes.len()))));
    let drained = async {
        world.drives.until(|drives| drives.shards().len() == 57 * 6).await;
        away.iter().for_each(|drive| world.drives.fault(*drive, |faults| faults.down = false));
        world.metadata.set_map(|map| map.drives.get_mut(&LEFT).unwrap().state = DriveState::Draining);
        let mut found = Displaced::default();
        while go_on(&world, &found) {
            found = look(&world).await;
        }
        assert_eq!(look(&world).await, Displaced::default());
        go_on_sending.send(()).unwrap();
    };
    let (written, ()) = tokio::join!(write, drained);
    written.unwrap();
    assert_eq!(forgotten(&world, "long"), []);
    // A shard in the place of another one goes after that.
    for _ in 0..4 {
        world.repair(2, ..).await;
        world.store.collect_garbage(GROUP, Duration::ZERO).await.unwrap();
    }
    world.drives.fault(LEFT, |faults| faults.down = true);
    assert_eq!(world.read("long").await.unwrap(), bytes);
    assert_eq!(look(&world).await, Displaced::default());
    assert!(world.repairs().is_empty());
}

#[tokio::test]
async fn a_drive_that_is_kept_after_all_leaves_no_rows() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.metadata.raise_level();
    for number in 0..40 {
        world.put(&number.to_string(), &world.bytes(30_000)).await.unwrap();
    }
    let set = |state| world.metadata.set_map(|map| map.drives.get_mut(&LEFT).unwrap().state = state);
    set(DriveState::Draining);
    assert!(go_on(&world, &Displaced::default()));
    assert!(look(&world).await.shards > 0 && !world.repairs().is_empty());
    // The drives that were to take its slots fail, and the moves are given up.
    let targets: Vec<DriveId> = {
        let map = world.metadata.map();
        map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.next).collect()
    };
    set(DriveState::In);
    world.metadata.set_map(|map| {
        for target in &targets {
            map.drives.get_mut(target).unwrap().state = DriveState::Draining;
        }
        begin_moves(map);
        for target in &targets {
            map.drives.get_mut(target).unwrap().state = DriveState::In;
        }
    });
    for _ in 0..20 {
        let found = look(&world).await;
        world.repair(2, ..).await;
        // A slot comes back to a drive once its old shard there is gone.
        world.store.collect_garbage(GROUP, Duration::ZERO).await.unwrap();
        go_on(&world, &found);
    }
    assert!(world.repairs().is_empty(), "{:?}", world.repairs());
}

#[tokio::test]
async fn the_shards_of_a_dead_drive_count_as_lacking_and_those_of_a_draining_one_do_not() {
    for (state, lacking) in [(DriveState::Out, 1), (DriveState::Draining, 0)] {
        let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
        world.metadata.raise_level();
        for number in 0..20 {
            world.put(&number.to_string(), &world.bytes(30_000)).await.unwrap();
        }
        world.metadata.set_map(|map| map.drives.get_mut(&LEFT).unwrap().state = state);
        world.drives.fault(LEFT, |faults| faults.down = state == DriveState::Out);
        go_on(&world, &Displaced::default());
        assert!(look(&world).await.shards > 0);
        let repaired = async |lacking: usize| world.repair(2, lacking..=lacking).await.repaired;
        assert_eq!(repaired(1 - lacking).await, 0, "{state:?}");
        assert!(repaired(lacking).await > 0, "{state:?}");
    }
}
