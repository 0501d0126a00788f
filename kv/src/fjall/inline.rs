//! The table `Inline`, whose long values are kept in value files so that compaction does not rewrite them.
//!
//! A row is *plain*, like those of other tables, or *separated*: under another first byte, with a pointer in place of a long
//! value. The keys before the *boundary* are separated; `migrate` moves it from the start of the table to the end. `collect`
//! reclaims the space of removed values, and `damage` repairs unreadable ones. `docs/formats/values.md` has the bytes.
//!
//! Invariants:
//!  - a plain row before the boundary is never read;
//!  - the usage of a file is written in the same batch as the pointers that it counts;
//!  - a record is durable before a pointer to it is (see `buffers`).

mod collect;
mod damage;
mod migrate;

#[cfg(test)]
mod tests;

use super::{
    buffers::{Buffers, StoredRow},
    keys::{self, BOUNDARY, PLAIN, SEPARATED, USAGE},
    values::{Pointer, Tail},
};
use crate::{Batch, Change, DigestVisit, Direction, KeyRange, KvError, Table, Visit, row_digest};
use ashlar_runtime::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering},
    lock,
};
use bytes::Bytes;
use fjall::{Readable, Snapshot, UserValue};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

/// Shorter values stay in their rows: compacting them costs less than a second read.
const VALUE_LEN_MIN: usize = 512;
/// The first byte of a separated row.
const VALUE: u8 = 0;
const POINTER: u8 = 1;
/// Values are stored in the order of their writes, so a scan asks the disk for this many at once.
const PREFETCHED_ROWS: usize = 32;

/// The end of the separated keys.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Boundary {
    Before(Vec<u8>),
    End,
}

impl Boundary {
    fn read(buffers: &Buffers, view: &Snapshot) -> Result<Self, KvError> {
        match view.get(&buffers.keyspace, [BOUNDARY])?.as_deref() {
            None => Ok(Self::Before(Vec::new())),
            Some([0, key @ ..]) => Ok(Self::Before(key.to_vec())),
            Some([1]) => Ok(Self::End),
            Some(_) => Err(buffers.values.malformed()),
        }
    }

    fn row(&self) -> StoredRow {
        let value = match self {
            Self::Before(key) => keys::prefixed(0, key),
            Self::End => [1].into(),
        };
        ([BOUNDARY].into(), Some(value))
    }

    fn separates(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(first_plain) => key < first_plain.as_slice(),
            Self::End => true,
        }
    }

    /// Splits a range into its separated and its plain part, each with the first byte of its stored keys.
    fn split(self, range: &KeyRange) -> Vec<(u8, KeyRange)> {
        let Self::Before(key) = self else { return vec![(SEPARATED, range.clone())] };
        let to = range.to.as_ref().map_or(&key, |to| to.min(&key)).clone();
        vec![
            (SEPARATED, KeyRange { from: range.from.clone(), to: Some(to) }),
            (PLAIN, KeyRange { from: key.max(range.from.clone()), to: range.to.clone() }),
        ]
    }
}

/// The length of a value file, and the bytes of the records that rows point to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) len: u64,
    pub(super) live_bytes: u64,
}

impl Usage {
    fn row(file: u64, usage: Option<&Self>) -> StoredRow {
        let value = usage.map(|usage| [usage.len, usage.live_bytes].map(u64::to_le_bytes).concat().into());
        (keys::prefixed(USAGE, &file.to_be_bytes()), value)
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<(u64, Self)> {
        let ([len, live_bytes], []) = value.as_chunks() else { return None };
        let usage = Self { len: u64::from_le_bytes(*len), live_bytes: u64::from_le_bytes(*live_bytes) };
        Some((u64::from_be_bytes(key.get(1..)?.try_into().ok()?), usage))
    }
}

/// All batches of a generation pass through this, and the reads of `Inline`.
pub(super) struct Inline {
    pub(super) buffers: Arc<Buffers>,
    /// A value file ends with the batch that reaches this length.
    pub(super) file_bytes: u64,
    writer: Mutex<Writer>,
    /// Snapshots from this sequence number on have no plain rows, and need not read the boundary.
    migrated_at: AtomicU64,
    /// Locked after `writer`.
    damage: Mutex<damage::Damage>,
}

struct Writer {
    boundary: Boundary,
    tail: Tail,
    files: BTreeMap<u64, Usage>,
    /// The plain rows that were written while a step of the migration was reading.
    overwritten: Option<BTreeMap<Bytes, Option<Bytes>>>,
    /// A failed batch leaves the fields above ahead of the tables.
    failed: bool,
}

/// A batch as the engine will get it.
#[derive(Default)]
struct Staged {
    rows: Vec<StoredRow>,
    changed_files: BTreeSet<u64>,
}

impl Writer {
    /// Stages a separated row. Its digest is computed unless it is given.
    fn put(&mut self, staged: &mut Staged, key: &[u8], value: Option<&[u8]>, digest: Option<[u8; 32]>) {
        let stored = value.map(|value| {
            if value.len() < VALUE_LEN_MIN {
                return keys::prefixed(VALUE, value);
            }
            let pointer = self.tail.push(key, value);
            let usage = self.files.entry(pointer.file).or_default();
            *usage = Usage { len: pointer.end(), live_bytes: usage.live_bytes + u64::from(pointer.len) };
            staged.changed_files.insert(pointer.file);
            let computed = || row_digest(Table::Inline, key, value);
            debug_assert!(digest.is_none_or(|digest| digest == computed()));
            [&[POINTER][..], &pointer.encode(), &digest.unwrap_or_else(computed)].concat().into()
        });
        staged.rows.push((keys::prefixed(SEPARATED, key), stored));
    }

    fn end_file(&mut self) {
        self.tail = Tail::new(self.tail.number + 1);
    }
}

impl Inline {
    pub(super) fn open(buffers: Arc<Buffers>, file_bytes: u64) -> Result<Self, KvError> {
        let (view, mut files) = (buffers.snapshot(), BTreeMap::new());
        for row in view.prefix(&buffers.keyspace, [USAGE]) {
            let (key, value) = row.into_inner()?;
            files.extend([Usage::decode(&key, &value).ok_or_else(|| buffers.values.malformed())?]);
        }
        let in_use = files.iter().filter(|(_, usage)| usage.live_bytes > 0);
        let lens = in_use.map(|(file, usage)| (*file, usage.len)).collect();
        let short = buffers.values.recover(buffers.keyspace.path(), &lens)?;
        let damage = Mutex::new(damage::Damage::at_opening(short));
        let boundary = Boundary::read(&buffers, &view)?;
        let migrated_at = AtomicU64::new(if boundary == Boundary::End { 0 } else { u64::MAX });
        let tail = Tail::new(files.keys().next_back().map_or(0, |last| last + 1));
        let writer = Mutex::new(Writer { boundary, tail, files, overwritten: None, failed: false });
        Ok(Self { buffers, file_bytes, writer, migrated_at, damage })
    }

    /// The length of all value files.
    pub(super) fn stored_bytes(&self) -> u64 {
        lock(&self.writer).files.values().map(|usage| usage.len).sum()
    }

    pub(super) fn write(&self, batch: &Batch) -> Result<(), KvError> {
        self.commit(|writer, staged| {
            let inline = batch.changes.iter().filter(|change| change.table == Table::Inline);
            writer
                .tail
                .reserve(inline.filter_map(|change| Some((&change.key[..], change.value.as_deref()?))));
            for change in &batch.changes {
                let Change { table, key, value } = change;
                if *table == Table::Inline && writer.boundary.separates(key) {
                    let new = batch.new_inline.get(key).copied();
                    debug_assert!(new.is_none() || !matches!(self.pointer(key), Ok(Some(_))));
                    if new.is_none()
                        && let Some(old) = self.pointer(key)?
                    {
                        self.release(writer, staged, old)?;
                    }
                    writer.put(staged, key, value.as_deref(), new);
                    continue;
                }
                if let (Table::Inline, Some(overwritten)) = (table, &mut writer.overwritten) {
                    overwritten.insert(key.clone(), value.clone());
                }
                staged.rows.push(keys::plain_row(change));
            }
            Ok(())
        })
    }

    /// Counts a live record as garbage.
    fn release(&self, writer: &mut Writer, staged: &mut Staged, pointer: Pointer) -> Result<(), KvError> {
        let malformed = || self.buffers.values.malformed();
        let usage = writer.files.get_mut(&pointer.file).ok_or_else(malformed)?;
        usage.live_bytes = usage.live_bytes.checked_sub(pointer.len.into()).ok_or_else(malformed)?;
        staged.changed_files.insert(pointer.file);
        lock(&self.damage).rows.remove(&pointer);
        Ok(())
    }

    /// Writes one batch, which `stage` assembles while no other is written.
    fn commit(
        &self,
        stage: impl FnOnce(&mut Writer, &mut Staged) -> Result<(), KvError>,
    ) -> Result<(), KvError> {
        let (mut writer, mut staged) = (lock(&self.writer), Staged::default());
        if std::mem::replace(&mut writer.failed, true) {
            return Err(KvError::Failed);
        }
        stage(&mut writer, &mut staged)?;
        self.buffers.values.write(&mut writer.tail)?;
        let usages = staged.changed_files.iter().map(|file| Usage::row(*file, writer.files.get(file)));
        self.buffers.write(staged.rows.into_iter().chain(usages))?;
        if writer.tail.len >= self.file_bytes {
            writer.end_file();
        }
        writer.failed = false;
        Ok(())
    }

    /// Flushes, and lets the engine delete obsolete table files, which it does only after a write.
    pub(super) fn checkpoint(&self) -> Result<(), KvError> {
        self.commit(|writer, staged| {
            staged.rows.push(writer.boundary.row());
            Ok(())
        })?;
        Ok(self.buffers.persist()?)
    }

    /// The current pointer of a separated row, if it has one.
    pub(super) fn pointer(&self, key: &[u8]) -> Result<Option<Pointer>, KvError> {
        Ok(self.buffers.keyspace.get(keys::prefixed(SEPARATED, key))?.as_ref().and_then(pointer_in))
    }

    /// The current digest of a row whose value is in a file.
    pub(super) fn digest(&self, key: &[u8]) -> Result<Option<[u8; 32]>, KvError> {
        let stored = self.buffers.keyspace.get(keys::prefixed(SEPARATED, key))?;
        Ok(stored.as_ref().and_then(digest_in))
    }

    fn boundary(&self, view: &Snapshot) -> Result<Boundary, KvError> {
        if view.seqno() >= self.migrated_at.load(Ordering::Acquire) {
            return Ok(Boundary::End);
        }
        Boundary::read(&self.buffers, view)
    }

    fn value(&self, prefix: u8, key: &[u8], stored: &UserValue) -> Result<Bytes, KvError> {
        match (prefix, &**stored) {
            (PLAIN, value) | (_, [VALUE, value @ ..]) => Ok(Bytes::copy_from_slice(value)),
            _ => self.read(pointer_in(stored).ok_or_else(|| self.buffers.values.malformed())?, key),
        }
    }

    pub(super) fn get(&self, view: &Snapshot, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let prefix = if self.boundary(view)?.separates(key) { SEPARATED } else { PLAIN };
        let stored = view.get(&self.buffers.keyspace, keys::prefixed(prefix, key))?;
        stored.map(|stored| self.value(prefix, key, &stored)).transpose()
    }

    pub(super) fn scan(
        &self,
        view: &Snapshot,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.scan_stored(view, range, direction, |prefix, key, stored| {
            Ok(visit(key, &self.value(prefix, key, stored)?))
        })
    }

    /// See [`crate::KvRead::scan_digests`].
    pub(super) fn scan_digests(
        &self,
        view: &Snapshot,
        range: &KeyRange,
        visit: &mut DigestVisit<'_>,
    ) -> Result<(), KvError> {
        self.scan_stored(view, range, Direction::Forward, |prefix, key, stored| {
            let digest = match self.value(prefix, key, stored) {
                Err(error @ KvError::DamagedValues { .. }) => digest_in(stored).ok_or(error)?,
                value => row_digest(Table::Inline, key, &value?),
            };
            Ok(visit(key, digest))
        })
    }

    /// Visits the first byte of each stored key, the key, and the stored value.
    fn scan_stored(
        &self,
        view: &Snapshot,
        range: &KeyRange,
        direction: Direction,
        mut visit: impl FnMut(u8, &[u8], &UserValue) -> Result<ControlFlow<()>, KvError>,
    ) -> Result<(), KvError> {
        let mut parts = self.boundary(view)?.split(range);
        if direction == Direction::Backward {
            parts.reverse();
        }
        for (prefix, range) in parts {
            let mut rows = self.buffers.rows(view, prefix, &range, direction).peekable();
            while rows.peek().is_some() {
                let count = if prefix == SEPARATED { PREFETCHED_ROWS } else { 1 };
                let next: Vec<_> = rows.by_ref().take(count).collect::<Result<_, _>>()?;
                let later = next.iter().skip(1).filter_map(|(_, stored)| pointer_in(stored));
                later.for_each(|pointer| self.buffers.values.prefetch(pointer));
                for (key, stored) in &next {
                    if visit(prefix, &key[1..], stored)?.is_break() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

fn digest_in(stored: &UserValue) -> Option<[u8; 32]> {
    stored.strip_prefix(&[POINTER])?.last_chunk().copied()
}

fn pointer_in(stored: &UserValue) -> Option<Pointer> {
    let (pointer, _digest) = stored.strip_prefix(&[POINTER])?.split_last_chunk::<32>()?;
    Pointer::decode(pointer)
}
