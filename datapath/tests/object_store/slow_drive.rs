//! A slow drive holds up the writes that use it, and no others.

use crate::{
    cluster::{Faults, WATCHDOG},
    world::{Choice, World, ms, profile, settle, while_time_passes, world_of},
};
use ashlar_types::DriveId;

const SLOW: DriveId = DriveId(3);

#[tokio::test]
async fn writes_avoid_a_drive_once_one_of_them_had_to_leave_it_behind() {
    let stalls: [fn(&mut Faults); 2] =
        [|faults| faults.holds_unit = Some(5), |faults| faults.holds_commit = true];
    for stall in stalls {
        let world = World::new(Choice { drives: 12, ..Choice::of(profile(4, 2, 100, 0)) });
        let bytes = world.bytes(100_000);
        while world.drives.appended(SLOW) == 0 {
            world.put("before", &bytes).await.unwrap();
        }
        world.drives.fault(SLOW, stall);
        while world.repairs().is_empty() {
            while_time_passes(&world, ms(100), Box::pin(world.put("first", &bytes))).await.unwrap();
        }
        // The clock stands still: a write to the slow drive would wait for ever.
        for number in 0..20 {
            let key = format!("k{number}");
            tokio::time::timeout(WATCHDOG, world.put(&key, &bytes))
                .await
                .expect("the drive is avoided")
                .unwrap();
        }
        assert!(world.drives.faults(SLOW).reported_slow, "other gateways learn of it");
    }
}

#[tokio::test]
async fn a_drive_that_other_nodes_have_found_slow_is_not_tried() {
    let world = World::new(Choice { drives: 12, ..Choice::of(profile(4, 2, 100, 0)) });
    let bytes = world.bytes(100_000);
    let keys: Vec<String> = (0..20).map(|number| format!("k{number}")).collect();
    for key in &keys {
        world.put(key, &bytes).await.unwrap();
    }
    let appended = world.drives.appended(SLOW);
    assert!(appended > 0);
    world.drives.fault(SLOW, |faults| faults.confirmed_slow = true);
    for key in &keys {
        assert_eq!(world.read(key).await.unwrap(), bytes);
        world.put(key, &bytes).await.unwrap();
    }
    assert_eq!((world.drives.gets_of(SLOW), world.drives.appended(SLOW)), (0, appended));
}

#[tokio::test]
async fn units_that_wait_for_a_slow_drive_keep_no_rows() {
    // Every write uses the drive. The first one finds out that it is slow.
    let world = world_of(profile(4, 2, 100, 0));
    world.drives.fault(SLOW, |faults| faults.holds_commit = true);
    let bytes = world.bytes(16 * 1024 + 1);
    while_time_passes(&world, ms(100), Box::pin(world.put("first", &bytes))).await.unwrap();
    world.drives.fault(SLOW, |faults| faults.holds_unit = Some(3));
    while_time_passes(&world, ms(100), Box::pin(world.put("second", &bytes))).await.unwrap();
    settle().await;
    assert!(world.gathering.available() < world.gathering.limit(), "the late slot has its units");
    assert_eq!(world.store.live_row_bytes(), 0);

    world.drives.fault(SLOW, |faults| *faults = Faults::default());
    world.until_memory_is_free().await;
}

#[tokio::test]
async fn a_write_that_needs_no_drive_does_not_wait_for_the_memory_of_rows() {
    let world = world_of(profile(4, 2, 100, 0));
    let _rows = world.memory.try_reserve(world.memory.limit()).unwrap();
    let bytes = world.bytes(4000);
    while_time_passes(&world, ms(1000), Box::pin(world.put("k", &bytes))).await.unwrap();
    assert_eq!(world.read("k").await.unwrap(), bytes);
}
