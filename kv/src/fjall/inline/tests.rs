//! Value files against a model. The tests take the steps of the upkeep themselves.

use crate::{
    Batch, Direction, FjallKv, FjallOptions, KeyRange, Kv, KvError, KvRead, Table,
    fjall::upkeep::{Conditions, Upkeep},
};
use proptest::prelude::*;
use std::{
    collections::BTreeMap,
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

const IDLE: Conditions = Conditions { free_bytes: 1 << 40, is_idle: true };
const BUSY: Conditions = Conditions { is_idle: false, ..IDLE };
const MIB: u64 = 1 << 20;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

struct Store {
    kv: FjallKv,
    dir: TempDir,
    upkeep: Upkeep,
    model: Rows,
    writes: u8,
}

/// Value files have 256 KiB.
fn options() -> FjallOptions {
    FjallOptions { memtable_bytes: 64 << 10, ..FjallOptions::default() }
}

impl Store {
    fn plain() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let kv = FjallKv::open(dir.path(), options()).unwrap();
        Self { kv, dir, upkeep: Upkeep::default(), model: Rows::new(), writes: 0 }
    }

    /// 256 separated rows of 4 KiB.
    fn separated() -> Self {
        let mut store = Self::plain();
        // A new store does not wait for space.
        store.settle(Conditions { free_bytes: MIB, ..BUSY });
        (0..256).for_each(|key| store.write([key], Some(4096)));
        store
    }

    fn write(&mut self, keys: impl IntoIterator<Item = u16>, len: Option<usize>) {
        let mut batch = Batch::default();
        for key in keys.into_iter().map(|key| key.to_be_bytes().to_vec()) {
            self.writes = self.writes.wrapping_add(1);
            if let Some(len) = len {
                self.model.insert(key.clone(), vec![self.writes; len]);
                batch.put(Table::Inline, key, vec![self.writes; len]);
            } else {
                self.model.remove(&key);
                batch.remove(Table::Inline, key);
            }
        }
        self.kv.write(batch).unwrap();
    }

    fn step(&mut self, conditions: Conditions) -> bool {
        self.upkeep.step(&self.kv.generation(), conditions).unwrap()
    }

    fn settle(&mut self, conditions: Conditions) {
        assert!((0..10_000).any(|_| !self.step(conditions)), "the upkeep does not end");
        check(&self.kv, &self.model);
    }

    fn reopen(self) -> Self {
        drop(self.kv);
        Self { kv: FjallKv::open(self.dir.path(), options()).unwrap(), upkeep: Upkeep::default(), ..self }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("0").join(name)
    }

    fn bytes(&self, name: &str) -> u64 {
        bytes_under(&self.path(name))
    }

    fn flip(&self, name: &str, at: usize) {
        let mut bytes = fs::read(self.path(name)).unwrap();
        bytes[at] ^= 1;
        fs::write(self.path(name), bytes).unwrap();
    }
}

fn bytes_under(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| bytes_under(&entry.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

fn check(view: &dyn KvRead, model: &Rows) {
    let part = KeyRange { from: vec![0, 5], to: Some(vec![0, 15]) };
    for (range, direction) in [(KeyRange::all(), Direction::Forward), (part, Direction::Backward)] {
        let mut expected = model.iter().filter(|(key, _)| range.contains(key));
        let scanned = view.scan(Table::Inline, &range, direction, &mut |key, value| {
            let next = if direction == Direction::Forward { expected.next() } else { expected.next_back() };
            assert!(next.is_some_and(|row| row.0 == key && row.1 == value), "row {key:?}");
            ControlFlow::Continue(())
        });
        scanned.unwrap();
        assert_eq!(expected.count(), 0);
    }
    for key in (0..24).map(|key| vec![0, key]) {
        assert!(view.get(Table::Inline, &key).unwrap().as_deref() == model.get(&key).map(Vec::as_slice));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 20, ..ProptestConfig::with_cases(6) })]

    #[test]
    fn upkeep_and_restarts_change_no_row_and_no_snapshot(
        steps in prop::collection::vec((0u8..20, 0u16..22, prop::sample::select(&[0, 21, 511, 512, 3000][..])), 120),
    ) {
        let (mut store, mut snapshot) = (Store::plain(), None);
        store.write(0..20, Some(2000));
        for (kind, key, len) in steps {
            match kind {
                0..=5 => store.write(key..key + 2, Some(len)),
                6..=7 => store.write([key], None),
                8..=17 => _ = store.step(IDLE),
                18 => snapshot = Some((store.kv.snapshot().unwrap(), store.model.clone())),
                _ => {
                    snapshot = None;
                    store = store.reopen();
                }
            }
            check(&store.kv, &store.model);
            snapshot.iter().for_each(|(view, model)| check(&**view, model));
        }
        drop(snapshot);
        store.write(0..24, None);
        let mut store = store.reopen();
        store.settle(IDLE);
        prop_assert_eq!(store.bytes("values"), 0);
    }
}

#[test]
fn writes_between_the_read_and_the_commit_of_a_step_win() {
    let mut store = Store::plain();
    store.write([0, 2, 4, 6, 8], Some(1000));
    let generation = store.kv.generation();
    let inline = generation.inline();
    let read = inline.read_plain(3000).unwrap().unwrap();
    store.write([0, 1, 5, 6, 7], Some(1000));
    store.write([2], None);
    inline.separate(read).unwrap();
    store.settle(BUSY);

    let live = inline.live_records(inline.buffers.values.records(0, 0..3000).unwrap()).unwrap();
    assert_eq!(live.len(), 3);
    store.write([0], Some(1000));
    store.write([1], None);
    inline.relocate(live).unwrap();
    check(&store.kv, &store.model);
}

#[test]
fn the_migration_waits_for_space_and_returns_it_on_the_way() {
    let mut store = Store::plain();
    store.write(0..512, Some(8192));
    store.kv.persist().unwrap();
    store.kv.generation().inline().buffers.compact(64 << 10).unwrap();
    let mut store = store.reopen();
    store.settle(Conditions { free_bytes: 500 * MIB, ..IDLE });
    assert!(!store.path("values").exists());
    while store.step(BUSY) {
        assert!(store.bytes("values") + store.bytes("keyspaces") < 6 * MIB);
    }
    store.settle(IDLE);
    assert!(store.bytes("values") > 4 * MIB && store.bytes("keyspaces") < MIB / 16);
}

#[test]
fn obsolete_rows_among_those_of_other_tables_are_compacted_away() {
    let mut store = Store::plain();
    let mut batch = Batch::default();
    batch.put(Table::Current, "key", "value");
    store.kv.write(batch).unwrap();
    store.write(0..64, Some(4096));
    store.settle(BUSY);
    let mut store = store.reopen();
    store.settle(IDLE);
    assert!(store.bytes("keyspaces") < MIB / 16);
    assert_eq!(store.kv.get(Table::Current, b"key").unwrap().unwrap(), "value");
}

#[test]
fn a_flushed_buffer_is_freed_without_another_write_once_no_snapshot_reads_it() {
    use lsm_tree::AbstractTree;

    let mut store = Store::separated();
    store.write(0..4, Some(400));
    let generation = store.kv.generation();
    let buffer = std::sync::Arc::downgrade(&generation.inline().buffers.keyspace.tree.active_memtable());
    let (snapshot, before) = (store.kv.snapshot().unwrap(), store.model.clone());
    store.write(0..4, Some(300));
    store.kv.persist().unwrap();
    store.settle(BUSY);
    check(&*snapshot, &before);
    assert!(buffer.strong_count() > 0);
    drop(snapshot);
    store.settle(BUSY);
    assert_eq!(buffer.strong_count(), 0);
}

#[test]
fn space_returns_after_removals_without_further_writes() {
    let mut store = Store::separated();
    store.write(1000..3000, Some(400));
    store.kv.persist().unwrap();
    store.write((0..256).step_by(4).chain(1000..3000), None);
    for conditions in [BUSY, Conditions { free_bytes: MIB, ..IDLE }] {
        store.settle(conditions);
        assert!(store.bytes("values") > MIB && store.bytes("keyspaces") > MIB / 2, "{conditions:?}");
    }
    store.settle(IDLE);
    assert_eq!(store.bytes("values"), 192 * (4096 + 16));
    assert!(store.bytes("keyspaces") < MIB / 16);

    let (snapshot, before) = (store.kv.snapshot().unwrap(), store.model.clone());
    store.write(0..256, None);
    store.settle(Conditions { free_bytes: MIB, ..BUSY });
    check(&*snapshot, &before);
    drop(snapshot);
    store.settle(BUSY);
    assert_eq!(store.bytes("values"), 0);
}

#[test]
fn a_damaged_value_is_reported_and_fails_only_its_reads() {
    let mut store = Store::separated();
    store.write(65..105, None);
    store.flip("values/1", 100);
    assert!((0..10_000).any(|_| !store.step(IDLE)) && store.path("values/1").exists());
    assert_eq!(store.kv.failure(), Some(crate::Failure::DamagedValue));
    let error = store.kv.get(Table::Inline, &[0, 64]).unwrap_err();
    assert!(matches!(error, KvError::DamagedValues { .. }) && !error.is_of_the_disk(), "{error:?}");
    let digest = crate::row_digest(Table::Inline, &[0, 64], &store.model[&vec![0, 64]]);
    assert_eq!(store.kv.inline_digest(&[0, 64]).unwrap(), Some(digest));
    store.write([64], None);
    assert_eq!(store.kv.failure(), None);
    store.settle(IDLE);
    assert!(!store.path("values/1").exists());
}

#[test]
fn one_read_finds_all_damage_of_a_file_and_only_the_right_bytes_repair_it() {
    let mut store = Store::separated();
    [0, 7, 63].into_iter().for_each(|record| store.flip("values/1", record * (4096 + 16) + 100));
    store.kv.get(Table::Inline, &[0, 71]).unwrap_err();
    assert!(store.kv.is_searching_damage());
    assert!((0..10_000).any(|_| !store.step(BUSY)) && !store.kv.is_searching_damage());
    let keys = store.kv.damaged_values(10);
    assert_eq!(keys, [&[0, 64][..], &[0, 71], &[0, 127]]);
    for key in keys {
        assert!(!store.kv.repair_value(&key, &store.model[&vec![0, 0]]).unwrap());
        assert!(store.kv.repair_value(&key, &store.model[&*key]).unwrap());
    }
    assert_eq!(store.kv.failure(), None);
    store.settle(BUSY);
    assert!(!store.path("values/1").exists());
    store.reopen().settle(BUSY);
}

#[test]
fn digests_and_lengths_are_known_despite_damage_and_one_scan_finds_all_of_it() {
    let mut store = Store::separated();
    store.write([300], Some(10));
    ["values/0", "values/2"].into_iter().for_each(|file| store.flip(file, 100));
    let mut digests = Vec::new();
    let mut visit = |_: &[u8], digest| {
        digests.push(digest);
        std::ops::ControlFlow::Continue(())
    };
    store.kv.scan_digests(Table::Inline, &crate::KeyRange::all(), &mut visit).unwrap();
    let expected = store.model.iter().map(|(key, value)| crate::row_digest(Table::Inline, key, value));
    assert!(expected.eq(digests));
    assert_eq!(store.kv.damaged_values(10), [&[0, 0][..], &[0, 128]]);
    for (key, value) in &store.model {
        assert_eq!(store.kv.inline_len(key).unwrap(), Some(value.len()));
    }
}

#[test]
fn damaged_garbage_is_collected() {
    // The checksum, the length and the value of the first record, and the last byte of the file.
    for at in [0, 8, 9, 10, 11, 100, 64 * (4096 + 16) - 1] {
        let mut store = Store::separated();
        store.write([0].into_iter().chain(25..64), None);
        store.flip("values/0", at);
        store.settle(IDLE);
        assert_eq!(store.bytes("values"), 216 * (4096 + 16), "byte {at}");
    }
}

#[test]
fn a_file_of_garbage_may_be_missing() {
    let mut store = Store::separated();
    store.write(0..64, None);
    fs::remove_file(store.path("values/0")).unwrap();
    store.reopen().settle(IDLE);
}

#[test]
fn files_are_emptied_one_at_a_time_while_space_is_short() {
    let (mut store, mut other) = (Store::separated(), Upkeep::default());
    let short = Conditions { free_bytes: 100 * MIB, ..BUSY };
    while other.step(&store.kv.generation(), short).unwrap() {}
    store.write((0..256).step_by(2), None);
    assert!(other.step(&store.kv.generation(), short).unwrap());
    assert!(!store.step(short));
    drop(other);
    assert!(store.step(short));
}

#[test]
fn opening_removes_unrecorded_values() {
    let store = Store::separated();
    let (file, bytes) = (store.path("values/3"), store.bytes("values"));
    fs::write(&file, fs::read(&file).unwrap().repeat(2)).unwrap();
    fs::write(store.path("values/4"), "unflushed").unwrap();
    let store = store.reopen();
    assert_eq!(store.bytes("values"), bytes);
}

#[test]
fn after_opening_a_short_or_missing_file_loses_only_its_own_rows() {
    let store = Store::separated();
    let bytes = fs::read(store.path("values/1")).unwrap();
    fs::write(store.path("values/1"), &bytes[..bytes.len() - 1]).unwrap();
    fs::remove_file(store.path("values/2")).unwrap();
    let mut store = store.reopen();
    assert_eq!(store.kv.failure(), Some(crate::Failure::DamagedValue));
    assert!((0..10_000).any(|_| !store.step(BUSY)));
    let keys = store.kv.damaged_values(100);
    assert_eq!(keys, (127..192).map(|key| vec![0, key]).collect::<Vec<_>>());
    for key in keys {
        assert!(store.kv.repair_value(&key, &store.model[&*key]).unwrap());
    }
    store.settle(BUSY);
    assert!(!store.path("values/1").exists() && store.kv.failure().is_none());
    store.reopen().settle(BUSY);
}

#[test]
fn opening_refuses_the_loss_of_many_files() {
    let mut store = Store::separated();
    // Sixty-five files.
    (4..65).for_each(|file| store.write(file * 64..(file + 1) * 64, Some(4096)));
    let (values, last) = (store.path("values"), store.path("values/64"));
    drop(store.kv);
    let bytes = fs::read(&last).unwrap();
    fs::remove_dir_all(values).unwrap();
    assert!(matches!(FjallKv::open(store.dir.path(), options()), Err(KvError::DamagedValues { .. })));
    fs::write(last, bytes).unwrap();
    FjallKv::open(store.dir.path(), options()).unwrap();
}
