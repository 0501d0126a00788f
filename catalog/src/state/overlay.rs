//! The tables as they are after the entries applied so far, before any of it is written.
//!
//! Entries of one batch see each other's changes, and the batch names each row once, with its last value.

use super::{
    digest::Digests,
    gaps::{Gaps, REMOVED_MIN, successor},
};
use crate::encoding::{Row, encode_row};
use ashlar_kv::{Batch, Change, Direction, KeyRange, KvError, KvRead, Table, Visit, row_digest};
use ashlar_runtime::sync::{Mutex, lock, unpoisoned};
use bytes::Bytes;
use std::{
    borrow::Cow,
    cell::Cell,
    collections::BTreeMap,
    ops::{Bound, ControlFlow},
};

pub(super) struct Overlay<'a> {
    below: &'a dyn KvRead,
    changes: Rows,
    /// Rows below that were asked for: entries of one batch ask for the same ones, and each changed row is asked for
    /// once more in the end.
    read: Mutex<Rows>,
    /// Outlives the overlay: what it learns holds for the tables once its batch is written.
    gaps: &'a Mutex<Gaps>,
}

type Rows = BTreeMap<Table, BTreeMap<Bytes, Option<Bytes>>>;

impl<'a> Overlay<'a> {
    pub(super) fn new(below: &'a dyn KvRead, gaps: &'a Mutex<Gaps>) -> Self {
        Self { below, changes: Rows::new(), read: Mutex::default(), gaps }
    }

    pub(super) fn put(&mut self, table: Table, key: Vec<u8>, value: impl Into<Bytes>) {
        if table == Table::Versions {
            lock(self.gaps).fill(&key);
        }
        self.changes.entry(table).or_default().insert(key.into(), Some(value.into()));
    }

    pub(super) fn put_record<T: Row>(&mut self, table: Table, key: Vec<u8>, record: &T) {
        self.put(table, key, encode_row(record));
    }

    /// A row whose key was never used before: nobody has to look for an older one.
    pub(super) fn put_first(&mut self, table: Table, key: Vec<u8>, value: impl Into<Bytes>) {
        let read = unpoisoned(self.read.get_mut());
        read.entry(table).or_default().entry(Bytes::copy_from_slice(&key)).or_insert(None);
        self.put(table, key, value);
    }

    pub(super) fn remove(&mut self, table: Table, key: Vec<u8>) {
        self.changes.entry(table).or_default().insert(key.into(), None);
    }

    /// Removes a row that was written only by [`Self::put_first`], with this value. That saves the lookup for the digests.
    pub(super) fn remove_known(&mut self, table: Table, key: Vec<u8>, value: Bytes) {
        let read = unpoisoned(self.read.get_mut());
        read.entry(table).or_default().entry(Bytes::copy_from_slice(&key)).or_insert(Some(value));
        self.remove(table, key);
    }

    /// The digests of the tables as they are now; `below` are those without the changes.
    pub(super) fn digests(&self, below: &Digests) -> Result<Digests, KvError> {
        let mut digests = below.clone();
        for (table, key, new) in self.changed() {
            self.count(&mut digests, table, key, new)?;
        }
        Ok(digests)
    }

    /// What is to be written, and the digests afterwards. Changes that change nothing are left out: a removal of what
    /// is not there would slow down scans for nothing.
    pub(super) fn into_batch(self, below: &Digests) -> Result<(Batch, Digests), KvError> {
        let (mut batch, mut digests) = (Batch::default(), below.clone());
        for (table, key, new) in self.changed() {
            if let (Table::Inline, Some(value)) = (table, new)
                && !self.has_inline_below(key)?
            {
                let digest = row_digest(table, key, value);
                digests.add_digest(table, digest);
                batch.new_inline.insert(key.clone(), digest);
                batch.put(table, key.clone(), value.clone());
            } else if self.count(&mut digests, table, key, new)? {
                batch.changes.push(Change { table, key: key.clone(), value: new.clone() });
            }
        }
        Ok((batch, digests))
    }

    /// Updates the digests for one row, and returns whether it differs from the row below.
    fn count(
        &self,
        digests: &mut Digests,
        table: Table,
        key: &[u8],
        new: &Option<Bytes>,
    ) -> Result<bool, KvError> {
        // This saves a read from the disk, and lets a damaged object be deleted, even if the batch then reuses its row.
        if table == Table::Inline
            && let Some(digest) = self.below.inline_digest(key)?
        {
            digests.subtract_digest(table, digest);
            new.iter().for_each(|new| digests.add(table, key, new));
            return Ok(true);
        }
        let old = self.get_below(table, key)?;
        let differs = old != *new;
        if differs {
            digests.replace(table, key, old.as_ref(), new);
        }
        Ok(differs)
    }

    fn changed(&self) -> impl Iterator<Item = (Table, &Bytes, &Option<Bytes>)> {
        self.changes.iter().flat_map(|(table, rows)| rows.iter().map(|(key, new)| (*table, key, new)))
    }

    fn has_inline_below(&self, key: &[u8]) -> Result<bool, KvError> {
        let known = lock(&self.read).get(&Table::Inline).and_then(|rows| rows.get(key)).map(Option::is_some);
        known.map_or_else(|| Ok(self.below.inline_len(key)?.is_some()), Ok)
    }

    fn get_below(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let mut read = lock(&self.read);
        let read = read.entry(table).or_default();
        if let Some(known) = read.get(key) {
            return Ok(known.clone());
        }
        let found = self.below.get(table, key)?;
        read.insert(Bytes::copy_from_slice(key), found.clone());
        Ok(found)
    }
}

impl KvRead for Overlay<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.changes.get(&table).and_then(|rows| rows.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.get_below(table, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        if (table, direction) == (Table::Versions, Direction::Forward) {
            return self.scan_versions(range, visit);
        }
        self.merge(table, range, direction, &mut |key, value, _| visit(key, value)).map(|_| ())
    }

    fn inline_len(&self, key: &[u8]) -> Result<Option<usize>, KvError> {
        match self.changes.get(&Table::Inline).and_then(|rows| rows.get(key)) {
            Some(value) => Ok(value.as_ref().map(Bytes::len)),
            None => self.below.inline_len(key),
        }
    }
}

/// Sees a row, and how many removed rows were passed since the one before it.
type CountingVisit<'a> = dyn FnMut(&[u8], &[u8], u32) -> ControlFlow<()> + 'a;

impl Overlay<'_> {
    /// Scans forward, seeks past ranges that are known to be empty, and records new ones.
    fn scan_versions(&self, range: &KeyRange, visit: &mut Visit<'_>) -> Result<(), KvError> {
        let gaps = || lock(self.gaps);
        // No row lies between `empty_from` and the position; `removed` rows did.
        let (mut empty_from, mut removed) = (range.from.clone(), 0u32);
        let mut rest = range.clone();
        while !rest.is_empty() {
            let gap = gaps().next_in(&rest);
            let to = gap.as_ref().map(|(start, _)| start.clone()).or_else(|| rest.to.clone());
            let piece = KeyRange { from: rest.from.clone(), to };
            let flow =
                self.merge(Table::Versions, &piece, Direction::Forward, &mut |key, value, passed| {
                    let start = std::mem::replace(&mut empty_from, successor(key));
                    if std::mem::take(&mut removed).saturating_add(passed) >= REMOVED_MIN {
                        gaps().insert(start, key.to_vec());
                    }
                    visit(key, value)
                })?;
            let ControlFlow::Continue(passed) = flow else { return Ok(()) };
            removed = removed.saturating_add(passed);
            let Some((_, end)) = gap else { break };
            (rest.from, removed) = (end, REMOVED_MIN);
        }
        if let Some(to) = range.to.clone().filter(|_| removed >= REMOVED_MIN) {
            gaps().insert(empty_from, to);
        }
        Ok(())
    }

    /// Visits the rows below and the changed ones in order. Unless the visitor stops it, returns how many
    /// removed rows were passed after the last row.
    fn merge(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut CountingVisit<'_>,
    ) -> Result<ControlFlow<(), u32>, KvError> {
        if range.is_empty() {
            return Ok(ControlFlow::Continue(0));
        }
        let bounds =
            (Bound::Included(&*range.from), range.to.as_deref().map_or(Bound::Unbounded, Bound::Excluded));
        let mut rows = self.changes.get(&table).into_iter().flat_map(|rows| rows.range::<[u8], _>(bounds));
        let mut changed = std::iter::from_fn(|| match direction {
            Direction::Forward => rows.next(),
            Direction::Backward => rows.next_back(),
        })
        .peekable();
        let passed = Cell::new(0u32);
        let mut see = |key: &[u8], value: Option<&[u8]>| match value {
            Some(value) => visit(key, value, passed.take()),
            None => {
                passed.set(passed.get().saturating_add(1));
                ControlFlow::Continue(())
            }
        };
        let mut flow = ControlFlow::Continue(());
        // Changed rows that come before this one, then this one unless it is changed itself.
        let mut see_below = |key: &[u8], value: &[u8]| {
            while let Some((row, new)) = changed.next_if(|(row, _)| match direction {
                Direction::Forward => row.as_ref() <= key,
                Direction::Backward => row.as_ref() >= key,
            }) {
                see(row, new.as_deref())?;
                if row.as_ref() == key {
                    return ControlFlow::Continue(());
                }
            }
            see(key, Some(value))
        };
        let mut visit_below = |key: &[u8], value: &[u8]| {
            flow = see_below(key, value);
            flow
        };
        match direction {
            Direction::Backward => self.below.scan(table, range, direction, &mut visit_below)?,
            Direction::Forward => {
                // The engine reports removed rows only by giving up among them.
                let mut rest = Cow::Borrowed(range);
                let mut step = REMOVED_MIN;
                while let Some(cut) =
                    self.below.scan_bounded(table, &rest, &mut { step }, &mut visit_below)?
                {
                    passed.set(passed.get().saturating_add(step));
                    rest.to_mut().from = successor(&cut);
                    step = step.saturating_mul(2);
                }
            }
        }
        if flow.is_break() || changed.try_for_each(|(row, new)| see(row, new.as_deref())).is_break() {
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(passed.get()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_kv::{Kv, MemKv};
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0u8..3, 0..3)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Runs of rows are removed, so that gaps arise; single rows are put into them.
        #[test]
        fn known_gaps_hide_no_row(
            steps in prop::collection::vec((0u8..5, 0u8..120, 0u8..60), 1..60),
        ) {
            let (kv, gaps) = (MemKv::new(), Mutex::default());
            let mut model = std::collections::BTreeSet::new();
            let mut overlay = Overlay::new(&kv, &gaps);
            for (kind, first, count) in [(0, 0, 180)].into_iter().chain(steps) {
                let run = first..first + count;
                match kind {
                    0 => run.step_by(1 + usize::from(first)).for_each(|row| {
                        overlay.put(Table::Versions, vec![row], vec![1]);
                        model.insert(row);
                    }),
                    1 => run.for_each(|row| {
                        overlay.remove(Table::Versions, vec![row]);
                        model.remove(&row);
                    }),
                    2 => {
                        kv.write(overlay.into_batch(&Digests::default()).unwrap().0).unwrap();
                        overlay = Overlay::new(&kv, &gaps);
                    }
                    _ => {
                        let range = KeyRange { from: vec![run.start], to: Some(vec![run.end]) };
                        let mut seen = Vec::new();
                        overlay.scan(Table::Versions, &range, Direction::Forward, &mut |row, _| {
                            seen.push(row[0]);
                            ControlFlow::Continue(())
                        }).unwrap();
                        prop_assert_eq!(seen, model.range(run).copied().collect::<Vec<_>>());
                    }
                }
            }
        }
    }

    proptest! {
        #[test]
        fn an_overlay_reads_like_the_store_after_its_batch(
            below in prop::collection::btree_map(key(), any::<u8>(), 0..12),
            changes in prop::collection::vec((key(), prop::option::of(any::<u8>())), 0..12),
            from in key(),
            to in prop::option::of(key()),
            backward: bool,
            stop_after in 1usize..6,
        ) {
            let kv = MemKv::new();
            let mut batch = Batch::default();
            for (key, value) in below {
                batch.put(Table::Current, key, vec![value]);
            }
            kv.write(batch).unwrap();
            let gaps = Mutex::default();
            let mut overlay = Overlay::new(&kv, &gaps);
            for (key, value) in changes {
                match value {
                    Some(value) => overlay.put(Table::Current, key, vec![value]),
                    None => overlay.remove(Table::Current, key),
                }
            }
            let range = KeyRange { from, to };
            let direction = if backward { Direction::Backward } else { Direction::Forward };
            let rows = |kv: &dyn KvRead| {
                let mut rows = vec![];
                kv.scan(Table::Current, &range, direction, &mut |key, value| {
                    rows.push((key.to_vec(), value.to_vec()));
                    if rows.len() < stop_after { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                })
                .unwrap();
                rows
            };
            let seen = rows(&overlay);
            let before = Digests::of_all(&kv).unwrap();
            let digests = overlay.digests(&before).unwrap();
            let (batch, after) = overlay.into_batch(&before).unwrap();
            kv.write(batch).unwrap();
            prop_assert_eq!(seen, rows(&kv));
            prop_assert_eq!(&after, &Digests::of_all(&kv).unwrap());
            prop_assert_eq!(digests, after);
        }
    }
}
