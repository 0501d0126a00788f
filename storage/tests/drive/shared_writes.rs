//! Large shards of one piece, which the commit thread writes together.

use super::{
    fixture::{get, meta, payload, put, shard_id, units, until},
    sim_drive::{Gate, SimDrive},
    writing::is_in,
};
use ashlar_runtime::disk::sim::{FaultKind, Operation};
use ashlar_storage::{DriveStore, ShardUnit, StoreError};
use futures_util::{FutureExt, future::join_all};

const K: usize = 1024;

/// Holds the commit thread in a flush, so that what is queued meanwhile becomes one batch.
async fn hold_commits(drive: &SimDrive, store: &DriveStore) -> Gate {
    let (gate, small) = (drive.hold(Operation::SyncFile, "log/"), units(0, &[10]));
    tokio::select! {
        ended = put(store, shard_id(200), &small) => panic!("the flush is held: {ended:?}"),
        () = until("the commit thread waits", || gate.reached() > 0) => gate,
    }
}

async fn commit_together(
    drive: &SimDrive,
    store: &DriveStore,
    shards: &[Vec<ShardUnit>],
) -> Vec<Result<(), StoreError>> {
    let gate = hold_commits(drive, store).await;
    let mut commits = Vec::new();
    for (number, units) in (0..).zip(shards) {
        let mut writer = store.put(meta(shard_id(number))).await.unwrap();
        for unit in units {
            writer.append(unit.clone()).await.unwrap();
        }
        let mut commit = Box::pin(writer.commit());
        assert!((&mut commit).now_or_never().is_none());
        commits.push(commit);
    }
    gate.open();
    join_all(commits).await
}

#[tokio::test]
async fn shards_of_one_piece_share_a_write_and_its_refusal() {
    let shapes: [&[usize]; 3] = [&[64 * K; 4], &[64 * K, 64 * K, 1], &[100_001, 100_002]];
    let shards: Vec<_> = (0..).zip(shapes).map(|(seed, lens)| units(seed, lens)).collect();
    let drive = SimDrive::new(16 << 20);
    let store = drive.open().await;
    // Opens a segment.
    put(&store, shard_id(201), &shards[0]).await.unwrap();
    drive.fail_once(Operation::Write, "extents/", 0, FaultKind::Enospc);
    assert!(
        commit_together(&drive, &store, &shards).await.iter().all(|put| matches!(put, Err(StoreError::Full)))
    );
    assert!(store.stat(shard_id(0)).await.unwrap().is_none());

    drive.disk.faults().clear();
    assert!(commit_together(&drive, &store, &shards).await.iter().all(Result::is_ok));
    store.close().await;
    let store = drive.open().await;
    for (number, units) in (0..).zip(&shards) {
        assert!(is_in(&store, shard_id(number), "extents"));
        assert!(get(&store, shard_id(number)).await.unwrap() == payload(units));
    }
}

#[tokio::test]
async fn a_written_shard_that_ends_with_an_empty_unit_is_not_overwritten_by_its_neighbour() {
    let (long, short) = (units(1, &[256 * K, 256 * K, 0]), units(2, &[256 * K]));
    let drive = SimDrive::new(16 << 20);
    let store = drive.open().await;
    let mut writer = store.put(meta(shard_id(100))).await.unwrap();
    for unit in &long {
        writer.rest().await.unwrap();
        writer.append(unit.clone()).await.unwrap();
    }
    let gate = hold_commits(&drive, &store).await;
    let (mut commit, mut neighbour) = (Box::pin(writer.commit()), Box::pin(put(&store, shard_id(0), &short)));
    assert!((&mut commit).now_or_never().is_none() && (&mut neighbour).now_or_never().is_none());
    gate.open();
    tokio::try_join!(commit, neighbour).unwrap();
    assert!(get(&store, shard_id(100)).await.unwrap() == payload(&long));
    assert!(get(&store, shard_id(0)).await.unwrap() == payload(&short));
}
