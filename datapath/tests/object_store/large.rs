//! Metadata reads of requests and background work when objects are long or many.

use crate::{
    sealed::{customer, opening},
    world::{Choice, GROUP, World, body, bucket, collect, key, profile, put},
};
use ashlar_catalog::command::Walk;
use ashlar_datapath::{ShardStatus, WalkStep};
use ashlar_placement::{DriveState, Group, begin_moves};
use ashlar_types::{
    CompletedPart, CustomerKey, DriveId, FailureDomain, ObjectError, Profile, RangeRequest, SealWith,
    ShardMeta,
    limits::PART_MIN_LEN,
    service::{CompleteUpload, CreateUpload, PutObject, Selection, UploadPart},
};
use bytes::Bytes;
use std::collections::BTreeSet;

fn world(profile: Profile, drives: u32) -> World {
    let world = World::new(Choice { drives, ..Choice::of(profile) });
    world.metadata.raise_level();
    world.metadata.set_map(|map| drop(map.groups.insert(GROUP, Group { voters: vec![], learners: vec![] })));
    world
}

/// The lengths of the answers since the last call.
fn answers(world: &World) -> Vec<usize> {
    std::mem::take(&mut world.metadata.answers.lock().unwrap())
}

fn seal(with: Option<CustomerKey>) -> SealWith {
    with.map_or_else(SealWith::default, SealWith::Customer)
}

async fn read(world: &World, selection: Selection, with: Option<CustomerKey>) -> Result<Bytes, ObjectError> {
    collect(world.store.get_object(opening("k", selection, with)).await?.body.unwrap()).await
}

#[tokio::test]
async fn a_range_of_an_object_of_many_pieces_fetches_a_page_of_its_manifest() {
    for with in [None, Some(customer(1))] {
        let (world, mut all) = (world(profile(2, 1, 8, 0), 3), Vec::new());
        for number in 0..200 {
            // Some are stored inline.
            let piece = world.bytes(if number % 9 == 4 { 100 } else { 17_000 + number });
            let payload = body(vec![piece.clone()], Some(piece.len()));
            let append = PutObject {
                append_at: Some(all.len() as u64),
                seal: seal(with.clone()),
                ..put("k", payload)
            };
            world.store.put_object(append).await.unwrap();
            all.extend(piece);
        }
        answers(&world);
        assert_eq!(read(&world, Selection::Whole, with.clone()).await.unwrap(), all);
        let (whole, len) = (answers(&world)[0], all.len() as u64);
        let range = async |range| read(&world, Selection::Range(range), with.clone()).await;
        for first in (0..all.len()).step_by(41_003) {
            let last = (first + 45_000).min(all.len() - 1);
            let got = range(RangeRequest::Between { first: first as u64, last: last as u64 }).await;
            assert_eq!(got.unwrap(), all[first..=last], "from {first}");
            assert!(answers(&world)[0] < whole / 4, "from {first}");
        }
        assert_eq!(range(RangeRequest::Last(900_000)).await.unwrap(), all[all.len() - 900_000..]);
        assert_eq!(range(RangeRequest::From(0)).await.unwrap(), all);
        assert_eq!(range(RangeRequest::From(len)).await, Err(ObjectError::InvalidRange));
        assert_eq!(
            read(&world, Selection::Part(1), with.clone()).await.unwrap(),
            all,
            "it is its own part 1"
        );
    }
}

#[tokio::test]
async fn each_part_of_a_paged_manifest_is_found_by_its_number() {
    for with in [None, Some(customer(1))] {
        let world =
            world(Profile::new(2, 1, FailureDomain::Drive).unwrap().with_chunk_size(128 << 10).unwrap(), 3);
        let create = CreateUpload {
            bucket: bucket(),
            key: key("k"),
            metadata: Default::default(),
            initiator: "owner".into(),
            checksum: None,
            condition: Default::default(),
            seal: seal(with.clone()),
        };
        let upload = world.store.create_upload(create).await.unwrap().upload;
        let (bytes, mut parts) = (world.bytes(usize::try_from(PART_MIN_LEN).unwrap() + 20), Vec::new());
        let content =
            |number: u16| bytes.slice(usize::from(number)..if number == 11 { 11 } else { bytes.len() });
        for part_number in [2, 3, 5, 8, 9, 11] {
            let payload = body(vec![content(part_number)], Some(content(part_number).len()));
            let customer_key = with.clone();
            let part =
                UploadPart { bucket: bucket(), key: key("k"), upload, part_number, payload, customer_key };
            let etag = world.store.upload_part(part).await.unwrap().info.etag;
            parts.push(CompletedPart { part_number, etag, checksum: None });
        }
        let complete = CompleteUpload {
            bucket: bucket(),
            key: key("k"),
            upload,
            parts,
            condition: Default::default(),
            checksum: None,
            checksum_kind: None,
            size: None,
        };
        world.store.complete_upload(complete).await.unwrap();
        for part_number in 1..=12 {
            let is_there = [2, 3, 5, 8, 9, 11].contains(&part_number);
            let expected =
                is_there.then(|| content(part_number)).ok_or(ObjectError::InvalidPartNumber { part_number });
            assert!(
                read(&world, Selection::Part(part_number), with.clone()).await == expected,
                "{part_number}"
            );
        }
    }
}

async fn filled() -> World {
    let world = world(profile(2, 1, 1, 0), 12);
    for number in 0..20 {
        world.put(&number.to_string(), &world.bytes(60 * 2048)).await.unwrap();
    }
    answers(&world);
    world
}

#[tokio::test]
async fn moving_shards_and_sweeping_a_drive_take_a_query_for_many_chunks() {
    let (world, drive) = (filled().await, DriveId(1));
    let here = world.drives.shards().into_iter().filter(|(at, _)| *at == drive);
    let shards: Vec<ShardMeta> =
        here.map(|(_, id)| world.drives.shard(drive, id).unwrap().meta.clone()).collect();
    let floors = world.store.floors().await.unwrap();
    answers(&world);
    let standings = world.store.standings(drive, &shards, &floors).await.unwrap();
    assert_eq!((standings, answers(&world).len()), (vec![ShardStatus::Named; shards.len()], 1));
    assert_eq!(
        world.store.standings(DriveId(99), &shards[..1], &floors).await.unwrap(),
        [ShardStatus::Young]
    );

    world.metadata.set_map(|map| {
        map.drives.get_mut(&drive).unwrap().state = DriveState::Draining;
        begin_moves(map);
    });
    let mut at = Walk::Begin;
    while at != Walk::Ended {
        at = world.store.queue_displaced(GROUP, at, |_| true).await.unwrap().1;
    }
    let mut moved = 0;
    while !world.repairs().is_empty() {
        moved += world.repair(8, ..).await.repaired;
    }
    let queries = answers(&world).len();
    assert!(moved >= shards.len() && shards.len() > 200 && queries < moved / 10, "{queries} for {moved}");
}

#[tokio::test]
async fn shards_that_were_handed_off_to_a_drive_are_found_by_its_index() {
    let (world, drive) = (filled().await, DriveId(1));
    let before: BTreeSet<_> = world.drives.shards().into_iter().collect();
    (4..=12).for_each(|away| world.drives.fault(DriveId(away), |faults| faults.down = true));
    world.put("handed off", &world.bytes(60 * 2048)).await.unwrap();
    (4..=12).for_each(|away| world.drives.fault(DriveId(away), |faults| faults.down = false));
    assert_eq!(world.store.walk_crowded(GROUP).await, Ok(WalkStep::Ended));
    assert!(world.drives.shards().into_iter().any(|shard| shard.0 == drive && !before.contains(&shard)));
    world.metadata.set_map(|map| map.drives.get_mut(&drive).unwrap().state = DriveState::Draining);
    let (found, next) = world.store.queue_displaced_on(GROUP, drive, None).await.unwrap();
    assert_eq!((found.drives, next), (BTreeSet::from([drive]), None));
    for _ in 0..4 {
        world.repair(8, ..).await;
    }
    assert_eq!(world.store.queue_displaced_on(GROUP, drive, None).await.unwrap(), Default::default());
}

#[tokio::test]
async fn one_drive_is_reconciled_alone_and_not_while_it_is_silent() {
    let (world, drive) = (filled().await, DriveId(1));
    let lost = |drive| world.drives.shards().into_iter().filter(move |(at, _)| *at == drive).take(7);
    lost(drive).chain(lost(DriveId(2))).for_each(|(at, shard)| world.drives.remove(at, shard));
    let (drives, mut at, mut all) =
        (BTreeSet::from([drive]), Walk::Begin, ashlar_datapath::Compared::default());
    world.drives.fault(drive, |faults| faults.down = true);
    assert!(world.store.compare_drives(GROUP, at, &drives).await.is_err());
    world.drives.fault(drive, |faults| faults.down = false);
    while at != Walk::Ended {
        let (compared, next) = world.store.compare_drives(GROUP, at, &drives).await.unwrap();
        all.add(compared);
        at = next;
    }
    assert!(all.queued == 7 && all.chunks < 600, "{all:?}");
}
