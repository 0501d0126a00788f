//! The names of active buckets by owner, so that a page of one owner's buckets does not read those of others.
//!
//! It is kept in memory, about 100 bytes a bucket: read from the directory when it is first needed, and then updated
//! with each batch.

use super::{StateError, decode, for_each, record};
use crate::{
    query::{BucketPhase, BucketRow},
    tables::DIRECTORY_NAMES,
};
use ashlar_kv::{Batch, Change, KeyRange, Kv, KvRead, Table};
use ashlar_runtime::sync::{Mutex, lock};
use std::{collections::BTreeSet, ops::ControlFlow};

/// Locked while directory rows change, so it always matches them.
#[derive(Default)]
pub(super) struct Owners(Mutex<Option<Names>>);

/// Owners with the keys of their rows.
type Names = BTreeSet<(String, Vec<u8>)>;

fn entry(key: &[u8], row: BucketRow) -> Option<(String, Vec<u8>)> {
    (row.phase == BucketPhase::Active).then(|| (row.info.owner, key.to_vec()))
}

fn is_name(change: &&Change) -> bool {
    change.table == Table::Directory && change.key.starts_with(DIRECTORY_NAMES)
}

impl Owners {
    /// Writes the batch to `kv`.
    pub(super) fn write(&self, kv: &dyn Kv, batch: Batch) -> Result<(), StateError> {
        if !batch.changes.iter().any(|change| is_name(&change)) {
            return Ok(kv.write(batch)?);
        }
        let mut known = lock(&self.0);
        // After a failure it is read again.
        let Some(mut names) = known.take() else { return Ok(kv.write(batch)?) };
        for Change { table, key, value } in batch.changes.iter().filter(is_name) {
            if let Some(old) = record(kv, *table, key)?.and_then(|row| entry(key, row)) {
                names.remove(&old);
            }
            if let Some(value) = value {
                names.extend(entry(key, decode(*table, value)?));
            }
        }
        kv.write(batch)?;
        *known = Some(names);
        Ok(())
    }

    /// Runs a replacement of all tables.
    pub(super) fn replace<T>(&self, replace: impl FnOnce() -> T) -> T {
        let mut known = lock(&self.0);
        *known = None;
        replace()
    }

    /// Up to `limit` buckets of the owner whose names have the prefix and come after `after`.
    pub(super) fn page(
        &self,
        kv: &dyn Kv,
        owner: &str,
        (prefix, after): (&str, &str),
        limit: u32,
    ) -> Result<Vec<BucketRow>, StateError> {
        let prefix = [DIRECTORY_NAMES, prefix.as_bytes()].concat();
        let from = [DIRECTORY_NAMES, after.as_bytes(), &[0]].concat().max(prefix.clone());
        let mut known = lock(&self.0);
        let view = kv.snapshot()?;
        let names = match &mut *known {
            Some(names) => names,
            None => known.insert(read(&*view)?),
        };
        let names = names.range((owner.to_owned(), from)..);
        let names = names.take_while(|(other, key)| other == owner && key.starts_with(&prefix));
        let keys: Vec<_> = names.take(limit as usize).map(|(_, key)| key.clone()).collect();
        drop(known);
        let table = Table::Directory;
        keys.iter().map(|key| record(&*view, table, key)?.ok_or(StateError::MissingRow { table })).collect()
    }
}

fn read(kv: &dyn KvRead) -> Result<Names, StateError> {
    let mut names = Names::new();
    for_each(kv, Table::Directory, &KeyRange::prefix(DIRECTORY_NAMES), |key, value| {
        names.extend(entry(key, decode(Table::Directory, value)?));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(names)
}
