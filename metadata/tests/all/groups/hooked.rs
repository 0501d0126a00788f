//! Tables whose writes a test can fail, whose installs it can delay, and whose need for space it can set.

use ashlar_kv::{Batch, Direction, FjallKv, KeyRange, Kv, KvError, KvRead, KvReplacement, Table, Visit};
use bytes::Bytes;

pub(super) struct Hooked {
    pub(super) kv: FjallKv,
    pub(super) before_write: fn() -> Result<(), KvError>,
    pub(super) before_install: fn(),
    pub(super) spare_bytes: fn() -> u64,
}

impl KvRead for Hooked {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.kv.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.kv.scan(table, range, direction, visit)
    }
}

impl Kv for Hooked {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        (self.before_write)()?;
        self.kv.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.kv.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.kv.snapshot()
    }

    fn spare_bytes(&self) -> Option<u64> {
        Some((self.spare_bytes)())
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        (self.before_install)();
        self.kv.replace()
    }
}
