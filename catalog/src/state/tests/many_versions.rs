//! Removing rows costs as much as there are rows: the versions of one key in any order, and the outcomes of old requests.

use super::fixture::{BUCKET, CountingKv, GROUP, Group, dump, inline, key};
use crate::{
    command::{AgeStep, Command, Done, Entry, PartitionCommand},
    query::{Answer, Counters, Query},
    state::{FLOOR_DISTANCE, RescanStep, StateMachine, query::Reader},
    tables::{self, record::VersionRecord},
};
use ashlar_kv::{
    Batch, Direction, FjallKv, FjallOptions, KeyRange, Kv, KvError, KvRead, KvReplacement, Table, Visit,
};
use ashlar_runtime::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use ashlar_types::{
    RequestId, SessionId, Timestamp, VersionId, Versioning, WriteCondition, WriteEpoch, service::DeleteKey,
};
use bytes::Bytes;

/// The real engine, with a count of the rows that scans step over, removed ones included.
struct Counted {
    kv: FjallKv,
    steps: AtomicU64,
}

impl Counted {
    fn open(dir: &tempfile::TempDir) -> Arc<Self> {
        let kv = FjallKv::open(dir.path(), FjallOptions::default()).unwrap();
        Arc::new(Self { kv, steps: AtomicU64::new(0) })
    }

    fn step(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
    }
}

impl KvRead for Counted {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.step();
        self.kv.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        match direction {
            Direction::Forward => self.scan_bounded(table, range, &mut { u32::MAX }, visit).map(|_| ()),
            Direction::Backward => self.kv.scan(table, range, direction, visit),
        }
    }

    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        let before = *patience;
        let cut = self.kv.scan_bounded(table, range, patience, &mut |key, value| {
            self.step();
            visit(key, value)
        });
        self.steps.fetch_add(u64::from(before - *patience), Ordering::Relaxed);
        cut
    }
}

impl Kv for Counted {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        self.kv.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.kv.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.kv.snapshot()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        self.kv.replace()
    }
}

#[derive(Clone, Copy, Debug)]
enum Order {
    Listed,
    OldestFirst,
    /// As clients do that take `Versions` and `DeleteMarkers` of a listing in turn.
    MarkerLast,
}

/// Steps of the engine to delete so many versions and a delete marker, in commands of `at_once`.
fn cost(versions: usize, order: Order, at_once: usize) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let kv = Counted::open(&dir);
    let state = StateMachine::open(GROUP, kv.clone()).unwrap();
    let mut fixture = Group::new(Versioning::Enabled);
    fixture.raise();
    // With lifecycle rules a delete also checks whether a delete marker is left alone.
    fixture.run(PartitionCommand::Age { bucket: BUCKET, step: AgeStep::Keep { limit: 9 } }).unwrap();
    state.apply(&fixture.entries, b"").unwrap();
    let run = |command| {
        let entry = Entry { request: None, stamp: Timestamp(2_000), command: Command::Partition(command) };
        state.apply(&[entry], b"").unwrap().remove(0).unwrap()
    };
    let delete = |ids: &[Option<VersionId>]| {
        let of = |version: &Option<VersionId>| DeleteKey {
            key: key("k"),
            version: *version,
            condition: WriteCondition::default(),
        };
        let keys = ids.iter().map(of).collect();
        run(PartitionCommand::DeleteVersions { bucket: BUCKET, keys, owner: "me".into(), salt: 1 })
    };
    let mut ids = Vec::new();
    for _ in 0..versions {
        let put = fixture.put_command("k", inline(b"x"), WriteCondition::default());
        let Done::Written(written) = run(PartitionCommand::PutVersion(Box::new(put))) else {
            panic!("no version")
        };
        ids.push(written.version_id);
    }
    let Done::Deleted(mut marker) = delete(&[None]) else { panic!("no marker") };
    let marker = marker.remove(0).unwrap().delete_marker;
    match order {
        Order::OldestFirst => ids.push(marker),
        Order::Listed => ids = [marker].into_iter().chain(ids.into_iter().rev()).collect(),
        Order::MarkerLast => ids = ids.into_iter().rev().chain([marker]).collect(),
    }
    kv.steps.store(0, Ordering::Relaxed);
    ids.chunks(at_once).for_each(|ids| drop(delete(ids)));
    let steps = kv.steps.load(Ordering::Relaxed);
    let left = state.query(&Query::Counters { bucket: BUCKET }).unwrap();
    assert_eq!(left, Answer::Counters(Counters::default()));
    steps
}

#[test]
fn ten_times_the_versions_cost_at_most_fifteen_times_as_much() {
    for order in [Order::Listed, Order::OldestFirst, Order::MarkerLast] {
        for at_once in [1, 1_000] {
            let (few, many) = (cost(300, order, at_once), cost(3_000, order, at_once));
            assert!(many <= 15 * few, "{order:?}, {at_once} at once: {few} steps, then {many}");
        }
    }
}

#[test]
fn each_entry_removes_the_four_oldest_expired_outcomes_and_reads_them_once() {
    const REQUESTS: u64 = 1_501;
    let dir = tempfile::tempdir().unwrap();
    let kv = Counted::open(&dir);
    let mut state = StateMachine::open(GROUP, kv.clone()).unwrap();
    let entry = |request, command| Entry { request, stamp: Timestamp(2_000), command };
    let request =
        |epoch, sequence| RequestId { write_epoch: WriteEpoch(epoch), session: SessionId(1), sequence };
    let requests = (0..3).flat_map(|epoch| (0..REQUESTS).map(move |sequence| request(epoch, sequence)));
    let mut kept: Vec<_> = requests.clone().map(tables::request).collect();
    let advances = (0..FLOOR_DISTANCE + 2).map(|from| Command::AdvanceWriteEpoch { from: WriteEpoch(from) });
    let day = requests
        .map(|id| entry(Some(id), Command::Nothing))
        .chain(advances.map(|advance| entry(None, advance)));
    state.apply(&day.collect::<Vec<_>>(), b"").unwrap();
    // Two epochs have expired, each with the removal of a thousand rows.
    kept.drain(..2_000);
    for (entries, restarts) in [(1, false), (7, true), (100, false), (256, false)] {
        state.apply(&vec![entry(None, Command::Nothing); entries], b"").unwrap();
        kept.drain(..(4 * entries).min(kept.len() - usize::try_from(REQUESTS).unwrap()));
        let rows = dump(&kv.kv).into_keys().filter(|(table, _)| *table == Table::Requests);
        assert!(rows.map(|(_, key)| key).eq(kept.iter().cloned()), "{entries}");
        if restarts {
            state = StateMachine::open(GROUP, kv.clone()).unwrap();
            kv.steps.store(0, Ordering::Relaxed);
        }
    }
    let steps = kv.steps.load(Ordering::Relaxed);
    assert!(steps <= 1_000, "{steps} steps for the 970 rows after the restart");
    assert_eq!(state.rescan().step(usize::MAX).unwrap(), RescanStep::Sound);
}

#[test]
fn a_full_page_does_not_search_for_the_next_row() {
    let mut group = Group::new(Versioning::Unversioned);
    group.put_many(3);
    for limit in 0..3 {
        let counting = CountingKv::new(&group.kv);
        let keep = |_: &[u8], row: VersionRecord| Some(row);
        let page =
            Reader::new(GROUP, &counting).collect(Table::Current, &KeyRange::all(), limit, keep).unwrap();
        assert_eq!([page.len(), counting.rows()], [limit as usize; 2]);
    }
}
