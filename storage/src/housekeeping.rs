//! The background work of a drive: checkpoints, merges of the index, segments ahead of need, and reclaiming.
//!
//! Owns the thread and decides when something is due. The commit thread wakes it after each batch, a writer when
//! it began another segment or gave up its pieces; it never waits for time to pass.

use crate::{
    checkpoint,
    drive::Drive,
    error::StoreError,
    merging::Merges,
    queue::Queue,
    reclaim::{self, Reclaimed},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
        locked,
    },
};
use ashlar_runtime::{Tasks, WorkerHandle};
use ashlar_types::limits::GIB;
use std::time::Duration;

/// A pass of reclaiming is due when this share of a segment was released since the last one.
const DEAD_SHARE: u64 = 4;

/// Log bytes for each byte of the index that is written: 3 % of all writing.
const LOG_PER_INDEX: u64 = 32;
const LOG_PER_INDEX_MIN: u64 = 4;
const LOG_MAX: u64 = 2 * GIB;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Housekeeper(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    drive: Arc<Drive>,
    queue: Arc<Queue>,
    checkpoint_bytes: u64,
    /// [`Tables::released`](crate::tables::Tables::released) when the last whole pass of reclaiming began.
    reclaimed_to: AtomicU64,
    /// Whether space was short when it began.
    was_short: AtomicBool,
    /// Serializes housekeeping jobs across all callers.
    working: Mutex<Merges>,
    /// Merges get as much time as the last pass of reclaiming took: until then, by the monotonic clock.
    merges_first: Mutex<Duration>,
    thread: Mutex<Option<WorkerHandle>>,
}

/// What a look of the thread came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// Nothing more to do until something is committed.
    Done,
    /// Space came back. That may let the next pass free more, and there may never be another batch to ask for
    /// it.
    GaveBack,
}

impl Housekeeper {
    pub(crate) fn new(drive: &Arc<Drive>, queue: &Arc<Queue>, checkpoint_bytes: u64) -> Self {
        Self(Arc::new(Shared {
            drive: Arc::clone(drive),
            queue: Arc::clone(queue),
            checkpoint_bytes,
            reclaimed_to: AtomicU64::new(0),
            was_short: AtomicBool::new(false),
            working: Mutex::new(Merges::default()),
            merges_first: Mutex::new(Duration::ZERO),
            thread: Mutex::new(None),
        }))
    }

    pub(crate) fn start(&self, tasks: &Tasks) {
        let shared = self.clone();
        *locked(&self.0.thread) = Some(tasks.worker("shard-housekeeping", move || shared.run()));
    }

    /// Something was committed or a segment begun: there may be work.
    pub(crate) fn notice(&self) {
        self.0.drive.wakeup.notice();
    }

    pub(crate) fn stop(&self) {
        self.0.drive.wakeup.stop();
    }

    /// Waits for the thread, after `stop`. Blocks.
    pub(crate) fn join(&self) {
        let thread = locked(&self.0.thread).take();
        if let Some(thread) = thread {
            thread.join();
        }
    }

    pub(crate) fn checkpoint(&self) -> Result<(), StoreError> {
        let _one = locked(&self.0.working);
        checkpoint::write(&self.0.drive)
    }

    /// One step of merging runs, or of reading their summaries. `false`: there is nothing to do.
    pub(crate) fn tend_index(&self) -> Result<bool, StoreError> {
        let (drive, mut merges) = (&self.0.drive, locked(&self.0.working));
        let runs = drive.read_tables(|tables| tables.index.runs.clone());
        if runs.is_empty() || drive.stopping.load(Ordering::Relaxed) {
            return Ok(false);
        }
        if runs.preload().map_err(|error| drive.index_error(error))? {
            return Ok(true);
        }
        drop(runs);
        merges.step(drive)
    }

    pub(crate) fn reclaim(&self) -> Result<Reclaimed, StoreError> {
        let _one = locked(&self.0.working);
        let drive = &self.0.drive;
        // What is released during the pass, which it may not see, counts for the next.
        let (released, short) = (drive.read_tables(|tables| tables.released), drive.is_short());
        let reclaimed = reclaim::pass(drive, &self.0.queue);
        if reclaimed.is_ok() {
            self.0.reclaimed_to.store(released, Ordering::Relaxed);
            self.0.was_short.store(short, Ordering::Relaxed);
        }
        drive.measure();
        reclaimed
    }

    fn run(&self) {
        let shared = &self.0;
        let mut progress = Progress::Done;
        while shared.drive.wakeup.wait() {
            match self.look(std::mem::replace(&mut progress, Progress::Done)) {
                Ok(Progress::Done) => {}
                Ok(Progress::GaveBack) => {
                    progress = Progress::GaveBack;
                    self.notice();
                }
                Err(error) => match error {
                    // Said by the drive already.
                    StoreError::Failed(_) | StoreError::Closed => return,
                    StoreError::Full => {}
                    StoreError::NotFound
                    | StoreError::Corrupt { .. }
                    | StoreError::NoSuchUnit { .. }
                    | StoreError::Overloaded
                    | StoreError::CrcMismatch
                    | StoreError::TooLarge => {
                        tracing::warn!(
                            drive = %shared.drive.identity.drive,
                            %error,
                            "drive housekeeping failed; retrying later"
                        );
                    }
                },
            }
        }
    }

    /// Does what is due now, given what the last look did.
    fn look(&self, mut progress: Progress) -> Result<Progress, StoreError> {
        let drive = &self.0.drive;
        drive.prepare_ahead()?;
        if drive.run_files.take_released() {
            checkpoint::remove_unused_runs(drive)?;
        }
        // An index that cannot be written for lack of space must not keep space from coming back.
        let index = self.checkpoint_if_due().and_then(|()| self.tend_index());
        let began = drive.clock.monotonic();
        if matches!(index, Ok(true)) {
            self.notice();
        }
        let yields = matches!(index, Ok(true)) && began < *locked(&self.0.merges_first);
        if !yields && (progress == Progress::GaveBack || self.reclaim_is_due()) {
            let Reclaimed { segments, punched_bytes, .. } = self.reclaim()?;
            progress = if segments + punched_bytes > 0 { Progress::GaveBack } else { Progress::Done };
            let now = drive.clock.monotonic();
            *locked(&self.0.merges_first) = now + now.saturating_sub(began);
        }
        drive.measure();
        match index {
            Ok(_) | Err(StoreError::Full) => Ok(progress),
            Err(error) => Err(error),
        }
    }

    fn checkpoint_if_due(&self) -> Result<(), StoreError> {
        let drive = &self.0.drive;
        let has_many_changes = drive.writes_runs.load(Ordering::Relaxed)
            && drive.read_tables(|tables| tables.index.changes_bytes()) > drive.index_bytes / 4;
        let is_due = has_many_changes || drive.log_bytes.load(Ordering::Relaxed) >= self.checkpoint_after();
        if is_due { self.checkpoint() } else { Ok(()) }
    }

    /// Log bytes between two checkpoints: as asked, but more where a checkpoint is large, so that writing it stays a small part of
    /// all writing; of that no more than an opening reads in a second or two, unless the index is larger still.
    fn checkpoint_after(&self) -> u64 {
        let index = locked(&self.0.drive.checkpoints).bytes;
        let spread = (LOG_PER_INDEX * index).min(LOG_MAX.max(LOG_PER_INDEX_MIN * index));
        self.0.checkpoint_bytes.max(spread)
    }

    /// The dead bytes do not tell: they include the pieces of shards that are being written, so they do not change when
    /// a writer gives up.
    fn reclaim_is_due(&self) -> bool {
        let drive = &self.0.drive;
        let reclaimed_to = self.0.reclaimed_to.load(Ordering::Relaxed);
        let released = drive.read_tables(|tables| tables.released).wrapping_sub(reclaimed_to);
        if !drive.is_short() {
            self.0.was_short.store(false, Ordering::Relaxed);
            return released >= drive.segment_bytes / DEAD_SHARE;
        }
        // A drive that has become short takes what earlier passes did not think worth it.
        released > 0 || (!self.0.was_short.load(Ordering::Relaxed) && drive.usage().dead > 0)
    }
}
