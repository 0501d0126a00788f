//! One database of the engine, and its files.

use super::{
    super::{Batch, Direction, KEY_LEN_MAX, KeyRange, KvError, Table, Visit},
    buffers::Buffers,
    compaction::{self, Compaction},
    failure::FailureState,
    inline::Inline,
    io_error,
    journal::{self, JournalError, Tail},
    keys,
    memory::Shared,
    pins::{Pin, Pins},
    removed,
    rows::Rows,
    values::ValueFiles,
};
use ashlar_runtime::{
    disk::is_out_of_files,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};
use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, Readable, Snapshot};
use lsm_tree::AbstractTree;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// A writer waits at so many sealed buffers.
const WAITING_BUFFERS: usize = 3;

/// The length of a value file, in write buffers: 64 MiB unless memory is small.
const VALUE_FILE_BUFFERS: u64 = 4;

const KEYSPACE: &str = "tables";

/// Pauses of a writer for one batch, at most.
const PAUSES_MAX: u64 = 10;

pub(super) struct Generation {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) shared: Arc<Shared>,
    /// `None` only while dropping.
    open: Option<Engine>,
    /// See [`Kv::separate_values`](crate::Kv::separate_values).
    separates: AtomicBool,
    /// Removals since the last full compaction.
    pub(super) removed_rows: AtomicU64,
    pub(super) pins: Arc<Pins>,
    pub(super) rows: Rows,
    /// Of the whole store.
    failed: Arc<FailureState>,
    /// Its files go with it.
    abandoned: AtomicBool,
}

struct Engine {
    compaction: Compaction,
    inline: Inline,
}

impl Generation {
    pub(super) fn open(
        path: PathBuf,
        number: u64,
        shared: &Arc<Shared>,
        failed: &Arc<FailureState>,
    ) -> Result<Arc<Self>, KvError> {
        if path.is_dir() {
            retire_journals(&path, shared)?;
        }
        let buffers = Arc::new(open_engine(&path, shared)?);
        let removed_rows = AtomicU64::new(buffers.keyspace.tree.tombstone_count());
        let inline = Inline::open(buffers, VALUE_FILE_BUFFERS * shared.options.memtable_bytes)?;
        let compaction = Compaction::start(path.clone(), &inline.buffers, shared, failed)?;
        let generation = Arc::new(Self {
            number,
            path,
            shared: Arc::clone(shared),
            open: Some(Engine { compaction, inline }),
            separates: AtomicBool::new(false),
            removed_rows,
            pins: Arc::default(),
            rows: Rows::new(&shared.rows),
            failed: Arc::clone(failed),
            abandoned: AtomicBool::new(false),
        });
        shared.admit(&generation);
        Ok(generation)
    }

    /// Returns whether it was allowed before.
    pub(super) fn allow_separation(&self) -> bool {
        self.separates.swap(true, Ordering::AcqRel)
    }

    pub(super) fn separates(&self) -> bool {
        self.separates.load(Ordering::Acquire)
    }

    fn buffers(&self) -> &Buffers {
        &self.inline().buffers
    }

    pub(super) fn inline(&self) -> &Inline {
        &self.engine().inline
    }

    pub(super) fn compaction(&self) -> &Compaction {
        &self.engine().compaction
    }

    fn engine(&self) -> &Engine {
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
        self.check().is_err()
    }

    pub(super) fn check(&self) -> Result<(), KvError> {
        self.failed.check()
    }

    /// Remembers an engine error: see the contract of `kv`.
    pub(super) fn settle<T>(&self, result: Result<T, impl Into<KvError>>) -> Result<T, KvError> {
        self.failed.settle(&self.path, result.map_err(Into::into))
    }

    /// A read that had no file handle, or met a damaged value, says nothing about other rows.
    pub(super) fn settle_read<T>(&self, result: Result<T, impl Into<KvError>>) -> Result<T, KvError> {
        match result.map_err(Into::into) {
            Err(error) if is_out_of_files(&error) => Err(error),
            Err(error @ KvError::DamagedValues { .. }) => Err(error),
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
        self.keyspace().disk_space() + self.inline().stored_bytes() + self.write_buffer_bytes()
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.buffers().sealed() > 0
    }

    /// Begins to write the buffer out.
    pub(super) fn flush_soon(&self) {
        // An error is stored and returned to the next writer.
        let _ = self.settle(self.buffers().seal());
    }

    /// Waits until the engine and the budget have room for a batch.
    pub(super) fn make_room(&self) -> Result<(), KvError> {
        let overdue = self.pinned_bytes() / self.shared.options.write_buffer_bytes.max(1);
        for _ in 0..overdue.min(PAUSES_MAX) {
            self.shared.pause();
        }
        loop {
            self.check()?;
            let is_behind = self.compaction().is_behind();
            if self.shared.relieve() && !is_behind && self.buffers().sealed() < WAITING_BUFFERS {
                return Ok(());
            }
            // The threads that flush may be in a long merge.
            self.settle(self.buffers().flush())?;
            self.shared.pause();
        }
    }

    pub(super) fn write(&self, batch: Batch) -> Result<(), KvError> {
        batch.check_keys()?;
        self.make_room()?;
        let bytes =
            batch.changes.iter().map(|change| change.key.len() + change.value.as_ref().map_or(0, Bytes::len));
        self.pins.add_written(bytes.sum::<usize>() as u64);
        let removed = batch.changes.iter().filter(|change| change.value.is_none()).count();
        self.removed_rows.fetch_add(removed as u64, Ordering::Relaxed);
        self.rows.write(batch, |batch| self.settle(self.inline().write(&batch)))?;
        // The worker is behind, or this is a replacement, which has none.
        if self.buffers().values.unflushed_bytes() > self.shared.options.memtable_bytes {
            self.flush_values()?;
        }
        Ok(())
    }

    pub(super) fn flush_values(&self) -> Result<(), KvError> {
        self.settle(self.buffers().values.flush().map_err(io_error("flush the value files")))
    }

    /// Writes as the releases with a journal did.
    #[cfg(test)]
    pub(super) fn write_journaled(&self, batch: &Batch) {
        let mut out = self.buffers().database.batch();
        for (key, value) in batch.changes.iter().map(keys::plain_row) {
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
        if table == Table::Inline {
            // The pin keeps the value's file.
            let (view, _pin) = self.snapshot()?;
            return self.get(&view, table, key);
        }
        let found = self.settle_read(self.keyspace().get(keys::prefixed(table.number(), key)))?;
        Ok(found.and_then(|stored| removed::value(table, &stored).map(Bytes::copy_from_slice)))
    }

    pub(super) fn get(&self, view: &Snapshot, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.check()?;
        if key.len() > KEY_LEN_MAX {
            return Ok(None);
        }
        if table == Table::Inline {
            return self.settle_read(self.inline().get(view, key));
        }
        let found = self.settle_read(view.get(self.keyspace(), keys::prefixed(table.number(), key)))?;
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
        self.check()?;
        if table == Table::Inline {
            return self.settle_read(self.inline().scan(view, range, direction, visit));
        }
        let read = |range: &KeyRange| self.buffers().rows(view, table.number(), range, direction);
        let rows: &mut dyn Iterator<Item = _> =
            if direction == Direction::Forward && !removed::is_marking(table) {
                &mut self.buffers().fronts.scan((view.seqno(), table.number()), range, read)
            } else {
                &mut read(range)
            };
        for row in rows {
            let (key, stored) = self.settle_read(row)?;
            if removed::value(table, &stored).is_some_and(|value| visit(&key[1..], value).is_break()) {
                break;
            }
        }
        Ok(())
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
        if !removed::is_marking(table) {
            return self.scan(view, table, range, Direction::Forward, visit).map(|()| None);
        }
        self.check()?;
        for row in self.buffers().rows(view, table.number(), range, Direction::Forward) {
            let (key, stored) = self.settle_read(row)?;
            match removed::value(table, &stored) {
                Some(value) if visit(&key[1..], value).is_break() => return Ok(None),
                Some(_) => {}
                None if *patience <= 1 => return Ok(Some(Bytes::copy_from_slice(&key[1..]))),
                None => *patience -= 1,
            }
        }
        Ok(None)
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if !self.abandoned.load(Ordering::Acquire) {
            // An error is logged, and the next open replays more of the Raft log.
            let _ = self.persist();
        }
        // The threads of `compaction` end here; files go only after that.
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
    let drops = removed::Drops::default();
    let filter = drops.clone();
    let mut config = Database::builder(path)
        .max_cached_files(Some(shared.options.open_files))
        .worker_threads_unchecked(0)
        .with_compaction_filter_factories(std::sync::Arc::new(move |keyspace| {
            (keyspace == KEYSPACE).then(|| std::sync::Arc::new(filter.clone()) as _)
        }))
        .into_config();
    config.cache = Arc::clone(&shared.cache);
    let database = Database::open(config)?;
    let memtable_bytes = shared.options.memtable_bytes;
    let keyspace = database.keyspace(KEYSPACE, || {
        KeyspaceCreateOptions::default()
            .max_memtable_size(memtable_bytes)
            .filter_block_partitioning_policy(compaction::partitioning())
            .index_block_partitioning_policy(compaction::partitioning())
            .compaction_strategy(std::sync::Arc::new(compaction::strategy()))
    })?;
    Ok(Buffers::new(keyspace, database, ValueFiles::new(path), drops, memtable_bytes))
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
