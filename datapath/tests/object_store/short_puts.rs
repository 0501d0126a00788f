//! Objects of up to four rows, whose drives can refuse their shards only at the commit.

use crate::{
    cluster::Faults,
    world::{Choice, World, ms, payload, put, while_time_passes},
};
use ashlar_types::{BodyFrame, DriveId, FailureDomain, Profile};
use futures_util::{StreamExt, stream};

const LENGTHS: [usize; 3] = [100_000, (256 << 10) + 1, 1 << 20];

fn world(drives: u32) -> World {
    let profile = Profile::new(4, 2, FailureDomain::Drive).unwrap();
    let world = World::new(Choice { drives, ..Choice::of(profile) });
    world.drives.fault(DriveId(1), |faults| faults.short_puts = true);
    world
}

#[tokio::test]
async fn each_drive_is_asked_once() {
    for len in LENGTHS {
        let world = world(6);
        let bytes = world.bytes(len);
        world.put("k", &bytes).await.unwrap();
        assert_eq!((world.drives.opens(), world.drives.shards().len()), (6, 6));
        assert_eq!(world.read("k").await.unwrap(), bytes);
    }
}

#[tokio::test]
async fn a_refusal_costs_no_shard_and_leaves_no_orphan() {
    let refusals: [fn(&mut Faults); 3] = [
        |faults| faults.unreachable = true,
        |faults| faults.fails_commit = true,
        |faults| faults.stale_interval = true,
    ];
    for (refuse, len) in refusals.into_iter().flat_map(|refuse| LENGTHS.map(|len| (refuse, len))) {
        let world = world(7);
        world.drives.fault(DriveId(2), refuse);
        let bytes = world.bytes(len);
        for number in 0..5 {
            let key = format!("k{number}");
            while_time_passes(&world, ms(10), Box::pin(world.put(&key, &bytes))).await.unwrap();
            assert_eq!(world.read(&key).await.unwrap(), bytes);
        }
        assert!(world.drives.commits() > 30, "some were written twice");
        world.drives.until(|drives| drives.shards().len() == 30).await;
        assert_eq!(world.repairs(), []);
    }
}

#[tokio::test]
async fn a_client_that_withholds_the_end_of_its_body_holds_no_row() {
    let world = world(6);
    let sent = stream::iter([Ok(BodyFrame::Data(world.bytes(1 << 20)))]).chain(stream::pending());
    let written = async {
        world.drives.until(|drives| drives.appended(DriveId(1)) == 4).await;
        world.until_memory_is_free().await;
    };
    tokio::select! {
        ended = world.store.put_object(put("k", payload(Box::pin(sent), Some(1 << 20)))) => panic!("{ended:?}"),
        () = while_time_passes(&world, ms(100), written) => {}
    }
}
