//! The checkpoints of a drive when it is opened: the newest that verifies, and what the one before it needs.

use crate::{
    error::{FileOperation, OpenError, Severity, severity},
    format::{
        CheckpointHeader, DecodeError, Entry, FORMAT_VERSION_RUNS, RunList, Superblock, decode_checkpoint,
    },
    layout::{Layout, at},
    width,
};
use ashlar_runtime::{Disk, OpenMode};
use ashlar_types::ShardId;
use std::io;

pub(super) struct Checkpoint {
    pub(super) header: CheckpointHeader,
    pub(super) bytes: u64,
    /// Of format version 2.
    pub(super) entries: Vec<(ShardId, Entry)>,
    /// Of version 3.
    pub(super) list: Option<RunList>,
}

impl Checkpoint {
    pub(super) fn run_numbers(&self) -> Option<Vec<u64>> {
        Some(self.list.as_ref()?.runs.iter().map(|run| run.number).collect())
    }
}

/// Takes numbers off the end of `numbers` until a checkpoint verifies.
pub(super) fn newest(
    disk: &dyn Disk,
    layout: &Layout,
    superblock: &Superblock,
    numbers: &mut Vec<u64>,
) -> Result<Option<Checkpoint>, OpenError> {
    while let Some(number) = numbers.pop() {
        if let Some(checkpoint) = load(disk, layout, superblock, number)? {
            return Ok(Some(checkpoint));
        }
        tracing::warn!(drive = %superblock.identity.drive, number, "a checkpoint failed verification");
    }
    Ok(None)
}

fn load(
    disk: &dyn Disk,
    layout: &Layout,
    superblock: &Superblock,
    number: u64,
) -> Result<Option<Checkpoint>, OpenError> {
    let path = layout.checkpoint(number);
    let read = || -> io::Result<Vec<u8>> {
        let file = disk.open(&path, OpenMode::Read)?;
        let mut bytes = vec![0; width::memory(file.len()?)];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    };
    let bytes = match read() {
        Ok(bytes) => bytes,
        Err(error) if severity(&error) == Severity::NoResources => {
            return Err(at(FileOperation::Read, &path)(error));
        }
        // The one before it serves.
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read a checkpoint");
            return Ok(None);
        }
    };
    let decoded = match decode_checkpoint(&bytes) {
        Err(DecodeError::Newer(FORMAT_VERSION_RUNS)) => {
            RunList::decode(&bytes).map(|(header, list)| (header, Vec::new(), Some(list)))
        }
        decoded => decoded.map(|(header, entries)| (header, entries, None)),
    };
    let bytes = width::file(bytes.len());
    let checkpoint = decoded.ok().map(|(header, entries, list)| Checkpoint { header, bytes, entries, list });
    Ok(checkpoint
        .filter(|found| (found.header.drive, found.header.number) == (superblock.identity.drive, number)))
}
