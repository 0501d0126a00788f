//! A drive with more segments than it may keep open, and a process that runs out of file descriptors.

use super::{
    fixture::{IDENTITY, env, get, payload, put, real_disk, shard_id, unit},
    sim_drive::SimDrive,
    starved_disk::StarvedDisk,
};
use ashlar_runtime::{Disk, SimDisk};
use ashlar_storage::{DriveOptions, DriveState, DriveStore, FormatOptions, ScrubLimits, StoreError};
use ashlar_types::{ChunkId, ShardId};
use std::{path::Path, sync::Arc};

const SEGMENT_BYTES: u64 = 64 << 10;
const ALL: ScrubLimits = ScrubLimits { bytes_per_second: 0, bytes: u64::MAX };

/// Odd shards go to the log, even ones to extents.
fn len(number: u8) -> usize {
    if number % 2 == 1 { 7_000 } else { 25_000 }
}

async fn write(store: &DriveStore, number: u8) -> Result<(), StoreError> {
    put(store, shard_id(number), &[unit(number.into(), len(number))]).await
}

async fn check(store: &DriveStore, number: u8) {
    assert_eq!(get(store, shard_id(number)).await.unwrap(), payload(&[unit(number.into(), len(number))]));
}

fn open_below(dir: &Path) -> usize {
    let targets =
        std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fd.ok()?.path().read_link().ok());
    targets.filter(|path| path.starts_with(dir)).count()
}

/// `ASHLAR_SEGMENTS` sets the number of segments.
#[tokio::test]
async fn a_drive_keeps_only_as_many_segments_open_as_it_may() {
    let segments = std::env::var("ASHLAR_SEGMENTS").map_or(30, |count| count.parse::<u32>().unwrap());
    let (dir, disk) = (tempfile::tempdir().unwrap(), real_disk());
    let path = dir.path().canonicalize().unwrap();
    DriveStore::format(&disk, &path, IDENTITY, FormatOptions { segment_bytes: SEGMENT_BYTES }).unwrap();
    let options = DriveOptions { open_files: 4, ..SimDrive::on(SimDisk::new()).options };
    let store = DriveStore::open(&env(&disk), &path, IDENTITY, options).await.unwrap();
    let shard = |index| ShardId { chunk: ChunkId { index, ..shard_id(0).chunk }, ..shard_id(0) };
    let units = |index: u32| [unit(index.into(), 60 << 10)];
    for index in 0..segments {
        put(&store, shard(index), &units(index)).await.unwrap();
    }
    for index in 0..segments {
        assert_eq!(get(&store, shard(index)).await.unwrap(), payload(&units(index)));
    }
    assert_eq!(store.scrub(None, ALL).await.unwrap().shards, u64::from(segments));
    assert!(disk.list_dir(&path.join("extents")).unwrap().len() >= segments as usize);
    assert_eq!(open_below(&path.join("log")) + open_below(&path.join("extents")), 4);
}

/// Runs out of descriptors at each file that is opened by a start, writes, a checkpoint, a scrub and compaction.
#[tokio::test]
async fn running_out_of_descriptors_never_fails_a_drive_or_marks_a_shard_as_damaged() {
    let before = SimDrive::new(SEGMENT_BYTES);
    let store = before.open().await;
    for number in 0..20 {
        write(&store, number).await.unwrap();
    }
    let (kept, deleted): (Vec<u8>, Vec<u8>) = (0..20).partition(|number| number % 4 == 0 || number % 8 == 1);
    store.delete(deleted.into_iter().map(shard_id).collect()).await.unwrap();

    for opens in 0.. {
        let drive = before.killed();
        let starved = StarvedDisk::new(drive.shared_disk());
        let disk: Arc<dyn Disk> = Arc::new(starved.clone());
        starved.starve_after(opens);
        let options = DriveOptions { open_files: 1, ..drive.options.clone() };
        let Ok(store) = DriveStore::open(&env(&disk), drive.dir(), IDENTITY, options).await else { continue };
        assert!(store.recovery().damaged.is_empty(), "after {opens} opens: {:?}", store.recovery());
        let mut written = kept.clone();
        let work = async {
            for number in 20..28 {
                write(&store, number).await?;
                written.push(number);
            }
            store.checkpoint().await?;
            let page = store.scrub(None, ALL).await?;
            assert_eq!((page.corrupt, page.unreadable), (vec![], vec![]), "after {opens} opens");
            store.reclaim().await
        };
        let (outcome, was_starved) = (work.await, starved.is_starved());
        assert!(matches!(outcome, Ok(_) | Err(StoreError::Overloaded)), "after {opens} opens: {outcome:?}");
        assert_eq!(store.state(), DriveState::Ok, "after {opens} opens");

        starved.starve(false);
        write(&store, 28).await.unwrap();
        let moved = outcome.map_or(0, |reclaimed| reclaimed.moved_shards);
        for store in [&store, &drive.killed().open().await] {
            for number in &written {
                check(store, *number).await;
            }
        }
        if !was_starved {
            assert!(opens > 40 && moved > 0, "{opens} opens, {moved} shards moved");
            break;
        }
    }
}
