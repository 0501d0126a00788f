//! Write batches: changes to rows that are applied atomically.

use crate::{KEY_LEN_MAX, KvError, Table};
use bytes::Bytes;

/// Changes that happen together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    pub changes: Vec<Change>,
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
