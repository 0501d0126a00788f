//! Storage classes: shards follow their class's profile; archived data is read only from a restored copy.

use crate::{
    multipart::put_in_parts,
    world::{
        GROUP, World, body, bucket, collect, get, key, ms, profile, put, settle, while_time_passes, world,
    },
};
use ashlar_catalog::{
    ask,
    command::{AgeStep, Expired, Expiry, PartitionCommand, TransferKind},
};
use ashlar_datapath::Background;
use ashlar_placement::{assign_class, label_drives};
use ashlar_types::{
    CustomerKey, DriveId, ObjectError, OpenWith, RestoreTime, SealWith, StorageClass, Timestamp,
    service::{ChangeObject, GetObject, ObjectChange, PutObject, Selection},
};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const SLOW: [DriveId; 2] = [DriveId(7), DriveId(8)];
const ARCHIVED: ObjectError = ObjectError::Archived(StorageClass::Glacier);

fn give_profile(world: &World, class: StorageClass) {
    world.metadata.raise_level();
    world.metadata.set_map(|map| {
        label_drives(map, &SLOW, Some("hdd")).unwrap();
        assign_class(map, class, profile(1, 1, 9, 0), Some("hdd")).unwrap();
    });
}

async fn put_cold(world: &World, name: &str, bytes: &Bytes) {
    let mut put = put(name, body(vec![bytes.clone()], None));
    put.metadata.storage_class = Some("ARCHIVE".into());
    world.store.put_object(put).await.unwrap();
}

fn transition(world: &World) {
    let found =
        world.metadata.answer(ask::KeyVersions { bucket: bucket().id, keys: vec![key("k")], before: None });
    let what = Expired::Transition("STANDARD_IA".into());
    let versions =
        vec![Expiry { key: key("k"), sequence: found[0].versions[0].sequence, due: Timestamp(0), what }];
    let step = AgeStep::Expire { versions, looked: vec![], salt: 0 };
    world.metadata.apply(None, PartitionCommand::Age { bucket: bucket().id, step }).unwrap();
}

async fn work_off(world: &World, kind: TransferKind) -> Result<u64, ObjectError> {
    let rows = world.store.transfers(GROUP, kind, None, 10).await.unwrap();
    let [row] = &rows[..] else { panic!("{rows:?}") };
    world.store.transfer(GROUP, row).await
}

async fn drives_in_use(world: &World) -> BTreeSet<DriveId> {
    world.metadata.pass(Duration::from_secs(1));
    world.store.collect_garbage(GROUP, Duration::ZERO).await.unwrap();
    world.drives.shards().into_iter().map(|(drive, _)| drive).collect()
}

#[tokio::test]
async fn a_read_waits_for_the_map_that_has_its_profile() {
    let world = world();
    let bytes = world.bytes(50_000);
    world.put("k", &bytes).await.unwrap();
    let mut profiles = BTreeMap::new();
    world.metadata.set_map(|map| profiles.append(&mut map.profiles));
    let (read, ()) = tokio::join!(world.read("k"), async {
        for _ in 0..300 {
            settle().await;
            world.clock.advance(ms(20));
        }
    });
    assert!(matches!(read, Err(ObjectError::Unavailable(_))), "{read:?}");
    let (read, ()) = tokio::join!(world.read("k"), async {
        settle().await;
        world.metadata.set_map(|map| map.profiles = profiles);
        world.clock.advance(ms(20));
    });
    assert_eq!(read.unwrap(), bytes);
}

#[tokio::test]
async fn an_archived_object_is_read_while_it_is_restored() {
    let world = world();
    let bytes = world.bytes(50_000);
    put_cold(&world, "earlier", &bytes).await;
    give_profile(&world, StorageClass::Glacier);
    assert_eq!(world.read("earlier").await.unwrap(), bytes, "its class was a name");
    world.delete("earlier").await;
    put_cold(&world, "k", &bytes).await;
    assert_eq!(drives_in_use(&world).await, SLOW.into());
    assert_eq!(world.copy("k", 1).await.err(), Some(ARCHIVED));

    let change = ObjectChange::Restore(RestoreTime { lasts_ms: 60_000, step_ms: 1 });
    let restore = ChangeObject { bucket: bucket(), key: key("k"), version: None, seen: None, change };
    world.store.change_object(restore).await.unwrap();
    assert_eq!(world.read("k").await, Err(ARCHIVED));
    assert_eq!(work_off(&world, TransferKind::Restore).await, Ok(50_000));
    assert_eq!(world.read("k").await.unwrap(), bytes);
    world.copy("k", 1).await.unwrap();

    world.metadata.pass(Duration::from_secs(60));
    assert_eq!(work_off(&world, TransferKind::Restore).await, Ok(0));
    assert_eq!(world.read("k").await, Err(ARCHIVED));
    assert_eq!(world.read("copy-1").await.unwrap(), bytes, "a copy lies in no archive");
    world.delete("copy-1").await;
    assert_eq!(drives_in_use(&world).await, SLOW.into());
}

#[tokio::test]
async fn a_transition_needs_no_key_and_reads_around_damage() {
    let world = world();
    give_profile(&world, StorageClass::StandardIa);
    let (bytes, customer) = (world.bytes(100_000), CustomerKey { key: [1; 32], md5: [1; 16] });
    let seal = SealWith::Customer(customer.clone());
    world.store.put_object(PutObject { seal, ..put("k", body(vec![bytes.clone()], None)) }).await.unwrap();
    let (drive, shard) = world.drives.shards().into_iter().find(|(_, shard)| shard.slot.0 == 0).unwrap();
    world.drives.flip(drive, shard, 0, 0);
    transition(&world);
    // The client is long gone.
    world.clock.advance(Duration::from_secs(60));
    work_off(&world, TransferKind::Transition).await.unwrap();
    assert_eq!(world.store.background_share(), 100, "a transition gives way to itself");
    assert!(drives_in_use(&world).await.contains(&drive), "backups name the old shards");
    assert_eq!(work_off(&world, TransferKind::Release).await, Ok(0));
    assert_eq!(drives_in_use(&world).await, SLOW.into());
    let get = GetObject { key_of_bytes: OpenWith::Request(Some(customer)), ..get("k", Selection::Whole) };
    assert_eq!(collect(world.store.get_object(get).await.unwrap().body.unwrap()).await.unwrap(), bytes);
}

#[tokio::test]
async fn an_object_deleted_between_two_parts_of_its_transition_is_not_reported_as_unreadable() {
    let world = world();
    give_profile(&world, StorageClass::StandardIa);
    put_in_parts(&world, &[world.bytes(5 << 20), world.bytes(50_000)]).await;
    transition(&world);
    world.store.set_background(Background { floor: 1, latency: 130 }, 1);
    let mut transfer = Box::pin(work_off(&world, TransferKind::Transition));
    // Time passes only while the first part is copied, so the transfer stays in the pause after it.
    let first_part = async {
        let before = world.drives.shards().len();
        while world.drives.shards().len() == before {
            tokio::task::yield_now().await;
        }
        world.clock.advance(ms(20));
        while !world.clock.has_slept(ms(20 * 99)) {
            settle().await;
        }
    };
    tokio::select! {
        result = &mut transfer => panic!("the transfer did not pause: {result:?}"),
        () = first_part => {}
    }
    world.delete("k").await;
    drives_in_use(&world).await;
    assert_eq!(while_time_passes(&world, ms(100), transfer).await, Err(ObjectError::ConditionalConflict));
}

#[tokio::test]
async fn a_transition_without_its_drives_waits_and_harms_nothing() {
    let world = world();
    give_profile(&world, StorageClass::StandardIa);
    let bytes = world.bytes(50_000);
    world.put("k", &bytes).await.unwrap();
    transition(&world);
    world.drives.fault(SLOW[0], |faults| faults.down = true);
    let why = work_off(&world, TransferKind::Transition).await.unwrap_err().to_string();
    assert!(why.contains("a new copy needs all its drives"), "{why}");
    assert_eq!(world.read("k").await.unwrap(), bytes);
    world.drives.fault(SLOW[0], |faults| faults.down = false);
    world.clock.advance(Duration::from_secs(60));
    assert_eq!(work_off(&world, TransferKind::Transition).await, Ok(50_000));
}
