//! The bytes of each placement group, counted in the apply. From feature level 5 on.
//!
//! Counting begins with the first `CountSizes`. Each of those commands counts some of the chunks that were there before,
//! in the order of `Reverse`; changes of chunks that it has not reached yet are left to it.
//!
//! Invariant (`verify` checks it in tests): the sizes equal a recount of the chunks before the position.

use super::{COUNTED_AT_ONCE, is_counted};
use crate::{
    command::Done,
    encoding::{decode, encode},
    query::{PgSize, PgSizePage},
    state::{
        StateError,
        apply::{Applied, Apply},
        query::{Reader, rows_max},
        repair::named,
    },
    tables::{
        self,
        record::{ReverseRecord, WorkRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{PgId, profile::CHUNK_SIZE};

/// The tag of the [`WorkRecord`] field with the first row of `Reverse` that is not counted, if there is one.
const TAG: u32 = 2;
/// Chunks of one command. Each costs a read of its manifest.
const CHUNKS_AT_ONCE: usize = COUNTED_AT_ONCE.div_ceil(8);

impl WorkRecord {
    /// `None`: counting has not begun. `Some(None)`: it is complete.
    pub(in crate::state) fn unsized_from(&self) -> Option<Option<Vec<u8>>> {
        decode(self.kept.get(TAG)?).ok()
    }
}

/// The length of a blob's chunk. Profiles of clusters all have the same chunk size.
pub(in crate::state) fn chunk_len(blob_len: u64, index: u32) -> u64 {
    blob_len.saturating_sub(u64::from(index) * CHUNK_SIZE).min(CHUNK_SIZE)
}

#[derive(Clone, Copy)]
pub(in crate::state) enum Change {
    Added,
    Removed,
}

impl Apply<'_> {
    /// For a chunk whose `row` of `Reverse` is written or removed.
    pub(in crate::state) fn count_chunk(
        &mut self,
        (pg, row): (PgId, &[u8]),
        len: u64,
        change: Change,
    ) -> Result<(), StateError> {
        let from = self.work.as_ref().and_then(WorkRecord::unsized_from);
        if from.is_some_and(|from| is_counted(from.as_ref(), row)) {
            self.resize(pg, len, change)
        } else {
            Ok(())
        }
    }

    fn resize(&mut self, pg: PgId, len: u64, change: Change) -> Result<(), StateError> {
        let (row, square) = (tables::pg_size(pg), u128::from(len).pow(2));
        let PgSize { bytes, squares } = self.record(Table::Meta, &row)?.unwrap_or_default();
        let size = match change {
            Change::Added => {
                PgSize { bytes: bytes.saturating_add(len), squares: squares.saturating_add(square) }
            }
            Change::Removed => {
                PgSize { bytes: bytes.saturating_sub(len), squares: squares.saturating_sub(square) }
            }
        };
        if size.bytes == 0 {
            self.remove(Table::Meta, row);
        } else {
            self.put(Table::Meta, row, &size);
        }
        Ok(())
    }

    pub(in crate::state) fn count_sizes(&mut self) -> Applied {
        let Some(from) = self.work.as_ref().and_then(|work| work.unsized_from().unwrap_or(Some(Vec::new())))
        else {
            return Ok(Done::Nothing);
        };
        let mut rows = self.keys(Table::Reverse, &KeyRange { from, to: None }, CHUNKS_AT_ONCE + 1)?;
        let next = if rows.len() > CHUNKS_AT_ONCE { rows.pop() } else { None };
        for row in rows {
            let (pg, owner, chunk) =
                tables::parse_reverse(&row).ok_or(StateError::Key { table: Table::Reverse })?;
            let ReverseRecord { bucket, key } = self.promised(Table::Reverse, &row)?;
            let named = named(&self.tables, bucket, &key, owner, chunk.blob)?;
            if let Some(blob_len) = named.and_then(|mut named| Some(named.blob(chunk.blob)?.len)) {
                self.resize(pg, chunk_len(blob_len, chunk.index), Change::Added)?;
            }
        }
        if let Some(work) = &mut self.work {
            work.kept.put(TAG, encode(&next));
        }
        Ok(Done::Nothing)
    }
}

impl Reader<'_> {
    /// `None` until all chunks are counted.
    pub(in crate::state) fn pg_sizes(
        &self,
        from: PgId,
        limit: u32,
    ) -> Result<Option<PgSizePage>, StateError> {
        if self.work_record()?.and_then(|work| work.unsized_from()) != Some(None) {
            return Ok(None);
        }
        let range = KeyRange { from: tables::pg_size(from), ..KeyRange::prefix(tables::PG_SIZES) };
        let sizes = self.collect(Table::Meta, &range, limit, |row, size: PgSize| {
            Some((PgId(u32::from_be_bytes(*row.last_chunk()?)), size))
        })?;
        let last = sizes.last().filter(|_| sizes.len() >= rows_max(limit));
        Ok(Some(PgSizePage { next: last.and_then(|(pg, _)| pg.0.checked_add(1)).map(PgId), sizes }))
    }
}
