//! The names of active and deleted buckets by owner, so that a page of buckets does not read all others.
//!
//! It is kept in memory, about 100 bytes a bucket: read from the directory when it is first needed, and then updated
//! with each batch.

use super::{StateError, decode, for_each, record};
use crate::{
    query::{BucketPhase, BucketRow},
    tables::{DIRECTORY_NAMES, history::DELETED_BUCKETS},
    tenants::{USAGE_PAGE, UsageQuery, UsedBy},
};
use ashlar_kv::{Batch, Change, KeyRange, Kv, KvRead, Table};
use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::history::BucketRef;
use std::{collections::BTreeSet, ops::ControlFlow};

const PREFIXES: [&[u8]; 2] = [DIRECTORY_NAMES, DELETED_BUCKETS];

/// Locked while directory rows change, so it always matches them.
#[derive(Default)]
pub(super) struct Owners(Mutex<Option<Names>>);

type Names = BTreeSet<Entry>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    owner: String,
    /// A deleted bucket is named by its id.
    name: String,
    is_deleted: bool,
}

impl Entry {
    fn of(row: BucketRow) -> Option<Self> {
        let (name, is_deleted) = match row.phase {
            BucketPhase::Active => (row.info.name.to_string(), false),
            BucketPhase::Deleted => (BucketRef::Id(row.info.id).to_string(), true),
            BucketPhase::Reserved => return None,
        };
        Some(Self { owner: row.info.owner, name, is_deleted })
    }

    /// The lower bound of the entries with this owner and name.
    fn first(owner: &str, name: &str) -> Self {
        Self { owner: owner.to_owned(), name: name.to_owned(), is_deleted: false }
    }
}

fn is_name(change: &&Change) -> bool {
    change.table == Table::Directory && PREFIXES.iter().any(|prefix| change.key.starts_with(prefix))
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
            if let Some(old) = record(kv, *table, key)?.and_then(Entry::of) {
                names.remove(&old);
            }
            if let Some(value) = value {
                names.extend(Entry::of(decode(*table, value)?));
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

    /// Up to `limit` active buckets of the owner whose names have the prefix and come after `after`.
    pub(super) fn page(
        &self,
        kv: &dyn Kv,
        owner: &str,
        (prefix, after): (&str, &str),
        limit: u32,
    ) -> Result<Vec<BucketRow>, StateError> {
        let from = Entry::first(owner, format!("{after}\0").as_str().max(prefix));
        let mut known = lock(&self.0);
        let view = kv.snapshot()?;
        let names = loaded(&mut known, &*view)?.range(from..);
        let names = names.take_while(|entry| entry.owner == owner && entry.name.starts_with(prefix));
        let names = names.filter(|entry| !entry.is_deleted).take(limit as usize);
        let keys: Vec<_> = names.map(|entry| [DIRECTORY_NAMES, entry.name.as_bytes()].concat()).collect();
        drop(known);
        let table = Table::Directory;
        keys.iter().map(|key| record(&*view, table, key)?.ok_or(StateError::MissingRow { table })).collect()
    }

    /// The first page of the active and deleted buckets that the query selects.
    pub(super) fn selected(&self, kv: &dyn Kv, query: &UsageQuery) -> Result<Vec<UsedBy>, StateError> {
        let (user, after) = (query.user.as_deref(), query.after.clone().unwrap_or_default());
        let from = Entry::first(&after.user, &after.bucket).max(Entry::first(user.unwrap_or_default(), ""));
        let mut known = lock(&self.0);
        let names = loaded(&mut known, &*kv.snapshot()?)?.range(from..);
        let names = names.take_while(|entry| user.is_none_or(|user| user == entry.owner));
        let names = names.map(|entry| UsedBy::new(&entry.owner, &entry.name));
        Ok(names.filter(|by| *by > after).take(USAGE_PAGE).collect())
    }
}

fn loaded<'a>(known: &'a mut Option<Names>, kv: &dyn KvRead) -> Result<&'a Names, StateError> {
    Ok(match known {
        Some(names) => names,
        None => known.insert(read(kv)?),
    })
}

fn read(kv: &dyn KvRead) -> Result<Names, StateError> {
    let mut names = Names::new();
    for prefix in PREFIXES {
        for_each(kv, Table::Directory, &KeyRange::prefix(prefix), |_, value| {
            names.extend(Entry::of(decode(Table::Directory, value)?));
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(names)
}
