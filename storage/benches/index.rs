//! The costs of a drive's index with some number of shards and with ten times that, as JSON lines for `bench/slopes`.
//!
//! `cargo bench -p ashlar-storage --bench index -- SHARDS FOLDER`. A shard takes about 500 bytes of the folder.

use anyhow::{Context, Result, ensure};
use ashlar_runtime::Env;
use ashlar_storage::{DriveIdentity, DriveOptions, DriveStore, FormatOptions, Housekeeping};
use ashlar_types::{
    BlobId, BucketId, ChunkId, ClusterId, DriveUuid, FailureDomain, GroupId, Interval, ObjectKey, PgId,
    Profile, ShardId, ShardMeta, ShardOwner, SlotIndex, VersionUid, WriteEpoch,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{io::Write, ops::Range, path::Path};

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const IDENTITY: DriveIdentity = DriveIdentity { cluster: ClusterId(1), drive: DriveUuid(2) };
/// Small enough that the smaller drive has several.
const SEGMENT_BYTES: u64 = 64 << 20;
const SAMPLES: u64 = 10_000;

fn id(number: u64) -> ShardId {
    let blob = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    ShardId { chunk: ChunkId { blob: BlobId(blob), index: 0 }, slot: SlotIndex(1) }
}

/// Writes shards without payload.
async fn fill(store: &DriveStore, numbers: Range<u64>) -> Result<()> {
    let meta = ShardMeta {
        id: id(0),
        pg: PgId(1),
        interval: Interval(1),
        profile: Profile::new(8, 4, FailureDomain::Node)?,
        chunk_len: 0,
        group: GroupId(1),
        write_epoch: WriteEpoch(1),
        owner: ShardOwner::Version(VersionUid(1)),
        bucket: BucketId(1),
        key: ObjectKey::parse("k")?,
    };
    let put = async |number| store.put(ShardMeta { id: id(number), ..meta.clone() }).await?.commit().await;
    // With tokio's budget, every turn would poll thousands of futures that can do nothing.
    Ok(tokio::task::unconstrained(stream::iter(numbers).map(put).buffer_unordered(4096).try_collect())
        .await?)
}

async fn open(env: &Env, dir: &Path, housekeeping: Housekeeping) -> Result<DriveStore> {
    let options = DriveOptions { upgrades: true, housekeeping, ..DriveOptions::default() };
    Ok(DriveStore::open(env, dir, IDENTITY, options).await?)
}

/// How much a line of `/proc/self/io` grows during the work.
async fn counted(name: &str, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let read = || -> Result<f64> {
        let lines = std::fs::read_to_string("/proc/self/io")?;
        Ok(lines
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .context("no such counter")?
            .trim()
            .parse()?)
    };
    let before = read()?;
    work.await?;
    Ok(read()? - before)
}

async fn measure(dir: &Path, mut shards: u64) -> Result<Vec<(&'static str, f64)>> {
    let env = Env::real();
    DriveStore::format(&env.disk, dir, IDENTITY, FormatOptions { segment_bytes: SEGMENT_BYTES })?;
    let store = open(&env, dir, Housekeeping::Background).await?;
    fill(&store, 0..shards).await?;
    // Opening reads the rest of the last segment, so both drives end at the beginning of one.
    while store.locate(id(shards - 1)).context("a shard is missing")?.offset > SEGMENT_BYTES / 16 {
        fill(&store, shards..shards + SAMPLES).await?;
        shards += SAMPLES;
    }
    store.checkpoint().await?;
    store.checkpoint().await?;
    store.close().await;
    let mut openings = Vec::new();
    for _ in 0..9 {
        let store = open(&env, dir, Housekeeping::OnRequest).await?;
        openings.push(store.recovery().took);
        store.close().await;
    }
    openings.sort_unstable();
    let store = open(&env, dir, Housekeeping::OnRequest).await?;
    store.checkpoint().await?;
    let usage = store.index_usage();
    let lookups = counted("syscr:", async {
        let mut numbers = (0..SAMPLES).map(|sample| sample * (shards / SAMPLES));
        ensure!(numbers.all(|number| store.locate(id(number)).is_some()), "a shard is missing");
        Ok(())
    });
    let lookups = lookups.await?;
    fill(&store, shards..shards + SAMPLES).await?;
    let checkpoint = counted("wchar:", async { Ok(store.checkpoint().await?) }).await?;
    // All but a few shards of the first segment.
    let first = store.locate(id(0)).map(|place| place.path);
    let dead =
        (SAMPLES..shards).map(id).take_while(|shard| store.locate(*shard).map(|place| place.path) == first);
    store.delete(dead.collect()).await?;
    store.checkpoint().await?;
    let compaction = counted("rchar:", async {
        ensure!(store.reclaim().await?.moved_shards >= SAMPLES, "nothing was compacted");
        Ok(())
    });
    let compaction = compaction.await?;
    store.close().await;
    Ok(vec![
        ("opening a drive, ms", openings[openings.len() / 2].as_secs_f64() * 1000.0),
        ("resident index, bytes a shard", usage.resident_bytes as f64 / shards as f64),
        ("index files, bytes a shard", usage.file_bytes as f64 / shards as f64),
        ("reads of the index for an uncached lookup", lookups / SAMPLES as f64),
        ("written by a checkpoint of 10,000 changes, KiB", checkpoint / 1024.0),
        ("read to compact one segment, MiB", compaction / f64::from(1 << 20)),
    ])
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let shards: u64 = arguments.next().map_or(Ok(3_000_000), |text| text.parse())?;
    let parent = arguments.next().map_or_else(std::env::temp_dir, Into::into);
    let small = measure(tempfile::tempdir_in(&parent)?.path(), shards).await?;
    let large = measure(tempfile::tempdir_in(&parent)?.path(), 10 * shards).await?;
    for ((cost, small), (_, large)) in small.into_iter().zip(large) {
        writeln!(std::io::stdout(), r#"{{"cost": "{cost}", "small": {small}, "large": {large}}}"#)?;
    }
    Ok(())
}
