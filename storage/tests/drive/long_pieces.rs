//! Writers that gather units into long pieces.

use super::{
    fixture::{get, meta, payload, put, shard_id, unit, units},
    sim_drive::SimDrive,
};
use ashlar_runtime::{
    SimDisk,
    disk::sim::{Operation, Survivors},
};
use ashlar_storage::StoreError;
use futures_util::FutureExt;

const K: usize = 1024;

#[tokio::test]
async fn long_pieces_take_fewer_writes_while_they_are_allowed_and_segments_are_large() {
    // Of 64 units, the first `long` may be gathered into long pieces.
    for (segment, long, pieces) in
        [(64 << 20, 0, 16), (64 << 20, 64, 7), (64 << 20, 43, 13), (16 << 20, 64, 16)]
    {
        let drive = SimDrive::new(segment);
        let store = drive.open().await;
        // This creates the segments.
        put(&store, shard_id(1), &units(1, &[256 * K; 2])).await.unwrap();
        let (before, content) = (drive.disk.operations_of(Operation::Write), units(2, &[64 * K; 64]));
        let mut writer = store.put(meta(shard_id(2))).await.unwrap();
        for (index, unit) in content.iter().enumerate() {
            writer.allow_long_pieces(index < long);
            writer.append(unit.clone()).await.unwrap();
        }
        assert_eq!(writer.held_bytes(), if pieces == 7 { 1 << 20 } else { 256 << 10 });
        writer.rest().await.unwrap();
        assert_eq!(writer.held_bytes(), 0);
        assert_eq!(drive.disk.operations_of(Operation::Write) - before, pieces, "{segment}, {long}");
        writer.commit().await.unwrap();
        let killed = drive.killed().open().await;
        assert!(get(&killed, shard_id(2)).await.unwrap() == payload(&content));
    }
}

#[tokio::test]
async fn pieces_are_short_while_the_queue_of_the_drive_is_long() {
    let drive = SimDrive::new(64 << 20);
    let store = drive.open().await;
    let mut writers = Vec::new();
    for number in 0..5 {
        let mut writer = store.put(meta(shard_id(number))).await.unwrap();
        writer.append(unit(1, 1024 * K)).await.unwrap();
        writer.rest().await.unwrap();
        writers.push(writer);
    }
    let gate = drive.hold(Operation::Write, "extents/");
    for (number, writer) in writers.iter_mut().enumerate() {
        writer.allow_long_pieces(true);
        // A second short piece waits for the first.
        let is_one_piece = writer.append(unit(9, 1024 * K)).now_or_never().is_some();
        assert_eq!(is_one_piece, number < 4, "{number}");
    }
    gate.open();
}

#[tokio::test]
async fn a_shard_of_long_and_short_pieces_is_whole_or_absent_after_a_power_cut_at_any_point() {
    let drive = SimDrive::new(64 << 20);
    let store = drive.open().await;
    let (earlier, content) = (units(1, &[256 * K; 2]), units(2, &[&[64 * K; 70][..], &[777]].concat()));
    put(&store, shard_id(1), &earlier).await.unwrap();
    let (first, mut held_max) = (drive.disk.history().events.len(), 0);
    let mut writer = store.put(meta(shard_id(2))).await.unwrap();
    for (index, unit) in content.iter().enumerate() {
        // Memory is scarce for a moment, in the middle of the second long piece. The last piece is long and ragged.
        writer.allow_long_pieces(index != 42);
        writer.append(unit.clone()).await.unwrap();
        held_max = held_max.max(writer.held_bytes());
    }
    assert!(held_max > 1 << 20);
    writer.commit().await.unwrap();
    let history = drive.disk.history();
    let last = history.events.len();
    for end in first..=last {
        for survivors in [Survivors::None, Survivors::All, Survivors::Random { seed: end as u64 }] {
            let cut = SimDrive { disk: SimDisk::with_image(history.crash(end, survivors)), ..drive.clone() };
            let store = cut.open().await;
            assert!(get(&store, shard_id(1)).await.unwrap() == payload(&earlier));
            match get(&store, shard_id(2)).await {
                Err(StoreError::NotFound) if end < last => {}
                read => assert!(
                    read.is_ok_and(|read| read == payload(&content)),
                    "{end} of {last}, {survivors:?}"
                ),
            }
        }
    }
}
