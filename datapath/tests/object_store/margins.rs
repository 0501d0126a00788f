//! Moves keep the margin of a chunk whose layout is not that of its placement group.

use crate::{
    crowding::blobs,
    moving::look,
    world::{Choice, World, profile},
};
use ashlar_placement::{DriveState, Slot};
use ashlar_types::{DriveId, FailureDomain, NodeId, PgId};

/// One 2+2 object on the drives 1 to 4. Node n has the drives n and n + 4.
async fn spread_object() -> World {
    let world = World::new(Choice { drives: 8, ..Choice::of(profile(2, 2, 20, 2048)) });
    world.metadata.raise_level();
    world.metadata.set_map(|map| {
        for (id, drive) in &mut map.drives {
            drive.node = NodeId((id.0 - 1) % 4 + 1);
            map.nodes.insert(drive.node, map.nodes[&NodeId(1)].clone());
        }
        map.profiles.values_mut().for_each(|profile| profile.domain = FailureDomain::Node);
        map.pgs.retain(|id, _| *id == PgId(1));
    });
    place(&world, [1, 2, 3, 4], [1, 2, 3, 4]);
    world.put("a", &world.bytes(30_000)).await.unwrap();
    world
}

fn place(world: &World, current: [u32; 4], next: [u32; 4]) {
    world.metadata.set_map(|map| {
        let pg = map.pgs.get_mut(&PgId(1)).unwrap();
        let slot = |(current, next)| Slot {
            current: Some(DriveId(current)),
            next: (next != current).then_some(DriveId(next)),
        };
        pg.slots = current.into_iter().zip(next).map(slot).collect();
        pg.interval.0 += 1;
    });
}

fn drives(world: &World) -> Vec<u32> {
    blobs(world, "a")[0].chunks[0].slots.iter().flatten().map(|drive| drive.0).collect()
}

#[tokio::test]
async fn a_shard_waits_until_its_placement_group_is_spread_again() {
    let world = spread_object().await;
    place(&world, [1, 2, 3, 4], [1, 2, 3, 5]);
    assert!(look(&world).await.pgs.is_empty(), "the next move begins only when this one has ended");
    assert!(world.repair(2, ..).await.failure.unwrap().to_string().contains("less safe"));
    assert_eq!(drives(&world), [1, 2, 3, 4]);

    // The first shard needs the drive of the last, and the last one the node of the first.
    place(&world, [1, 2, 3, 5], [4, 2, 3, 5]);
    look(&world).await;
    world.repair(2, ..).await;
    assert_eq!((drives(&world), world.repairs().len()), (vec![4, 2, 3, 5], 0));
    for drive in [1, 2, 3] {
        world.drives.fault(DriveId(drive), |faults| faults.down = true);
    }
    assert_eq!(world.read("a").await.unwrap().len(), 30_000);
}

#[tokio::test]
async fn a_stray_on_a_lost_drive_counts_as_lacking() {
    let world = spread_object().await;
    place(&world, [1, 2, 3, 8], [1, 2, 3, 8]);
    look(&world).await;
    assert_eq!(world.repair(2, 1..).await.repaired, 0);
    world.drives.fault(DriveId(4), |faults| faults.down = true);
    world.metadata.set_map(|map| map.drives.get_mut(&DriveId(4)).unwrap().state = DriveState::Lost);
    world.repair(2, 1..).await;
    assert_eq!(drives(&world), [1, 2, 3, 8]);
}
