//! The size of a group's garbage, updated with each row, so that asking for it reads one record.
//!
//! Counting begins with the first garbage row at feature level 5. Older rows are not read again: the size is
//! unknown until they are collected.

use crate::{
    command::GarbageId,
    encoding::{decode, encode},
    query::GarbageSize,
    tables::record::WorkRecord,
};
use ashlar_types::Blob;
use serde::{Deserialize, Serialize};

/// Of the field after the body of the [`WorkRecord`].
const TAG: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
struct Counted {
    /// Rows from this number on are counted.
    first_number: u64,
    rows: u64,
    size: GarbageSize,
}

impl Counted {
    /// Sums wrap, so that no length in a command can stop an apply, and a subtraction undoes its addition.
    fn change(&mut self, blobs: &[Blob], change: fn(u64, u64) -> u64) {
        self.rows = change(self.rows, 1);
        for blob in blobs {
            let sum = self.size.entry(blob.profile).or_default();
            *sum = change(*sum, weight(blob));
        }
        self.size.retain(|_, sum| *sum != 0);
    }
}

/// The length of a blob times the mean number of shards of its chunks.
fn weight(blob: &Blob) -> u64 {
    let shards = blob.chunks.iter().flat_map(|chunk| &chunk.slots).flatten().count();
    let weight = u128::from(blob.len) * shards as u128 / blob.chunks.len().max(1) as u128;
    u64::try_from(weight).unwrap_or(u64::MAX)
}

impl WorkRecord {
    fn counted_garbage(&self) -> Option<Counted> {
        decode(self.kept.get(TAG)?).ok()
    }

    pub(super) fn add_garbage_size(&mut self, id: GarbageId, blobs: &[Blob]) {
        let first = || Counted { first_number: id.number, ..Counted::default() };
        let mut counted = self.counted_garbage().unwrap_or_else(first);
        counted.change(blobs, u64::wrapping_add);
        self.kept.put(TAG, encode(&counted));
    }

    pub(super) fn subtract_garbage_size(&mut self, id: GarbageId, blobs: &[Blob]) {
        if let Some(mut counted) = self.counted_garbage().filter(|counted| id.number >= counted.first_number)
        {
            counted.change(blobs, u64::wrapping_sub);
            self.kept.put(TAG, encode(&counted));
        }
    }

    /// `None` while there are rows whose size was not counted.
    pub(in crate::state) fn garbage_size(&self) -> Option<GarbageSize> {
        let counted = self.counted_garbage().unwrap_or_default();
        (self.garbage_uncounted.is_none() && counted.rows == self.garbage_rows).then_some(counted.size)
    }
}
