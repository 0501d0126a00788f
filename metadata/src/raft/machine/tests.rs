//! A replica's store gets value files only from their feature level on.

use ashlar_catalog::{
    command::{Command, Entry},
    state::StateMachine,
};
use ashlar_kv::{
    Batch, Direction, FjallKv, FjallOptions, KeyRange, Kv, KvError, KvRead, KvReplacement, MemKv, Table,
    Visit,
};
use ashlar_types::{GroupId, Timestamp};
use bytes::Bytes;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Records the call of `separate_values` and does not pass it on, so nothing is migrated in the background.
struct Recording<K>(K, AtomicBool);

impl<K: Kv> KvRead for Recording<K> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.0.scan(table, range, order, visit)
    }
}

impl<K: Kv> Kv for Recording<K> {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        self.0.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.0.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.0.snapshot()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        self.0.replace()
    }

    fn separate_values(&self) -> Result<(), KvError> {
        self.1.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn open<K: Kv + 'static>(kv: K) -> (StateMachine, Arc<Recording<K>>) {
    let kv = Arc::new(Recording(kv, AtomicBool::new(false)));
    (StateMachine::open(GroupId(1), Arc::clone(&kv) as _).unwrap(), kv)
}

#[test]
fn apply_open_and_install_separate_values_from_level_6_on() {
    for (level, expected) in [(5, false), (6, true)] {
        let (state, applied) = open(MemKv::new());
        let command = Command::SetFeatureLevel { level };
        state.apply(&[Entry { request: None, stamp: Timestamp(1), command }], b"position").unwrap();
        let (_, reopened) = open(applied.0.clone());

        let (dir, mut snapshot) = (tempfile::tempdir().unwrap(), state.snapshot().unwrap());
        let (copy, installed) = open(FjallKv::open(dir.path(), FjallOptions::default()).unwrap());
        copy.install(&mut std::iter::from_fn(|| snapshot.next_piece().transpose())).unwrap();
        let calls = [&applied.1, &reopened.1, &installed.1].map(|called| called.load(Ordering::Relaxed));
        assert_eq!(calls, [expected; 3]);

        let mut batch = Batch::default();
        batch.put(Table::Inline, "key", vec![1; 4096]);
        installed.write(batch).unwrap();
        assert_eq!(dir.path().join("1/values").exists(), expected);
    }
}
