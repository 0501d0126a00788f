//! Removed rows that a listing has to skip, like an engine's tombstones before compaction.

use super::{BUCKET, text};
use crate::tables;
use ashlar_kv::{Direction, KeyRange, KvError, KvRead, Table, Visit};
use ashlar_types::{ObjectKey, Sequence, UploadId};
use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use std::{collections::BTreeSet, ops::ControlFlow};

/// Rows, and for how many each of them counts: a page is to end after few.
pub(super) type Rows = (BTreeSet<(Table, Vec<u8>)>, u32);

pub(super) fn graves() -> impl Strategy<Value = Rows> {
    let row =
        (0..3, text().prop_filter_map("a key is not empty", |text| ObjectKey::parse(&text).ok()), 0u64..9);
    let row = row.prop_map(|(table, key, number)| match table {
        0 => (Table::Current, tables::object(BUCKET, &key)),
        1 => (Table::Versions, tables::version(BUCKET, &key, Sequence(number))),
        _ => (Table::Uploads, tables::upload(BUCKET, &key, UploadId { sequence: Sequence(number), salt: 0 })),
    });
    (vec(row, 0..20), prop::sample::select(vec![1, 4_000, 100_000]))
        .prop_map(|(rows, weight)| (rows.into_iter().collect(), weight))
}

pub(super) struct Graves<'a> {
    below: &'a dyn KvRead,
    rows: BTreeSet<(Table, Vec<u8>)>,
    weight: u32,
}

impl<'a> Graves<'a> {
    pub(super) fn new(below: &'a dyn KvRead, (rows, weight): Rows) -> Self {
        Self { below, rows, weight }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }
}

impl KvRead for Graves<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.below.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.below.scan(table, range, direction, visit)
    }

    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        let graves = self.rows.iter().filter(|(of, row)| *of == table && range.contains(row));
        let mut graves = graves.map(|(_, row)| row.as_slice()).peekable();
        let mut pass = |row: &[u8]| {
            if *patience <= self.weight {
                *patience = 0;
                return Some(Bytes::copy_from_slice(row));
            }
            *patience -= self.weight;
            None
        };
        let (mut cut, mut stopped) = (None, false);
        self.below.scan(table, range, Direction::Forward, &mut |key, value| {
            while let Some(grave) = graves.next_if(|grave| *grave < key) {
                cut = pass(grave);
                if cut.is_some() {
                    return ControlFlow::Break(());
                }
            }
            // A row that was recreated.
            graves.next_if_eq(&key);
            let flow = visit(key, value);
            stopped = flow.is_break();
            flow
        })?;
        if cut.is_none() && !stopped {
            cut = graves.find_map(pass);
        }
        Ok(cut)
    }
}
