//! Long shards: their layout, and reading them in several steps.

use super::{
    fixture::{get, meta, payload, put, shard_id, units},
    sim_drive::SimDrive,
};
use ashlar_runtime::disk::sim::Operation;
use ashlar_storage::{DriveStore, StoreError};
use ashlar_types::ShardMeta;
use bytes::Bytes;
use futures_util::FutureExt;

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

#[tokio::test]
async fn an_uncached_read_is_verified_and_leaves_nothing_in_the_cache() {
    // Odd lengths let units cross buffers, and short segments let them cross extents.
    for (segment_bytes, len) in [(4 << 20, 65_536), (512 << 10, 65_536), (512 << 10, 70_001)] {
        let drive = SimDrive::new(segment_bytes);
        let written = units(1, &[len; 16]);
        let store = drive.open().await;
        put(&store, shard_id(1), &written).await.unwrap();
        let read = store.read_uncached(shard_id(1), 1..15).await.unwrap();
        assert!(read.into_iter().map(|unit| unit.bytes).eq(payload(&written[1..15])));
        // Without the gate, the thread may answer before the first poll ends.
        let gate = drive.hold(Operation::Read, "extents/");
        assert!(step(&store, 4).now_or_never().is_none());
        gate.open();
        step(&store, 4).await.unwrap();
        assert!(step(&store, 4).now_or_never().is_some(), "a plain read is cached");
        drive.damage(&store.locate(shard_id(1)).unwrap(), 2 * len as u64);
        assert!(matches!(
            store.read_uncached(shard_id(1), 1..15).await,
            Err(StoreError::Corrupt { unit: 2 })
        ));
    }
}

/// The description of a shard with 80 units under 4+2.
fn announced(number: u8) -> ShardMeta {
    ShardMeta { chunk_len: 4 * 80 * 65_536, ..meta(shard_id(number)) }
}

#[tokio::test]
async fn concurrent_writers_neither_fragment_their_shards_nor_waste_space() {
    // With rests after every third unit, pieces do not divide the reserved room.
    for (segment_bytes, rests_every) in [(16 << 20, 4), (16 << 20, 3), (4 << 20, 4)] {
        let drive = SimDrive::new(segment_bytes);
        let (store, written) = (drive.open().await, units(1, &[65_536; 80]));
        let mut writers = [store.put(announced(1)).await.unwrap(), store.put(announced(2)).await.unwrap()];
        for piece in written.chunks(rests_every) {
            for writer in &mut writers {
                for unit in piece {
                    writer.append(unit.clone()).await.unwrap();
                }
                writer.rest().await.unwrap();
            }
        }
        for writer in writers {
            writer.commit().await.unwrap();
        }
        assert_eq!(store.locate(shard_id(1)).unwrap().len, 4 * rests_every as u64 * 65_536);
        assert!(store.usage().dead < 65_536, "{:?}", store.usage());
        let store = drive.killed().open().await;
        for number in [1, 2] {
            assert!(get(&store, shard_id(number)).await.unwrap() == payload(&written));
        }
    }
}

#[tokio::test]
async fn a_stalled_write_takes_four_times_its_bytes_unless_space_is_short() {
    for (kept, factor) in [(0, 4), (600 << 20, 1)] {
        let drive = SimDrive::new(16 << 20);
        let store = drive.open().await;
        store.set_kept(kept);
        put(&store, shard_id(2), &units(2, &LENS)).await.unwrap();
        let (before, mut writer) = (store.usage().used, store.put(announced(1)).await.unwrap());
        for unit in units(1, &LENS[..4]) {
            writer.append(unit).await.unwrap();
        }
        writer.rest().await.unwrap();
        assert_eq!(store.usage().used - before, factor * 4 * 65_536);
    }
}
