//! Scrub of a replica: adds up all rows, a few at a time, and compares the sum with the stored digests.
//!
//! The sum covers the rows before the cursor as they are now: each batch corrects it for the rows that it changes
//! there. Memory does not grow with the duration of the scrub.

use super::{
    StateError, StateMachine,
    digest::{Digests, counts},
    record,
    scans::{Place, Scan, Scans, first_place, next_table, place_after},
};
use crate::{
    planted::{Plant, planted},
    tables,
};
use ashlar_kv::{Batch, Change, KeyRange, Kv, KvError, KvRead, Table, row_digest};
use ashlar_runtime::sync::{Arc, Mutex, lock};
use std::ops::ControlFlow;

/// A comparison of a replica's rows with the digests that are stored for them.
pub struct Rescan {
    kv: Arc<dyn Kv>,
    scans: Scans,
    sum: Arc<Mutex<Sum>>,
}

/// The result of one step of a [`Rescan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RescanStep {
    More,
    /// Every row is what was applied.
    Sound,
    /// The rows of these tables are not: the replica's tables are to be replaced by a snapshot of another one.
    Differs(Vec<Table>),
}

struct Sum {
    found: Digests,
    /// The first row that is not in the sum; `None`: all are.
    cursor: Option<Place>,
    /// While a step reads: the changes from the cursor on, each with the digest of the row before it.
    unseen: Option<Vec<(Change, Option<[u8; 32]>)>>,
}

impl Sum {
    fn new() -> Self {
        Self { found: Digests::default(), cursor: Some(first_place()), unseen: None }
    }

    fn covers(&self, change: &Change) -> bool {
        self.cursor.as_ref().is_none_or(|(table, key)| (change.table, &change.key) < (*table, key))
    }

    fn see(&mut self, change: Change, old: Option<[u8; 32]>) {
        if self.covers(&change) {
            old.into_iter().for_each(|old| self.found.subtract_digest(change.table, old));
            change.value.into_iter().for_each(|new| self.found.add(change.table, &change.key, &new));
        } else if let Some(unseen) = &mut self.unseen {
            unseen.push((change, old));
        }
    }
}

/// The digest of the row that a change replaces, if that counts. Apply waits for this, so it reads no value file.
fn old_digest(kv: &dyn Kv, batch: &Batch, change: &Change) -> Result<Option<[u8; 32]>, KvError> {
    let Change { table, key, .. } = change;
    if !counts(*table, key) || *table == Table::Inline && batch.new_inline.contains_key(key) {
        return Ok(None);
    }
    if *table == Table::Inline
        && let Some(digest) = kv.inline_digest(key)?
    {
        return Ok(Some(digest));
    }
    Ok(kv.get(*table, key)?.map(|old| row_digest(*table, key, &old)))
}

impl Scan for Mutex<Sum> {
    fn before(&self, kv: &dyn Kv, batch: &Batch) -> Result<(), KvError> {
        let mut sum = lock(self);
        for change in &batch.changes {
            if sum.unseen.is_some() || sum.covers(change) {
                sum.see(change.clone(), old_digest(kv, batch, change)?);
            }
        }
        Ok(())
    }

    fn invalidate(&self) {
        *lock(self) = Sum::new();
    }
}

impl StateMachine {
    pub fn rescan(&self) -> Rescan {
        let sum = Arc::new(Mutex::new(Sum::new()));
        lock(&self.scans).push(Arc::downgrade(&sum) as _);
        Rescan { kv: Arc::clone(&self.kv), scans: Arc::clone(&self.scans), sum }
    }
}

impl Rescan {
    /// Reads at most `rows` more (at least one). Batches are applied meanwhile.
    pub fn step(&mut self, rows: usize) -> Result<RescanStep, StateError> {
        let (snapshot, cursor) = self.begin_step()?;
        let read = add_up(&*snapshot, cursor, rows.max(1))?;
        drop(snapshot);
        self.end_step(read)
    }

    fn begin_step(&self) -> Result<(Box<dyn KvRead>, Option<Place>), KvError> {
        let _between_batches = lock(&self.scans);
        let mut sum = lock(&self.sum);
        let snapshot = self.kv.snapshot()?;
        sum.unseen = Some(Vec::new());
        Ok((snapshot, sum.cursor.clone()))
    }

    fn end_step(&self, (read, cursor): (Digests, Option<Place>)) -> Result<RescanStep, StateError> {
        let _between_batches = lock(&self.scans);
        let mut sum = lock(&self.sum);
        // The tables were replaced meanwhile, and the scrub starts again.
        let Some(unseen) = sum.unseen.take() else { return Ok(RescanStep::More) };
        sum.found.merge(&read);
        sum.cursor = cursor;
        unseen.into_iter().for_each(|(change, old)| sum.see(change, old));
        if sum.cursor.is_some() {
            return Ok(RescanStep::More);
        }
        // Without digests nothing was written yet.
        let stored: Digests = record(&*self.kv, Table::Meta, tables::DIGESTS)?.unwrap_or_default();
        let differing = stored.difference(&sum.found);
        Ok(if differing.is_empty() || planted(Plant::DigestMismatchIgnored) {
            RescanStep::Sound
        } else {
            RescanStep::Differs(differing)
        })
    }
}

/// The sum of the next rows, and the place after them.
fn add_up(
    snapshot: &dyn KvRead,
    mut cursor: Option<Place>,
    mut left: usize,
) -> Result<(Digests, Option<Place>), KvError> {
    let mut found = Digests::default();
    while let Some((table, from)) = cursor.clone().filter(|_| left > 0) {
        cursor = next_table(table);
        snapshot.scan_digests(table, &KeyRange { from: from.to_vec(), to: None }, &mut |key, digest| {
            if counts(table, key) {
                found.add_digest(table, digest);
            }
            left -= 1;
            if left > 0 {
                return ControlFlow::Continue(());
            }
            cursor = Some(place_after(table, key));
            ControlFlow::Break(())
        })?;
    }
    Ok((found, cursor))
}

#[cfg(test)]
impl Rescan {
    /// A step during which something else happens.
    pub(super) fn step_around(&mut self, rows: usize, meanwhile: impl FnOnce()) -> RescanStep {
        let (snapshot, cursor) = self.begin_step().unwrap();
        meanwhile();
        self.end_step(add_up(&*snapshot, cursor, rows).unwrap()).unwrap()
    }
}
