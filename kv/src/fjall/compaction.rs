//! The threads that flush a store's sealed buffers and compact its tables, in place of the engine's own.
//!
//! The engine's threads take one compaction step after each flush, so a store with several levels falls behind until its writers
//! wait for good. They also begin merges that the disk cannot hold, whose files then keep it full. These take steps until none is
//! due, and postpone a merge that does not fit.

use super::{buffers::Buffers, failure::FailureState, io_error, memory::Shared};
use crate::KvError;
use ashlar_runtime::{
    Disk, RealDisk,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        lock,
    },
};
use fjall::{compaction::Leveled, config::PartitioningPolicy};
use lsm_tree::{AbstractTree, compaction::Choice};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::mpsc::{Receiver, RecvTimeoutError},
    thread::{Builder, JoinHandle},
    time::Duration,
};

/// Flushed buffers that are merged into the sorted tables at a time, and the size of those tables. Their product is the size of
/// the youngest level, which each merge rewrites. More buffers mean fewer rewrites, but a scan reads all of them.
/// A store keeps the values with which it was created.
const MERGED_BUFFERS: u8 = 16;
pub(super) const TABLE_BYTES: u64 = 16 << 20;
/// The number of unmerged tables at which writers wait. Earlier releases have the same, and must continue after a rollback.
const UNMERGED_TABLES_MAX: usize = 20;
/// Exceeds what two merges write. A merge is not measured while the disk can easily spare this.
const MERGE_BYTES_MAX: u64 = 2 << 30;
/// A merge leaves this much free for other writes, or as much as it takes if that is less.
const MARGIN_BYTES: u64 = 64 << 20;
/// The space for the flushed tables of one merge, and for merging them with the youngest level.
const SPARE_BYTES_MAX: u64 = 4 * MERGED_BUFFERS as u64 * TABLE_BYTES;
/// The pause of a merge that waits for space.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) fn strategy() -> Leveled {
    Leveled::default().with_l0_threshold(MERGED_BUFFERS).with_table_target_size(TABLE_BYTES)
}

/// The filters and indexes of merged tables are stored in blocks of 4 KiB. Otherwise each lookup that misses the cache
/// reads hundreds of KiB. A store keeps the policy with which it was created.
pub(super) fn partitioning() -> PartitioningPolicy {
    PartitioningPolicy::new([false, true])
}

/// Dropping it waits for the end of the current steps.
pub(super) struct Compaction {
    store: Arc<Store>,
    threads: Vec<JoinHandle<()>>,
}

struct Store {
    path: PathBuf,
    buffers: Arc<Buffers>,
    shared: Arc<Shared>,
    failed: Arc<FailureState>,
    /// The next merge does not fit on the disk.
    is_postponed: AtomicBool,
    /// The size of the tables before the last step.
    table_bytes: AtomicU64,
}

/// Space that counts in [`Shared::merging_bytes`] until this is dropped.
pub(super) struct Reserved<'a> {
    shared: &'a Shared,
    bytes: u64,
}

impl<'a> Reserved<'a> {
    /// The space for a merge of so many bytes, if it fits beside the running ones.
    pub(super) fn new(shared: &'a Shared, table_bytes: u64, free_bytes: u64) -> Option<Self> {
        let bytes = table_bytes + table_bytes.min(MARGIN_BYTES);
        let mut merging = lock(&shared.merging_bytes);
        (bytes <= free_bytes.saturating_sub(*merging)).then(|| {
            *merging += bytes;
            Self { shared, bytes }
        })
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        *lock(&self.shared.merging_bytes) -= self.bytes;
    }
}

impl Compaction {
    pub(super) fn start(
        path: PathBuf,
        buffers: &Arc<Buffers>,
        shared: &Arc<Shared>,
        failed: &Arc<FailureState>,
    ) -> Result<Self, KvError> {
        let store = Arc::new(Store {
            path,
            buffers: Arc::clone(buffers),
            shared: Arc::clone(shared),
            failed: Arc::clone(failed),
            is_postponed: AtomicBool::new(false),
            table_bytes: AtomicU64::new(0),
        });
        let mut compaction = Self { store, threads: Vec::new() };
        for number in 0..shared.options.workers {
            let role = match number {
                0 => Role::Measures(None),
                1 => Role::Flushes,
                _ => Role::Merges,
            };
            let (store, changes) = (Arc::clone(&compaction.store), buffers.watch());
            let thread = Builder::new().name("kv-tables".into()).spawn(move || store.run(role, &changes));
            compaction.threads.push(thread.map_err(io_error("start a thread"))?);
        }
        Ok(compaction)
    }

    /// See [`Kv::spare_bytes`](crate::Kv::spare_bytes). Removals add at most as much as the tables have, and a merge rewrites both.
    pub(super) fn spare_bytes(&self) -> Option<u64> {
        let bytes = (3 * self.store.table_bytes.load(Ordering::Relaxed)).min(SPARE_BYTES_MAX);
        (*lock(&self.store.shared.merging_bytes) == 0).then_some(bytes)
    }

    /// Whether writers have to wait for a merge. They do not wait for a postponed one, because deletes may free its space.
    pub(super) fn is_behind(&self) -> bool {
        self.store.buffers.keyspace.l0_table_count() >= UNMERGED_TABLES_MAX
            && !self.store.is_postponed.load(Ordering::Relaxed)
    }
}

impl Drop for Compaction {
    fn drop(&mut self) {
        self.store.buffers.close_watches();
        for thread in self.threads.drain(..) {
            // The thread catches its panics.
            let _ = thread.join();
        }
    }
}

/// The work of one thread.
enum Role {
    /// Only flushes. A store with several threads has one such thread.
    Flushes,
    /// Also merges, if the disk has room for any merge.
    Merges,
    /// Also measures the next merge on a disk that has less. Each store has one such thread, so two never measure the same merge.
    Measures(Option<Measured>),
}

/// The last result of [`Store::next_step_bytes`], which is slow in a large store.
struct Measured {
    /// The id of the engine's list of tables.
    version: u64,
    bytes: Option<u64>,
}

impl Store {
    /// The store's next caller gets `Failed` after an error or a panic.
    fn run(&self, mut role: Role, changes: &Receiver<()>) {
        let mut step =
            || catch_unwind(AssertUnwindSafe(|| self.step(&mut role))).unwrap_or(Err(KvError::Failed));
        while self.failed.check().is_ok()
            && let Ok(pause) = self.failed.settle(&self.path, step())
            && changes.recv_timeout(pause) != Err(RecvTimeoutError::Disconnected)
        {}
    }

    /// Returns the pause before the next step, which [`Buffers::notify`] ends.
    fn step(&self, role: &mut Role) -> Result<Duration, KvError> {
        let (keyspace, path) = (&self.buffers.keyspace, self.path.display());
        self.buffers.flush()?;
        // Flushed buffers take memory until then, and replaced table files take space.
        self.buffers.release_old_versions()?;
        let table_bytes = keyspace.disk_space();
        self.table_bytes.store(table_bytes, Ordering::Relaxed);
        if matches!(role, Role::Flushes) {
            return Ok(Duration::MAX);
        }
        // A merge reports the error of a disk that cannot be asked.
        let free = RealDisk.usage(&self.path).map_or(u64::MAX, |usage| usage.available_bytes);
        // Half of the space is left for measured merges, which need much less.
        let mut reserved = Reserved::new(&self.shared, table_bytes.min(MERGE_BYTES_MAX), free / 2);
        if reserved.is_none() {
            let Role::Measures(last) = role else { return Ok(Duration::MAX) };
            if let Some(bytes) = self.next_step_bytes(last) {
                reserved = Reserved::new(&self.shared, bytes, free);
                if reserved.is_none() {
                    if !self.is_postponed.swap(true, Ordering::Relaxed) {
                        let merge_mib = bytes.div_ceil(1 << 20);
                        tracing::warn!(%path, merge_mib, "compaction of a metadata replica waits for free space");
                    }
                    return Ok(RETRY_PAUSE);
                }
            }
        }
        if self.is_postponed.swap(false, Ordering::Relaxed) {
            tracing::info!(%path, "compaction of a metadata replica resumed");
        }
        if let Some(reserved) = reserved {
            let before = keyspace.tree.current_version().id();
            let strategy = keyspace.config.compaction_strategy.clone();
            keyspace.tree.compact(strategy, self.buffers.obsolete_below()).map_err(fjall::Error::from)?;
            self.buffers.release_old_versions()?;
            drop(reserved);
            // Another step may be due, and another thread may have found its tables busy.
            if keyspace.tree.current_version().id() != before {
                self.buffers.notify();
            }
        }
        Ok(Duration::MAX)
    }

    /// The size of the tables that the next step rewrites; `None`: no step is due. If another thread of the store is merging, this
    /// may be the size of that merge, whose reservation covers both.
    fn next_step_bytes(&self, last: &mut Option<Measured>) -> Option<u64> {
        let keyspace = &self.buffers.keyspace;
        let (version, strategy) = (keyspace.tree.current_version(), &keyspace.config.compaction_strategy);
        last.take_if(|last| last.version != version.id());
        let measure = || {
            #[expect(clippy::default_trait_access, reason = "the engine does not export this type")]
            let bytes = match strategy.choose(&version, keyspace.tree.tree_config(), &Default::default()) {
                Choice::DoNothing => None,
                Choice::Move(_) | Choice::Drop(_) => Some(0),
                Choice::Merge(input) => {
                    let tables = version.iter_tables().filter(|table| input.table_ids.contains(&table.id()));
                    Some(tables.map(|table| table.metadata.file_size).sum())
                }
            };
            Measured { version: version.id(), bytes }
        };
        last.get_or_insert_with(measure).bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, FjallKv, FjallOptions, Kv, KvRead, Table};
    use std::sync::mpsc::channel;
    use tempfile::TempDir;

    const DEADLINE: Duration = Duration::from_secs(120);
    /// The flushes of a test: enough to stop the writers of a store that does not catch up.
    const FLUSHES: u8 = 128;

    /// A store whose sorted tables are far smaller than its flushed ones, so that it soon falls behind.
    fn with_small_tables() -> (FjallKv, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let small = std::sync::Arc::new(strategy().with_table_target_size(4 << 10));
        let options = || fjall::KeyspaceCreateOptions::default().compaction_strategy(small);
        drop(
            fjall::Database::builder(dir.path().join("0"))
                .open()
                .unwrap()
                .keyspace("tables", options)
                .unwrap(),
        );
        std::fs::write(dir.path().join("CURRENT"), "0\n").unwrap();
        (FjallKv::open(dir.path(), FjallOptions::default()).unwrap(), dir)
    }

    /// The keys of every flush are spread over all others.
    fn key(flush: u8, row: u8) -> Vec<u8> {
        vec![row, flush]
    }

    fn flush(kv: &FjallKv, number: u8) {
        let mut batch = Batch::default();
        (0..32).for_each(|row| batch.put(Table::Current, key(number, row), vec![1; 1024]));
        kv.write(batch).unwrap();
        kv.persist().unwrap();
    }

    #[test]
    fn writers_continue_when_the_deeper_levels_have_fallen_behind() {
        let (finished, finish) = channel();
        let _writer = ashlar_runtime::Tasks::real().worker("writer", move || {
            let (kv, _dir) = with_small_tables();
            (0..FLUSHES).for_each(|number| flush(&kv, number));
            let kept =
                (0..FLUSHES).filter(|number| kv.get(Table::Current, &key(*number, 31)).unwrap().is_some());
            finished.send(kept.count()).unwrap();
        });
        assert_eq!(finish.recv_timeout(DEADLINE), Ok(FLUSHES.into()));
    }

    #[test]
    fn a_lookup_reads_only_a_part_of_the_filter_and_index_of_a_merged_table() {
        let dir = tempfile::tempdir().unwrap();
        let key = |flush: usize, row: u16| [&row.to_be_bytes()[..], &flush.to_be_bytes()].concat();
        let kv = FjallKv::open(dir.path(), FjallOptions::default()).unwrap();
        // The last of these waits for a merge.
        for flush in 0..UNMERGED_TABLES_MAX + 2 {
            let mut batch = Batch::default();
            (0..5000).for_each(|row| batch.put(Table::Current, key(flush, row), vec![1; 50]));
            kv.write(batch).unwrap();
            kv.persist().unwrap();
        }
        drop(kv);
        let memory = crate::FjallMemory::new(FjallOptions::default());
        let kv = memory.open(dir.path()).unwrap();
        let before = memory.cached_bytes();
        assert!(kv.get(Table::Current, &key(5, 2500)).unwrap().is_some());
        let read = memory.cached_bytes() - before;
        assert!((1..40 << 10).contains(&read), "{read} bytes");
    }
}
