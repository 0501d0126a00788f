//! Memory is taken row by row, in turns that end.

use crate::{
    cluster::WATCHDOG,
    world::{Choice, World, body, ms, payload, profile, put, while_time_passes, world, world_of},
};
use ashlar_runtime::{
    Clock,
    request::{self, Request},
};
use ashlar_types::{BodyFrame, DriveId, ObjectError, service::Selection};
use futures_util::{StreamExt, future::join_all, stream};
use std::{pin::pin, sync::Arc};

/// Six units of 1 KiB.
const ROW: u64 = 6 * 1024;
/// Two queued, one in the drives' hands, one being sent, one being read.
const ROWS_MAX: u64 = 5;

#[tokio::test]
async fn a_slow_drive_holds_back_the_body_and_no_memory() {
    for held in [0, 1, 2, 30] {
        let world = world_of(profile(4, 2, 1000, 0));
        world.drives.fault(DriveId(3), |faults| faults.holds_unit = Some(held));
        let piece = world.bytes(1000);
        let pieces = stream::repeat(()).take(400).map(move |()| Ok(BodyFrame::Data(piece.clone())));
        let payload = payload(Box::pin(pieces), Some(400_000));
        let write = world.store.put_object(put("k", payload));
        // Nothing is let go of before the drive has taken its first unit.
        let rows = if held == 0 { ROWS_MAX - 1 } else { ROWS_MAX };
        let watch = async {
            while world.store.live_row_bytes() < rows * ROW || world.drives.appended(DriveId(1)) < held + 2 {
                tokio::task::yield_now().await;
            }
            for _ in 0..10_000 {
                tokio::task::yield_now().await;
                assert!(world.store.live_row_bytes() <= rows * ROW, "{held}");
                assert!(world.drives.appended(DriveId(1)) <= held + 4, "{held}");
            }
            world.drives.fault(DriveId(3), |faults| faults.holds_unit = None);
        };
        let (written, ()) = tokio::join!(write, watch);
        assert_eq!(written.unwrap().size, 400_000);
        world.until_memory_is_free().await;
    }
}

#[tokio::test]
async fn a_drive_may_keep_rows_for_long_writes_only_while_most_memory_is_free() {
    let world = world_of(profile(4, 2, 10, 0));
    let bytes = world.bytes(100_000);
    let taken = world.memory.try_reserve(world.memory.limit() / 4).unwrap();
    world.put("a", &bytes).await.unwrap();
    assert_eq!((world.drives.appended(DriveId(1)), world.drives.long_writes(DriveId(1))), (25, 0));
    drop(taken);
    world.put("b", &bytes).await.unwrap();
    assert_eq!(world.drives.long_writes(DriveId(1)), 25);

    let small = World::new(Choice { memory: 255 * ROW, ..Choice::of(profile(4, 2, 10, 0)) });
    small.put("c", &bytes).await.unwrap();
    assert_eq!(small.drives.long_writes(DriveId(1)), 0);
}

#[tokio::test]
async fn a_write_without_memory_waits_for_its_turn_before_its_body_is_read() {
    let world = world_of(profile(4, 2, 10, 0));
    let all = world.memory.try_reserve(world.memory.available()).unwrap();
    let bytes = world.bytes(100_000);
    let body = payload(Box::pin(stream::once(async { panic!("the body must not be read") })), Some(100_000));
    let refused = world.store.put_object(put("k", body));
    let refused = Box::pin(while_time_passes(&world, ms(1000), refused)).await;
    assert!(matches!(refused, Err(ObjectError::SlowDown(_))), "{refused:?}");
    assert!(world.clock.monotonic() >= ms(45_000));

    let mut write = pin!(world.put("k", &bytes));
    assert!(futures_util::poll!(write.as_mut()).is_pending());
    drop(all);
    assert_eq!(write.await.unwrap().size, 100_000);
}

#[tokio::test]
async fn many_writes_take_turns_within_little_memory_and_all_end() {
    // Rows of four, each more than one write may hold on the drives; seven of them fit.
    let choice = Choice { memory: 7 * ROW, ..Choice::of(profile(4, 2, 20, 0)) };
    let world = World::new(choice);
    (1..=6).for_each(|drive| world.drives.fault(DriveId(drive), |faults| faults.gathers = 3));
    let bytes = world.bytes(100_000);
    let writes = (0..24).map(|number| {
        let (world, bytes) = (&world, &bytes);
        async move { world.put(&format!("k{number}"), bytes).await }
    });
    let written = tokio::time::timeout(WATCHDOG, join_all(writes)).await.expect("no write waits for another");
    assert!(written.iter().all(Result::is_ok), "{written:?}");
    assert_eq!(world.repairs(), []);
    for number in 0..24 {
        assert_eq!(world.read(&format!("k{number}")).await.unwrap(), bytes);
    }
    world.until_memory_is_free().await;
}

#[tokio::test]
async fn clients_that_stop_in_the_middle_of_a_row_hold_up_nobody() {
    let world = World::new(Choice { memory: 8 * ROW, ..Choice::of(profile(4, 2, 20, 0)) });
    let (part, bytes) = (world.bytes(1000), world.bytes(100_000));
    let silent = (0..40).map(|number| {
        let sent = stream::iter([Ok(BodyFrame::Data(part.clone()))]).chain(stream::pending());
        let key = format!("silent-{number}");
        let world = &world;
        async move { world.store.put_object(put(&key, payload(Box::pin(sent), Some(100_000)))).await }
    });
    let new = while_time_passes(&world, ms(50), world.put("new", &bytes));
    let written = tokio::select! {
        biased;
        ended = join_all(silent) => panic!("{ended:?}"),
        written = new => written,
    };
    assert_eq!(written.unwrap().size, 100_000);
    world.until_memory_is_free().await;
}

#[tokio::test]
async fn copies_read_and_write_within_little_memory_of_each() {
    let world = World::new(Choice { memory: 7 * ROW, ..Choice::of(profile(4, 2, 20, 0)) });
    (1..=6).for_each(|drive| world.drives.fault(DriveId(drive), |faults| faults.gathers = 3));
    let bytes = world.bytes(100_000);
    world.put("source", &bytes).await.unwrap();
    let copies = (0..12).map(|number| world.copy("source", number));
    let copied = tokio::time::timeout(WATCHDOG, join_all(copies)).await.expect("no copy waits for another");
    let refused: Vec<_> = copied.into_iter().filter_map(Result::err).collect();
    assert_eq!(refused, []);
    assert_eq!(world.read("copy-7").await.unwrap(), bytes);
    world.until_memory_is_free().await;
}

#[tokio::test]
async fn a_read_holds_memory_only_for_rows_that_its_client_does_not_have() {
    let world = world();
    let bytes = world.bytes(200_000);
    world.put("k", &bytes).await.unwrap();
    world.until_memory_is_free().await;
    let read = world.open("k", Selection::Whole).await.unwrap();
    assert!(world.reads.available() < world.reads.limit());
    let mut stream = read.body.unwrap();
    stream.next().await.unwrap().unwrap();
    drop(stream);
    world.until_memory_is_free().await;

    let all = world.reads.try_reserve(world.reads.available()).unwrap();
    let refused = while_time_passes(&world, ms(1000), world.open("k", Selection::Whole)).await.err();
    assert!(matches!(refused, Some(ObjectError::SlowDown(_))), "{refused:?}");
    drop(all);
    assert_eq!(world.read("k").await.unwrap(), bytes);
}

#[tokio::test]
async fn a_reader_that_stops_reading_stops_the_drives() {
    let world = world_of(profile(1, 0, 1000, 0));
    let bytes = world.bytes(100 * 1024);
    world.store.put_object(put("k", body(vec![bytes], None))).await.unwrap();
    let mut stream = world.open("k", Selection::Whole).await.unwrap().body.unwrap();
    stream.next().await.unwrap().unwrap();
    let left = |drives: &crate::cluster::Drives| drives.handed_out(DriveId(1));
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    // Two rows ahead, one held back, one in hand, one being passed on, the first.
    assert!(left(&world.drives) <= 6, "{}", left(&world.drives));
}

#[tokio::test]
async fn units_go_to_a_drive_in_bursts_and_none_waits_for_a_silent_client() {
    let (world, drive) = (world_of(profile(4, 2, 1000, 0)), DriveId(3));
    world.drives.fault(drive, |faults| faults.burst_bytes = 4096);
    let bytes = world.bytes(7 * 4096);
    let (frames, mut arriving) = tokio::sync::mpsc::unbounded_channel();
    frames.send(Ok(BodyFrame::Data(bytes.slice(..6 * 4096)))).unwrap();
    let body = stream::poll_fn(move |context| arriving.poll_recv(context));
    let write = world.store.put_object(put("k", payload(Box::pin(body), Some(7 * 4096))));
    let client = async {
        world.drives.until(|drives| drives.appended(DriveId(1)) == 6 && drives.appended(drive) >= 4).await;
        assert_eq!(world.drives.appended(drive), 4);
        while_time_passes(&world, ms(100), world.drives.until(|drives| drives.appended(drive) == 6)).await;
        frames.send(Ok(BodyFrame::Data(bytes.slice(6 * 4096..)))).unwrap();
        drop(frames);
    };
    tokio::join!(write, client).0.unwrap();
    assert_eq!(world.drives.appended(drive), 7);
    assert_eq!(world.read("k").await.unwrap(), bytes);
}

#[tokio::test]
async fn a_stalled_upload_loses_its_row_only_when_the_rows_are_nearly_used_up() {
    let world = World::new(Choice { memory: 16 * ROW, ..Choice::of(profile(4, 2, 20, 0)) });
    let _gathering = world.gathering.try_reserve(world.gathering.limit()).unwrap();
    let sent = stream::iter([Ok(BodyFrame::Data(world.bytes(1000)))]).chain(stream::pending());
    let of_tenant = Request::new(world.clock.clone());
    let shares = [Arc::default(), Arc::default()];
    ashlar_runtime::share::divide(&shares, 1, ms(0));
    of_tenant.join(&shares[0]);
    let stalled = world.store.put_object(put("k", payload(Box::pin(sent), Some(100_000))));
    let mut stalled = Box::pin(request::scope(Some(of_tenant), stalled));
    let mut others = world.memory.try_reserve(11 * ROW).unwrap();
    let patient = async {
        tokio::select! {
            ended = &mut stalled => panic!("{ended:?}"),
            () = world.clock.sleep(ms(10_000)) => {}
        }
    };
    while_time_passes(&world, ms(100), patient).await;

    others.join(world.memory.try_reserve(world.memory.available()).unwrap());
    let refused = tokio::time::timeout(WATCHDOG, while_time_passes(&world, ms(100), stalled)).await;
    assert!(matches!(refused, Ok(Err(ObjectError::SlowDown(_)))), "{refused:?}");
    assert_eq!(world.memory.available(), ROW);
}
