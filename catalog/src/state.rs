//! The state machine of a metadata group: `(tables, entry) -> (tables, outcome)`.
//!
//! Defines what commands mean. Uses no Raft, clock or randomness: an outcome depends only on the entry and
//! the tables, so replicas that apply the same entries hold byte-identical rows, however the entries were
//! batched.
//!
//! One file per step: `apply` dispatches and stores outcomes (`recent` identifies most new requests without a
//! lookup, `expired` finds old outcomes); `put`, `delete`, `upload`, `complete`, `bucket`, `quota`, `fence`, `repair`, `crowding`,
//! `garbage`, `hold`, `work` and `change` modify partitions; `recover` restarts a group from one replica;
//! `system`, `join`, `directory` and `identities` modify group 0; `query` and `listing` read; `digest`,
//! `rescan`, `snapshot` and `install` compare and replace replicas.
//!
//! Invariants (`verify` checks them in tests):
//!  - counters equal a recount;
//!  - every blob is referenced once: by a manifest, a part or a garbage row; garbage for single shards that a
//!    moved slot left behind is additional, has a `Left` row each, and never refers to a shard's current
//!    location;
//!  - every empty slot of a chunk has a repair row, and every repair row refers to an existing chunk;
//!  - the counts in `work` equal a recount;
//!  - `Current` holds a key exactly if its newest version is not a delete marker;
//!  - `Null` refers to the null version of a key exactly if there is one outside `Current`.

mod ages;
mod append;
mod apply;
mod archive;
mod arrival;
mod bucket;
mod change;
mod checksum;
mod chunks;
mod complete;
mod copies;
mod crowding;
mod damaged;
mod delete;
mod digest;
mod directory;
mod expired;
mod fence;
mod gaps;
mod garbage;
mod history;
mod hold;
mod identities;
mod import;
mod inspect;
mod install;
mod join;
mod listing;
mod notify;
mod overlay;
mod owners;
mod pages;
mod put;
mod query;
mod quota;
mod ranges;
mod recent;
mod recover;
mod remembered;
mod repair;
mod replication;
mod rescan;
mod restripe;
mod rights;
mod salvage;
mod scans;
mod site;
mod snapshot;
mod system;
mod tenants;
mod transfers;
mod undo;
mod upkeep;
mod upload;
mod work;

#[cfg(test)]
mod tests;

pub use self::{
    archive::JOB_RECORD,
    damaged::{DamagedVersion, DamagedVersions},
    digest::{Marked, TableDigest},
    garbage::NO_PG,
    install::{InstallError, PieceRewriter, is_whole},
    listing::NOT_SHOWN,
    rescan::{Rescan, RescanStep},
    salvage::Salvage,
    snapshot::StateSnapshot,
    undo::Spill,
};
pub use crate::tables::record::FLOOR_DISTANCE;

pub use self::recover::Restart;
use self::{
    apply::Apply, digest::Digests, gaps::Gaps, overlay::Overlay, owners::Owners, query::Reader,
    ranges::Sampler, recent::Recent, remembered::Remembered, scans::Scans,
};

use crate::{
    command::{Entry, Outcome},
    encoding::{self, DecodeError, Row},
    query::{Answer, GroupState, Query},
    tables::{
        self,
        record::{GroupRecord, WorkRecord},
    },
};
use ashlar_kv::{Kv, KvError, KvRead, Table};
use ashlar_placement::ClusterMap;
use ashlar_runtime::sync::{self, Arc, Mutex, RwLock, lock};
use ashlar_types::{FEATURE_LEVEL, Feature, GroupId};
use bytes::Bytes;

/// One replica's tables. All methods may be called from any thread; applying is serialised.
pub struct StateMachine {
    group: GroupId,
    kv: Arc<dyn Kv>,
    /// Held while rows change.
    applying: Mutex<Applying>,
    cached: RwLock<Cached>,
    remembered: Remembered,
    owners: Owners,
    /// Used only while `applying` is held.
    gaps: Mutex<Gaps>,
    scans: Scans,
    sampler: Sampler,
    spill: Option<Spill>,
    /// Damaged rows of `Inline` that a search of the archive did not find: see [`Self::end_salvage`].
    missed: Mutex<std::collections::BTreeMap<Bytes, Option<u64>>>,
}

#[derive(Default)]
struct Applying {
    /// After a failure what is kept in memory may not be what is stored.
    failed: bool,
    recent: Recent,
}

/// What is asked too often to be read from the tables. Always as of the last batch written.
#[derive(Clone, Default)]
struct Cached {
    group: GroupRecord,
    work: Option<WorkRecord>,
    map: Option<Arc<ClusterMap>>,
    digests: Digests,
    mark: Option<Marked>,
    archive: Arc<crate::archive::Archive>,
    changes: crate::archive::Changes,
}

/// The replica cannot continue. All but `Snapshot` are fatal: restart it from durable state or a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error(transparent)]
    Kv(#[from] KvError),
    /// A row that this release did not write, or that the engine changed.
    #[error("cannot decode a row of table {table:?}")]
    Row {
        table: Table,
        #[source]
        source: DecodeError,
    },
    #[error("a row of table {table:?} has a malformed key")]
    Key { table: Table },
    /// A row that another one promises.
    #[error("a row of table {table:?} is missing")]
    MissingRow { table: Table },
    /// The group has moved on to what this release does not understand.
    #[error(
        "the group is at feature level {level}, but this release supports only {FEATURE_LEVEL}; start a \
         newer release"
    )]
    FeatureLevel { level: u32 },
    #[error("the state machine stopped after an earlier failure")]
    Failed,
    /// Only this snapshot has failed.
    #[error("cannot complete the snapshot: {0}")]
    Snapshot(std::io::Error),
}

impl StateMachine {
    pub fn open(group: GroupId, kv: Arc<dyn Kv>) -> Result<Self, StateError> {
        let cached = Cached::read(group, &*kv)?;
        cached.allow_formats(&*kv)?;
        Ok(Self {
            group,
            kv,
            applying: Mutex::default(),
            cached: RwLock::new(cached),
            remembered: Remembered::default(),
            owners: Owners::default(),
            gaps: Mutex::default(),
            scans: Scans::default(),
            sampler: Sampler::default(),
            spill: None,
            missed: Mutex::default(),
        })
    }

    /// Bounds the memory of snapshots. Without it they keep the old values of changed rows in memory.
    #[must_use]
    pub fn with_spill(self, spill: Spill) -> Self {
        Self { spill: Some(spill), ..self }
    }

    /// See [`Kv::failure`].
    pub fn failure(&self) -> Option<ashlar_kv::Failure> {
        self.kv.failure()
    }

    /// See [`Kv::damaged_values`].
    pub fn damaged_values(&self, limit: usize) -> Vec<bytes::Bytes> {
        self.kv.damaged_values(limit)
    }

    /// The bytes of a small object, for a replica whose own are damaged. `None`: they are absent or unreadable.
    pub fn value_for_repair(&self, key: &[u8]) -> Option<bytes::Bytes> {
        self.kv.get(ashlar_kv::Table::Inline, key).ok().flatten()
    }

    /// See [`Kv::repair_value`].
    pub fn repair_value(&self, key: &[u8], value: &[u8]) -> Result<bool, StateError> {
        let is_repaired = self.kv.repair_value(key, value)?;
        if is_repaired {
            lock(&self.missed).remove(key);
        }
        Ok(is_repaired)
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Applies entries in order and writes all their effects, and `position` (opaque: the id of the last entry and
    /// the membership), in one atomic batch. Not durable before `persist`: the log repeats what is lost.
    pub fn apply(&self, entries: &[Entry], position: &[u8]) -> Result<Vec<Outcome>, StateError> {
        self.change(|cached, recent| {
            let mut apply = Apply::new(self.group, Overlay::new(&*self.kv, &self.gaps), cached, recent);
            let outcomes = entries.iter().map(|entry| apply.entry(entry)).collect::<Result<_, _>>()?;
            self.write(apply.finish(position, cached)?)?;
            self.sampler.observe(entries);
            Ok(outcomes)
        })
    }

    /// Only the position: for entries that are not commands.
    pub fn set_position(&self, position: &[u8]) -> Result<(), StateError> {
        self.apply(&[], position).map(|_| ())
    }

    /// As of the last batch; not necessarily durable.
    pub fn position(&self) -> Result<Option<Bytes>, StateError> {
        Ok(self.kv.get(Table::Meta, tables::POSITION)?)
    }

    /// Makes everything applied so far durable: before the log lets go of it, and before a snapshot counts.
    pub fn persist(&self) -> Result<(), StateError> {
        Ok(self.kv.persist()?)
    }

    /// From one snapshot of the tables.
    pub fn query(&self, query: &Query) -> Result<Answer, StateError> {
        self.remembered.answer(query, || {
            let snapshot = if query.scans() { self.kv.snapshot() } else { self.kv.caching_snapshot() }?;
            Reader::new(self.group, &*snapshot).answer(self, query)
        })
    }

    /// The same without waiting for a disk. `None`: only [`Self::query`] can answer, or say why not.
    pub fn query_cached(&self, query: &Query) -> Option<Answer> {
        if query.scans() {
            return None;
        }
        self.remembered
            .answer(query, || Reader::new(self.group, &*self.kv.cached()?).answer(self, query))
            .ok()
    }

    pub fn group_state(&self) -> GroupState {
        group_state(&self.cached().group)
    }

    /// Group 0, once the cluster was formed: the newest map applied.
    pub fn map(&self) -> Option<Arc<ClusterMap>> {
        self.cached().map.clone()
    }

    /// The size of the tables. It differs between replicas, so apply must not depend on it.
    pub fn stored_bytes(&self) -> u64 {
        self.kv.stored_bytes()
    }

    /// See [`Kv::spare_bytes`].
    pub fn spare_bytes(&self) -> Option<u64> {
        self.kv.spare_bytes()
    }

    fn cached(&self) -> std::sync::RwLockReadGuard<'_, Cached> {
        sync::read(&self.cached)
    }

    /// Runs a change alone; what it leaves cached counts only if it succeeds.
    fn change<T>(
        &self,
        change: impl FnOnce(&mut Cached, &mut Recent) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        let mut applying = lock(&self.applying);
        if applying.failed {
            return Err(StateError::Failed);
        }
        // Set during the change too, so that a panic is a failure.
        applying.failed = true;
        let mut cached = self.cached().clone();
        let done = change(&mut cached, &mut applying.recent);
        // A failed change may still have been written, so cached answers are dropped either way.
        self.remembered.forget();
        let done = done?;
        cached.allow_formats(&*self.kv)?;
        *sync::write(&self.cached) = cached;
        applying.failed = false;
        Ok(done)
    }
}

impl Cached {
    /// Tells the store which formats the group's level allows. The level is written first, so no crash leaves a format without it.
    fn allow_formats(&self, kv: &dyn Kv) -> Result<(), KvError> {
        if self.group.has(Feature::SeparateValues) { kv.separate_values() } else { Ok(()) }
    }

    fn read(group: GroupId, kv: &dyn KvRead) -> Result<Self, StateError> {
        let group: GroupRecord =
            record(kv, Table::Meta, tables::GROUP)?.unwrap_or_else(|| GroupRecord::new(group));
        if group.feature_level > FEATURE_LEVEL {
            return Err(StateError::FeatureLevel { level: group.feature_level });
        }
        Ok(Self {
            group,
            work: record(kv, Table::Meta, tables::WORK)?,
            map: record::<ClusterMap>(kv, Table::Map, tables::MAP)?.map(Arc::new),
            digests: digest::stored(kv)?,
            mark: Self::marked(kv)?,
            archive: Arc::new(record(kv, Table::Meta, tables::ARCHIVE)?.unwrap_or_default()),
            changes: record(kv, Table::Meta, tables::CHANGES)?.unwrap_or_default(),
        })
    }
}

fn group_state(group: &GroupRecord) -> GroupState {
    GroupState {
        write_epoch: group.write_epoch,
        floor: group.floor(),
        clock: group.clock,
        feature_level: group.feature_level,
    }
}

/// A decoded row.
fn record<T: Row>(kv: &dyn KvRead, table: Table, key: &[u8]) -> Result<Option<T>, StateError> {
    kv.get(table, key)?.map(|value| decode(table, &value)).transpose()
}

fn decode<T: Row>(table: Table, value: &[u8]) -> Result<T, StateError> {
    encoding::decode_row(value).map_err(|source| StateError::Row { table, source })
}

/// Visits the rows of a range in order until `visit` breaks or the first error occurs.
fn for_each(
    kv: &dyn KvRead,
    table: Table,
    range: &ashlar_kv::KeyRange,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<std::ops::ControlFlow<()>, StateError>,
) -> Result<(), StateError> {
    let mut failed = None;
    kv.scan(table, range, ashlar_kv::Direction::Forward, &mut |key, value| match visit(key, value) {
        Ok(flow) => flow,
        Err(error) => {
            failed = Some(error);
            std::ops::ControlFlow::Break(())
        }
    })?;
    failed.map_or(Ok(()), Err)
}
