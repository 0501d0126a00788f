//! The index on the drive: what it holds, what it costs, and what damage to it does.

use super::{
    fixture::{Seeded, below, get, payload, put, units, until},
    sim_drive::{Gate, SimDrive},
};
use ashlar_runtime::disk::sim::{FaultKind, Operation};
use ashlar_storage::{DriveState, DriveStore, Housekeeping, OpenError, StoreError};
use ashlar_types::{BlobId, ChunkId, ShardId, SlotIndex};
use futures_util::{FutureExt as _, future::join_all};
use std::{collections::BTreeMap, ops::Range};
use tokio::task::unconstrained;

const SEGMENT: u64 = 256 << 10;

/// Scattered over all ids, as blob ids are.
fn id(number: u64) -> ShardId {
    let blob = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    ShardId { chunk: ChunkId { blob: BlobId(blob), index: 0 }, slot: SlotIndex(1) }
}

async fn fill(store: &DriveStore, numbers: impl Iterator<Item = u64>, seed: u64) {
    let content = units(seed, &[8]);
    let puts = join_all(numbers.map(|number| put(store, id(number), &content))).await;
    puts.into_iter().for_each(Result::unwrap);
}

/// Queues all writes before the first flush ends. Otherwise thread scheduling decides the size of the batches, and
/// small batches leave so much padding that their segment is compacted.
async fn fill_in_full_batches(drive: &SimDrive, store: &DriveStore, numbers: Range<u64>) {
    let (content, gate) = (units(0, &[8]), drive.hold(Operation::SyncFile, "log/"));
    let mut puts: Vec<_> = numbers.map(|number| Box::pin(put(store, id(number), &content))).collect();
    for write in &mut puts {
        assert!(unconstrained(write).now_or_never().is_none());
    }
    drive.disk.faults().clear();
    gate.open();
    join_all(puts).await.into_iter().for_each(Result::unwrap);
}

/// A closed drive with so many shards in several runs.
async fn filled(shards: u64) -> SimDrive {
    let drive = SimDrive::new(SEGMENT);
    let store = drive.open().await;
    for first in (0..shards).step_by(1000) {
        fill_in_full_batches(&drive, &store, first..first + 1000).await;
        store.checkpoint().await.unwrap();
    }
    store.checkpoint().await.unwrap();
    store.close().await;
    drive
}

fn count_reads(drive: &SimDrive) -> Gate {
    let gate = drive.hold(Operation::Read, ".run");
    gate.open();
    gate
}

fn runs(drive: &SimDrive) -> Vec<String> {
    drive.names("index").into_iter().filter(|name| name.ends_with("run")).collect()
}

#[tokio::test]
async fn it_agrees_with_a_map_through_checkpoints_merges_compaction_and_restarts() {
    let (mut drive, random) = (SimDrive::new(SEGMENT), Seeded::new(38));
    (drive.options.housekeeping, drive.options.index_bytes) = (Housekeeping::Background, 256 << 10);
    let (mut store, mut model) = (drive.open().await, BTreeMap::new());
    for round in 0..60 {
        let (first, count) = (below(&random, 12_000), 1 + below(&random, 1500));
        if below(&random, 3) == 0 {
            let ids: Vec<ShardId> = (first..first + 2 * count).map(id).collect();
            model.retain(|shard, _| !ids.contains(shard));
            store.delete(ids).await.unwrap();
        } else {
            model.extend((first..first + count).map(|number| (id(number), round)));
            fill(&store, first..first + count, round).await;
        }
        if round % 10 == 9 {
            drop(store);
            store = drive.open_after_drop().await;
            assert_eq!((store.recovery().rebuilt, store.recovery().lost.len()), (false, 0));
        }
        let after = id(first);
        let listed = store.list(Some(after), 300).await.unwrap().into_iter().map(|stat| stat.meta.id);
        assert!(listed.eq(model.keys().copied().filter(|shard| *shard > after).take(300)), "round {round}");
        assert_eq!(store.usage().shards, model.len() as u64);
    }
    for (shard, round) in &model {
        assert_eq!(get(&store, *shard).await.unwrap(), payload(&units(*round, &[8])));
    }
    store.close().await;
    let offline = drive.offline();
    assert!(offline.ids().iter().eq(model.keys()) && !offline.recovery().inconsistent);
}

#[tokio::test]
async fn opening_reads_no_entry_and_a_lookup_one_page() {
    let mut drive = filled(23_000).await;
    // No page stays in the cache.
    drive.options.index_bytes = 1 << 10;
    let reads = count_reads(&drive);
    let store = drive.open().await;
    let usage = store.index_usage();
    assert!(usage.runs > 3, "{usage:?}");
    assert_eq!(reads.reached(), usage.runs, "one directory for each run");
    store.checkpoint().await.unwrap();
    let resident = store.index_usage().resident_bytes;
    assert!((2 * 23_000..3 * 23_000).contains(&resident), "{resident}");
    for (numbers, expected) in [(0..2000, 2000..2020), (30_000..32_000, 0..20)] {
        let before = reads.reached();
        numbers.for_each(|number| assert_eq!(store.locate(id(number)).is_some(), number < 23_000));
        assert!(expected.contains(&(reads.reached() - before)), "{}", reads.reached() - before);
    }
}

#[tokio::test]
async fn a_checkpoint_and_compaction_cost_what_changed_with_ten_times_the_shards_too() {
    for shards in [4000, 40_000] {
        let drive = filled(shards).await;
        let store = drive.open().await;
        assert_eq!(store.reclaim().await.unwrap().moved_shards, 0);
        store.checkpoint().await.unwrap();
        store.checkpoint().await.unwrap();
        let path = |shard: ShardId| store.locate(shard).unwrap().path;
        let (first, before) = (path(id(0)), runs(&drive));
        let dead: Vec<ShardId> = (0..shards).map(id).filter(|shard| path(*shard) == first).skip(20).collect();
        store.delete(dead.clone()).await.unwrap();
        store.close().await;
        let new = runs(&drive).into_iter().filter(|name| !before.contains(name));
        let written: usize = new.map(|name| drive.file(&name).len()).sum();
        assert!(written <= 110 * dead.len() + (16 << 10), "{written} bytes for {} deletes", dead.len());

        let (reads, store) = (count_reads(&drive), drive.open().await);
        assert_eq!(store.reclaim().await.unwrap().moved_shards, 20);
        // The rows of the segment and their tombstones, a page for each shard, and the summaries.
        let most = dead.len() / 50 + 20 + 8 * store.index_usage().runs;
        assert!(reads.reached() <= most, "{} reads with {shards} shards", reads.reached());
    }
}

#[tokio::test]
async fn the_commit_thread_keeps_the_changes_within_their_memory() {
    let mut drive = filled(1000).await;
    drive.options.index_bytes = 64 << 10;
    let store = drive.open().await;
    for first in (1000..3000).step_by(50) {
        fill(&store, first..first + 50, 0).await;
    }
    drop(store);
    let replayed = drive.open_after_drop().await.recovery().replayed_records;
    assert!(replayed < 200, "{replayed} changes were only in memory");
}

#[tokio::test]
async fn a_damaged_copy_costs_nothing_and_its_run_is_rewritten() {
    let mut drive = filled(1000).await;
    let [run] = &runs(&drive)[..] else { panic!("{:?}", runs(&drive)) };
    drive.overwrite(&drive.path(run), &[0xff; 20_000], 0);
    drive.options.housekeeping = Housekeeping::Background;
    let store = drive.open().await;
    assert_eq!(store.list(None, 2000).await.unwrap().len(), 1000);
    until("the rewrite", || !runs(&drive).contains(run)).await;
    assert_eq!((store.state(), store.list(None, 2000).await.unwrap().len()), (DriveState::Ok, 1000));
}

#[tokio::test]
async fn with_both_copies_damaged_the_drive_fails_and_the_log_rebuilds_the_index() {
    let mut drive = filled(1000).await;
    let run = runs(&drive).remove(0);
    // All but the two blocks of the directory.
    drive.overwrite(&drive.path(&run), &vec![0; drive.file(&run).len() - 8192], 0);
    assert!(drive.offline().recovery().inconsistent);
    let store = drive.open().await;
    assert!(matches!(get(&store, id(1)).await, Err(StoreError::Failed(_))), "never NotFound");
    let DriveState::Failed { reason } = store.state() else { panic!("the drive goes on") };
    assert_eq!(reason, "reading the shard index failed: the shard index is damaged");
    store.close().await;

    drive.unlink(&run);
    let usual = std::mem::replace(&mut drive.options.index_bytes, 100);
    assert!(matches!(drive.try_open().await, Err(OpenError::IndexLost { .. })));
    drive.options.index_bytes = usual;
    let store = drive.open().await;
    assert_eq!((store.recovery().rebuilt, store.is_upgraded(), store.usage().shards), (true, false, 1000));
    store.checkpoint().await.unwrap();
    assert!(store.is_upgraded() && get(&store, id(1)).await.is_ok());
}

#[tokio::test]
async fn a_run_that_does_not_fit_loses_no_change() {
    let drive = filled(1000).await;
    let store = drive.open().await;
    store.delete((0..10).map(id).collect()).await.unwrap();
    fill(&store, 500..1500, 1).await;
    drive.fail_once(Operation::Write, ".run", 1, FaultKind::Enospc);
    assert!(matches!(store.checkpoint().await, Err(StoreError::Full)));
    assert_eq!(runs(&drive).len(), 1, "the unfinished run is removed");
    store.delete((1400..1500).map(id).collect()).await.unwrap();
    store.close().await;
    let offline = drive.offline();
    assert_eq!((offline.recovery().inconsistent, offline.recovery().replayed_records), (false, 0));
    assert_eq!(offline.ids().len(), 1390);
}

#[tokio::test]
async fn a_drive_keeps_format_2_until_it_is_upgraded_and_format_3_from_then_on() {
    let mut drive = SimDrive::new(SEGMENT);
    drive.options.upgrades = false;
    let store = drive.open().await;
    fill(&store, 0..3000, 0).await;
    store.close().await;
    assert_eq!((drive.offline().superblock().format_version, runs(&drive).len()), (2, 0));
    let store = drive.open().await;
    let before = store.index_usage().resident_bytes;
    store.upgrade().await.unwrap();
    assert!(store.index_usage().resident_bytes < before / 50);
    store.close().await;
    let store = drive.open().await;
    store.delete(vec![id(7)]).await.unwrap();
    store.close().await;
    let offline = drive.offline();
    assert_eq!((offline.superblock().format_version, runs(&drive).len(), offline.ids().len()), (3, 2, 2999));
}
