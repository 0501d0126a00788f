//! Moves a replica's old entries to its [`Overflow`](crate::log::overflow::Overflow).

use super::LogStore;
use crate::log::overflow::Block;
use ashlar_catalog::state::Spill;
use ashlar_runtime::sync::lock;
use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

/// Entries in a block, which is read as a whole: as many as one message to a follower has.
const BLOCK_ENTRIES: u64 = 1024;

impl LogStore {
    /// The index of the first entry in the shared log, whose entries take memory.
    pub(crate) fn first_indexed(&self) -> u64 {
        let state = self.shared().lock();
        let purged = state.replicas.get(&self.0.key).and_then(|replica| replica.purged());
        purged.map_or(0, |purged| purged.index + 1)
    }

    /// Begins to move the entries before `end`, unless a move is running. They must have been applied, and the log must
    /// have a later one.
    pub(crate) fn overflow(&self, end: u64, spill: Spill) {
        let mut mover = lock(&self.0.mover);
        if mover.as_ref().is_some_and(|mover| !mover.is_finished()) {
            return;
        }
        // Weak: the task must not keep the log open.
        let handle = Arc::downgrade(&self.0);
        *mover = Some(self.0.tasks.spawn("raft-log-overflow", async move {
            let Some(log) = handle.upgrade().map(Self) else { return };
            let moved = log.move_entries(end, &spill).await;
            if !log.0.has_move_failed.swap(moved.is_err(), Ordering::Relaxed)
                && let Err(error) = moved
            {
                tracing::warn!(
                    replica = %log.0.key, %error,
                    "cannot move the Raft log that a new replica needs to a temporary file; writes may be throttled \
                     until it has caught up"
                );
            }
            // A failure has been logged, and has stopped the replica.
            let _ = log.purge_when_durable().await;
        }));
    }

    async fn move_entries(&self, end: u64, spill: &Spill) -> io::Result<()> {
        loop {
            let first = self.first_indexed();
            let previous = lock(&self.0.overflow).last();
            let entries = self.read(first..end.min(first + BLOCK_ENTRIES), self.0.options.read_bytes).await?;
            let Some(last) = entries.last().map(|entry| entry.log_id) else { return Ok(()) };
            let spill = spill.clone();
            let block = self.0.pool.run(move || Block::write(&spill, previous, &entries)).await;
            let block = block.map_err(io::Error::other)??;
            let mut state = self.shared().lock();
            let replica = state.replica(self.0.key)?;
            // Otherwise Raft has purged meanwhile, so no member needs these entries.
            if replica.purged().map_or(0, |purged| purged.index + 1) != first {
                return Ok(());
            }
            lock(&self.0.overflow).push(block);
            replica.purging = Some(last);
        }
    }
}
