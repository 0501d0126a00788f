//! The thread of a store that flushes its value files and paces `upkeep`.
//!
//! Like the threads of `compaction` it is not one of `runtime`: the simulation does not run this engine.

use super::{
    generation::Generation,
    io_error,
    upkeep::{Conditions, Upkeep},
};
use crate::KvError;
use ashlar_runtime::{
    Disk, RealDisk,
    sync::{self, Arc, RwLock},
};
use std::{
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    thread::{Builder, JoinHandle},
    time::Duration,
};

/// A value file is flushed in pieces (512 KiB of 64 MiB), because a flush of the Raft log waits behind them on the disk.
const FLUSHES_PER_FILE: u64 = 128;
/// The pause after a step. A writer's call for a flush ends it, so the work keeps up with the writes.
const STEP_PAUSE: Duration = Duration::from_millis(10);
/// A store that is written less than `IDLE_BYTES` within `IDLE_TIME` is idle.
const IDLE_TIME: Duration = Duration::from_secs(3);
const IDLE_BYTES: u64 = 64 << 10;

pub(super) struct Worker {
    wake: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl Worker {
    pub(super) fn start(current: Arc<RwLock<Arc<Generation>>>) -> Result<Self, KvError> {
        let (wake, woken) = sync_channel(1);
        let thread = Builder::new().name("kv-values".into()).spawn(move || run(&current, &woken));
        Ok(Self { wake, thread: thread.map_err(io_error("start a thread"))? })
    }

    pub(super) fn wake(&self) {
        // A full channel wakes it too.
        let _ = self.wake.try_send(());
    }

    /// Waits for the end of the current step.
    pub(super) fn stop(self) {
        drop(self.wake);
        // The panic hook has reported a panic.
        let _ = self.thread.join();
    }
}

pub(super) fn is_flush_due(store: &Generation) -> bool {
    store.inline().buffers.values.unflushed_bytes() >= store.inline().file_bytes / FLUSHES_PER_FILE
}

fn run(current: &RwLock<Arc<Generation>>, woken: &Receiver<()>) {
    let (mut number, mut upkeep) = (None, Upkeep::default());
    let (mut written, mut waited, mut is_idle) = (0, Duration::ZERO, false);
    loop {
        let store = Arc::clone(&sync::read(current));
        if number.replace(store.number) != Some(store.number) {
            upkeep = Upkeep::default();
        }
        let is_busy = store.pins.written().abs_diff(written) >= IDLE_BYTES;
        if is_busy || waited >= IDLE_TIME {
            (written, waited, is_idle) = (store.pins.written(), Duration::ZERO, !is_busy);
        }
        let free_bytes = RealDisk.usage(&store.path).map_or(0, |usage| usage.available_bytes);
        // The store logs an error, and returns `Failed` to its next caller.
        let has_more = store.separates()
            && (!is_flush_due(&store) || store.flush_values().is_ok())
            && store.settle_read(upkeep.step(&store, Conditions { free_bytes, is_idle })).unwrap_or(false);
        drop(store);
        let pause = if has_more { STEP_PAUSE } else { IDLE_TIME };
        match woken.recv_timeout(pause) {
            Ok(()) => {}
            Err(RecvTimeoutError::Timeout) => waited += pause,
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
