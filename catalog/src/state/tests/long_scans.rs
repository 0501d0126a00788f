//! Snapshots and scrubs beside writes: they see one state, and keep no write in memory.

use super::fixture::{Dump, GROUP, dump};
use crate::{
    encoding::encode_row,
    state::{RescanStep, Spill, StateError, StateMachine, StateSnapshot, digest, overlay::Overlay},
    tables,
};
use ashlar_kv::{Batch, FjallMemory, FjallOptions, Kv, MemKv, Table};
use ashlar_runtime::{Disk, OpenMode, SimDisk, sync::Arc};
use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use std::{collections::BTreeMap, convert::Infallible, path::Path};

const TABLES: [Table; 3] = [Table::Current, Table::Inline, Table::Left];
const SPILL: &str = "/spill";

/// A row, and the byte that fills its value; `None` removes it.
type Row = ((Table, u8), Option<u8>);

fn rows(most: usize) -> impl Strategy<Value = Vec<Row>> {
    vec(((prop::sample::select(&TABLES[..]), 0u8..40), prop::option::weighted(0.7, any::<u8>())), 0..most)
}

fn write(state: &StateMachine, rows: impl IntoIterator<Item = Row>) {
    state.write(batch(state, rows)).unwrap();
}

/// Rows with their digests, as apply writes them. A piece holds about a dozen.
fn batch(state: &StateMachine, rows: impl IntoIterator<Item = Row>) -> Batch {
    let (mut batch, mut digests) = (Batch::default(), digest::stored(&*state.kv).unwrap());
    for ((table, key), fill) in rows.into_iter().collect::<BTreeMap<_, _>>() {
        let value = fill.map(|fill| Bytes::from(vec![fill; usize::from(fill) * 160]));
        digests.replace(table, &[key], state.kv.get(table, &[key]).unwrap().as_ref(), &value);
        match value {
            Some(value) => batch.put(table, vec![key], value),
            None => batch.remove(table, vec![key]),
        }
    }
    batch.put(Table::Meta, tables::DIGESTS, encode_row(&digests));
    batch
}

fn fill(state: &StateMachine, value: u8) {
    write(state, (0..40).map(|key| ((Table::Inline, key), Some(value))));
}

fn spilling(kv: Arc<dyn Kv>, disk: &SimDisk, after_bytes: usize) -> StateMachine {
    let disk = disk.clone();
    let file = Arc::new(move || disk.open(Path::new(SPILL), OpenMode::CreateNew));
    StateMachine::open(GROUP, kv).unwrap().with_spill(Spill {
        after_bytes,
        file,
        free_bytes: Arc::new(|| Ok(u64::MAX)),
    })
}

/// The rows of a snapshot, with `between` called before each piece.
fn read(mut snapshot: StateSnapshot, mut between: impl FnMut()) -> Result<Dump, StateError> {
    let pieces = std::iter::from_fn(|| {
        between();
        snapshot.next_piece().transpose()
    });
    let (pieces, kv) = (pieces.collect::<Result<Vec<_>, _>>()?, MemKv::new());
    let copy = StateMachine::open(GROUP, Arc::new(kv.clone())).unwrap();
    copy.install(&mut pieces.into_iter().map(Ok::<_, Infallible>)).unwrap();
    Ok(dump(&kv))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_snapshot_is_the_state_at_its_beginning(
        first in rows(150), later in vec(vec(rows(30), 0..4), 0..10),
        after_bytes in prop::sample::select(&[1, 100_000, 500_000, usize::MAX][..]),
    ) {
        let state = spilling(Arc::new(MemKv::new()), &SimDisk::new(), after_bytes);
        write(&state, first);
        let (expected, mut later) = (dump(&*state.kv), later.into_iter());
        let between = || later.next().into_iter().flatten().for_each(|rows| write(&state, rows));
        prop_assert!(read(state.snapshot().unwrap(), between).unwrap() == expected);
    }

    #[test]
    fn a_scrub_beside_writes_finds_a_corrupt_row_and_nothing_else(
        first in rows(150), later in vec(rows(10), 0..30), step in 1usize..20, is_corrupt: bool,
    ) {
        let state = StateMachine::open(GROUP, Arc::new(MemKv::new())).unwrap();
        write(&state, first);
        if is_corrupt {
            let mut batch = Batch::default();
            batch.put(Table::Inline, vec![20, 0], vec![1]);
            state.kv.write(batch).unwrap();
        }
        let (mut rescan, mut later) = (state.rescan(), later.into_iter());
        let mut write_next = || write(&state, later.next().unwrap_or_default());
        let steps = std::iter::repeat_with(|| {
            write_next();
            rescan.step_around(step, &mut write_next)
        });
        let expected = if is_corrupt { RescanStep::Differs(vec![Table::Inline]) } else { RescanStep::Sound };
        prop_assert_eq!(steps.take(1000).find(|step| *step != RescanStep::More), Some(expected));
    }
}

#[test]
fn writes_beside_a_snapshot_and_a_scrub_are_not_kept_in_memory() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), SimDisk::new());
    let memory = FjallMemory::new(FjallOptions::default());
    let state = spilling(Arc::new(memory.open(dir.path()).unwrap()), &disk, 1 << 20);
    fill(&state, 255);
    let (expected, snapshot, mut rescan) = (dump(&*state.kv), state.snapshot().unwrap(), state.rescan());
    assert_eq!(rescan.step(5).unwrap(), RescanStep::More);
    (250..255).for_each(|value| fill(&state, value));
    assert_eq!(memory.pinned_bytes(), 0);
    assert!(disk.open(Path::new(SPILL), OpenMode::Read).unwrap().len().unwrap() > 7 << 20);
    assert_eq!(rescan.step(100).unwrap(), RescanStep::Sound);
    assert!(read(snapshot, || ()).unwrap() == expected);
}

/// With 40 small objects in the value file `1/values/0`.
fn with_value_file(dir: &tempfile::TempDir) -> StateMachine {
    let kv = FjallMemory::new(FjallOptions::default()).open(dir.path()).unwrap();
    let mut separated = kv.replace().unwrap();
    separated.separate_values().unwrap();
    separated.commit().unwrap();
    let state = StateMachine::open(GROUP, Arc::new(kv)).unwrap();
    fill(&state, 9);
    state
}

#[test]
fn a_scrub_does_not_read_again_the_values_that_are_deleted_behind_it() {
    let dir = tempfile::tempdir().unwrap();
    let state = with_value_file(&dir);
    write(&state, (0..40).map(|key| ((Table::Left, key), Some(1))));
    let mut rescan = state.rescan();
    assert_eq!(rescan.step(70).unwrap(), RescanStep::More);
    let deletes = batch(&state, (0..40).map(|key| ((Table::Inline, key), None)));
    let file = ashlar_runtime::RealDisk.open(&dir.path().join("1/values/0"), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[0; 1000], 0).unwrap();
    state.write(deletes).unwrap();
    assert_eq!(rescan.step(20).unwrap(), RescanStep::Sound, "a failed read would have restarted it");
}

#[test]
fn a_damaged_value_is_removed_beside_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let state = with_value_file(&dir);
    ashlar_runtime::RealDisk.unlink(&dir.path().join("1/values/0")).unwrap();
    let (snapshot, mut batch) = (state.snapshot().unwrap(), Batch::default());
    (0..40).for_each(|key| batch.remove(Table::Inline, vec![key]));
    state.write(batch).unwrap();
    assert!(read(snapshot, || ()).is_err());
}

#[test]
fn one_batch_removes_a_damaged_value_and_reuses_its_row() {
    let dir = tempfile::tempdir().unwrap();
    let state = with_value_file(&dir);
    let before = digest::stored(&*state.kv).unwrap();
    std::fs::write(dir.path().join("1/values/0"), "").unwrap();
    let gaps = Default::default();
    let mut overlay = Overlay::new(&*state.kv, &gaps);
    for key in 0..40 {
        overlay.remove(Table::Inline, vec![key]);
        overlay.put(Table::Inline, vec![key], vec![key; 1000]);
    }
    let (batch, after) = overlay.into_batch(&before).unwrap();
    state.write(batch).unwrap();
    assert_eq!(after, digest::Digests::of_all(&*state.kv).unwrap());
}

#[test]
fn a_scrub_continues_past_damaged_values_and_records_all_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let state = with_value_file(&dir);
    ashlar_runtime::RealDisk.unlink(&dir.path().join("1/values/0")).unwrap();
    assert_eq!(state.rescan().step(1000).unwrap(), RescanStep::Sound);
    assert_eq!(state.damaged_values(100).len(), 40);
}

#[test]
fn a_snapshot_fails_alone_if_its_temporary_file_does() {
    let failure = |snapshot| read(snapshot, || ()).map(drop).unwrap_err().to_string();
    let failure_with = |mode, free_bytes| {
        let file = Arc::new(move || SimDisk::new().open(Path::new(SPILL), mode));
        let spill = Spill { after_bytes: 1, file, free_bytes: Arc::new(move || Ok(free_bytes)) };
        let state = StateMachine::open(GROUP, Arc::new(MemKv::new())).unwrap().with_spill(spill);
        let snapshot = state.snapshot().unwrap();
        fill(&state, 1);
        failure(snapshot)
    };
    assert!(failure_with(OpenMode::ReadWrite, u64::MAX).contains("cannot write to a temporary file"));
    assert!(failure_with(OpenMode::CreateNew, 100).contains("more than half of the free space"));

    for offset in 0..50 {
        let disk = SimDisk::new();
        let state = spilling(Arc::new(MemKv::new()), &disk, 1);
        fill(&state, 0);
        let snapshot = state.snapshot().unwrap();
        fill(&state, 1);
        let (file, mut byte) = (disk.open(Path::new(SPILL), OpenMode::ReadWrite).unwrap(), [0]);
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 0x10], offset).unwrap();
        assert!(failure(snapshot).contains("is corrupt"), "{offset}");
    }
}

#[test]
fn an_install_ends_a_snapshot_and_restarts_a_scrub() {
    let [state, other] = [1, 2].map(|value| {
        let state = StateMachine::open(GROUP, Arc::new(MemKv::new())).unwrap();
        fill(&state, value);
        state
    });
    let (snapshot, mut rescan) = (state.snapshot().unwrap(), state.rescan());
    assert_eq!(rescan.step(5).unwrap(), RescanStep::More);
    let mut source = other.snapshot().unwrap();
    let install = || state.install(&mut std::iter::from_fn(|| source.next_piece().transpose())).unwrap();
    assert_eq!(rescan.step_around(100, install), RescanStep::More);
    assert_eq!(rescan.step(100).unwrap(), RescanStep::Sound);
    assert!(matches!(read(snapshot, || ()), Err(StateError::Snapshot(_))));
}
