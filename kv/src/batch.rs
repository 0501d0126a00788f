//! Write batches: changes to rows that are applied atomically.

use crate::{KEY_LEN_MAX, KvError, Table};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Changes that happen together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    pub changes: Vec<Change>,
    /// Optional: the keys of `Inline` that have no row before this batch, with the [digests](crate::row_digest) of their new
    /// rows. It saves the engine a lookup and a hash for each.
    pub new_inline: BTreeMap<Bytes, [u8; 32]>,
}

/// One row, put or (without a value) removed. A batch names a row once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub table: Table,
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl Batch {
    pub fn put(&mut self, table: Table, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.changes.push(Change { table, key: key.into(), value: Some(value.into()) });
    }

    pub fn remove(&mut self, table: Table, key: impl Into<Bytes>) {
        self.changes.push(Change { table, key: key.into(), value: None });
    }

    pub(crate) fn check_keys(&self) -> Result<(), KvError> {
        match self.changes.iter().find(|change| change.key.len() > KEY_LEN_MAX) {
            Some(change) => Err(KvError::KeyTooLong { table: change.table, len: change.key.len() }),
            None => Ok(()),
        }
    }
}
