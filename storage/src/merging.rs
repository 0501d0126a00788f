//! Merging runs, so that their number stays logarithmic and deleted shards leave the index.
//!
//! A merge takes consecutive runs and proceeds in short steps, so that a long one delays neither checkpoints nor
//! merges of the runs that those add. It does not change what the index says, and counts from the next checkpoint on.

use crate::{
    checkpoint,
    drive::Drive,
    error::{FileOperation, StoreError},
    format::{ENTRIES, Key},
    index::{Merged, Run, RunWriter},
    planted::{Plant, planted},
    sync::{Arc, locked},
};
use ashlar_runtime::RngExt;

const STEP_ROWS: usize = 32 << 10;
/// A run is merged once the newer ones together are so many times its size. A row is then rewritten once for each
/// fourfold growth.
const GROWTH: u64 = 3;
/// Smaller runs count as this size, so that few of them exist.
const ENTRIES_MIN: u64 = 4;
/// All runs are merged when their rows exceed the shards by this share. It bounds the memory of the filters.
const STALE_PERCENT: u64 = 30;
const STALE_MIN: u64 = 1024;

#[derive(Debug, Default)]
pub(crate) struct Merges {
    /// Each of newer runs than the one before.
    running: Vec<Merge>,
    /// After a failure, nothing begins while this checkpoint is the newest.
    failed_at: Option<u64>,
}

#[derive(Debug)]
struct Merge {
    inputs: Vec<Arc<Run>>,
    rows: Merged,
    writer: RunWriter,
    /// There are older runs, in which a tombstone may hide a row.
    keeps_tombstones: bool,
}

impl Merges {
    /// Advances the newest merge. `false`: there is none, and none is due.
    pub(crate) fn step(&mut self, drive: &Drive) -> Result<bool, StoreError> {
        drive.check()?;
        let newest = locked(&drive.checkpoints).newest;
        if self.failed_at == Some(newest) {
            return Ok(false);
        }
        self.try_step(drive).inspect_err(|_| {
            self.failed_at = Some(newest);
            // Its file takes space. After an error here, the next checkpoint removes it.
            let _ = checkpoint::remove_unused_runs(drive);
        })
    }

    fn try_step(&mut self, drive: &Drive) -> Result<bool, StoreError> {
        self.begin(drive)?;
        let Some(mut merge) = self.running.pop() else { return Ok(false) };
        let failed = |error| drive.write_error(FileOperation::WriteIndex, None, error);
        for _ in 0..STEP_ROWS {
            match merge.rows.next_row().map_err(|error| drive.index_error(error))? {
                Some((_, None)) if !merge.keeps_tombstones => {}
                Some((key, value)) => merge.writer.push(key, value.as_deref()).map_err(failed)?,
                None => {
                    let Merge { inputs, rows, writer, .. } = merge;
                    drop(rows);
                    replace(drive, inputs, writer.finish(&drive.run_files).map_err(failed)?)?;
                    return Ok(true);
                }
            }
        }
        self.running.push(merge);
        Ok(true)
    }

    fn begin(&mut self, drive: &Drive) -> Result<(), StoreError> {
        let (runs, shards) =
            (drive.read_tables(|tables| tables.index.runs.clone()), locked(&drive.checkpoints).shards);
        let taken = self.running.last().and_then(|merge| merge.inputs.last());
        let free = taken.and_then(|last| position(&runs, last)).map_or(0, |last| last + 1);
        let sizes: Vec<u64> = runs[free..].iter().map(|run| run.info.entries).collect();
        let damaged = runs[free..].iter().position(|run| run.is_damaged());
        let due = first_due(&sizes, (free == 0).then_some(shards));
        let Some(first) = due.into_iter().chain(damaged).min().map(|first| free + first) else {
            return Ok(());
        };
        // A merge that a crash interrupted may have left a file as large as this one will be.
        checkpoint::remove_unused_runs(drive)?;
        let inputs = runs[first..].to_vec();
        self.running.push(Merge {
            rows: Merged::new(&inputs, &Key::first(ENTRIES)).map_err(|error| drive.index_error(error))?,
            writer: RunWriter::new(&drive.run_files, drive.rng.u64()),
            keeps_tombstones: first > 0 && !planted(Plant::TombstoneDroppedEarly),
            inputs,
        });
        Ok(())
    }
}

fn position(runs: &[Arc<Run>], run: &Arc<Run>) -> Option<usize> {
    runs.iter().position(|other| Arc::ptr_eq(other, run))
}

fn replace(drive: &Drive, inputs: Vec<Arc<Run>>, output: Option<Run>) -> Result<(), StoreError> {
    drive.change_tables(|tables| {
        let first = position(&tables.index.runs, &inputs[0]).expect("only its merge removes a run");
        tables.index.runs = tables.index.runs.with(first..first + inputs.len(), output);
    });
    let bytes: u64 = inputs.iter().map(|run| run.info.file_len()).sum();
    let is_damaged = inputs.iter().any(|run| run.is_damaged());
    drop(inputs);
    // The inputs stay until both checkpoints are newer, and an idle drive writes none.
    if is_damaged || bytes >= drive.capacity / 1000 {
        checkpoint::write(drive)?;
        checkpoint::write(drive)?;
    }
    Ok(())
}

/// From which of these runs on to merge. `shards`: what they hold, if they are all runs.
fn first_due(sizes: &[u64], shards: Option<u64>) -> Option<usize> {
    let rows: u64 = sizes.iter().sum();
    let is_stale = |shards: u64| rows > shards + (shards / 100 * STALE_PERCENT).max(STALE_MIN);
    if sizes.len() > 1 && shards.is_some_and(is_stale) {
        return Some(0);
    }
    let (mut newer, mut first) = (0, None);
    for (at, size) in sizes.iter().map(|size| ENTRIES_MIN.max(*size)).enumerate().rev() {
        first = (newer >= GROWTH * size).then_some(at).or(first);
        newer += size;
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The most runs at a time, and how often a row was written, after so many checkpoints of new shards.
    fn grow(checkpoints: u64) -> (usize, u64) {
        let (mut sizes, mut most, mut written) = (Vec::new(), 0, 0);
        for _ in 0..checkpoints {
            sizes.push(20_000);
            written += 20_000;
            most = most.max(sizes.len());
            while let Some(first) = first_due(&sizes, Some(sizes.iter().sum())) {
                let merged: u64 = sizes.drain(first..).sum();
                sizes.push(merged);
                written += merged;
            }
        }
        (most, written / 20_000 / checkpoints)
    }

    #[test]
    fn runs_and_rewrites_grow_with_the_logarithm_of_the_shards() {
        let (small, large) = (grow(150), grow(150_000));
        assert!(small.0 <= 12 && small.1 <= 4, "3 million shards: {small:?}");
        assert!(large.0 <= 28 && large.1 <= 9, "3 billion shards: {large:?}");
    }

    #[test]
    fn many_deletes_merge_everything_once() {
        assert_eq!(first_due(&[1_000_000, 100_000], Some(900_000)), None);
        assert_eq!(first_due(&[1_000_000, 200_000], Some(800_000)), Some(0));
        assert_eq!(first_due(&[1_000_000], Some(0)), None);
    }
}
