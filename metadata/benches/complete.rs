//! The time that CompleteMultipartUpload takes to apply, for 1,000 and 10,000 parts, as a JSON line for `bench/slopes`.
//!
//! The parts are rows without shards: real ones would take 50 GB.

use anyhow::{Result, bail, ensure};
use ashlar_catalog::{
    command::{Command, CompleteUpload, CreateUpload, Done, Entry, PartitionCommand, PutPart},
    state::StateMachine,
};
use ashlar_kv::{FjallMemory, FjallOptions};
use ashlar_runtime::{Clock, RealClock, sync::Arc};
use ashlar_types::{
    Blob, BlobId, BucketId, BucketName, Chunk, CompletedPart, Content, DriveId, ExtentSource, FEATURE_LEVEL,
    GroupId, Interval, Manifest, ManifestEntry, ObjectKey, PgId, PieceTag, ProfileId, Revision, Timestamp,
    VersionUid, WriteEpoch, limits::PART_MIN_LEN, service::BucketInfo,
};
use std::io::Write;

const GROUP: GroupId = GroupId(1);
const BUCKET: BucketId = BucketId(1);

fn apply(state: &StateMachine, command: Command) -> Result<Done> {
    let entry = Entry { request: None, stamp: Timestamp(1), command };
    match state.apply(&[entry], b"bench")?.remove(0) {
        Ok(done) => Ok(done),
        Err(refusal) => bail!("a command was refused: {refusal:?}"),
    }
}

fn content(number: u16) -> Content {
    let chunk = Chunk {
        pg: PgId(number.into()),
        interval: Interval(1),
        slots: (1..=12).map(DriveId).map(Some).collect(),
    };
    let (id, len, write_epoch) = (BlobId(u128::MAX / u128::from(number)), PART_MIN_LEN, WriteEpoch(0));
    let blob =
        Blob { id, len, crc64: 0, profile: ProfileId(1), group: GROUP, write_epoch, chunks: vec![chunk] };
    let entry =
        ManifestEntry { part_number: number, len, crc64: 0, source: ExtentSource::Blob { blob, offset: 0 } };
    Content { manifest: Manifest { entries: vec![entry] }, ..Content::default() }
}

/// Microseconds for each part.
fn complete(state: &StateMachine, parts: u16) -> Result<f64> {
    let (bucket, key) = (BUCKET, ObjectKey::parse(&parts.to_string())?);
    let create = CreateUpload {
        bucket,
        key: key.clone(),
        uid: VersionUid(parts.into()),
        salt: 1,
        metadata: Default::default(),
        checksum: None,
        condition: Default::default(),
    };
    let Done::Upload(info) =
        apply(state, Command::Partition(PartitionCommand::CreateUpload(Box::new(create))))?
    else {
        bail!("no upload was created")
    };
    let (upload, tag, mut listed) = (info.upload, PieceTag::Md5([1; 16]), Vec::new());
    for part_number in 1..=parts {
        let (key, size, content) = (key.clone(), PART_MIN_LEN, content(part_number));
        let part = PutPart { bucket, key, upload, part_number, size, tag, crc64: 0, checksum: None, content };
        apply(state, Command::Partition(PartitionCommand::PutPart(Box::new(part))))?;
        listed.push(CompletedPart { part_number, etag: tag.into(), checksum: None });
    }
    let complete = CompleteUpload {
        bucket,
        key,
        upload,
        salt: 1,
        parts: listed,
        condition: Default::default(),
        checksum: None,
        checksum_kind: None,
        size: None,
    };
    let clock = RealClock::new();
    let began = clock.monotonic();
    let done = apply(state, Command::Partition(PartitionCommand::CompleteUpload(Box::new(complete))))?;
    ensure!(matches!(done, Done::Written(_)), "no object was written");
    Ok((clock.monotonic() - began).as_secs_f64() * 1e6 / f64::from(parts))
}

fn main() -> Result<()> {
    let (dir, memory) = (tempfile::tempdir()?, FjallMemory::new(FjallOptions::within(256 << 20)));
    let state = StateMachine::open(GROUP, Arc::new(memory.open(dir.path())?))?;
    apply(&state, Command::SetFeatureLevel { level: FEATURE_LEVEL })?;
    let bucket = BucketInfo {
        id: BUCKET,
        name: BucketName::parse("bench")?,
        owner: "owner".into(),
        created: Timestamp(1),
        location: String::new(),
        group: GROUP,
        etags: Default::default(),
        settings: Revision(0),
        past: None,
    };
    apply(&state, Command::Partition(PartitionCommand::CreateBucket { bucket }))?;
    let (small, large) = (complete(&state, 1000)?, complete(&state, 10_000)?);
    let cost = "applying CompleteMultipartUpload, µs a part";
    Ok(writeln!(std::io::stdout(), r#"{{"cost": "{cost}", "small": {small}, "large": {large}}}"#)?)
}
