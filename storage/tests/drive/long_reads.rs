//! Shards that are read in several steps.

use super::{
    fixture::{payload, put, shard_id, units},
    sim_drive::SimDrive,
};
use ashlar_runtime::disk::sim::Operation;
use ashlar_storage::{DriveStore, StoreError};
use bytes::Bytes;

const LENS: [usize; 16] = [65_536; 16];

async fn step(store: &DriveStore, first: u32) -> Result<Vec<Bytes>, StoreError> {
    Ok(store.read(shard_id(1), first..first + 4).await?.into_iter().map(|unit| unit.bytes).collect())
}

#[tokio::test]
async fn a_long_read_reads_the_record_once() {
    let drive = SimDrive::new(4 << 20);
    let (store, written) = (drive.open().await, units(1, &LENS));
    put(&store, shard_id(1), &written).await.unwrap();
    let (before, mut read) = (drive.disk.operations_of(Operation::Read), Vec::new());
    for first in [0, 4, 8, 12] {
        read.extend(step(&store, first).await.unwrap());
    }
    assert!(read == payload(&written));
    assert_eq!(drive.disk.operations_of(Operation::Read) - before, 1 + 4);
}

#[tokio::test]
async fn each_step_notices_a_shard_that_was_rewritten_damaged_or_deleted_meanwhile() {
    let drive = SimDrive::new(4 << 20);
    let (store, second) = (drive.open().await, units(2, &LENS));
    put(&store, shard_id(1), &units(1, &LENS)).await.unwrap();
    step(&store, 0).await.unwrap();
    put(&store, shard_id(1), &second).await.unwrap();
    assert!(step(&store, 4).await.unwrap() == payload(&second[4..8]));
    drive.damage(&store.locate(shard_id(1)).unwrap(), 9 * 65_536);
    assert!(matches!(step(&store, 8).await, Err(StoreError::Corrupt { unit: 9 })));
    store.delete(vec![shard_id(1)]).await.unwrap();
    assert!(matches!(step(&store, 12).await, Err(StoreError::NotFound)));
}
