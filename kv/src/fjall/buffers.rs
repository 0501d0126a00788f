//! Writes batches into the engine's write buffers (memtables) without its journal, and flushes them.
//!
//! The Raft log already is the journal: it is purged only up to what [`Buffers::persist`] has flushed. The engine's own
//! journal would write every row once more, and blocks all writers while it is synced.
//!
//! This uses items that the pinned release of the engine exports but does not document. Invariants:
//!  - a buffer is sealed only between two batches, and sealed buffers are flushed in order, so a crash leaves a
//!    prefix of the batches;
//!  - the value files are flushed before a buffer that points into them is sealed;
//!  - a snapshot never shows a part of a batch.

use super::{fronts::Fronts, keys, removed::Drops, values::ValueFiles};
use crate::{Direction, KeyRange};
use ashlar_runtime::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering},
    lock,
};
use fjall::{Database, Keyspace, Readable, Snapshot, UserKey, UserValue};
use lsm_tree::AbstractTree;
use std::{
    collections::VecDeque,
    io,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
};

const NO_BATCH: u64 = u64::MAX;
/// The engine recalculates which versions are still read after this many closed snapshots. It has no call for that.
const SNAPSHOTS_PER_RECALCULATION: usize = 10_000;
/// Each flush adds at most one run of tables, and the engine stores their number in one byte. Only a store whose merges
/// are postponed gets this far.
const UNMERGED_RUNS_MAX: usize = 250;

/// A row as the engine stores it. One without a value is removed.
pub(super) type StoredRow = (UserKey, Option<UserValue>);

pub(super) struct Buffers {
    pub(super) keyspace: Keyspace,
    pub(super) database: Database,
    pub(super) values: ValueFiles,
    pub(super) drops: Drops,
    pub(super) fronts: Fronts,
    /// A buffer is sealed when it has so many bytes.
    limit_bytes: u64,
    /// Held while a batch is written or a buffer is sealed.
    writer: Mutex<()>,
    /// At most the sequence number of the batch that is being written.
    writing: AtomicU64,
    /// Sizes of the latest sealed buffers, newest first.
    sealed_bytes: Mutex<VecDeque<u64>>,
    /// Keeps the snapshots of one recalculation from holding back another.
    recalculating: Mutex<()>,
    /// See [`Buffers::watch`].
    watches: Mutex<Vec<SyncSender<()>>>,
}

impl Buffers {
    pub(super) fn new(
        keyspace: Keyspace,
        database: Database,
        values: ValueFiles,
        drops: Drops,
        limit_bytes: u64,
    ) -> Self {
        let (writer, sealed_bytes) = (Mutex::default(), Mutex::default());
        Self {
            fronts: Fronts::new(database.supervisor.seqno.clone()),
            keyspace,
            database,
            values,
            drops,
            limit_bytes,
            writer,
            writing: AtomicU64::new(NO_BATCH),
            sealed_bytes,
            recalculating: Mutex::default(),
            watches: Mutex::default(),
        }
    }

    pub(super) fn write(&self, rows: impl Iterator<Item = StoredRow>) -> fjall::Result<()> {
        let _writer = lock(&self.writer);
        let (engine, tree) = (&self.database.supervisor, &self.keyspace.tree);
        self.writing.store(engine.seqno.get(), Ordering::SeqCst);
        let sequence = engine.seqno.next();
        let mut buffered = 0;
        for (key, value) in rows.inspect(|row| self.fronts.note_write(row)) {
            (_, buffered) = match value {
                Some(value) => tree.insert(key, value, sequence),
                None => tree.remove(key, sequence),
            };
        }
        engine.snapshot_tracker.publish(sequence);
        self.writing.store(NO_BATCH, Ordering::SeqCst);
        if buffered > self.limit_bytes { self.seal_locked() } else { Ok(()) }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let view = self.database.snapshot();
        // A flush or compaction publishes a sequence number of its own, and with it an unfinished batch.
        if self.writing.load(Ordering::SeqCst) < view.seqno() {
            drop(lock(&self.writer));
        }
        view
    }

    /// The stored rows of a range, whose keys start with `prefix`.
    pub(super) fn rows(
        &self,
        view: &Snapshot,
        prefix: u8,
        range: &KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = fjall::Result<(UserKey, UserValue)>> + use<> {
        let mut rows =
            keys::bounds(prefix, range).map(|bounds| view.range::<UserKey, _>(&self.keyspace, bounds));
        std::iter::from_fn(move || match direction {
            Direction::Forward => rows.as_mut()?.next(),
            Direction::Backward => rows.as_mut()?.next_back(),
        })
        .map(fjall::Guard::into_inner)
        .fuse()
    }

    /// Of all buffers that are not flushed yet.
    pub(super) fn bytes(&self) -> u64 {
        let sealed: u64 = lock(&self.sealed_bytes).iter().take(self.sealed()).sum();
        sealed + self.keyspace.tree.active_memtable().size()
    }

    /// Buffers that wait for their flush.
    pub(super) fn sealed(&self) -> usize {
        self.keyspace.sealed_memtable_count()
    }

    /// Has the current buffer flushed in the background.
    pub(super) fn seal(&self) -> fjall::Result<()> {
        // This leaves little to flush while writers wait.
        self.values.flush()?;
        let _writer = lock(&self.writer);
        self.seal_locked()
    }

    fn seal_locked(&self) -> fjall::Result<()> {
        self.values.flush()?;
        if let Some(sealed) = self.keyspace.tree.rotate_memtable() {
            let mut sizes = lock(&self.sealed_bytes);
            sizes.push_front(sealed.size());
            sizes.truncate(self.sealed());
            self.notify();
        }
        Ok(())
    }

    /// A channel that has a message after a buffer was sealed or the tables have changed, until [`Self::close_watches`].
    pub(super) fn watch(&self) -> Receiver<()> {
        let (sender, receiver) = sync_channel(1);
        lock(&self.watches).push(sender);
        receiver
    }

    pub(super) fn notify(&self) {
        for watch in lock(&self.watches).iter() {
            // A full channel wakes its thread too.
            let _ = watch.try_send(());
        }
    }

    pub(super) fn close_watches(&self) {
        lock(&self.watches).clear();
    }

    /// Flushes on the calling thread, because those of `compaction` may be in a long merge. Writers are not blocked.
    pub(super) fn persist(&self) -> fjall::Result<()> {
        self.seal()?;
        self.flush()
    }

    /// Returns when the buffers that were sealed before are durable.
    pub(super) fn flush(&self) -> fjall::Result<()> {
        let tree = &self.keyspace.tree;
        let flushing = tree.get_flush_lock();
        if self.sealed() == 0 {
            return Ok(());
        }
        if tree.l0_run_count() >= UNMERGED_RUNS_MAX {
            let full = io::Error::new(io::ErrorKind::StorageFull, "compaction has waited too long for space");
            return Err(full.into());
        }
        tree.flush(&flushing, self.recalculate_obsolete())?;
        Ok(())
    }

    /// Merges all table files into new ones of `table_bytes` each.
    pub(super) fn compact(&self, table_bytes: u64) -> fjall::Result<()> {
        self.keyspace.tree.major_compact(table_bytes, self.obsolete_below())?;
        self.notify();
        Ok(())
    }

    /// The sequence number below which no snapshot reads replaced rows.
    pub(super) fn obsolete_below(&self) -> lsm_tree::SeqNo {
        self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// The same, with the snapshots that have closed lately.
    fn recalculate_obsolete(&self) -> lsm_tree::SeqNo {
        let _recalculating = lock(&self.recalculating);
        (0..SNAPSHOTS_PER_RECALCULATION).for_each(|_| drop(self.database.snapshot()));
        self.obsolete_below()
    }

    /// Frees the flushed buffers and deletes the compacted table files that no snapshot reads.
    pub(super) fn release_old_versions(&self) -> fjall::Result<()> {
        let tree = &self.keyspace.tree;
        if tree.version_free_list_len() == 0 {
            return Ok(());
        }
        // A version is released only after a later sequence number was published.
        self.write(std::iter::empty())?;
        let unread_below = self.recalculate_obsolete();
        Ok(tree.get_version_history_lock().maintenance(self.keyspace.path(), unread_below)?)
    }
}
