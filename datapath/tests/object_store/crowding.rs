//! What was written before crowded slots had rows is found by one walk.

use crate::world::{Choice, GROUP, World, key, profile};
use ashlar_catalog::{
    MetadataApi, ask,
    command::{CrowdedChunk, FillSlot, PartitionCommand, Walk, WalkReverse},
    query::{ContentWanted, RepairReason, VersionAnswer, Work},
};
use ashlar_datapath::WalkStep;
use ashlar_placement::crowded_slots;
use ashlar_types::{Blob, ChunkId, DriveId, FailureDomain, NodeId, ShardId, SlotIndex, service::Selection};
use std::time::Duration;

fn work(world: &World) -> Work {
    world.metadata.answer(ask::Work)
}

/// Slots that are queued for this reason, in order.
fn queued(world: &World, reason: RepairReason) -> Vec<ShardId> {
    let all = ask::RepairsByReason { after: None, limit: 10_000 };
    let rows = world.metadata.answer(all);
    let slots = rows.iter().filter(|(because, _)| *because == reason).map(|(_, row)| row.slot);
    slots.map(|slot| ShardId { chunk: slot.chunk, slot: slot.slot }).collect()
}

pub fn blobs(world: &World, name: &str) -> Vec<Blob> {
    let (bucket, key) = (world.bucket.id, key(name));
    let question = ask::Version { bucket, key, version: None, content: ContentWanted::Yes };
    let answer = world.metadata.answer(question);
    let VersionAnswer::Found { content: Some(content), .. } = *answer else { panic!("not found") };
    content.manifest.blobs().cloned().collect()
}

/// The slots of a key's chunks that stand crowded by the map as it is.
fn crowded(world: &World, key: &str) -> Vec<ShardId> {
    let map = world.metadata.map();
    let profile = map.profiles.values().next().unwrap();
    let blobs = blobs(world, key);
    let chunks = blobs.iter().flat_map(|blob| {
        blob.chunks.iter().zip(0..).map(|(chunk, index)| (ChunkId { blob: blob.id, index }, chunk))
    });
    let slots = chunks.flat_map(|(id, chunk)| {
        crowded_slots(&map, profile, chunk).into_iter().map(move |slot| ShardId { chunk: id, slot })
    });
    slots.collect()
}

/// Shards on drives outside their placement group, which feature level 5 queues too.
fn strays(world: &World, key: &str) -> Vec<ShardId> {
    let (map, mut strays) = (world.metadata.map(), Vec::new());
    for blob in blobs(world, key) {
        for (chunk, index) in blob.chunks.iter().zip(0..) {
            let id = ChunkId { blob: blob.id, index };
            strays.extend(ashlar_placement::stray_slots(&map, chunk).map(|slot| ShardId { chunk: id, slot }));
        }
    }
    strays
}

#[tokio::test]
async fn a_walk_finds_every_crowded_slot_that_was_written_before() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    // So many are away that others stand in whichever placement group is chosen.
    let away = [3, 4, 5, 6].map(DriveId);
    away.iter().for_each(|drive| world.drives.fault(*drive, |faults| faults.down = true));
    let long = world.bytes(3_000_000);
    world.put("long", &long).await.unwrap();
    world.put("short", &world.bytes(20_000)).await.unwrap();
    world.put("gone", &world.bytes(20_000)).await.unwrap();
    away.iter().for_each(|drive| world.drives.fault(*drive, |faults| faults.down = false));
    // A drive that stood in turns out to be in one node with another one of its chunk.
    let map = world.metadata.map();
    let chunk = blobs(&world, "long")[0].chunks[0].clone();
    let own: Vec<DriveId> = map.pgs[&chunk.pg].slots.iter().filter_map(|slot| slot.current).collect();
    let (home, stood_in): (Vec<DriveId>, Vec<DriveId>) =
        chunk.slots.iter().flatten().partition(|drive| own.contains(drive));
    world.metadata.set_map(|map| {
        let node = map.nodes[&NodeId(1)].clone();
        for (id, drive) in &mut map.drives {
            drive.node = NodeId(if *id == stood_in[0] { home[0].0 } else { id.0 });
            map.nodes.insert(drive.node, node.clone());
        }
        map.profiles.values_mut().for_each(|profile| profile.domain = FailureDomain::Node);
    });
    world.metadata.raise_level();
    assert_eq!((work(&world).walked, work(&world).crowded_slots), (false, 0));

    let first = world.store.walk_crowded(GROUP).await.unwrap();
    assert!(matches!(first, WalkStep::More { chunks: 1.. }), "{first:?}");
    assert!(!world.store.is_walked(GROUP).await.unwrap());
    world.delete("gone").await;
    let mut steps = 0;
    while world.store.walk_crowded(GROUP).await.unwrap() != WalkStep::Ended {
        steps += 1;
        assert!(steps < 100, "the walk ends");
    }
    assert!(steps > 0 && world.store.is_walked(GROUP).await.unwrap());
    let mut expected =
        ["long", "short"].map(|key| [crowded(&world, key), strays(&world, key)].concat()).concat();
    expected.sort_unstable();
    expected.dedup();
    assert!(expected.len() > 10, "{expected:?}");
    assert_eq!(queued(&world, RepairReason::Crowded), expected);
    let work = work(&world);
    assert_eq!((work.walked, work.exact, work.crowded_slots), (true, true, expected.len() as u64));
    assert_eq!(world.store.walk_crowded(GROUP).await.unwrap(), WalkStep::Ended);
    assert!(world.open("long", Selection::Whole).await.is_ok());
}

/// Slot 1 stands where slot 0 belongs, and is not crowded itself.
#[tokio::test]
async fn a_slot_whose_place_another_one_has_taken_sends_that_home_first() {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.metadata.raise_level();
    world.put("key", &world.bytes(20_000)).await.unwrap();
    let blob = blobs(&world, "key").remove(0);
    let places: Vec<DriveId> = blob.chunks[0].slots.iter().flatten().copied().collect();
    let outside = (1..=10).map(DriveId).find(|drive| !places.contains(drive)).unwrap();
    let shard = |slot| ShardId { chunk: ChunkId { blob: blob.id, index: 0 }, slot: SlotIndex(slot) };
    let owner = world.drives.shard(places[0], shard(0)).unwrap().meta.owner;
    let (bucket, key) = (world.bucket.id, key("key"));
    for (slot, from, to) in [(0, places[0], outside), (1, places[1], places[0])] {
        let stored = world.drives.shard(from, shard(slot)).unwrap();
        assert!(world.store.report_damaged(from, stored.meta.clone()).await.unwrap());
        world.drives.remove(from, shard(slot));
        let fill = FillSlot {
            bucket,
            key: key.clone(),
            owner,
            chunk: shard(slot).chunk,
            slot: SlotIndex(slot),
            interval: stored.meta.interval,
            drive: to,
        };
        world.drives.place(to, shard(slot), stored);
        world.metadata.apply(None, PartitionCommand::FillSlot(fill)).unwrap();
    }
    // It shares a node with another shard of the chunk there.
    world.metadata.set_map(|map| {
        let node = map.nodes[&NodeId(1)].clone();
        for (id, drive) in &mut map.drives {
            drive.node = NodeId(if *id == outside { places[2].0 } else { id.0 });
            map.nodes.insert(drive.node, node.clone());
        }
        map.profiles.values_mut().for_each(|profile| profile.domain = FailureDomain::Node);
    });
    let slots = vec![(SlotIndex(0), outside)];
    let crowded = vec![CrowdedChunk { bucket, key, owner, chunk: shard(0).chunk, slots }];
    let walk = WalkReverse { crowded, from: Walk::Ended, to: Walk::Ended };
    world.metadata.apply(None, PartitionCommand::WalkReverse(Box::new(walk))).unwrap();
    for repaired in [0, 1, 1, 0] {
        assert_eq!(world.repair(1, ..).await.repaired, repaired);
        // A slot comes back to a drive once its old shard there is gone.
        world.store.collect_garbage(GROUP, Duration::ZERO).await.unwrap();
    }
    assert_eq!(blobs(&world, "key")[0].chunks[0].slots[..2], [Some(places[0]), Some(places[1])]);
    assert!(queued(&world, RepairReason::Crowded).is_empty());
}
