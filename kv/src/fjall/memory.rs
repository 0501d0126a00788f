//! The memory shared by all stores of a node, however many groups it has.
//!
//! Blocks of table files share one cache. Rows that are not yet in table files are in write buffers, one or
//! more per store. When their total reaches the budget, the largest buffer of any store is flushed; a writer
//! waits if the total is a quarter over the budget. So an idle group releases its buffer, and dozens of
//! groups need no more memory than one busy group.

use super::{FjallOptions, generation::Generation, rows::RowCache};
use ashlar_runtime::sync::{self, Arc, Mutex, MutexGuard, RwLock, lock};
use lsm_tree::Cache;
use std::{
    sync::{Condvar, Weak},
    time::Duration,
};

/// The pause of a writer that waits for a flush or a merge.
const LOOK_AGAIN: Duration = Duration::from_millis(2);

pub(super) struct Shared {
    pub(super) options: FjallOptions,
    pub(super) cache: Arc<Cache>,
    pub(super) rows: Arc<RowCache>,
    /// Held for upkeep that takes disk space, so that the stores do not all count on the same free bytes.
    pub(super) upkeep_turn: std::sync::Mutex<()>,
    /// The turn of the one store that may empty value files on a disk that is short of space.
    pub(super) collecting: Mutex<std::sync::Weak<()>>,
    /// The disk space that the running merges of all stores may take.
    pub(super) merging_bytes: Mutex<u64>,
    stores: Mutex<Vec<Weak<Generation>>>,
    /// Read-locked while a thread holds the stores of others, which keeps them open.
    borrowed: RwLock<()>,
    /// Never notified: used only for timed waits.
    pause: Condvar,
}

impl Shared {
    pub(super) fn new(options: FjallOptions) -> Self {
        Self {
            options,
            cache: Arc::new(Cache::with_capacity_bytes(options.cache_bytes / 4 * 3)),
            rows: Arc::new(RowCache::new(options.cache_bytes / 4)),
            upkeep_turn: std::sync::Mutex::default(),
            collecting: Mutex::default(),
            merging_bytes: Mutex::default(),
            stores: Mutex::default(),
            borrowed: RwLock::new(()),
            pause: Condvar::new(),
        }
    }

    fn stores(&self) -> MutexGuard<'_, Vec<Weak<Generation>>> {
        lock(&self.stores)
    }

    /// Counts its write buffers from now on.
    pub(super) fn admit(&self, store: &Arc<Generation>) {
        let mut stores = self.stores();
        stores.retain(|store| store.strong_count() > 0);
        stores.push(Arc::downgrade(store));
    }

    /// Stops counting a store, and waits until no writer of another store holds it.
    pub(super) fn remove(&self, store: &Arc<Generation>) {
        let _exclusive = sync::write(&self.borrowed);
        self.stores().retain(|other| other.as_ptr() != Arc::as_ptr(store));
    }

    /// Calls `visit` with the stores that still write their buffers out.
    fn with_sound<T>(&self, visit: impl FnOnce(&[Arc<Generation>]) -> T) -> T {
        let _borrowed = sync::read(&self.borrowed);
        let mut stores: Vec<_> = self.stores().iter().filter_map(Weak::upgrade).collect();
        stores.retain(|store| !store.has_failed());
        visit(&stores)
    }

    pub(super) fn write_buffer_bytes(&self) -> u64 {
        self.with_sound(|stores| stores.iter().map(|store| store.write_buffer_bytes()).sum())
    }

    pub(super) fn pinned_bytes(&self) -> u64 {
        self.with_sound(|stores| stores.iter().map(|store| store.pinned_bytes()).sum())
    }

    /// Has the largest buffer written out if all together are at the budget. `false`: the caller should wait.
    pub(super) fn relieve(&self) -> bool {
        self.with_sound(|stores| self.relieve_among(stores))
    }

    fn relieve_among(&self, stores: &[Arc<Generation>]) -> bool {
        let budget = self.options.write_buffer_bytes;
        let total: u64 = stores.iter().map(|store| store.write_buffer_bytes()).sum();
        if total < budget {
            return true;
        }
        let idle = stores.iter().filter(|store| !store.is_flushing());
        if let Some(largest) = idle.max_by_key(|store| store.write_buffer_bytes()) {
            largest.flush_soon();
        }
        total < budget + budget / 4
    }

    pub(super) fn pause(&self) {
        let stores = self.stores();
        // Poisoned or not: time has passed.
        drop(self.pause.wait_timeout(stores, LOOK_AGAIN));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FjallMemory;
    use std::sync::mpsc::channel;

    #[test]
    fn a_dropped_store_is_closed_although_another_writer_was_counting_its_buffers() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), FjallMemory::new(FjallOptions::default()));
        let store = memory.open(dir.path()).unwrap();
        let engine = Arc::downgrade(&store.generation());
        let ((counting, counts), (checked, check)) = (channel(), channel::<()>());
        std::thread::scope(|scope| {
            scope.spawn(move || {
                memory.0.with_sound(|_| {
                    counting.send(()).unwrap();
                    // Stands for a writer that waits for the engine's lock during a compaction.
                    let _ = check.recv_timeout(Duration::from_millis(200));
                });
            });
            counts.recv().unwrap();
            drop(store);
            assert_eq!(engine.strong_count(), 0);
            drop(checked);
        });
    }
}
