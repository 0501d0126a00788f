//! Writes batches into the engine's write buffers (memtables) without its journal, and flushes them.
//!
//! The Raft log already is the journal: it is purged only up to what [`Buffers::persist`] has flushed. The engine's own
//! journal would write every row once more, and blocks all writers while it is synced.
//!
//! This uses items that the pinned release of the engine exports but does not document. Invariants:
//!  - a buffer is sealed only between two batches, and the engine flushes sealed buffers in order, so a crash leaves a
//!    prefix of the batches;
//!  - the value files are flushed before a buffer that points into them is sealed;
//!  - a snapshot never shows a part of a batch.

use super::{keys, removed::Drops, values::ValueFiles};
use crate::{Direction, KeyRange};
use ashlar_runtime::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering},
    lock,
};
use fjall::{Database, Keyspace, PersistMode, Readable, Snapshot, UserKey, UserValue};
use lsm_tree::AbstractTree;
use std::collections::VecDeque;

const NO_BATCH: u64 = u64::MAX;
/// The engine recalculates which versions are still read after this many closed snapshots. It has no call for that.
const SNAPSHOTS_PER_RECALCULATION: usize = 10_000;

/// A row as the engine stores it. One without a value is removed.
pub(super) type StoredRow = (UserKey, Option<UserValue>);

pub(super) struct Buffers {
    pub(super) keyspace: Keyspace,
    pub(super) database: Database,
    pub(super) values: ValueFiles,
    pub(super) drops: Drops,
    /// A buffer is sealed when it has so many bytes.
    limit_bytes: u64,
    /// Held while a batch is written or a buffer is sealed.
    writer: Mutex<()>,
    /// At most the sequence number of the batch that is being written.
    writing: AtomicU64,
    /// Sizes of the latest sealed buffers, newest first.
    sealed_bytes: Mutex<VecDeque<u64>>,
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
            keyspace,
            database,
            values,
            drops,
            limit_bytes,
            writer,
            writing: AtomicU64::new(NO_BATCH),
            sealed_bytes,
        }
    }

    pub(super) fn write(&self, rows: impl Iterator<Item = StoredRow>) -> fjall::Result<()> {
        let _writer = lock(&self.writer);
        let (engine, tree) = (&self.database.supervisor, &self.keyspace.tree);
        self.writing.store(engine.seqno.get(), Ordering::SeqCst);
        let sequence = engine.seqno.next();
        let mut buffered = 0;
        for (key, value) in rows {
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
        self.check()?;
        self.values.flush()?;
        let bytes = self.keyspace.tree.active_memtable().size();
        if self.keyspace.rotate_memtable()? {
            let mut sizes = lock(&self.sealed_bytes);
            sizes.push_front(bytes);
            sizes.truncate(self.sealed());
        }
        Ok(())
    }

    /// Flushes on the calling thread, because the engine's may be in a long compaction. Writers are not blocked.
    pub(super) fn persist(&self) -> fjall::Result<()> {
        self.seal()?;
        let tree = &self.keyspace.tree;
        let flushing = tree.get_flush_lock();
        tree.flush(&flushing, self.obsolete_below())?;
        Ok(())
    }

    /// Merges all table files into new ones of `table_bytes` each.
    pub(super) fn compact(&self, table_bytes: u64) -> fjall::Result<()> {
        Ok(self.keyspace.tree.major_compact(table_bytes, self.obsolete_below())?)
    }

    /// The sequence number below which no snapshot reads replaced rows.
    pub(super) fn obsolete_below(&self) -> lsm_tree::SeqNo {
        self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Frees the flushed buffers and deletes the compacted table files that no snapshot reads.
    ///
    /// The engine does that only when it seals the next buffer, so each store would keep one outside the budget.
    pub(super) fn release_old_versions(&self) -> fjall::Result<()> {
        let tree = &self.keyspace.tree;
        if tree.version_free_list_len() == 0 {
            return Ok(());
        }
        // A version is released only after a later sequence number was published.
        self.write(std::iter::empty())?;
        (0..SNAPSHOTS_PER_RECALCULATION).for_each(|_| drop(self.database.snapshot()));
        let unread_below = self.obsolete_below();
        Ok(tree.get_version_history_lock().maintenance(self.keyspace.path(), unread_below)?)
    }

    /// Fails if the engine's background thread has.
    pub(super) fn check(&self) -> fjall::Result<()> {
        self.database.persist(PersistMode::Buffer)
    }
}
