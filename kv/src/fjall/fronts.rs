//! Remembers where the rows of a queue begin, so that a scan need not step over all rows that were removed before.
//!
//! The engine keeps tombstones until they reach its last level, and neither reports nor counts them. A place where a forward scan
//! is slow to find the next row therefore gets a *front*: the start of the scan, or the key after a row that stays in the queue.
//! If a second scan is slow there too, later ones seek past the empty range and extend it. A front never changes a result.

use super::buffers::StoredRow;
use crate::KeyRange;
use ashlar_runtime::{
    Clock, RealClock,
    sync::{Mutex, lock},
};
use fjall::{UserKey, UserValue};
use lsm_tree::{SeqNo, SequenceNumberCounter};
use std::{cmp::Reverse, time::Duration};

/// About the time for a thousand tombstones, or for a few reads from the disk.
const SLOW: Duration = Duration::from_micros(250);
/// Each written row is compared with the fronts of its table.
const FRONTS_MAX: usize = 64;
/// When there are too many fronts, each counts as in use for this multiple of its cost after its last use, up to [`KEPT_MAX`].
/// Scans that were slow only because of the disk then do not replace a front that saves seconds.
const KEPT_FACTOR: u32 = 1000;
const KEPT_MAX: Duration = Duration::from_secs(600);

/// The end of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Vec<u8>),
    Table,
}

/// A fact about the keys from the start of a front to `end`, which holds from the sequence number `since` on.
struct Span {
    end: End,
    since: SeqNo,
}

impl Span {
    fn exclude(&mut self, key: &[u8]) {
        if !matches!(&self.end, End::Before(end) if end.as_slice() <= key) {
            self.end = End::Before(key.to_vec());
        }
    }
}

struct Front {
    table: u8,
    from: Vec<u8>,
    /// No snapshot has a row there. `None` after only one slow scan, which the scheduler may have delayed.
    empty: Option<Span>,
    /// No row was put there. A scan reads a snapshot, so without this it could not tell what is still empty when it ends.
    unwritten: Span,
    /// The time that scans took to find the empty range.
    cost: Duration,
    used: Duration,
}

/// The fronts of one database.
pub(super) struct Fronts {
    list: Mutex<Vec<Front>>,
    /// The engine's. A batch takes its number before its rows get to [`Self::note_write`].
    sequence: SequenceNumberCounter,
    clock: RealClock,
}

impl Fronts {
    pub(super) fn new(sequence: SequenceNumberCounter) -> Self {
        Self { list: Mutex::default(), sequence, clock: RealClock::new() }
    }

    /// To be called before a snapshot can show the row.
    pub(super) fn note_write(&self, (stored_key, value): &StoredRow) {
        let (Some((table, key)), Some(_)) = (stored_key.split_first(), value) else { return };
        for front in lock(&self.list).iter_mut().filter(|front| front.table == *table && *front.from <= *key)
        {
            front.empty.iter_mut().chain([&mut front.unwritten]).for_each(|span| span.exclude(key));
        }
    }

    /// The rows of a range in the snapshot `view`. `read` returns those of a part of it, in ascending order.
    pub(super) fn scan<I: Iterator<Item = fjall::Result<(UserKey, UserValue)>>>(
        &self,
        (view, table): (SeqNo, u8),
        range: &KeyRange,
        read: impl Fn(&KeyRange) -> I,
    ) -> impl Iterator<Item = I::Item> {
        let is_inside = |front: &&Front| front.table == table && range.contains(&front.from);
        let starts: Vec<_> =
            lock(&self.list).iter().filter(is_inside).map(|front| front.from.clone()).collect();
        let (mut rest, mut rows) = (range.clone(), None);
        std::iter::from_fn(move || {
            let (began, has_front) = (self.clock.monotonic(), starts.contains(&rest.from));
            if has_front && let Some(filled) = self.skip((view, table), &rest) {
                rows = Some(read(&filled));
            }
            let row = rows.get_or_insert_with(|| read(&rest)).next();
            let next = match &row {
                Some(Ok((key, _))) => Some(&key[1..]),
                Some(Err(_)) => return row,
                None => range.to.as_deref(),
            };
            let took = self.clock.monotonic().saturating_sub(began);
            if has_front || took >= SLOW {
                self.advance((view, table), &rest.from, next, took);
            }
            next.unwrap_or_default().clone_into(&mut rest.from);
            rest.from.push(0);
            row
        })
        .fuse()
    }

    /// The part of a range that may have rows, if it begins at a front.
    fn skip(&self, (view, table): (SeqNo, u8), range: &KeyRange) -> Option<KeyRange> {
        let fronts = lock(&self.list);
        let front = fronts.iter().find(|front| front.table == table && front.from == range.from)?;
        Some(match &front.empty.as_ref().filter(|empty| empty.since <= view)?.end {
            End::Before(key) => KeyRange { from: key.clone(), to: range.to.clone() },
            End::Table => KeyRange { from: Vec::new(), to: Some(Vec::new()) },
        })
    }

    /// Records that `view` has no row from `from` to `next`, or to the end of the table.
    fn advance(&self, (view, table): (SeqNo, u8), from: &[u8], next: Option<&[u8]>, took: Duration) {
        // A range may end before its start.
        if next.is_some_and(|next| next < from) {
            return;
        }
        let mut fronts = lock(&self.list);
        let (now, unwritten) = (self.clock.monotonic(), Span { end: End::Table, since: self.sequence.get() });
        let Some(known) = fronts.iter().position(|front| front.table == table && front.from == from) else {
            if fronts.len() >= FRONTS_MAX {
                fronts.sort_by_key(|front| Reverse(front.used + (front.cost * KEPT_FACTOR).min(KEPT_MAX)));
                fronts.pop();
            }
            return fronts.push(Front {
                table,
                from: from.to_vec(),
                empty: None,
                unwritten,
                cost: took,
                used: now,
            });
        };
        let front = &mut fronts[known];
        front.used = now;
        if front.empty.is_none() && took < SLOW {
            fronts.swap_remove(known);
        } else if view >= front.unwritten.since {
            let mut end = next.map_or(End::Table, |key| End::Before(key.to_vec()));
            if view >= unwritten.since {
                front.unwritten = unwritten;
            } else if front.unwritten.end < end {
                end = std::mem::replace(&mut front.unwritten, unwritten).end;
            }
            if front.empty.as_ref().is_none_or(|empty| empty.end < end) {
                (front.empty, front.cost) = (Some(Span { end, since: view }), front.cost + took);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Direction, FjallKv, FjallOptions, Kv, KvRead, Table};
    use proptest::{collection::vec, prelude::*};
    use std::{collections::BTreeSet, ops::ControlFlow};

    const GC: u8 = Table::Gc as u8;

    fn write(kv: &FjallKv, table: Table, keys: impl IntoIterator<Item = u32>, is_put: bool) {
        let mut batch = Batch::default();
        for key in keys.into_iter().map(|key| key.to_be_bytes().to_vec()) {
            if is_put { batch.put(table, key, "row") } else { batch.remove(table, key) }
        }
        kv.write(batch).unwrap();
    }

    fn keys(view: &dyn KvRead, table: Table, range: &KeyRange) -> Vec<u32> {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            keys.push(u32::from_be_bytes(key.try_into().unwrap()));
            ControlFlow::Continue(())
        };
        view.scan(table, range, Direction::Forward, &mut visit).unwrap();
        keys
    }

    fn open() -> (FjallKv, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        (FjallKv::open(dir.path(), FjallOptions::default()).unwrap(), dir)
    }

    /// Where the engine would continue a scan of garbage that has reached this key.
    fn skipped_to(fronts: &Fronts, from: &[u8]) -> Option<Vec<u8>> {
        Some(fronts.skip((SeqNo::MAX, GC), &KeyRange { from: from.to_vec(), to: None })?.from)
    }

    /// Gives an empty table a front.
    fn add_front(kv: &FjallKv, table: Table, from: &[u8]) {
        let generation = kv.generation();
        let buffers = &generation.inline().buffers;
        (0..2).for_each(|_| {
            buffers.fronts.advance((buffers.snapshot().seqno(), table.number()), from, None, SLOW)
        });
        let range = KeyRange { from: from.to_vec(), to: None };
        assert!(buffers.fronts.skip((SeqNo::MAX, table.number()), &range).is_some());
    }

    #[test]
    fn the_scans_of_a_queue_skip_its_removed_rows_also_behind_one_that_stays() {
        const REMOVED: u32 = 50_000;
        for (staying, from) in [(vec![], &[][..]), (vec![0], &[0, 0, 0, 0, 0])] {
            let (kv, _dir) = open();
            write(&kv, Table::Gc, staying.iter().copied().chain(1..REMOVED + 2), true);
            write(&kv, Table::Gc, 1..REMOVED, false);
            keys(&kv, Table::Gc, &KeyRange::all());
            for first in REMOVED..REMOVED + 20 {
                assert_eq!(
                    keys(&kv, Table::Gc, &KeyRange::all()),
                    [&staying[..], &[first, first + 1]].concat()
                );
                let skipped_to = skipped_to(&kv.generation().inline().buffers.fronts, from);
                assert_eq!(skipped_to, Some(first.to_be_bytes().to_vec()), "{staying:?}");
                write(&kv, Table::Gc, [first + 2], true);
                write(&kv, Table::Gc, [first], false);
            }
        }
    }

    #[test]
    fn a_scan_that_was_slow_once_leaves_no_front_and_replaces_no_costly_one() {
        let fronts = Fronts::new(SequenceNumberCounter::default());
        (0..2).for_each(|_| fronts.advance((0, GC), &[], Some(&[9]), Duration::from_secs(1)));
        (0..=255).for_each(|from| fronts.advance((0, GC), &[from], None, SLOW));
        let count = || lock(&fronts.list).len();
        assert_eq!((count(), skipped_to(&fronts, &[])), (FRONTS_MAX, Some(vec![9])));
        fronts.advance((0, GC), &[255], None, SLOW / 2);
        assert_eq!((count(), skipped_to(&fronts, &[255])), (FRONTS_MAX - 1, None));
    }

    #[test]
    fn slow_scans_of_a_range_that_ends_before_its_start_leave_no_front() {
        let fronts = Fronts::new(SequenceNumberCounter::default());
        (0..2).for_each(|_| fronts.advance((0, GC), &[5], Some(&[3]), SLOW));
        assert_eq!(skipped_to(&fronts, &[5]), None);
    }

    #[test]
    fn a_row_that_is_put_during_a_scan_is_not_skipped_later() {
        let sequence = SequenceNumberCounter::default();
        let fronts = Fronts::new(sequence.clone());
        fronts.advance((0, GC), &[], None, SLOW);
        // Both scans read the snapshot from before the first row.
        for key in [5, 7] {
            let _ = sequence.next();
            fronts.note_write(&([GC, key].into(), Some("row".into())));
            fronts.advance((0, GC), &[], None, SLOW);
            assert_eq!(skipped_to(&fronts, &[]), Some(vec![5]), "{key}");
        }
    }

    #[test]
    fn scans_beside_writes_and_flushes_find_what_a_backward_scan_finds() {
        let (kv, _dir) = open();
        add_front(&kv, Table::Gc, &[]);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for round in 0..3000 {
                    let rows = [round * 7 % 16, round * 5 % 16];
                    [true, false].into_iter().for_each(|is_put| write(&kv, Table::Gc, rows, is_put));
                    if round % 100 == 0 {
                        kv.generation().flush_soon();
                    }
                }
            });
            while !writer.is_finished() {
                let view = kv.snapshot().unwrap();
                let mut found = keys(&*view, Table::Gc, &KeyRange::all());
                let mut compare = |key: &[u8], _: &[u8]| {
                    assert_eq!(found.pop().map(u32::to_be_bytes), key.try_into().ok());
                    ControlFlow::Continue(())
                };
                view.scan(Table::Gc, &KeyRange::all(), Direction::Backward, &mut compare).unwrap();
                assert_eq!(found, []);
            }
        });
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn fronts_hide_no_row_of_any_snapshot(steps in vec((0u8..8, any::<bool>(), 0u32..24, 0u32..12), 1..150)) {
            const TABLES: [Table; 2] = [Table::Gc, Table::Due];
            let (kv, _dir) = open();
            // The second is also the key after the row 3.
            let starts = [vec![], vec![0, 0, 0, 3, 0]];
            TABLES.iter().for_each(|table| starts.iter().for_each(|from| add_front(&kv, *table, from)));
            let mut model = [BTreeSet::new(), BTreeSet::new()];
            let mut snapshots = vec![(kv.snapshot().unwrap(), model.clone())];
            for (kind, table, key, count) in steps {
                let table = usize::from(table);
                match kind {
                    0 | 1 => {
                        write(&kv, TABLES[table], [key], true);
                        model[table].insert(key);
                    }
                    2 => {
                        write(&kv, TABLES[table], count..key, false);
                        model[table].retain(|row| !(count..key).contains(row));
                    }
                    3 => snapshots.push((kv.snapshot().unwrap(), model.clone())),
                    _ => {
                        let to = (key < 16).then(|| key.to_be_bytes().to_vec());
                        let range = KeyRange { from: starts[usize::from(kind % 2)].clone(), to };
                        let (view, rows): (&dyn KvRead, _) = match snapshots.iter().nth_back(count as usize) {
                            Some((view, rows)) => (&**view, &rows[table]),
                            None => (&kv, &model[table]),
                        };
                        let expected = rows.iter().copied().filter(|row| range.contains(&row.to_be_bytes()));
                        prop_assert_eq!(keys(view, TABLES[table], &range), expected.collect::<Vec<_>>());
                    }
                }
            }
        }
    }
}
