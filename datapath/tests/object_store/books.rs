//! Comparison of metadata with drives, both ways.

use crate::{
    metadata::ProposalFault,
    world::{Choice, GROUP, World, profile},
};
use ashlar_catalog::{MetadataApi, command::Walk, query::Answer};
use ashlar_datapath::{Compared, ShardStatus};
use ashlar_placement::{DriveState, Group};
use ashlar_types::{BlobId, DriveId, ShardId, ShardMeta, ShardOwner, SlotIndex, VersionUid};
use std::collections::BTreeSet;

async fn compare(world: &World) -> Compared {
    let (mut all, mut at) = (Compared::default(), Walk::Begin);
    while at != Walk::Ended {
        let (compared, next) = world.store.compare(GROUP, at).await.unwrap();
        all.add(compared);
        at = next;
    }
    all
}

fn world() -> World {
    let world = World::new(Choice { drives: 10, ..Choice::of(profile(4, 2, 2, 2048)) });
    world.metadata.raise_level();
    world.metadata.set_map(|map| drop(map.groups.insert(GROUP, Group { voters: vec![], learners: vec![] })));
    world
}

#[tokio::test]
async fn shards_that_drives_have_lost_without_a_word_are_made_again() {
    let world = world();
    for number in 0..30 {
        world.put(&number.to_string(), &world.bytes(30_000)).await.unwrap();
    }
    assert_eq!(compare(&world).await, Compared { chunks: 90, queued: 0, skipped: 0 });
    let before = world.drives.shards();
    // All that one drive had, and some of another that does not answer now.
    let lost: Vec<(DriveId, ShardId)> = before.iter().copied().filter(|(drive, _)| drive.0 == 1).collect();
    assert!(lost.len() > 5);
    lost.iter().for_each(|(drive, shard)| world.drives.remove(*drive, *shard));
    world.drives.fault(DriveId(2), |faults| faults.down = true);
    let skipped = before.iter().filter(|(drive, _)| drive.0 == 2).count() as u64;
    assert_eq!(compare(&world).await, Compared { chunks: 90, queued: lost.len() as u64, skipped });
    assert_eq!(compare(&world).await.queued, 0, "each is queued once");
    assert_eq!(world.repair(4, ..).await.repaired, lost.len());
    assert_eq!(world.drives.shards().len(), before.len());
    assert!(world.repairs().is_empty());
}

#[tokio::test]
async fn a_shard_that_waits_to_move_is_checked_too() {
    let world = world();
    world.put("key", &world.bytes(30_000)).await.unwrap();
    world.metadata.set_map(|map| {
        map.pgs.values_mut().flat_map(|pg| &mut pg.slots).for_each(|slot| {
            slot.next = slot.current.map(|drive| DriveId(drive.0 % 9 + 1));
        });
    });
    world.store.queue_displaced(GROUP, Walk::Begin, |_| true).await.unwrap();
    assert_eq!((world.repairs().len(), compare(&world).await.queued), (18, 0));
    world.drives.shards().into_iter().for_each(|(drive, shard)| world.drives.remove(drive, shard));
    assert_eq!([compare(&world).await.queued, compare(&world).await.queued], [18, 0]);
}

#[tokio::test]
async fn shards_that_do_not_say_whose_they_are_are_found_by_their_number() {
    let world = world();
    for number in 0..30 {
        world.put(&number.to_string(), &world.bytes(30_000)).await.unwrap();
    }
    let drive = DriveId(3);
    let here = world.drives.shards().into_iter().filter(|(at, _)| *at == drive).map(|(_, shard)| shard);
    let mut damaged: BTreeSet<ShardId> = here.take(5).collect();
    // Of another object's blob, gone meanwhile.
    damaged
        .insert(ShardId { chunk: ashlar_types::ChunkId { blob: BlobId(77), index: 0 }, slot: SlotIndex(1) });
    assert_eq!(world.store.report_undescribed(drive, &damaged).await, Ok(5));
    assert_eq!(world.store.report_undescribed(drive, &damaged).await, Ok(0), "each is queued once");
    assert!(
        world
            .repairs()
            .iter()
            .all(|row| damaged.contains(&ShardId { chunk: row.slot.chunk, slot: row.slot.slot }))
    );
    assert_eq!(world.repair(4, ..).await.repaired, 5);
}

#[tokio::test]
async fn a_shard_is_an_orphan_once_nothing_can_come_to_reference_it() {
    let world = world();
    world.put("key", &world.bytes(20_000)).await.unwrap();
    let (drive, shard) = world.drives.shards()[0];
    let named = world.drives.shard(drive, shard).unwrap().meta;
    let left = ShardMeta {
        id: ShardId { chunk: ashlar_types::ChunkId { blob: BlobId(77), index: 0 }, slot: shard.slot },
        owner: ShardOwner::Version(VersionUid(77)),
        ..named.clone()
    };
    let standing = async |drive: DriveId, meta: &ShardMeta| {
        let floors = world.store.floors().await.unwrap();
        world.store.standing(drive, meta, &floors).await.unwrap()
    };
    assert_eq!(standing(drive, &named).await, ShardStatus::Named);
    assert_eq!(standing(drive, &left).await, ShardStatus::Young, "its writer may be at work");
    let elsewhere = DriveId(1 + drive.0 % 10);
    world.metadata.advance_write_epoch(145);
    assert_eq!(standing(drive, &named).await, ShardStatus::Named);
    assert_eq!(standing(elsewhere, &named).await, ShardStatus::Unnamed, "a copy that no reader looks for");
    assert_eq!(standing(drive, &left).await, ShardStatus::Unnamed);
    let floors = world.store.floors().await.unwrap();
    // Its object is committed while the shard is looked at.
    *world.metadata.earlier.lock().unwrap() = Some(Answer::Chunk(None));
    assert_eq!(world.store.standing(elsewhere, &named, &floors).await, Ok(ShardStatus::Unnamed));
    // A group that is silent may name it: it is kept.
    world.metadata.trouble.send_replace(ProposalFault::Silent);
    assert_eq!(standing(drive, &left).await, ShardStatus::Young);
    assert!(world.store.standing(drive, &left, &floors).await.is_err());
    world.metadata.trouble.send_replace(ProposalFault::None);
    // The slot goes there: repair is about to write it, or has.
    world.metadata.set_map(|map| {
        map.drives.get_mut(&drive).unwrap().state = DriveState::Draining;
        let pg = map.pgs.get_mut(&named.pg).unwrap();
        pg.slots[usize::from(shard.slot.0)].next = Some(elsewhere);
        pg.interval.0 += 1;
    });
    assert_eq!(standing(elsewhere, &named).await, ShardStatus::Named);
    world.delete("key").await;
    assert_eq!(standing(drive, &named).await, ShardStatus::Unnamed);
    assert!(world.metadata.map().drives.contains_key(&drive));
}
