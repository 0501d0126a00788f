//! Opening a drive: the newest checkpoint, then the log from its position on.
//!
//! Changes nothing on the drive: it flushes what it read, so that nothing is shown that a power cut could still take away, and
//! can be cut short and repeated. Half-made segments that a crash left are removed later by reclaiming, a draft of a checkpoint is
//! written over by the next.

use crate::{
    answers::RecoveryReport,
    commit::Tail,
    drive::{Checkpoints, Drive, Parts},
    error::{FileOperation, OpenError, Severity, severity},
    format::{
        DriveIdentity, Epoch, FORMAT_VERSION_RUNS, LogPosition, RunList, SegmentId, SegmentKind, Superblock,
    },
    index::{Index, Run, RunFiles},
    layout::{self, Layout, at, index_numbers},
    segment_file::Opener,
    sync::Arc,
    tables::Tables,
    width,
};
use ashlar_runtime::{Clock, Disk, Rng};
use checkpoints::Checkpoint;
use segments::Found;
use std::{io, path::PathBuf};

mod checkpoints;
mod log;
mod segments;
mod window;

/// An index of format version 3 that is lost is rebuilt in memory, in at most so many times its usual memory.
const REBUILD_FACTOR: u64 = 256;

/// What to open, and how.
pub(crate) struct Opening {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) dir: PathBuf,
    /// Whose it has to be; anybody's if not given.
    pub(crate) expect: Option<DriveIdentity>,
    pub(crate) capacity: Option<u64>,
    pub(crate) open_files: usize,
    pub(crate) index_bytes: u64,
    /// Whether what was read is flushed before it is shown. Not needed by who only looks.
    pub(crate) flush: bool,
}

/// What an attempt to recover from one checkpoint works with.
struct Sources<'a> {
    superblock: &'a Superblock,
    found: &'a [Found],
    run_files: &'a RunFiles,
    /// Memory that the index may take if there is no checkpoint.
    rebuild_bytes: u64,
}

struct Recovered {
    tables: Tables,
    checkpoints: Checkpoints,
    report: RecoveryReport,
    replayed: log::Replayed,
}

pub(crate) fn open(opening: Opening) -> Result<(Drive, Tail), OpenError> {
    let Opening { disk, clock, rng, dir, expect, capacity, open_files, index_bytes, flush } = opening;
    let began = clock.monotonic();
    let superblock = layout::read_superblock(disk.as_ref(), &dir)?
        .ok_or_else(|| OpenError::NotFormatted { dir: dir.clone() })?;
    check_identity(&dir, superblock.identity, expect.unwrap_or(superblock.identity))?;
    let layout = Layout::new(&dir);
    let lock = layout::lock(disk.as_ref(), &layout)?;
    // Another process may have had the drive until now.
    let superblock = layout::read_superblock(disk.as_ref(), &dir)?.unwrap_or(superblock);
    let opener = Arc::new(Opener::new(Arc::clone(&disk), open_files));
    let found = segments::find(&opener, &layout, &superblock)?;
    let runs = index_numbers(disk.as_ref(), &layout, layout::RUN)?;
    let run_files = RunFiles::new(&opener, &layout, &runs, width::memory(index_bytes / 4));
    let is_limited = superblock.version >= FORMAT_VERSION_RUNS && superblock.checkpoint > 0;
    let rebuild_bytes = if is_limited { index_bytes.saturating_mul(REBUILD_FACTOR) } else { u64::MAX };
    let sources = Sources { superblock: &superblock, found: &found, run_files: &run_files, rebuild_bytes };
    let Recovered { tables, checkpoints, mut report, replayed } = recover(disk.as_ref(), &layout, &sources)?;
    if flush {
        flush_what_was_read(disk.as_ref(), &layout, &tables, &replayed)?;
    }
    if let Err(reason) = tables.verify() {
        report.inconsistent = true;
        // Only what another program wrote comes to this: the store's own steps are held to it by tests.
        tracing::error!(dir = %dir.display(), reason, "the drive's index is inconsistent");
    }
    let tail = tail(&tables, &replayed);
    let capacity = match capacity {
        Some(capacity) => capacity,
        None => disk.usage(&dir).map_err(at(FileOperation::MeasureSpace, &dir))?.total_bytes,
    };
    report.next_record = tail.next_record;
    report.took = clock.monotonic().saturating_sub(began);
    log_report(&superblock, &report);
    let parts = Parts {
        opener,
        layout,
        identity: superblock.identity,
        segment_bytes: superblock.segment_bytes,
        capacity,
        clock,
        rng,
        tables,
        run_files,
        index_bytes,
        checkpoints,
        report,
        lock,
    };
    Ok((Drive::new(parts), tail))
}

fn check_identity(
    dir: &std::path::Path,
    found: DriveIdentity,
    expect: DriveIdentity,
) -> Result<(), OpenError> {
    let dir = dir.to_owned();
    if found.cluster != expect.cluster {
        return Err(OpenError::OtherCluster { dir, found: found.cluster, expected: expect.cluster });
    }
    if found.drive != expect.drive {
        return Err(OpenError::OtherDrive { dir, found: found.drive, expected: expect.drive });
    }
    Ok(())
}

fn log_report(superblock: &Superblock, report: &RecoveryReport) {
    let drive = superblock.identity.drive;
    tracing::info!(
        %drive, took = ?report.took, checkpoint = report.checkpoint, records = report.replayed_records,
        bytes = report.replayed_bytes, torn_tail = report.torn_tail, "opened the drive"
    );
    if !report.damaged.is_empty() || !report.lost.is_empty() {
        tracing::error!(
            %drive, regions = report.damaged.len(), shards = report.lost.len(),
            "the drive's log is damaged; the lost shards must be rebuilt from other drives"
        );
    }
    if report.rebuilt {
        tracing::error!(%drive, "no index checkpoint is valid; deleted shards may have reappeared");
    }
}

/// Tries the checkpoints from the newest on, and then the log alone.
fn recover(disk: &dyn Disk, layout: &Layout, sources: &Sources<'_>) -> Result<Recovered, OpenError> {
    let mut numbers = index_numbers(disk, layout, layout::CHECKPOINT)?;
    numbers.sort_unstable();
    loop {
        let newest = checkpoints::newest(disk, layout, sources.superblock, &mut numbers)?;
        let older = checkpoints::newest(disk, layout, sources.superblock, &mut numbers.clone())?;
        let older = older.map(|older| Checkpoint { entries: Vec::new(), ..older });
        let number = newest.as_ref().map(|newest| newest.header.number);
        match recover_from(newest, older.as_ref(), sources)? {
            Ok(recovered) => return Ok(recovered),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                return Err(OpenError::IndexLost { dir: layout.root().to_owned() });
            }
            Err(error) if number.is_none() || severity(&error) == Severity::NoResources => {
                return Err(at(FileOperation::Read, &layout.index())(error));
            }
            Err(error) => {
                let drive = sources.superblock.identity.drive;
                tracing::warn!(%drive, number, %error, "cannot read the runs of a checkpoint");
            }
        }
    }
}

/// The inner error is one of the index.
fn recover_from(
    newest: Option<Checkpoint>,
    older: Option<&Checkpoint>,
    sources: &Sources<'_>,
) -> Result<io::Result<Recovered>, OpenError> {
    let Sources { superblock, found, run_files, rebuild_bytes } = *sources;
    let number = newest.as_ref().map(|newest| newest.header.number);
    let mut report = RecoveryReport {
        checkpoint: number,
        rebuilt: number.is_none() && superblock.checkpoint > 0,
        ..RecoveryReport::default()
    };
    let start = newest.as_ref().map_or(
        LogPosition { segment: SegmentId(0), epoch: Epoch(0), offset: 0, next_record: 1, previous: 0 },
        |newest| newest.header.position,
    );
    let list: RunList = newest.as_ref().and_then(|newest| newest.list.clone()).unwrap_or_default();
    // Without an older checkpoint, the newest is all there is to fall back on.
    let alone_from = if number > Some(1) { start.next_record } else { 1 };
    let checkpoints = Checkpoints {
        version: superblock.version,
        generation: superblock.generation,
        newest: number.unwrap_or(0).max(superblock.checkpoint),
        newest_from: start.next_record,
        older_from: older.map_or(alone_from, |older| older.header.position.next_record),
        bytes: newest.as_ref().map_or(0, |newest| newest.bytes),
        newest_runs: newest.as_ref().and_then(Checkpoint::run_numbers),
        older_runs: older.and_then(Checkpoint::run_numbers),
        shards: list.shards,
    };
    for run in older.iter().filter_map(|older| older.list.as_ref()).flat_map(|list| &list.runs) {
        run_files.set_len(run.number, run.file_len());
    }
    let runs = match list.runs.iter().map(|info| Run::open(run_files, *info)).collect() {
        Ok(runs) => runs,
        Err(error) => return Ok(Err(error)),
    };
    let (mut tables, mut rows) = (
        Tables::new(start, Index::of_runs(runs, list.shards), &list.weights, superblock.segment_bytes),
        Vec::new(),
    );
    if let Some(Checkpoint { header, entries, .. }) = newest {
        (tables.next_segment, rows) = (header.next_segment, header.segments);
        entries.into_iter().for_each(|(shard, entry)| tables.insert(shard, entry));
    }
    let bytes_max = if number.is_none() { rebuild_bytes } else { u64::MAX };
    let known = segments::Known { rows: &rows, weights: &list.weights, keep_from: checkpoints.older_from };
    let replayed = log::replay(found, start, &mut tables, &mut report, bytes_max)?;
    Ok(replayed.and_then(|replayed| {
        segments::settle(&mut tables, found, &known, &replayed, superblock, &mut report)?;
        Ok(Recovered { tables, checkpoints, report, replayed })
    }))
}

/// Whatever is reported from now on is durable: a process that was killed leaves writes that a power cut could still
/// take away.
fn flush_what_was_read(
    disk: &dyn Disk,
    layout: &Layout,
    tables: &Tables,
    replayed: &log::Replayed,
) -> Result<(), OpenError> {
    layout::flush_superblocks(disk, layout)?;
    for dir in [layout.segments(SegmentKind::Log), layout.segments(SegmentKind::Extents), layout.index()] {
        disk.sync_dir(&dir).map_err(at(FileOperation::FlushDirectory, &dir))?;
    }
    for id in replayed.read.iter().chain(replayed.extents.keys().map(|(id, _)| id)) {
        let Some(segment) = tables.segments.get(id) else { continue };
        segment.file.sync().map_err(|(operation, error)| at(operation, &segment.file.path)(error))?;
    }
    Ok(())
}

fn tail(tables: &Tables, replayed: &log::Replayed) -> Tail {
    let position = replayed.position;
    let file = tables
        .segments
        .get(&position.segment)
        .filter(|segment| segment.using == crate::tables::Use::Open)
        .map(|segment| Arc::clone(&segment.file));
    Tail {
        file,
        epoch: position.epoch,
        offset: position.offset,
        next_record: position.next_record,
        previous: position.previous,
        refused_batch: false,
    }
}
