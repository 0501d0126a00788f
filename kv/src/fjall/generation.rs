//! One database of the engine, and its files.

use super::{
    super::{Batch, Direction, KEY_LEN_MAX, KeyRange, KvError, Table, Visit},
    buffers::Buffers,
    journal::{self, JournalError, Tail},
    memory::Shared,
    pins::{Pin, Pins},
    removed,
    rows::Rows,
};
use ashlar_runtime::{
    disk::is_out_of_files,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use bytes::Bytes;
use fjall::{
    Database, Keyspace, KeyspaceCreateOptions, Readable, Snapshot, UserKey, UserValue, compaction::Leveled,
};
use std::{
    fs,
    ops::Bound,
    path::{Path, PathBuf},
};

/// A writer waits beyond these.
const WAITING_BUFFERS: usize = 3;
const UNSORTED_TABLES: usize = 20;

/// Written-out buffers that are merged into the sorted tables at a time, and the size of those. Each merge writes most of the
/// youngest level again, because keys come in any order: with twice the engine's number and a quarter of its size small objects
/// are written half as often, and writers wait half as long in the worst case.
const MERGED_BUFFERS: u8 = 8;
const TABLE_BYTES: u64 = 16 << 20;

const KEYSPACE: &str = "tables";

/// Pauses of a writer for one batch, at most.
const PAUSES_MAX: u64 = 10;

pub(super) struct Generation {
    pub(super) number: u64,
    path: PathBuf,
    shared: Arc<Shared>,
    /// `None` only while dropping.
    open: Option<Buffers>,
    pins: Arc<Pins>,
    pub(super) rows: Rows,
    /// Of the whole store.
    failed: Arc<AtomicBool>,
    /// Its files go with it.
    abandoned: AtomicBool,
}

impl Generation {
    pub(super) fn open(
        path: PathBuf,
        number: u64,
        shared: &Arc<Shared>,
        failed: &Arc<AtomicBool>,
    ) -> Result<Arc<Self>, KvError> {
        if path.is_dir() {
            retire_journals(&path, shared)?;
        }
        let buffers = open_engine(&path, shared).map_err(KvError::Engine)?;
        let generation = Arc::new(Self {
            number,
            path,
            shared: Arc::clone(shared),
            open: Some(buffers),
            pins: Arc::default(),
            rows: Rows::new(&shared.rows),
            failed: Arc::clone(failed),
            abandoned: AtomicBool::new(false),
        });
        shared.admit(&generation);
        Ok(generation)
    }

    fn buffers(&self) -> &Buffers {
        self.open.as_ref().expect("taken only by drop")
    }

    fn keyspace(&self) -> &Keyspace {
        &self.buffers().keyspace
    }

    /// With `true` its files go when nobody uses them any more.
    pub(super) fn set_abandoned(&self, abandoned: bool) {
        self.abandoned.store(abandoned, Ordering::Release);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    pub(super) fn check(&self) -> Result<(), KvError> {
        if self.has_failed() { Err(KvError::Failed) } else { Ok(()) }
    }

    /// Remembers an engine error: see the contract of `kv`.
    fn settle<T>(&self, result: fjall::Result<T>) -> Result<T, KvError> {
        result.map_err(|error| {
            self.failed.store(true, Ordering::Release);
            tracing::error!(path = %self.path.display(), %error, "key-value engine failed");
            KvError::Engine(error)
        })
    }

    /// A read that had no file handle has changed nothing, and says nothing about the data.
    fn settle_read<T>(&self, result: fjall::Result<T>) -> Result<T, KvError> {
        match result {
            Err(error) if is_out_of_files(&error) => Err(KvError::Engine(error)),
            result => self.settle(result),
        }
    }

    pub(super) fn write_buffer_bytes(&self) -> u64 {
        self.buffers().bytes()
    }

    /// What open snapshots keep in memory: see `pins`.
    pub(super) fn pinned_bytes(&self) -> u64 {
        self.pins.bytes()
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.keyspace().disk_space() + self.write_buffer_bytes()
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.buffers().sealed() > 0
    }

    /// Begins to write the buffer out.
    pub(super) fn flush_soon(&self) {
        // What goes wrong is remembered, and told to whoever writes next.
        let _ = self.settle(self.buffers().seal());
    }

    /// The thread of the engine that flushes and compacts says nothing when it ends with an error; this asks.
    pub(super) fn notice_failure(&self) {
        let _ = self.settle(self.buffers().check());
    }

    /// Waits until the engine and the budget have room for a batch.
    fn make_room(&self) -> Result<(), KvError> {
        let overdue = self.pinned_bytes() / self.shared.options.write_buffer_bytes.max(1);
        for _ in 0..overdue.min(PAUSES_MAX) {
            self.shared.pause();
        }
        loop {
            self.check()?;
            let keyspace = self.keyspace();
            let behind = keyspace.sealed_memtable_count() >= WAITING_BUFFERS
                || keyspace.l0_table_count() >= UNSORTED_TABLES;
            if self.shared.relieve() && !behind {
                return Ok(());
            }
            self.notice_failure();
            self.shared.pause();
        }
    }

    pub(super) fn write(&self, batch: Batch) -> Result<(), KvError> {
        batch.check_keys()?;
        self.make_room()?;
        let bytes =
            batch.changes.iter().map(|change| change.key.len() + change.value.as_ref().map_or(0, Bytes::len));
        self.pins.add_written(bytes.sum::<usize>() as u64);
        self.rows.write(batch, |batch| self.commit(batch))
    }

    fn commit(&self, batch: Batch) -> Result<(), KvError> {
        self.settle(self.buffers().write(stored_rows(&batch)))
    }

    /// Writes as the releases with a journal did.
    #[cfg(test)]
    pub(super) fn write_journaled(&self, batch: &Batch) {
        let mut out = self.buffers().database.batch();
        for (key, value) in stored_rows(batch) {
            match value {
                Some(value) => out.insert(self.keyspace(), key, value),
                None => out.remove(self.keyspace(), key),
            }
        }
        out.commit().unwrap();
    }

    pub(super) fn persist(&self) -> Result<(), KvError> {
        self.check()?;
        self.settle(self.buffers().persist())
    }

    pub(super) fn snapshot(&self) -> Result<(Snapshot, Pin), KvError> {
        self.check()?;
        let pin = self.pins.pin();
        Ok((self.buffers().snapshot(), pin))
    }

    /// As of now.
    pub(super) fn get_latest(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.check()?;
        if key.len() > KEY_LEN_MAX {
            return Ok(None);
        }
        let found = self.settle_read(self.keyspace().get(stored_key(table, key)))?;
        Ok(found.and_then(|stored| removed::value(table, &stored).map(Bytes::copy_from_slice)))
    }

    pub(super) fn get(&self, view: &Snapshot, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.check()?;
        if key.len() > KEY_LEN_MAX {
            return Ok(None);
        }
        let found = self.settle_read(view.get(self.keyspace(), stored_key(table, key)))?;
        Ok(found.and_then(|stored| removed::value(table, &stored).map(Bytes::copy_from_slice)))
    }

    pub(super) fn scan(
        &self,
        view: &Snapshot,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        let Some(mut rows) = self.range(view, table, range)? else { return Ok(()) };
        loop {
            let row = match direction {
                Direction::Forward => rows.next(),
                Direction::Backward => rows.next_back(),
            };
            let Some(row) = row else { return Ok(()) };
            let (key, stored) = self.settle_read(row.into_inner())?;
            if removed::value(table, &stored).is_some_and(|value| visit(&key[1..], value).is_break()) {
                return Ok(());
            }
        }
    }

    /// Forward; see [`KvRead::scan_bounded`](crate::KvRead::scan_bounded).
    pub(super) fn scan_bounded(
        &self,
        view: &Snapshot,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        for row in self.range(view, table, range)?.into_iter().flatten() {
            let (key, stored) = self.settle_read(row.into_inner())?;
            match removed::value(table, &stored) {
                Some(value) if visit(&key[1..], value).is_break() => return Ok(None),
                Some(_) => {}
                None if *patience <= 1 => return Ok(Some(Bytes::copy_from_slice(&key[1..]))),
                None => *patience -= 1,
            }
        }
        Ok(None)
    }

    /// Rows as they are stored; `None`: the range is empty.
    fn range(&self, view: &Snapshot, table: Table, range: &KeyRange) -> Result<Option<fjall::Iter>, KvError> {
        self.check()?;
        if range.is_empty() {
            return Ok(None);
        }
        // The engine panics on a bound that is longer than a key. No key lies between such a bound and its
        // first bytes, so these take its place.
        let from = match range.from.split_at_checked(KEY_LEN_MAX) {
            Some((start, [_, ..])) => Bound::Excluded(stored_key(table, start)),
            Some(_) | None => Bound::Included(stored_key(table, &range.from)),
        };
        let to = match &range.to {
            Some(to) if to.len() > KEY_LEN_MAX => Bound::Included(stored_key(table, &to[..KEY_LEN_MAX])),
            Some(to) => Bound::Excluded(stored_key(table, to)),
            None => Bound::Excluded(UserKey::from([table.number() + 1])),
        };
        Ok(Some(view.range::<UserKey, _>(self.keyspace(), (from, to))))
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if !self.abandoned.load(Ordering::Acquire) {
            // An error is logged, and the next open replays more of the Raft log.
            let _ = self.persist();
        }
        // The database ends its worker here; files go only after that.
        self.open = None;
        if self.abandoned.load(Ordering::Acquire)
            && let Err(error) = fs::remove_dir_all(&self.path)
        {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "cannot remove an abandoned generation; retrying at the next open"
            );
        }
    }
}

fn open_engine(path: &Path, shared: &Shared) -> fjall::Result<Buffers> {
    let mut config = Database::builder(path)
        .max_cached_files(Some(shared.options.open_files))
        .worker_threads(shared.options.workers)
        .with_compaction_filter_factories(std::sync::Arc::new(|keyspace| {
            (keyspace == KEYSPACE).then(|| std::sync::Arc::new(removed::Drops) as _)
        }))
        .into_config();
    config.cache = Arc::clone(&shared.cache);
    let database = Database::open(config)?;
    let memtable_bytes = shared.options.memtable_bytes;
    let keyspace = database.keyspace(KEYSPACE, || {
        let merging =
            Leveled::default().with_l0_threshold(MERGED_BUFFERS).with_table_target_size(TABLE_BYTES);
        KeyspaceCreateOptions::default()
            .max_memtable_size(memtable_bytes)
            .compaction_strategy(std::sync::Arc::new(merging))
    })?;
    Ok(Buffers::new(keyspace, database, memtable_bytes))
}

/// Moves the batches that an earlier release left in journals to the table files. The engine would replay them at every
/// open, possibly over their later removal.
fn retire_journals(path: &Path, shared: &Shared) -> Result<(), KvError> {
    let failed = |error| match error {
        JournalError::Io(source) => KvError::Io { step: "read and empty the journals", source },
        JournalError::Damaged(journal) => KvError::Damaged { journal },
    };
    if let Tail::Cut { bytes } = journal::settle(path).map_err(failed)? {
        tracing::info!(path = %path.display(), bytes, "truncated a journal after its last complete batch");
    }
    if journal::has_batches(path).map_err(failed)? {
        open_engine(path, shared).and_then(|engine| engine.persist()).map_err(KvError::Engine)?;
        journal::clear(path).map_err(failed)?;
    }
    Ok(())
}

fn stored_rows(batch: &Batch) -> impl Iterator<Item = (UserKey, Option<UserValue>)> {
    batch.changes.iter().map(|change| {
        let value = match &change.value {
            Some(value) => Some(removed::stored(change.table, value).as_ref().into()),
            None => removed::is_marking(change.table).then(removed::mark),
        };
        (stored_key(change.table, &change.key), value)
    })
}

fn stored_key(table: Table, key: &[u8]) -> UserKey {
    let mut stored = Vec::with_capacity(1 + key.len());
    stored.push(table.number());
    stored.extend_from_slice(key);
    UserKey::from(stored)
}
