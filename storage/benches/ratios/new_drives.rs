//! Large shards on drives that were formatted a moment ago: how long one call waits, and what reaches the
//! device.

use crate::{
    drives::{Drives, identity, meta, payload, shard, units},
    row::{Goal, median, note, row},
    sample::Quota,
};
use anyhow::{Context, Result};
use ashlar_runtime::{Disk, Env, RealDisk};
use ashlar_storage::{DriveOptions, DriveStore, FormatOptions, ShardUnit, ShardWriter};
use futures_util::future::try_join_all;
use std::{fs, path::Path, sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// Clients of small appends.
const CLIENTS: [usize; 2] = [1, 16];
const SMALL: usize = 4 << 10;

/// Durable appends of 4 KiB into segments that were never written, against segments that are used again: a
/// flush into the former waits for the journal of the file system.
pub(crate) async fn small_appends(env: &Env, place: &Path, segment_bytes: u64, rounds: usize) -> Result<()> {
    let payload = payload(env, SMALL);
    for clients in CLIENTS {
        let (mut slower, mut new_ms, mut used_ms) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..rounds {
            let place = place.join(format!("small-{clients}-{round}"));
            let quota = || Quota::new(env, Duration::from_secs(1), segment_bytes / 2 / SMALL as u64);
            let drives = Drives::make(env, &place, 1, segment_bytes).await?;
            let new = drives.append(clients, &payload, quota()).await?;
            // Twice, so that the log ends in a segment that is used again.
            for _ in 0..2 {
                drives.prepare(3 * segment_bytes).await?;
            }
            let used = drives.append(clients, &payload, quota()).await?;
            drives.close().await;
            fs::remove_dir_all(place)?;
            slower.push(new.p50_ms() / used.p50_ms());
            new_ms.push(new.p50_ms());
            used_ms.push(used.p50_ms());
        }
        note(format_args!(
            "new-drive-append-4k-{clients}w: p50 {:.3} ms in new segments, {:.3} ms in used ones",
            median(new_ms),
            median(used_ms)
        ));
        row(&format!("new-drive-append-4k-{clients}w-p50-of-used"), median(slower), Goal::AtMost(2.0));
    }
    Ok(())
}

/// As many as one node of `ashlar dev` has, coded 4+2.
const DRIVES: u8 = 6;
const DATA_DRIVES: u64 = 4;
const WRITERS: u64 = 8;
/// Bytes of one chunk on one drive.
const SHARD: u64 = 16 << 20;
/// Longest time that a gateway waits for a drive before continuing without it.
const PATIENCE: Duration = Duration::from_secs(1);

/// Each writer puts `bytes` of objects, a chunk at a time, a unit on all drives at once.
pub(crate) async fn fill(env: &Env, place: &Path, segment_bytes: u64, bytes: u64) -> Result<()> {
    let mut stores = Vec::new();
    for drive in 0..DRIVES {
        let dir = place.join(format!("new-{drive}"));
        let identity = identity(drive);
        DriveStore::format(&env.disk, &dir, identity, FormatOptions { segment_bytes })?;
        stores.push(DriveStore::open(env, &dir, identity, DriveOptions::default()).await?);
    }
    let units: Arc<[ShardUnit]> = units(&payload(env, 1 << 20))?;
    let chunks = bytes / (SHARD * DATA_DRIVES);
    let begun = env.clock.monotonic();
    let before = written_bytes()?;
    let (report, mut reports) = mpsc::unbounded_channel();
    let mut running = Vec::new();
    for writer in 0..WRITERS {
        let (env, stores, units) = (env.clone(), stores.clone(), Arc::clone(&units));
        let (tasks, report) = (env.tasks.clone(), report.clone());
        running.push(tasks.spawn("writer", async move {
            for chunk in 0..chunks {
                // The receiver is there until all have ended.
                let _ = report.send(put(&env, &stores, writer * chunks + chunk, &units).await);
            }
        }));
    }
    drop(report);
    let mut longest = Longest::default();
    while let Some(waits) = reports.recv().await {
        longest = longest.max(waits?);
    }
    let took = env.clock.monotonic() - begun;
    for store in stores {
        store.close().await;
    }
    let stored = WRITERS * chunks * SHARD * u64::from(DRIVES);
    let written = written_bytes()? - before;
    let usage = RealDisk.usage(place)?;
    note(format_args!(
        "new-drives: {WRITERS} writers of {} MiB on {DRIVES} drives: {:.0} MiB/s, longest append {:.0} ms, longest commit \
         {:.0} ms, {} MiB free",
        bytes >> 20,
        (stored >> 20) as f64 / took.as_secs_f64(),
        longest.append.as_secs_f64() * 1e3,
        longest.commit.as_secs_f64() * 1e3,
        usage.available_bytes >> 20,
    ));
    let wait = longest.append.max(longest.commit).as_secs_f64() / PATIENCE.as_secs_f64();
    row("new-drives-longest-wait-of-patience", wait, Goal::AtMost(1.0));
    row("new-drives-write-amplification", written as f64 / stored as f64, Goal::AtMost(1.05));
    for drive in 0..DRIVES {
        fs::remove_dir_all(place.join(format!("new-{drive}")))?;
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, Default)]
struct Longest {
    append: Duration,
    commit: Duration,
}

impl Longest {
    fn max(self, other: Self) -> Self {
        Self { append: self.append.max(other.append), commit: self.commit.max(other.commit) }
    }
}

/// One chunk: a shard on each drive.
async fn put(env: &Env, stores: &[DriveStore], chunk: u64, units: &[ShardUnit]) -> Result<Longest> {
    let id = shard(chunk);
    let mut writers =
        try_join_all(stores.iter().map(async |store| Ok::<_, anyhow::Error>(store.put(meta(id)?).await?)))
            .await?;
    let mut longest = Longest::default();
    for _ in 0..SHARD / units.iter().map(|unit| unit.bytes.len() as u64).sum::<u64>() {
        for unit in units {
            let appends = writers.iter_mut().map(|writer| append(env, writer, unit));
            let waits = try_join_all(appends).await?;
            longest.append = waits.into_iter().fold(longest.append, Duration::max);
        }
    }
    let commits = writers.into_iter().map(async |writer| {
        let begun = env.clock.monotonic();
        writer.commit().await?;
        Ok::<_, anyhow::Error>(env.clock.monotonic() - begun)
    });
    longest.commit = try_join_all(commits).await?.into_iter().fold(longest.commit, Duration::max);
    Ok(longest)
}

async fn append(env: &Env, writer: &mut ShardWriter, unit: &ShardUnit) -> Result<Duration> {
    let begun = env.clock.monotonic();
    writer.append(unit.clone()).await?;
    Ok(env.clock.monotonic() - begun)
}

/// Bytes that this process made the device write.
fn written_bytes() -> Result<u64> {
    let counters = fs::read_to_string("/proc/self/io")?;
    let line = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(line.context("/proc/self/io has no write_bytes")?.parse()?)
}
