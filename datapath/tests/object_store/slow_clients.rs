//! Clients that download slowly get their bytes, and hold nothing that other reads wait for.

use crate::{
    cluster::WATCHDOG,
    world::{Choice, World, body, collect, ms, profile, put, settle, while_time_passes},
};
use ashlar_types::{
    DriveId, ObjectError, RangeRequest, ReadStream,
    service::{PutObject, Selection},
};
use futures_util::StreamExt;

const UNIT: usize = 1024;

/// 4+2 with units of 1 KiB, and this much memory in each budget.
fn world_with(memory_kib: u64, chunk_rows: u64) -> World {
    World::new(Choice { memory: memory_kib << 10, ..Choice::of(profile(4, 2, chunk_rows, 2048)) })
}

async fn open(world: &World, selection: Selection) -> ReadStream {
    world.open("k", selection).await.unwrap().body.unwrap()
}

/// The client does nothing for two seconds.
async fn pause(world: &World) {
    settle().await;
    world.clock.advance(ms(2000));
    settle().await;
}

/// Reads to the end or the first error, and pauses after every `burst` pieces.
async fn read_slowly(
    world: &World,
    mut stream: ReadStream,
    burst: usize,
) -> (Vec<u8>, Result<(), ObjectError>) {
    let (mut read, mut pieces) = (Vec::new(), 0);
    while let Some(piece) = stream.next().await {
        match piece {
            Ok(piece) => read.extend_from_slice(&piece),
            Err(error) => return (read, Err(error)),
        }
        pieces += 1;
        if pieces % burst == 0 {
            pause(world).await;
        }
    }
    (read, Ok(()))
}

#[tokio::test]
async fn two_hundred_stalled_downloads_hold_up_no_other_read() {
    let world = world_with(128, 100);
    let bytes = world.bytes(60_000);
    world.put("k", &bytes).await.unwrap();
    let mut stalled = Vec::new();
    for _ in 0..200 {
        let mut stream = while_time_passes(&world, ms(100), open(&world, Selection::Whole)).await;
        stalled.push((stream.next().await.unwrap().unwrap(), stream));
    }
    pause(&world).await;
    assert_eq!(world.reads.available(), world.reads.limit());

    // The clock stands still, so nothing here can wait for a deadline.
    let others = async {
        assert_eq!(world.read("k").await.unwrap(), bytes);
        // The last to stall are first: there was no memory to keep their rows in.
        for (first, stream) in stalled.into_iter().rev() {
            assert_eq!([first, collect(stream).await.unwrap()].concat(), bytes);
        }
    };
    tokio::time::timeout(WATCHDOG, others).await.expect("no read waits for a stalled one");
    world.until_memory_is_free().await;
}

#[tokio::test]
async fn no_more_units_are_requested_than_there_is_memory_for() {
    let world = world_with(256, 1000);
    world.put("k", &world.bytes(2000 * UNIT)).await.unwrap();
    let mut stream = open(&world, Selection::Whole).await;
    for taken in 0..1000 {
        if taken % 37 == 0 {
            settle().await;
        }
        let reserved = usize::try_from(world.reads.limit() - world.reads.available()).unwrap();
        let ahead = world.drives.requested() - taken;
        assert!(ahead * UNIT <= reserved, "{ahead} units in {reserved} bytes");
        stream.next().await.unwrap().unwrap();
    }
    assert!(world.drives.gets() < 200, "units are requested many at a time: {}", world.drives.gets());
}

#[tokio::test]
async fn nothing_is_read_twice_for_a_client_that_is_known_to_be_slow() {
    for (has_memory, units_per_get) in [(true, 3), (false, 1)] {
        let world = world_with(1024, 1000);
        world.put("k", &world.bytes(200 * UNIT)).await.unwrap();
        let _taken = (!has_memory).then(|| world.slow_reads.try_reserve(world.slow_reads.limit()).unwrap());
        let mut stream = open(&world, Selection::Whole).await;
        stream.next().await.unwrap().unwrap();
        pause(&world).await;
        let kept = usize::try_from(world.slow_reads.limit() - world.slow_reads.available()).unwrap();
        let kept = if has_memory { kept / UNIT } else { 0 };
        let (requested, gets) = (world.drives.requested(), world.drives.gets());

        // It needs none of the memory of fast clients either.
        let _of_others = world.reads.try_reserve(world.reads.limit()).unwrap();
        let reading = tokio::time::timeout(WATCHDOG, read_slowly(&world, stream, 5));
        let (rest, ended) = reading.await.expect("a slow client does not wait for fast ones");
        assert_eq!((rest.len(), ended), (199 * UNIT, Ok(())));
        assert_eq!(world.drives.requested() - requested, 199 - kept);
        assert!((world.drives.gets() - gets) * units_per_get <= 199);
    }
}

#[tokio::test]
async fn a_drive_that_is_a_little_late_is_not_stood_in_for_when_the_client_is_slow() {
    let world = world_with(1024, 1000);
    world.put("k", &world.bytes(200 * UNIT)).await.unwrap();
    let _taken = world.slow_reads.try_reserve(world.slow_reads.limit()).unwrap();
    // The gateway learns that drives usually answer at once.
    world.read("k").await.unwrap();
    let mut stream = open(&world, Selection::Whole).await;
    stream.next().await.unwrap().unwrap();
    pause(&world).await;
    let hold = |holds| {
        (1..=6).for_each(|drive| world.drives.fault(DriveId(drive), |faults| faults.holds_get = holds))
    };
    hold(true);
    let gets = world.drives.gets();
    let late = async {
        settle().await;
        world.clock.advance(ms(150));
        settle().await;
        hold(false);
    };
    tokio::join!(stream.next(), late).0.unwrap().unwrap();
    assert_eq!(world.drives.gets() - gets, 1);
}

#[tokio::test]
async fn a_slow_client_reads_from_a_drive_that_fast_ones_avoid() {
    let world = world_with(1024, 1000);
    world.put("k", &world.bytes(40 * UNIT)).await.unwrap();
    let _taken = world.slow_reads.try_reserve(world.slow_reads.limit()).unwrap();
    let (avoided, _) = world.drives.shards().into_iter().find(|(_, shard)| shard.slot.0 == 1).unwrap();
    world.drives.fault(avoided, |faults| faults.holds_get = true);
    while_time_passes(&world, ms(100), world.read("k")).await.unwrap();
    world.drives.fault(avoided, |faults| faults.holds_get = false);

    let mut stream = open(&world, Selection::Whole).await;
    stream.next().await.unwrap().unwrap();
    pause(&world).await;
    assert_eq!(world.drives.gets_of(avoided), 1, "the fast beginning has avoided it");
    let requested = world.drives.requested();
    assert_eq!(collect(stream).await.unwrap().len(), 39 * UNIT);
    assert_eq!(world.drives.requested() - requested, 39);
}

#[tokio::test]
async fn a_read_resumes_at_the_right_byte_wherever_its_client_pauses() {
    // Entries on drives and in the metadata, chunks that end in a short row, and a drive that is down.
    let world = world_with(1024, 2);
    let mut whole = Vec::new();
    for len in [30_000, 7, 20_001, 100] {
        let piece = world.bytes(len);
        let append_at = Some(whole.len() as u64);
        let append = PutObject { append_at, ..put("k", body(vec![piece.clone()], Some(len))) };
        world.store.put_object(append).await.unwrap();
        whole.extend_from_slice(&piece);
    }
    for (room_kib, is_degraded) in [(0, false), (5, false), (1024, false), (0, true), (1024, true)] {
        world.drives.fault(DriveId(2), |faults| faults.down = is_degraded);
        let taken = world.slow_reads.try_reserve((1024 - room_kib) << 10).unwrap();
        for burst in [1, 3, 14, 29, 31, 50] {
            for from in [0, 1500, 29_999] {
                let selection = Selection::Range(RangeRequest::From(from));
                let (read, ended) = read_slowly(&world, open(&world, selection).await, burst).await;
                let wanted = &whole[usize::try_from(from).unwrap()..];
                assert!(ended.is_ok() && read == wanted, "{ended:?} {room_kib} {is_degraded} {burst} {from}");
            }
        }
        drop(taken);
        world.until_memory_is_free().await;
    }
}

#[tokio::test]
async fn bytes_that_change_before_they_are_read_again_never_complete_an_object() {
    let world = world_with(1024, 100);
    let bytes = world.bytes(20_000);
    world.put("k", &bytes).await.unwrap();
    let _taken = world.slow_reads.try_reserve(world.slow_reads.limit()).unwrap();
    let mut stream = open(&world, Selection::Whole).await;
    let first = stream.next().await.unwrap().unwrap();
    pause(&world).await;
    let (drive, shard) = world.drives.shards().into_iter().find(|(_, shard)| shard.slot.0 == 2).unwrap();
    world.drives.replace(drive, shard, 0);
    let (rest, ended) = read_slowly(&world, stream, 3).await;
    assert_eq!(ended, Err(ObjectError::Unreadable));
    assert!(first.len() + rest.len() < bytes.len());
}
