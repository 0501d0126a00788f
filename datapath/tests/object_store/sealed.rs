//! Encrypted objects.

use crate::world::{Choice, World, body, bucket, collect, get, key, profile, put, world};
use ashlar_catalog::encoding::encode;
use ashlar_datapath::{Keyring, StoreKey};
use ashlar_hashing::checksum;
use ashlar_types::{
    ChecksumAlgorithm, CompletedPart, CustomerKey, NamedKey, ObjectError, ObjectMetadata, OpenWith,
    RangeRequest, ReadCondition, SealWith, WriteCondition,
    service::{
        CompleteUpload, CopyObject, CopySource, CreateUpload, DeclaredChecksum, ExpectedChecksum, GetObject,
        Payload, PutObject, Selection, UploadPart,
    },
};
use bytes::Bytes;

pub(crate) const SEGMENT: usize = (64 << 10) - 16;
const CANARY: &[u8] = b"a canary that nobody but its owner may hear";

pub(crate) fn customer(byte: u8) -> CustomerKey {
    CustomerKey { key: [byte; 32], md5: [byte; 16] }
}

fn sealed(name: &str, payload: Payload) -> PutObject {
    PutObject { seal: SealWith::Customer(customer(1)), ..put(name, payload) }
}

pub(crate) fn opening(name: &str, selection: Selection, with: Option<CustomerKey>) -> GetObject {
    GetObject { key_of_bytes: OpenWith::Request(with), ..get(name, selection) }
}

async fn read(world: &World, name: &str, selection: Selection) -> Result<Bytes, ObjectError> {
    let read = world.store.get_object(opening(name, selection, Some(customer(1)))).await?;
    let bytes = collect(read.body.unwrap()).await?;
    assert_eq!(bytes.len() as u64, read.range.len());
    Ok(bytes)
}

pub(crate) fn canaries(len: usize) -> Bytes {
    CANARY.iter().copied().cycle().take(len).collect()
}

fn finalized() -> World {
    let world = world();
    world.metadata.raise_level();
    world
}

/// Looks at all that drives keep, and at all that was proposed.
pub(crate) fn assert_silent(world: &World) {
    let heard = |bytes: &[u8]| bytes.windows(CANARY.len()).any(|part| part == CANARY);
    for (drive, id) in world.drives.shards() {
        let shard = world.drives.shard(drive, id).unwrap();
        assert!(!shard.units.iter().any(|unit| heard(&unit.bytes)), "{id} of drive {drive}");
    }
    for command in &*world.metadata.proposals.borrow() {
        assert!(!heard(&encode(command)), "{command:?}");
    }
}

#[tokio::test]
async fn encrypted_objects_come_back_and_nobody_else_sees_them() {
    // Rows that are shorter than a segment, hold whole ones, and end inside one.
    for profile in [profile(4, 2, 2, 2048), "2+1".parse().unwrap(), "11+2".parse().unwrap()] {
        round_trips(World::new(Choice::of(profile))).await;
    }
}

async fn round_trips(world: World) {
    world.metadata.raise_level();
    for len in [0, 1, 50, 20_000, SEGMENT - 1, SEGMENT, SEGMENT + 1, 3 * SEGMENT, 1_000_000] {
        let bytes = canaries(len);
        // In pieces, with and without a length.
        for (declared, frame) in [(Some(len), 40_000), (None, 40_000), (Some(len), SEGMENT), (None, 300_000)]
        {
            let pieces = bytes.chunks(frame).map(Bytes::copy_from_slice).collect();
            let written = world.store.put_object(sealed("k", body(pieces, declared))).await.unwrap();
            assert_eq!(written.size, len as u64);
            assert_eq!(written.checksum.unwrap().checksum, checksum(ChecksumAlgorithm::Crc64Nvme, &bytes));
            assert_eq!(read(&world, "k", Selection::Whole).await.unwrap(), bytes, "{len}");
        }
        for (first, last) in
            [(0, 0), (len / 3, len / 2), (len.saturating_sub(1), len), (SEGMENT - 1, SEGMENT)]
        {
            if first >= len {
                continue;
            }
            let range = RangeRequest::Between { first: first as u64, last: last as u64 };
            let got = read(&world, "k", Selection::Range(range)).await.unwrap();
            assert_eq!(got, bytes.slice(first..len.min(last + 1)), "{first} to {last} of {len}");
        }
    }
    assert_silent(&world);
}

#[tokio::test]
async fn a_store_encrypts_with_a_key_of_its_own() {
    let choice = Choice::of(profile(4, 2, 2, 2048));
    let world = World::new(Choice {
        tune: |settings| settings.keyring = Keyring::new([StoreKey { name: None, key: [1; 32] }]),
        ..choice
    });
    world.metadata.raise_level();
    let bytes = canaries(300_000);
    let put = PutObject { seal: SealWith::Store, ..put("k", body(vec![bytes.clone()], None)) };
    let written = world.store.put_object(put).await.unwrap();
    assert_silent(&world);
    let read = world.store.get_object(opening("k", Selection::Whole, None)).await.unwrap();
    assert_eq!(collect(read.body.unwrap()).await.unwrap(), bytes);
    assert_eq!(world.put("plain", &bytes).await.unwrap().etag, written.etag, "S3 shows the MD5 all the same");
}

#[tokio::test]
async fn the_key_is_asked_for_and_no_other_one_fits() {
    let world = finalized();
    let written = world.store.put_object(sealed("k", body(vec![canaries(100_000)], None))).await.unwrap();
    let plain = world.put("plain", &canaries(100_000)).await.unwrap();
    assert_ne!(written.etag, plain.etag, "a listing would tell what is in it");
    for (name, key, error) in [
        ("k", None, ObjectError::KeyMissing),
        ("k", Some(customer(2)), ObjectError::OtherKey),
        ("plain", Some(customer(1)), ObjectError::KeyOfNothing),
    ] {
        for head in [false, true] {
            let get = GetObject { head, ..opening(name, Selection::Whole, key.clone()) };
            assert_eq!(world.store.get_object(get).await.err(), Some(error.clone()), "{name} {key:?}");
        }
    }
    assert_eq!(world.open("k", Selection::Whole).await.err(), Some(ObjectError::KeyMissing));
    let told = GetObject { head: true, ..get("k", Selection::Whole) };
    assert_eq!(
        world.store.get_object(told).await.unwrap().info.size,
        100_000,
        "what is said of it is no secret"
    );
}

#[tokio::test]
async fn what_the_client_declares_is_of_its_own_bytes() {
    let world = finalized();
    let bytes = canaries(200_000);
    let declared = |bytes: &[u8]| {
        let algorithm = ChecksumAlgorithm::Sha256;
        let expected = ExpectedChecksum::Value(checksum(algorithm, bytes));
        Some(DeclaredChecksum { algorithm, expected })
    };
    for (checksum, result) in [
        (declared(&bytes), None),
        (declared(b"other"), Some(ObjectError::BadChecksum(ChecksumAlgorithm::Sha256))),
    ] {
        let payload = Payload { checksum, ..body(vec![bytes.clone()], None) };
        assert_eq!(world.store.put_object(sealed("k", payload)).await.err(), result);
    }
    let short =
        world.store.put_object(sealed("short", body(vec![bytes.clone()], Some(bytes.len() + 1)))).await;
    assert!(matches!(short, Err(ObjectError::Body(_))), "{short:?}");
    assert_eq!(read(&world, "k", Selection::Whole).await.unwrap(), bytes);
}

#[tokio::test]
async fn parts_are_encrypted_with_the_key_of_their_upload() {
    let world = finalized();
    let create = CreateUpload {
        bucket: bucket(),
        key: key("k"),
        initiator: "me".to_owned(),
        metadata: ObjectMetadata::default(),
        checksum: None,
        condition: WriteCondition::default(),
        seal: SealWith::Customer(customer(1)),
    };
    let upload = world.store.create_upload(create).await.unwrap().upload;
    let part = |part_number, bytes: &Bytes, customer_key| UploadPart {
        bucket: bucket(),
        key: key("k"),
        upload,
        part_number,
        payload: body(vec![bytes.clone()], Some(bytes.len())),
        customer_key,
    };
    let bytes = canaries(5 << 20);
    for (key, error) in [(None, ObjectError::KeyMissing), (Some(customer(2)), ObjectError::OtherKey)] {
        assert_eq!(world.store.upload_part(part(1, &bytes, key)).await.err(), Some(error));
    }
    let (mut parts, mut whole) = (Vec::new(), Vec::new());
    for (number, bytes) in [(1, bytes.slice(..)), (3, bytes.slice(1..)), (4, bytes.slice(..100))] {
        let send = async || world.store.upload_part(part(number, &bytes, Some(customer(1)))).await.unwrap();
        let etag = send().await.info.etag;
        assert_eq!(
            send().await.info.etag,
            etag,
            "a client that sends a part again may name either answer's tag"
        );
        parts.push(CompletedPart { part_number: number, etag, checksum: None });
        whole.extend_from_slice(&bytes);
    }
    let complete = |parts| CompleteUpload {
        bucket: bucket(),
        key: key("k"),
        upload,
        parts,
        condition: WriteCondition::default(),
        checksum: None,
        checksum_kind: None,
        size: None,
    };
    let small = world.store.complete_upload(complete(parts.clone())).await;
    assert_eq!(small.err(), Some(ObjectError::EntityTooSmall { part_number: 3 }), "by its plain bytes");
    parts.remove(1);
    let whole: Bytes = [&whole[..5 << 20], &whole[whole.len() - 100..]].concat().into();
    assert_eq!(world.store.complete_upload(complete(parts)).await.unwrap().size, whole.len() as u64);
    assert_eq!(read(&world, "k", Selection::Whole).await.unwrap(), whole);
    assert_eq!(read(&world, "k", Selection::Part(4)).await.unwrap(), whole.slice(5 << 20..));
    for (first, last) in [(10, 5 << 20), ((5 << 20) - 5, (5 << 20) + 5), ((5 << 20) + 7, (5 << 20) + 8)] {
        let range = RangeRequest::Between { first: first as u64, last: last as u64 };
        let got = read(&world, "k", Selection::Range(range)).await.unwrap();
        assert_eq!(got, whole.slice(first..=last), "{first} to {last}");
    }
    assert_silent(&world);
}

#[tokio::test]
async fn a_copy_is_encrypted_as_it_is_asked_for() {
    let world = finalized();
    let bytes = canaries(300_000);
    world.store.put_object(sealed("k", body(vec![bytes.clone()], None))).await.unwrap();
    let copy = async |to: &str, customer_key, seal, replace_metadata| {
        let source = CopySource {
            bucket: bucket(),
            key: key("k"),
            version: None,
            condition: ReadCondition::default(),
            customer_key,
        };
        let copy = CopyObject {
            source,
            bucket: bucket(),
            key: key(to),
            replace_metadata,
            owner: "me".to_owned(),
            acl: Default::default(),
            lock: Default::default(),
            seal,
            condition: WriteCondition::default(),
            checksum: None,
        };
        world.store.copy_object(copy).await.map(drop)
    };
    assert_eq!(copy("plain", None, SealWith::Nothing, None).await, Err(ObjectError::KeyMissing));
    copy("other", Some(customer(1)), SealWith::Customer(customer(2)), None).await.unwrap();
    assert_silent(&world);
    let other = world.store.get_object(opening("other", Selection::Whole, Some(customer(2)))).await.unwrap();
    let metadata = other.info.metadata.clone();
    for metadata in [None, Some(metadata)] {
        copy("plain", Some(customer(1)), SealWith::Nothing, metadata).await.unwrap();
        assert_eq!(world.read("plain").await.unwrap(), bytes);
    }
    assert_eq!(collect(other.body.unwrap()).await.unwrap(), bytes);
}

#[tokio::test]
async fn an_encrypted_object_grows_under_its_own_key() {
    let tune = |settings: &mut ashlar_datapath::Settings| {
        settings.keyring =
            Keyring::new([None, Some("a".to_owned())].map(|name| StoreKey { name, key: [1; 32] }));
    };
    let named = SealWith::Named(NamedKey { id: "a".into(), ..NamedKey::default() });
    for (seal, key, other) in [
        (SealWith::Customer(customer(1)), Some(customer(1)), SealWith::Customer(customer(2))),
        (SealWith::Store, None, named.clone()),
        (named, None, SealWith::Store),
    ] {
        let world = World::new(Choice { tune, ..Choice::of(profile(4, 2, 2, 2048)) });
        world.metadata.raise_level();
        let append = async |name, at: usize, len, seal| {
            let put =
                PutObject { append_at: Some(at as u64), seal, ..put(name, body(vec![canaries(len)], None)) };
            world.store.put_object(put).await
        };
        let mut whole = Vec::new();
        for len in [0, 100, 16, 0, SEGMENT, 50, 2 * SEGMENT + 1, 17_000] {
            let written = append("k", whole.len(), len, seal.clone()).await.unwrap();
            whole.extend_from_slice(&canaries(len));
            assert_eq!(written.checksum.unwrap().checksum, checksum(ChecksumAlgorithm::Crc64Nvme, &whole));
        }
        let refused = append("k", whole.len(), 100, other).await;
        assert!(matches!(refused, Err(ObjectError::OtherKey | ObjectError::NotAppendable(_))), "{refused:?}");
        for from in [0, 99, 100, 116 + SEGMENT, whole.len() - 1] {
            let selection = Selection::Range(RangeRequest::From(from as u64));
            let read = world.store.get_object(opening("k", selection, key.clone())).await.unwrap();
            assert_eq!(collect(read.body.unwrap()).await.unwrap(), whole[from..], "from {from}");
        }
        assert_silent(&world);
        world.put("plain", &canaries(5)).await.unwrap();
        assert!(matches!(append("plain", 5, 5, seal).await, Err(ObjectError::NotAppendable(_))));
    }
}
