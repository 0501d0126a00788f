//! The tables of a host's replicas: `MemKv`s that outlive the process, as files would.
//!
//! A store belongs to a directory, not to a path: a directory that is set aside takes its tables along. So a file in the
//! directory names the store.

use super::rng::Seed;
use crate::check::replicas::Rows;
use ashlar_kv::{Batch, Direction, KeyRange, Kv, KvError, KvRead, KvReplacement, MemKv, Table, Visit};
use ashlar_runtime::{Disk, OpenMode, SimDisk, sync::lock};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    io,
    ops::ControlFlow,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

/// All stores of a host. Cheap to clone.
#[derive(Clone, Default)]
pub struct Stores(Arc<Inner>);

#[derive(Default)]
struct Inner {
    stores: Mutex<BTreeMap<u64, MemKv>>,
    installed: AtomicU64,
    /// The disk under them is.
    full: AtomicBool,
    /// Installs that found it so.
    refused: AtomicU64,
}

impl Inner {
    fn has_space(&self) -> Result<(), KvError> {
        if self.full.load(Ordering::SeqCst) {
            return Err(KvError::Io { step: "write", source: io::ErrorKind::StorageFull.into() });
        }
        Ok(())
    }
}

/// The tables of a host as they were once.
pub(crate) struct Copied(BTreeMap<u64, MemKv>);

impl Stores {
    /// All stores as they are now.
    pub(crate) fn copy(&self) -> Result<Copied, KvError> {
        let stores = lock(&self.0.stores).clone();
        let copy = |(number, store): (u64, MemKv)| {
            let (copied, mut batch) = (MemKv::new(), Batch::default());
            for table in Table::ALL {
                store.scan(table, &KeyRange::all(), Direction::Forward, &mut |key, value| {
                    batch.put(table, key.to_vec(), value.to_vec());
                    ControlFlow::Continue(())
                })?;
            }
            copied.write(batch)?;
            copied.persist()?;
            Ok((number, copied))
        };
        Ok(Copied(stores.into_iter().map(copy).collect::<Result<_, KvError>>()?))
    }

    /// They are as they were, while the host is down.
    pub(crate) fn put_back(&self, Copied(copied): Copied) {
        *lock(&self.0.stores) = copied;
    }

    /// The store of the directory that holds `path`; a new one if there is none.
    pub fn open(&self, disk: &SimDisk, path: &Path) -> Result<Arc<dyn Kv>, KvError> {
        let failed = |source| KvError::Io { step: "open", source };
        let number = self.number(disk, path).map_err(failed)?;
        let mut stores = lock(&self.0.stores);
        let kv = stores.entry(number).or_default().clone();
        Ok(Arc::new(CountedKv { kv, stores: Arc::clone(&self.0) }))
    }

    fn number(&self, disk: &SimDisk, path: &Path) -> io::Result<u64> {
        match disk.open(path, OpenMode::Read) {
            Ok(file) => {
                let mut number = [0; 8];
                file.read_exact_at(&mut number, 0)?;
                Ok(u64::from_le_bytes(number))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let number = {
                    let stores = lock(&self.0.stores);
                    stores.keys().next_back().map_or(1, |last| last + 1)
                };
                let file = disk.open(path, OpenMode::CreateNew)?;
                file.write_all_at(&number.to_le_bytes(), 0)?;
                file.sync_data()?;
                if let Some(dir) = path.parent() {
                    disk.sync_dir(dir)?;
                }
                Ok(number)
            }
            Err(error) => Err(error),
        }
    }

    /// All rows of the store of a directory.
    pub fn rows(&self, disk: &SimDisk, path: &Path) -> Option<Rows> {
        let number = self.number(disk, path).ok()?;
        let store = lock(&self.0.stores).get(&number)?.clone();
        let mut rows = Rows::new();
        for table in Table::ALL {
            let mut visit = |key: &[u8], value: &[u8]| {
                rows.insert((table.number(), key.to_vec()), value.to_vec());
                ControlFlow::Continue(())
            };
            store.scan(table, &KeyRange::all(), Direction::Forward, &mut visit).ok()?;
        }
        Some(rows)
    }

    /// A power cut: of what was not flushed, some of the first batches survive.
    pub fn cut_power(&self, seed: &mut Seed) {
        for store in lock(&self.0.stores).values() {
            let batches = store.unpersisted();
            store.crash_keeping(match seed.below(3) {
                0 => 0,
                1 => seed.index(batches + 1),
                _ => batches,
            });
        }
    }

    /// The process is gone, the machine is not: the page cache holds what was written.
    pub fn kill(&self) {
        for store in lock(&self.0.stores).values() {
            store.crash_keeping(store.unpersisted());
        }
    }

    /// Writes fail until there is space again.
    pub(crate) fn set_full(&self, full: bool) {
        self.0.full.store(full, Ordering::SeqCst);
    }

    /// Snapshots that could not be installed, because there was no space.
    pub(crate) fn refused(&self) -> u64 {
        self.0.refused.load(Ordering::SeqCst)
    }

    /// How often a snapshot took the place of a store's content.
    pub fn installed(&self) -> u64 {
        self.0.installed.load(Ordering::SeqCst)
    }
}

/// Counts the snapshots that were installed.
struct CountedKv {
    kv: MemKv,
    stores: Arc<Inner>,
}

impl KvRead for CountedKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.kv.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.kv.scan(table, range, direction, visit)
    }
}

impl Kv for CountedKv {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        self.stores.has_space()?;
        self.kv.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.kv.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.kv.snapshot()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        let next = self.kv.replace()?;
        Ok(Box::new(CountedReplacement { next, stores: &self.stores }))
    }
}

struct CountedReplacement<'a> {
    next: Box<dyn KvReplacement + 'a>,
    stores: &'a Inner,
}

impl KvReplacement for CountedReplacement<'_> {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.next.write(batch)
    }

    fn commit(self: Box<Self>) -> Result<(), KvError> {
        self.stores.has_space().inspect_err(|_| {
            self.stores.refused.fetch_add(1, Ordering::SeqCst);
        })?;
        self.next.commit()?;
        self.stores.installed.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}
