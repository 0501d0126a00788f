//! Separates the plain rows in key order, while the store is in use.
//!
//! A step writes its rows and the new boundary in one batch, so the migration resumes after a crash. The plain rows get no
//! tombstones: their table files are dropped whole, which returns the space without a compaction.

use super::{Boundary, Inline};
use crate::{
    Direction, KeyRange, KvError,
    fjall::keys::{self, PLAIN},
};
use ashlar_runtime::sync::{atomic::Ordering, lock};
use bytes::Bytes;
use lsm_tree::AbstractTree;
use std::collections::BTreeMap;

/// A step holds up writers for no more rows than this, however short they are.
const STEP_ROWS: usize = 1024;

/// The next plain rows, and the boundary after them.
pub(super) struct PlainRows {
    rows: BTreeMap<Bytes, Option<Bytes>>,
    end: Boundary,
}

impl Inline {
    pub(in crate::fjall) fn is_migrated(&self) -> bool {
        self.migrated_at.load(Ordering::Acquire) != u64::MAX
    }

    /// Separates about `bytes` of rows. Only one thread may call this.
    pub(in crate::fjall) fn migrate(&self, bytes: u64) -> Result<(), KvError> {
        let read = self.read_plain(bytes).inspect_err(|_| lock(&self.writer).overwritten = None)?;
        read.map_or(Ok(()), |rows| self.separate(rows))
    }

    /// Reads without blocking writers, because the scan may pass any number of tombstones.
    pub(super) fn read_plain(&self, bytes: u64) -> Result<Option<PlainRows>, KvError> {
        let mut writer = lock(&self.writer);
        let Boundary::Before(from) = writer.boundary.clone() else { return Ok(None) };
        writer.overwritten = Some(BTreeMap::new());
        drop(writer);
        let (view, mut rows, mut read) = (self.buffers.snapshot(), BTreeMap::new(), 0);
        for row in self.buffers.rows(&view, PLAIN, &KeyRange { from, to: None }, Direction::Forward) {
            let (key, value) = row?;
            if read >= bytes || rows.len() >= STEP_ROWS {
                return Ok(Some(PlainRows { rows, end: Boundary::Before(key[1..].to_vec()) }));
            }
            read += (key.len() + value.len()) as u64;
            rows.insert(Bytes::copy_from_slice(&key[1..]), Some(Bytes::copy_from_slice(&value)));
        }
        Ok(Some(PlainRows { rows, end: Boundary::End }))
    }

    pub(super) fn separate(&self, PlainRows { mut rows, end }: PlainRows) -> Result<(), KvError> {
        self.commit(|writer, staged| {
            rows.extend(
                writer.overwritten.take().into_iter().flatten().filter(|(key, _)| end.separates(key)),
            );
            for (key, value) in rows.iter().filter(|(_, value)| value.is_some()) {
                writer.put(staged, key, value.as_deref(), None);
            }
            staged.rows.push(end.row());
            writer.boundary = end.clone();
            Ok(())
        })?;
        if end == Boundary::End {
            self.migrated_at.store(self.buffers.snapshot().seqno(), Ordering::Release);
        }
        Ok(())
    }

    /// Whether the engine still has plain rows before the boundary.
    pub(in crate::fjall) fn has_obsolete_rows(&self) -> Result<bool, KvError> {
        let (range, view) = (self.separated_keys(), self.buffers.snapshot());
        Ok(self.buffers.rows(&view, PLAIN, &range, Direction::Forward).next().transpose()?.is_some())
    }

    /// Drops the table files that have only obsolete rows. After the migration, compaction drops the remaining ones.
    pub(in crate::fjall) fn drop_obsolete_rows(&self) -> Result<(), KvError> {
        let range = self.separated_keys();
        let Some(bounds) = keys::bounds(PLAIN, &range) else { return Ok(()) };
        // A crash must not move the boundary back over dropped rows.
        self.checkpoint()?;
        self.buffers.drops.plain_rows.store(range.to.is_none(), Ordering::Release);
        Ok(self.buffers.keyspace.tree.drop_range(bounds).map_err(fjall::Error::from)?)
    }

    fn separated_keys(&self) -> KeyRange {
        match &lock(&self.writer).boundary {
            Boundary::Before(key) => KeyRange { from: Vec::new(), to: Some(key.clone()) },
            Boundary::End => KeyRange::all(),
        }
    }
}
