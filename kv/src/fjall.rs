//! The production store: one fjall database directory per group.
//!
//! ```text
//! <dir>/CURRENT   decimal number of the generation that counts; written aside, flushed, renamed
//! <dir>/<n>/      a fjall database: all tables in one keyspace, the table number before the key
//! <dir>/<n>/values/   the long values of `Inline`, from feature level 6 on
//! ```
//!
//! One keyspace, because a node runs dozens of groups and each keyspace costs a memtable, level files and
//! descriptors; and because a flush then covers whole batches.
//!
//! A replacement is a new generation, loaded beside the one in use. Readers of the old one keep it until they are
//! done; then its files go. Generations that `CURRENT` does not name are remains of a crash and go at open.
//!
//! Any error but a damaged value poisons the store, snapshots of it included. `generation` is one database, `buffers` writes to it,
//! `journal` handles the journals of earlier releases, `removed` makes removed rows visible to scans that count them,
//! `fronts` lets the scans of queues skip them, `rows` caches lookups, `compaction` flushes and merges, `memory` is what the stores
//! of a node share. `inline` keeps small objects in the files of `values`, which `upkeep` maintains on the thread of `worker`.

mod buffers;
mod compaction;
mod failure;
mod fronts;
mod generation;
mod inline;
mod journal;
mod keys;
mod memory;
mod pins;
mod removed;
mod rows;
mod upkeep;
mod values;
mod worker;

use self::{
    failure::FailureState, generation::Generation, memory::Shared, pins::Pin, rows::Version, worker::Worker,
};
use super::{
    Batch, DigestVisit, Direction, Failure, KeyRange, Kv, KvError, KvRead, KvReplacement, Table, Visit,
    engine::hash_rows,
};
use ashlar_runtime::sync::{self, Arc, Mutex, RwLock, lock};
use bytes::Bytes;
use fjall::Snapshot;
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

/// Memory of all stores that are opened with one [`FjallMemory`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FjallOptions {
    /// A quarter is for rows. The rest is for blocks, with the indexes and filters of all table files but the youngest.
    pub cache_bytes: u64,
    /// Rows that are not in table files yet, in bytes as the engine counts them; what they take is up to twice as much.
    pub write_buffer_bytes: u64,
    /// One store writes its buffer out when it has this many bytes, even if there is room. Settled when a store is made.
    pub memtable_bytes: u64,
    /// Table files that each store keeps open.
    pub open_files: usize,
    /// Threads of each store that flush and compact.
    pub workers: usize,
}

impl FjallOptions {
    /// Divides a budget. Of the write buffers' share the engine's own structures take as much again.
    /// 16 stores with full buffers of 16 MiB take 256 MiB; the rest of a large budget goes to the cache.
    pub fn within(bytes: u64) -> Self {
        let write_buffer_bytes = (bytes / 4).min(256 << 20);
        Self {
            cache_bytes: bytes - 2 * write_buffer_bytes,
            write_buffer_bytes,
            memtable_bytes: (write_buffer_bytes / 4).clamp(1 << 20, 16 << 20),
            open_files: 64,
            workers: 1,
        }
    }
}

impl Default for FjallOptions {
    /// Of 256 MiB: see [`FjallOptions::within`].
    fn default() -> Self {
        Self::within(256 << 20)
    }
}

/// What the stores of a node share. Cheap to clone.
#[derive(Clone)]
pub struct FjallMemory(Arc<Shared>);

impl std::fmt::Debug for FjallMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FjallMemory").field(&self.0.options).finish()
    }
}

impl FjallMemory {
    pub fn new(options: FjallOptions) -> Self {
        Self(Arc::new(Shared::new(options)))
    }

    /// Opens the store in `dir`, or makes it.
    pub fn open(&self, dir: &Path) -> Result<FjallKv, KvError> {
        FjallKv::open_in(&self.0, dir)
    }

    /// Of all stores, as the engine counts them.
    pub fn write_buffer_bytes(&self) -> u64 {
        self.0.write_buffer_bytes()
    }

    /// Written while snapshots were open, of all stores: it stays in memory, written out or not, until they go.
    pub fn pinned_bytes(&self) -> u64 {
        self.0.pinned_bytes()
    }

    pub fn cached_bytes(&self) -> u64 {
        self.0.cache.size() + self.0.rows.bytes()
    }
}

const CURRENT: &str = "CURRENT";

/// See the module.
pub struct FjallKv {
    dir: PathBuf,
    shared: Arc<Shared>,
    generation: Arc<RwLock<Arc<Generation>>>,
    /// Started by [`Kv::separate_values`].
    worker: Mutex<Option<Worker>>,
    failed: Arc<FailureState>,
}

impl FjallKv {
    /// Opens the store in `dir`, or makes it, with memory of its own.
    pub fn open(dir: &Path, options: FjallOptions) -> Result<Self, KvError> {
        FjallMemory::new(options).open(dir)
    }

    fn open_in(shared: &Arc<Shared>, dir: &Path) -> Result<Self, KvError> {
        fs::create_dir_all(dir).map_err(io_error("create its directory"))?;
        let current = match fs::read_to_string(dir.join(CURRENT)) {
            Ok(text) => Some(text.trim().parse::<u64>().map_err(|_| KvError::Io {
                step: "read CURRENT",
                source: io::ErrorKind::InvalidData.into(),
            })?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error("read CURRENT")(error)),
        };
        remove_remains(dir, current)?;
        let failed = Arc::default();
        let number = current.unwrap_or(0);
        let path = dir.join(number.to_string());
        // The engine would make a missing database; one that CURRENT names must be there.
        if current.is_some() && !path.is_dir() {
            return Err(io_error("open the current generation")(io::ErrorKind::NotFound.into()));
        }
        let generation = Generation::open(path, number, shared, &failed)?;
        if current.is_none() {
            set_current(dir, number)?;
        }
        let (generation, worker) = (Arc::new(RwLock::new(generation)), Mutex::default());
        Ok(Self { dir: dir.to_owned(), shared: Arc::clone(shared), generation, worker, failed })
    }

    fn generation(&self) -> Arc<Generation> {
        Arc::clone(&sync::read(&self.generation))
    }

    #[cfg(test)]
    pub(crate) fn write_journaled(&self, batch: &Batch) {
        self.generation().write_journaled(batch);
    }

    fn view(&self, caches: bool) -> Result<Box<dyn KvRead>, KvError> {
        let generation = self.generation();
        let caches = caches.then(|| generation.rows.version());
        let (view, pin) = generation.snapshot()?;
        Ok(Box::new(FjallSnapshot { view, _pin: pin, generation, caches }))
    }

    fn check(&self) -> Result<(), KvError> {
        self.failed.check()
    }
}

/// Closes the engine before the drop returns, unless a snapshot holds it: the owner may rename the directory next.
impl Drop for FjallKv {
    fn drop(&mut self) {
        if let Some(worker) = lock(&self.worker).take() {
            worker.stop();
        }
        self.shared.remove(&self.generation());
    }
}

fn io_error(step: &'static str) -> impl Fn(io::Error) -> KvError {
    move |source| KvError::Io { step, source }
}

fn set_current(dir: &Path, number: u64) -> Result<(), KvError> {
    let aside = dir.join("CURRENT.new");
    let write = || -> io::Result<()> {
        let mut file = File::create(&aside)?;
        writeln!(file, "{number}")?;
        file.sync_all()?;
        fs::rename(&aside, dir.join(CURRENT))?;
        File::open(dir)?.sync_all()
    };
    write().map_err(io_error("write CURRENT"))
}

fn remove_remains(dir: &Path, current: Option<u64>) -> Result<(), KvError> {
    let failed = io_error("remove an abandoned generation");
    for entry in fs::read_dir(dir).map_err(&failed)? {
        let entry = entry.map_err(&failed)?;
        let number = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
        if number.is_some() && number != current {
            fs::remove_dir_all(entry.path()).map_err(&failed)?;
        }
    }
    Ok(())
}

/// Keeps the generation whose rows it shows.
struct FjallSnapshot {
    view: Snapshot,
    _pin: Pin,
    generation: Arc<Generation>,
    /// If it caches the rows that it gets: the version from before the view was taken.
    caches: Option<Version>,
}

/// See [`Kv::cached`].
struct CachedView {
    generation: Arc<Generation>,
    version: Version,
}

impl KvRead for CachedView {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.generation.check()?;
        self.generation.rows.get(self.version, table, key)
    }

    fn scan(&self, _: Table, _: &KeyRange, _: Direction, _: &mut Visit<'_>) -> Result<(), KvError> {
        Err(KvError::NotCached)
    }
}

impl KvRead for FjallSnapshot {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let value = self.generation.get(&self.view, table, key)?;
        if let Some(version) = self.caches {
            self.generation.rows.add(version, table, key, value.clone());
        }
        Ok(value)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.generation.scan(&self.view, table, range, direction, visit)
    }

    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        self.generation.scan_bounded(&self.view, table, range, patience, visit)
    }

    fn scan_digests(
        &self,
        table: Table,
        range: &KeyRange,
        visit: &mut DigestVisit<'_>,
    ) -> Result<(), KvError> {
        if table != Table::Inline {
            return hash_rows(self, table, range, visit);
        }
        self.generation.check()?;
        self.generation.settle_read(self.generation.inline().scan_digests(&self.view, range, visit))
    }
}

impl KvRead for FjallKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.generation().get_latest(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.snapshot()?.scan(table, range, direction, visit)
    }

    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        self.snapshot()?.scan_bounded(table, range, patience, visit)
    }

    fn scan_digests(
        &self,
        table: Table,
        range: &KeyRange,
        visit: &mut DigestVisit<'_>,
    ) -> Result<(), KvError> {
        self.snapshot()?.scan_digests(table, range, visit)
    }

    fn inline_digest(&self, key: &[u8]) -> Result<Option<[u8; 32]>, KvError> {
        let generation = self.generation();
        generation.check()?;
        generation.settle_read(generation.inline().digest(key))
    }

    fn inline_len(&self, key: &[u8]) -> Result<Option<usize>, KvError> {
        let generation = self.generation();
        generation.check()?;
        match generation.settle_read(generation.inline().pointer(key))? {
            Some(pointer) => Ok(Some(pointer.value_len(key))),
            None => Ok(self.get(Table::Inline, key)?.map(|value| value.len())),
        }
    }
}

impl Kv for FjallKv {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        let generation = self.generation();
        generation.write(batch)?;
        if worker::is_flush_due(&generation) {
            lock(&self.worker).iter().for_each(Worker::wake);
        }
        Ok(())
    }

    fn separate_values(&self) -> Result<(), KvError> {
        if self.generation().allow_separation() {
            return Ok(());
        }
        let mut worker = lock(&self.worker);
        match &*worker {
            Some(worker) => worker.wake(),
            None => *worker = Some(Worker::start(Arc::clone(&self.generation))?),
        }
        Ok(())
    }

    fn separates_values(&self) -> bool {
        self.generation().separates()
    }

    fn persist(&self) -> Result<(), KvError> {
        self.generation().persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.view(false)
    }

    fn cached(&self) -> Result<Box<dyn KvRead>, KvError> {
        let generation = self.generation();
        Ok(Box::new(CachedView { version: generation.rows.version(), generation }))
    }

    fn caching_snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.view(true)
    }

    fn failure(&self) -> Option<Failure> {
        self.failed
            .cause()
            .or_else(|| self.generation().inline().has_damage().then_some(Failure::DamagedValue))
    }

    fn damaged_values(&self, limit: usize) -> Vec<Bytes> {
        self.generation().inline().damaged_keys(limit)
    }

    fn is_searching_damage(&self) -> bool {
        self.generation().inline().is_searching()
    }

    fn repair_value(&self, key: &[u8], value: &[u8]) -> Result<bool, KvError> {
        let generation = self.generation();
        generation.make_room()?;
        generation.settle(generation.inline().repair(key, value))
    }

    fn stored_bytes(&self) -> u64 {
        self.generation().stored_bytes()
    }

    fn spare_bytes(&self) -> Option<u64> {
        self.generation().compaction().spare_bytes()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        self.check()?;
        let number = self.generation().number + 1;
        let path = self.dir.join(number.to_string());
        if path.exists() {
            fs::remove_dir_all(&path).map_err(io_error("remove an abandoned generation"))?;
        }
        let next = Generation::open(path, number, &self.shared, &self.failed)?;
        // Until the commit, dropping it removes it.
        next.set_abandoned(true);
        Ok(Box::new(FjallReplacement { store: self, next }))
    }
}

struct FjallReplacement<'a> {
    store: &'a FjallKv,
    next: Arc<Generation>,
}

impl KvReplacement for FjallReplacement<'_> {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.next.write(batch)
    }

    fn separate_values(&mut self) -> Result<(), KvError> {
        self.next.check()?;
        // One step migrates an empty table.
        self.next.settle(self.next.inline().migrate(0))
    }

    fn commit(self: Box<Self>) -> Result<(), KvError> {
        self.store.check()?;
        self.next.persist()?;
        set_current(&self.store.dir, self.next.number).inspect_err(|error| {
            // Which generation the next open takes is not known: nothing more may be written to either.
            self.next.set_abandoned(false);
            self.store.failed.record(error);
        })?;
        self.next.set_abandoned(false);
        let mut generation = sync::write(&self.store.generation);
        let old = std::mem::replace(&mut *generation, self.next);
        drop(generation);
        old.set_abandoned(true);
        Ok(())
    }
}
