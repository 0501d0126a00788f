//! Long scans of the tables, without a long snapshot of the engine.
//!
//! The engine keeps in memory all that is written while one of its snapshots is open. So a scan that can take hours
//! reads each piece from a short snapshot, and sees every batch before it is written.

use super::{StateError, StateMachine};
use ashlar_kv::{Batch, Kv, KvError, Table};
use ashlar_runtime::sync::{Arc, Mutex, lock};
use bytes::Bytes;
use std::sync::Weak;

/// Rows are scanned in this order.
pub(super) type Place = (Table, Bytes);

pub(super) fn first_place() -> Place {
    (Table::ALL[0], Bytes::new())
}

pub(super) fn place_after(table: Table, key: &[u8]) -> Place {
    (table, [key, &[0]].concat().into())
}

/// `None` after the last table.
pub(super) fn next_table(table: Table) -> Option<Place> {
    Table::ALL.into_iter().find(|next| *next > table).map(|next| (next, Bytes::new()))
}

pub(super) trait Scan: Send + Sync {
    /// The batch is about to be written to `kv`.
    fn before(&self, kv: &dyn Kv, batch: &Batch) -> Result<(), KvError>;

    /// The tables have changed in a way that the scan did not see.
    fn invalidate(&self);
}

/// The scans in progress. Each write holds this lock, so taking it excludes concurrent batches.
pub(super) type Scans = Arc<Mutex<Vec<Weak<dyn Scan>>>>;

impl StateMachine {
    pub(super) fn write(&self, batch: Batch) -> Result<(), StateError> {
        let mut scans = lock(&self.scans);
        scans.retain(|scan| scan.strong_count() > 0);
        let live = || scans.iter().filter_map(Weak::upgrade);
        // A scan that cannot read an old value fails alone: the batch may be the one that deletes a damaged object.
        live().filter(|scan| scan.before(&*self.kv, &batch).is_err()).for_each(|scan| scan.invalidate());
        self.owners.write(&*self.kv, batch).inspect_err(|_| live().for_each(|scan| scan.invalidate()))
    }

    pub(super) fn replace_tables(
        &self,
        replace: impl FnOnce() -> Result<(), KvError>,
    ) -> Result<(), KvError> {
        let scans = lock(&self.scans);
        scans.iter().filter_map(Weak::upgrade).for_each(|scan| scan.invalidate());
        self.owners.replace(replace)
    }
}
