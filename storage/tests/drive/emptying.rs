//! A small drive that is filled, emptied and filled again while nothing but its own housekeeping looks after
//! it.

use super::{
    fixture::{meta, put, shard_id, unit, until},
    sim_drive::SimDrive,
};
use ashlar_runtime::SimDisk;
use ashlar_storage::{DriveStore, FormatOptions, Housekeeping, ShardUnit, ShardWriter, StoreError};
use ashlar_types::ShardId;

const KIB: usize = 1 << 10;
const MIB: u64 = 1 << 20;
const CAPACITY: u64 = 192 * MIB;
/// Of 4 MiB, which are three times the three sizes and a part of a fourth.
const SHARDS_OF_A_SEGMENT: u32 = 12;

fn id(number: u32) -> ShardId {
    let mut id = shard_id(0);
    id.chunk.index = number;
    id
}

/// Puts shards of 1 MiB, 200 KiB and 20 KiB in turn until the drive is full; tells how many it took.
async fn fill(store: &DriveStore, shapes: &[Vec<ShardUnit>]) -> u32 {
    for (number, units) in (0..).zip(shapes.iter().cycle()) {
        let put = async {
            let mut writer = store.put(meta(id(number))).await?;
            for unit in units {
                writer.append(unit.clone()).await?;
            }
            writer.commit().await
        };
        match put.await {
            Ok(()) => {}
            Err(StoreError::Full) => return number,
            Err(error) => panic!("{error}"),
        }
    }
    unreachable!("shapes are cycled through without end")
}

#[tokio::test]
async fn a_full_drive_that_is_emptied_takes_as_much_again() {
    let segment = FormatOptions::for_capacity(CAPACITY, 64 * MIB).segment_bytes;
    let mut drive = SimDrive::formatted(SimDisk::new(), segment).with_capacity(CAPACITY);
    drive.options.housekeeping = Housekeeping::Background;
    let store = drive.open().await;
    let shapes = [(1, 16, 64 * KIB), (2, 4, 50 * KIB), (3, 1, 20 * KIB)]
        .map(|(seed, count, len)| vec![unit(seed, len); count]);
    let empty = store.usage().free;
    let mut first = None;
    for round in 0..4 {
        let stored = fill(&store, &shapes).await;
        let first = *first.get_or_insert(stored);
        // The log stays in its current segment, though its records are dead: that much may be missing.
        assert!(stored + SHARDS_OF_A_SEGMENT >= first, "round {round}: {stored} of {first}");
        for from in (0..stored).step_by(10) {
            store.delete((from..stored.min(from + 10)).map(id).collect()).await.unwrap();
        }
        // Nothing else happens from here on.
        until("the space comes back", || store.usage().free + segment >= empty).await;
        assert_eq!((store.usage().shards, store.usage().live), (0, 0));
        drive.disk.forget_history();
    }
}

const SMALL_SEGMENT: u64 = 256 << 10;

async fn with_housekeeping(segments: u64) -> DriveStore {
    let mut drive = SimDrive::new(SMALL_SEGMENT).with_capacity(segments * SMALL_SEGMENT);
    drive.options.housekeeping = Housekeeping::Background;
    drive.open().await
}

/// Writers that have together filled the drive, and of which none is committed.
async fn fill_uncommitted(store: &DriveStore) -> Vec<ShardWriter> {
    let mut writers = Vec::new();
    for number in 0..4 {
        writers.push(store.put(meta(id(number))).await.unwrap());
    }
    let unit = unit(1, 64 * KIB);
    loop {
        for writer in &mut writers {
            match writer.append(unit.clone()).await {
                Ok(()) => {}
                Err(StoreError::Full) => return writers,
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[tokio::test]
async fn the_space_of_writes_that_were_given_up_comes_back() {
    let store = with_housekeeping(32).await;
    let empty = store.usage().free;
    for round in 1..=3 {
        let writers = fill_uncommitted(&store).await;
        assert!(store.usage().free < SMALL_SEGMENT && store.refusals() >= round, "{:?}", store.usage());
        // A pass finds nothing while the writers may still commit.
        assert_eq!(store.reclaim().await.unwrap().segments, 0);
        drop(writers);
        until("the space comes back", || store.usage().free + SMALL_SEGMENT >= empty).await;
    }
    put(&store, id(0), &[unit(1, 200 * KIB)]).await.unwrap();
}

/// On a large drive the watermark is reached long before the reserve.
#[tokio::test]
async fn a_drive_at_its_watermark_compacts_segments_that_are_more_than_half_live() {
    let store = with_housekeeping(400).await;
    let stored = fill(&store, &[vec![unit(1, 36 * KIB)]]).await;
    store.delete((0..stored).step_by(3).map(id).collect()).await.unwrap();
    until("compaction makes room", || store.usage().free >= 3 * SMALL_SEGMENT).await;
}
