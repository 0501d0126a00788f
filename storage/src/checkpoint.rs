//! Writing a checkpoint of the index while the drive works.
//!
//! From format version 3 on, the changes are frozen together with the log position and written as a run, and the
//! checkpoint lists the runs. Before that, a checkpoint holds all entries. They are copied after the position was
//! taken, some at a time: what changes meanwhile is in the log behind the position, and reading it again changes nothing.

use crate::{
    drive::Drive,
    error::{FileOperation, StoreError},
    format::{
        CheckpointHeader, CheckpointWriter, FORMAT_VERSION_RUNS, RunList, SegmentId, SegmentRow,
        SegmentState, Superblock,
    },
    index::{self, RunWriter},
    layout,
    planted::{Plant, planted},
    sync::{atomic::Ordering, locked},
    tables::{Tables, Use},
    width,
};
use ashlar_runtime::{OpenMode, RngExt};
use std::io;

/// Entries copied while the tables are held still.
const ENTRIES_AT_ONCE: usize = 2048;

/// Writes a checkpoint and makes the superblock name it. Blocks, but never on the commit thread, which may call it too.
pub(crate) fn write(drive: &Drive) -> Result<(), StoreError> {
    drive.check()?;
    let _one = locked(&drive.checkpointing);
    let log_bytes = drive.log_bytes.load(Ordering::Relaxed);
    let number = locked(&drive.checkpoints).newest + 1;
    let (header, list) = if drive.writes_runs.load(Ordering::Relaxed) {
        if locked(&drive.checkpoints).version < FORMAT_VERSION_RUNS {
            // First, so that an older build refuses the drive instead of rebuilding its index.
            write_superblock(drive, FORMAT_VERSION_RUNS)?;
        }
        write_run(drive, number).map(|(header, list)| (header, Some(list)))?
    } else {
        (drive.read_tables(|tables| header(drive, tables, number)), None)
    };
    let bytes = write_file(drive, &header, list.as_ref()).inspect_err(|_| {
        // The next one is written under the same name; what is left now is removed when that is made.
        let _ = drive.opener.disk().unlink(&drive.layout.checkpoint_draft(number));
    })?;
    // From here on the new checkpoint is the newest, even if the superblock could not be written: its name is durable.
    let version = {
        let mut checkpoints = locked(&drive.checkpoints);
        let runs = list.map(|list| list.runs.iter().map(|run| run.number).collect());
        checkpoints.older_runs = std::mem::replace(&mut checkpoints.newest_runs, runs);
        checkpoints.older_from = checkpoints.newest_from;
        checkpoints.newest_from = header.position.next_record;
        checkpoints.newest = number;
        checkpoints.bytes = bytes;
        checkpoints.version
    };
    write_superblock(drive, version)?;
    drive.log_bytes.fetch_sub(log_bytes.min(drive.log_bytes.load(Ordering::Relaxed)), Ordering::Relaxed);
    mark_sealed(drive, &header);
    forget_old(drive, number)?;
    remove_runs(drive)
}

fn write_superblock(drive: &Drive, version: u32) -> Result<(), StoreError> {
    let (generation, checkpoint) = {
        let checkpoints = locked(&drive.checkpoints);
        (checkpoints.generation + 1, checkpoints.newest)
    };
    let (identity, segment_bytes) = (drive.identity, drive.segment_bytes);
    let superblock = Superblock { version, identity, generation, segment_bytes, checkpoint };
    layout::write_superblock(drive.opener.disk().as_ref(), &drive.layout, &superblock)
        .map_err(|(operation, error)| drive.write_error(operation, None, error))?;
    // Only now: a write that was refused may have damaged that file, so the next one goes to it again and not over the
    // other, which may be the only sound one.
    let mut checkpoints = locked(&drive.checkpoints);
    (checkpoints.generation, checkpoints.version) = (generation, version);
    Ok(())
}

/// Moves the changes into a new run. Returns the checkpoint of that moment.
fn write_run(drive: &Drive, number: u64) -> Result<(CheckpointHeader, RunList), StoreError> {
    let (header, shards, weights, changes) = drive.change_tables(|tables| {
        (header(drive, tables, number), tables.index.len(), tables.weights(), tables.index.freeze())
    });
    let mut writer = RunWriter::new(&drive.run_files, drive.rng.u64());
    match index::write_changes(&changes, &mut writer).and_then(|()| writer.finish(&drive.run_files)) {
        Ok(run) => {
            // `changes` outlives the lock: freeing many takes long.
            let runs = drive.change_tables(|tables| {
                tables.index.settle(run);
                tables.index.runs.iter().map(|run| run.info).collect()
            });
            locked(&drive.checkpoints).shards = shards;
            Ok((header, RunList { shards, runs, weights }))
        }
        Err(error) => {
            drop(changes);
            drive.change_tables(|tables| tables.index.thaw());
            let error = drive.write_error(FileOperation::WriteIndex, None, error);
            // After an error here, the next checkpoint removes the file.
            let _ = drive.check().and_then(|()| remove_runs(drive));
            Err(error)
        }
    }
}

/// Removes the runs that were merged or left unfinished, unless a checkpoint lists them.
pub(crate) fn remove_unused_runs(drive: &Drive) -> Result<(), StoreError> {
    drive.check()?;
    let _one = locked(&drive.checkpointing);
    remove_runs(drive)
}

/// Only under `Drive::checkpointing`: a checkpoint that is being written lists runs too.
fn remove_runs(drive: &Drive) -> Result<(), StoreError> {
    let checkpoints = locked(&drive.checkpoints).clone();
    let older = checkpoints.older_runs.filter(|_| !planted(Plant::OlderRunsRemoved));
    let listed = [checkpoints.newest_runs, older].map(Option::unwrap_or_default).concat();
    let removed = drive.run_files.remove_unused(|number| listed.contains(&number));
    removed.map_err(|error| drive.write_error(FileOperation::Unlink, None, error))
}

fn header(drive: &Drive, tables: &Tables, number: u64) -> CheckpointHeader {
    let row = |(id, segment): (&SegmentId, &crate::tables::Segment)| {
        let state = match segment.using {
            Use::Open => SegmentState::Open,
            Use::Sealed => SegmentState::Sealed,
            Use::Spare | Use::Junk => return None,
        };
        let (kind, epoch, written) = (segment.kind, segment.epoch, segment.written);
        Some(SegmentRow { id: *id, epoch, kind, state, written })
    };
    CheckpointHeader {
        drive: drive.identity.drive,
        number,
        position: tables.applied,
        next_segment: tables.next_segment,
        segments: tables.segments.iter().filter_map(row).collect(),
    }
}

/// Writes the draft, flushes it and gives it its name. Returns its length.
fn write_file(drive: &Drive, header: &CheckpointHeader, list: Option<&RunList>) -> Result<u64, StoreError> {
    let failed = |operation| move |error| drive.write_error(operation, None, error);
    let (disk, draft) = (drive.opener.disk(), drive.layout.checkpoint_draft(header.number));
    let file = disk.open(&draft, OpenMode::Create).map_err(failed(FileOperation::Create))?;
    file.truncate(0).map_err(failed(FileOperation::Write))?;
    let mut at = 0;
    let mut put = |bytes: &[u8]| {
        let written = file.write_all_at(bytes, at);
        at += width::file(bytes.len());
        written.map_err(failed(FileOperation::Write))
    };
    match list {
        Some(list) => put(&list.encode(header))?,
        None => put_entries(drive, header, &mut put)?,
    }
    file.sync_data().map_err(failed(FileOperation::Flush))?;
    disk.rename(&draft, &drive.layout.checkpoint(header.number)).map_err(failed(FileOperation::Rename))?;
    disk.sync_dir(&drive.layout.index()).map_err(failed(FileOperation::FlushDirectory))?;
    Ok(at)
}

fn put_entries(
    drive: &Drive,
    header: &CheckpointHeader,
    mut put: impl FnMut(&[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let (mut writer, mut after) = (CheckpointWriter::new(header), None);
    put(writer.header_bytes())?;
    loop {
        let entries = drive.entries(after, ENTRIES_AT_ONCE)?;
        let Some((last, _)) = entries.last() else { return put(&writer.finish()) };
        after = Some(*last);
        entries
            .iter()
            .filter_map(|(shard, entry)| writer.push(*shard, entry))
            .try_for_each(|block| put(&block))?;
    }
}

/// Segments that the checkpoint calls sealed may be punched from now on.
fn mark_sealed(drive: &Drive, header: &CheckpointHeader) {
    drive.change_tables(|tables| {
        for row in header.segments.iter().filter(|row| row.state == SegmentState::Sealed) {
            if let Some(segment) =
                tables.segments.get_mut(&row.id).filter(|segment| segment.epoch == row.epoch)
            {
                segment.sealed_durably = true;
            }
        }
    });
}

/// Removes all but the newest two.
fn forget_old(drive: &Drive, newest: u64) -> Result<(), StoreError> {
    let disk = drive.opener.disk();
    let Ok(numbers) = layout::index_numbers(disk.as_ref(), &drive.layout, layout::CHECKPOINT) else {
        return Ok(());
    };
    for number in numbers.into_iter().filter(|number| number + 1 < newest) {
        match disk.unlink(&drive.layout.checkpoint(number)) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(drive.write_error(FileOperation::Unlink, None, error)),
        }
    }
    Ok(())
}
