//! The traits that a key-value engine implements. The crate documentation states their contract.

use crate::{Batch, Direction, Failure, KeyRange, KvError, Table};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Visits the rows of a scan in order, until it breaks.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The same with the [`row_digest`] in place of the value.
pub type DigestVisit<'a> = dyn FnMut(&[u8], [u8; 32]) -> ControlFlow<()> + 'a;

/// The digest of a row. Replicas compare the sums of these.
pub fn row_digest(table: Table, key: &[u8], value: &[u8]) -> [u8; 32] {
    let len = u32::try_from(key.len()).expect("keys are far below 4 GiB");
    // BLAKE3 hashes its 1 KiB chunks in parallel only if it gets them in one piece.
    blake3::hash(&[&[table.number()][..], &len.to_le_bytes(), key, value].concat()).into()
}

/// A view of the tables.
pub trait KvRead: Send + Sync {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError>;

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError>;

    /// A forward scan that stops early among tombstones: it skips one, and then as many as `patience` has
    /// left. `Some`: rows up to this key were visited or are removed; later rows were not read. A store in
    /// which tombstones cost nothing never stops early.
    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        _patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        self.scan(table, range, Direction::Forward, visit)?;
        Ok(None)
    }

    /// A forward scan that reads and hashes each row. A damaged value of `Inline` does not end it: the store records the
    /// damage, and gives the digest that the row should have.
    fn scan_digests(
        &self,
        table: Table,
        range: &KeyRange,
        visit: &mut DigestVisit<'_>,
    ) -> Result<(), KvError> {
        hash_rows(self, table, range, visit)
    }

    /// The [`row_digest`] of a row of `Inline`, if the store knows it without reading the value.
    fn inline_digest(&self, _key: &[u8]) -> Result<Option<[u8; 32]>, KvError> {
        Ok(None)
    }

    /// The length of a value of `Inline`, even of a damaged one.
    fn inline_len(&self, key: &[u8]) -> Result<Option<usize>, KvError> {
        Ok(self.get(Table::Inline, key)?.map(|value| value.len()))
    }
}

pub(crate) fn hash_rows(
    view: &(impl KvRead + ?Sized),
    table: Table,
    range: &KeyRange,
    visit: &mut DigestVisit<'_>,
) -> Result<(), KvError> {
    view.scan(table, range, Direction::Forward, &mut |key, value| visit(key, row_digest(table, key, value)))
}

/// An engine. Reads see everything written.
pub trait Kv: KvRead {
    /// Atomic and ordered, not yet durable.
    fn write(&self, batch: Batch) -> Result<(), KvError>;

    /// Makes everything written so far durable.
    fn persist(&self) -> Result<(), KvError>;

    /// A view that does not change. Keeps replaced data alive: not to be held for longer than a query.
    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError>;

    /// A snapshot that never waits for a disk: a read that might fails with [`KvError::NotCached`] instead. The default
    /// suits an engine that has all rows in memory.
    fn cached(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.snapshot()
    }

    /// A snapshot that keeps the rows it gets for [`Self::cached`].
    fn caching_snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.snapshot()
    }

    /// The size of the files and of the rows that wait to be written to them. The default suits an engine without
    /// files.
    fn stored_bytes(&self) -> u64 {
        0
    }

    /// The free disk space that the store needs to compact removed rows away. `None`: a running compaction uses some
    /// of it, so the disk's free space is misleading. Does not block. The default suits an engine without files.
    fn spare_bytes(&self) -> Option<u64> {
        Some(0)
    }

    /// The cause, if the store has failed and that has a remedy.
    fn failure(&self) -> Option<Failure> {
        None
    }

    /// Keys of `Inline` whose values were found to be unreadable.
    fn damaged_values(&self, _limit: usize) -> Vec<Bytes> {
        Vec::new()
    }

    /// Whether [`Self::damaged_values`] can lack some, because a damaged file is not fully searched yet.
    fn is_searching_damage(&self) -> bool {
        false
    }

    /// Replaces such a value by a copy. Returns `false`, and changes nothing, if the copy differs from the original.
    fn repair_value(&self, _key: &[u8], _value: &[u8]) -> Result<bool, KvError> {
        Ok(false)
    }

    /// Lets the store keep the values of `Inline` in a format that releases below feature level 6 cannot read. Existing rows
    /// move in the background, until the store is closed or replaced. The default suits an engine without files.
    fn separate_values(&self) -> Result<(), KvError> {
        Ok(())
    }

    /// Whether [`Self::separate_values`] has taken effect, so that single values can be damaged. Does not block.
    fn separates_values(&self) -> bool {
        false
    }

    /// An empty store that replaces this one on `commit`. If it is dropped instead, nothing changes.
    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError>;
}

/// The next content of a store, being loaded.
pub trait KvReplacement {
    fn write(&mut self, batch: Batch) -> Result<(), KvError>;

    /// As [`Kv::separate_values`]. Called before the first row of `Inline`, it saves moving the rows later.
    fn separate_values(&mut self) -> Result<(), KvError> {
        Ok(())
    }

    /// Makes the loaded rows durable, then the whole content of the store, durably and atomically.
    fn commit(self: Box<Self>) -> Result<(), KvError>;
}
