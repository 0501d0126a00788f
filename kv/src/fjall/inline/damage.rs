//! Values that cannot be read: which they are, and their repair.
//!
//! A pointer carries the digest of its row, so a copy of the value from anywhere can be verified. Nothing here is stored:
//! after a restart, the next read or scrub finds the damage again.

use super::{Inline, SEPARATED, pointer_in};
use crate::{
    Direction, KeyRange, KvError, Table,
    fjall::values::{Pointer, Record},
    row_digest,
};
use ashlar_runtime::sync::lock;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Further damage is recorded when repairs or deletes have made room.
const DAMAGED_ROWS_MAX: usize = 4096;
/// The rows that one step of a search reads.
const SEARCHED_ROWS: usize = 4096;

pub(super) struct Damage {
    /// The keys of live records that cannot be read.
    pub(super) rows: BTreeMap<Pointer, Bytes>,
    /// Files with damage. They are emptied however little garbage they have, which verifies their other records.
    pub(super) files: BTreeSet<u64>,
    /// Those files may have damaged rows even if `rows` is empty: one was missing or too short at opening, or `rows` was full.
    pub(super) is_partial: bool,
}

impl Damage {
    pub(super) fn at_opening(short_files: BTreeSet<u64>) -> Self {
        Self { rows: BTreeMap::new(), is_partial: !short_files.is_empty(), files: short_files }
    }
}

impl Inline {
    /// Reads a value, and records it if it is damaged. The caller does not hold `writer`.
    pub(super) fn read(&self, pointer: Pointer, key: &[u8]) -> Result<Bytes, KvError> {
        let read = self.buffers.values.read(pointer, key);
        if let Err(error @ KvError::DamagedValues { .. }) = &read {
            let mut writer = lock(&self.writer);
            if self.pointer(key)? == Some(pointer) {
                let mut damage = lock(&self.damage);
                if damage.rows.len() < DAMAGED_ROWS_MAX
                    && damage.rows.insert(pointer, Bytes::copy_from_slice(key)).is_none()
                {
                    tracing::error!(row = %key.escape_ascii(), %error, "cannot read a small object");
                }
                damage.is_partial |= damage.rows.len() == DAMAGED_ROWS_MAX;
                damage.files.insert(pointer.file);
                if pointer.file == writer.tail.number {
                    writer.end_file();
                }
            }
        }
        read
    }

    pub(in crate::fjall) fn damaged_keys(&self, limit: usize) -> Vec<Bytes> {
        lock(&self.damage).rows.values().take(limit).cloned().collect()
    }

    pub(in crate::fjall) fn is_damaged(&self, file: u64) -> bool {
        lock(&self.damage).files.contains(&file)
    }

    pub(in crate::fjall) fn has_damage(&self) -> bool {
        let damage = lock(&self.damage);
        !damage.rows.is_empty() || damage.is_partial
    }

    /// Whether a damaged file has live records that are neither recorded as damaged nor copied to another file yet.
    pub(in crate::fjall) fn is_searching(&self) -> bool {
        let (writer, damage) = (lock(&self.writer), lock(&self.damage));
        let usages = damage.files.iter().filter_map(|file| writer.files.get(file));
        let live_bytes: u64 = usages.map(|usage| usage.live_bytes).sum();
        live_bytes > damage.rows.keys().map(|pointer| u64::from(pointer.len)).sum()
    }

    /// Stores a value again if it has the digest of its row. Returns whether it has.
    pub(in crate::fjall) fn repair(&self, key: &[u8], value: &[u8]) -> Result<bool, KvError> {
        let mut is_repaired = false;
        self.commit(|writer, staged| {
            if let Some(old) = self.pointer(key)?
                && self.digest(key)? == Some(row_digest(Table::Inline, key, value))
            {
                self.release(writer, staged, old)?;
                writer.put(staged, key, Some(value), None);
                is_repaired = true;
            }
            Ok(())
        })?;
        Ok(is_repaired)
    }

    /// Whether a search could record what it finds.
    pub(in crate::fjall) fn can_record_damage(&self) -> bool {
        lock(&self.damage).rows.len() < DAMAGED_ROWS_MAX
    }

    /// Reads those of the next rows that point into `file`. Returns the readable ones, and the key at which to continue.
    pub(in crate::fjall) fn search(
        &self,
        file: u64,
        from: Vec<u8>,
    ) -> Result<(Vec<Record>, Option<Vec<u8>>), KvError> {
        let (view, range, mut records) = (self.buffers.snapshot(), KeyRange { from, to: None }, Vec::new());
        for (count, row) in self.buffers.rows(&view, SEPARATED, &range, Direction::Forward).enumerate() {
            let (stored_key, stored) = row?;
            let key = &stored_key[1..];
            if count == SEARCHED_ROWS || !self.can_record_damage() {
                return Ok((records, Some(key.to_vec())));
            }
            let Some(pointer) = pointer_in(&stored).filter(|pointer| pointer.file == file) else { continue };
            match self.read(pointer, key) {
                Ok(value) => records.push(Record { pointer, key: Bytes::copy_from_slice(key), value }),
                Err(KvError::DamagedValues { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok((records, None))
    }
}
