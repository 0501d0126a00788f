//! This node's drives by their id in the cluster map: open stores, and drives that could not be opened.

mod recognise;
#[cfg(test)]
mod tests;

pub use recognise::{Absence, AbsentDrive, PresentDrive, Recognised, recognise};

use crate::{
    cluster::capacity,
    config::Config,
    shards::{
        device::Location,
        health::{DriveHealth, Health},
    },
    sizing::Sizing,
    start::StartError,
    text::with_causes,
};
use ashlar_datapath::ShardError;
use ashlar_proto::node::DriveCondition;
use ashlar_runtime::{Env, Opaque, sync};
use ashlar_storage::{DriveOptions, DriveState, DriveStore, StoreError};
use ashlar_types::{DriveId, DriveUuid, ShardId};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{RwLock, RwLockReadGuard},
};

/// Drives can be added while the node runs. Cheap to clone.
#[derive(Clone)]
pub struct Drives(Opaque<RwLock<Inner>>);

struct Inner {
    stores: BTreeMap<DriveId, DriveStore>,
    absent: BTreeMap<DriveId, AbsentDrive>,
    /// Paths of the drives added since the start.
    added: BTreeMap<DriveId, PathBuf>,
    /// Problem and remedy for drives that still work.
    notes: BTreeMap<DriveId, (String, String)>,
    read_through: BTreeMap<DriveId, ReadThrough>,
    /// Open drives whose probe has not returned.
    hanging: BTreeSet<DriveId>,
    /// Read when a drive is opened, and kept when it fails.
    locations: BTreeMap<DriveId, Location>,
}

/// Progress of a drive's scrub, which reads the shards in order, pass after pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadThrough {
    /// When this pass and the one before it began, in milliseconds since 1970; 0: there was none.
    pub began_ms: u64,
    pub before_ms: u64,
    /// The last shard of this pass so far.
    pub last: Option<ShardId>,
    pub is_done: bool,
}

impl ReadThrough {
    /// A time after which the shard is known to have been scrubbed.
    fn since_ms(&self, shard: ShardId) -> u64 {
        if self.is_done || self.last.is_some_and(|last| shard <= last) {
            self.began_ms
        } else {
            self.before_ms
        }
    }
}

impl Drives {
    pub fn new(stores: BTreeMap<DriveId, DriveStore>) -> Self {
        Self::with_absent(stores, BTreeMap::new())
    }

    /// `absent` are the other drives that the cluster map assigns to this node.
    pub fn with_absent(
        stores: BTreeMap<DriveId, DriveStore>,
        absent: BTreeMap<DriveId, AbsentDrive>,
    ) -> Self {
        let directory = |(id, drive): (&DriveId, &AbsentDrive)| {
            Some((*id, Location::of_directory(drive.path.as_deref()?)))
        };
        Self(Opaque::new(RwLock::new(Inner {
            locations: absent.iter().filter_map(directory).collect(),
            stores,
            absent,
            added: BTreeMap::new(),
            notes: BTreeMap::new(),
            read_through: BTreeMap::new(),
            hanging: BTreeSet::new(),
        })))
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        sync::read(&self.0)
    }

    /// Adds an open drive.
    pub fn insert(&self, id: DriveId, path: PathBuf, store: DriveStore) {
        let mut inner = sync::write(&self.0);
        inner.absent.remove(&id);
        inner.stores.insert(id, store);
        inner.added.insert(id, path);
    }

    /// Closes a drive that has disappeared.
    pub fn lose(&self, id: DriveId, absent: AbsentDrive) {
        let mut inner = sync::write(&self.0);
        if let Some(store) = inner.stores.remove(&id) {
            store.give_up("the drive was replaced or has disappeared");
        }
        inner.absent.insert(id, absent);
    }

    /// Stops reporting a drive that is out. The caller closes it.
    pub(super) fn forget(&self, id: DriveId) {
        let mut inner = sync::write(&self.0);
        inner.stores.remove(&id);
        inner.absent.remove(&id);
    }

    pub(super) fn set_hanging(&self, id: DriveId, hangs: bool) {
        let hanging = &mut sync::write(&self.0).hanging;
        if hangs {
            hanging.insert(id)
        } else {
            hanging.remove(&id)
        };
    }

    /// Sets or clears the problem and remedy reported for a working drive.
    pub fn note(&self, id: DriveId, note: Option<(String, String)>) {
        let notes = &mut sync::write(&self.0).notes;
        match note {
            Some(note) => drop(notes.insert(id, note)),
            None => drop(notes.remove(&id)),
        }
    }

    pub(crate) fn set_location(&self, id: DriveId, location: Location) {
        sync::write(&self.0).locations.insert(id, location);
    }

    /// The directory and device of one of this node's drives.
    pub fn location(&self, id: DriveId) -> Location {
        self.read().locations.get(&id).cloned().unwrap_or_default()
    }

    pub fn set_read_through(&self, id: DriveId, read: ReadThrough) {
        sync::write(&self.0).read_through.insert(id, read);
    }

    /// A time after which the shard was scrubbed, in milliseconds since 1970; 0 if unknown.
    pub fn read_since_ms(&self, id: DriveId, shard: ShardId) -> u64 {
        self.read().read_through.get(&id).map_or(0, |read| read.since_ms(shard))
    }

    /// Paths of the drives added since the start.
    pub fn added(&self) -> BTreeMap<DriveId, PathBuf> {
        self.read().added.clone()
    }

    /// Opens every drive that it can, all at the same time. A damaged drive is skipped: its data exists on other drives, and the
    /// cluster needs this node's metadata and remaining drives.
    #[ashlar_runtime::boxed]
    pub async fn open(config: &Config, env: &Env, found: Recognised) -> Result<Self, StartError> {
        let Recognised { present, mut absent, new: _ } = found;
        // An empty directory may be on another device than the drive that belongs there.
        let is_empty = |drive: &AbsentDrive| drive.why == Absence::Empty;
        let empty: Vec<_> =
            absent.values().filter(|drive| is_empty(drive)).map(|drive| drive.path.clone()).collect();
        let mut sharing = config.drives.clone();
        sharing.retain(|drive| !empty.contains(&Some(drive.path.clone())));
        let (mut stores, mut locations, mut opening) = (BTreeMap::new(), Vec::new(), Vec::new());
        let unusable =
            |path: &Path, text| AbsentDrive { path: Some(path.to_owned()), why: Absence::Unusable(text) };
        for PresentDrive { id, identity, config: drive } in present {
            locations.push((id, Location::read(&*env.disk, id, &drive.path)));
            match capacity::of(&sharing, env, &drive) {
                Ok(capacity) => opening.push(async move {
                    let opened =
                        DriveStore::open(env, &drive.path, identity, drive_options(&config.sizing, capacity))
                            .await;
                    opened.iter().for_each(|store| Self::log_opened(id, &drive.path, identity.drive, store));
                    (id, drive.path, opened)
                }),
                Err(error) => drop(absent.insert(id, unusable(&drive.path, with_causes(&error)))),
            }
        }
        for (id, path, opened) in join_all(opening).await {
            match opened {
                Ok(store) => drop(stores.insert(id, store)),
                Err(error) if recognise::can_do_without(&error) => {
                    absent.insert(id, unusable(&path, with_causes(&error)));
                }
                Err(source) => return Err(StartError::Drive { path, source }),
            }
        }
        for (id, drive) in &absent {
            let (problem, to_do) = drive.problem();
            tracing::error!(drive = id.0, problem, to_do, "cannot open a drive; continuing without it");
        }
        let drives = Self::with_absent(stores, absent);
        sync::write(&drives.0).locations.extend(locations);
        Ok(drives)
    }

    /// `NotMine` for a drive of another node; `Failed` for one of this node that is not open, so that its
    /// shards go to another one.
    pub fn get(&self, drive: DriveId) -> Result<DriveStore, ShardError> {
        let inner = self.read();
        let missing =
            || if inner.absent.contains_key(&drive) { ShardError::Failed } else { ShardError::NotMine };
        inner.stores.get(&drive).cloned().ok_or_else(missing)
    }

    /// The open drives.
    pub fn iter(&self) -> impl Iterator<Item = (DriveId, DriveStore)> + use<> {
        self.read().stores.clone().into_iter()
    }

    /// The reports on all drives of this node, including those that are not open.
    pub fn reports(&self) -> impl Iterator<Item = DriveReport> + use<> {
        let notes = self.read().notes.clone();
        let open = self.iter().map(move |(id, store)| DriveReport {
            id,
            health: Self::health(&store),
            problem: match store.state() {
                DriveState::Ok if store.is_crowded_out() => Some((
                    "its device is shared with other data and has no space left for shards".into(),
                    "free space on the device, or add a drive with `ashlar drive add`; new shards go to \
                     other drives meanwhile"
                        .into(),
                )),
                DriveState::Ok => notes.get(&id).cloned(),
                DriveState::Failed { reason } => {
                    let to_do = if reason.contains(ashlar_storage::INDEX_DAMAGED) {
                        "replace the drive; or stop the node and delete the files in the drive's `index/` \
                         to rebuild the index"
                    } else {
                        "check the kernel log and the device, then restart the node or replace the drive"
                    };
                    Some((format!("it no longer accepts writes: {reason}"), to_do.into()))
                }
            },
        });
        let hanging = self.read().hanging.clone();
        let open =
            open.map(move |report| if hanging.contains(&report.id) { report.hanging() } else { report });
        let absent = self.read().absent.clone().into_iter().map(|(id, drive)| DriveReport {
            id,
            health: DriveHealth {
                condition: DriveCondition::Failed,
                capacity_bytes: 0,
                used_bytes: 0,
                shards: 0,
            },
            problem: Some(drive.problem()),
        });
        open.chain(absent)
    }

    /// Whether the drive would take a new shard.
    pub fn health(store: &DriveStore) -> DriveHealth {
        let usage = store.usage();
        let condition = match store.state() {
            DriveState::Failed { .. } => DriveCondition::Failed,
            DriveState::Ok if usage.free == 0 => DriveCondition::Full,
            DriveState::Ok => DriveCondition::Ok,
        };
        DriveHealth {
            condition,
            capacity_bytes: usage.capacity,
            used_bytes: usage.used,
            shards: usage.shards,
        }
    }

    /// Updates the health view with this node's own drives, which it does not ping.
    pub fn report(&self, health: &Health) {
        for report in self.reports() {
            health.set_drive(report.id, report.health);
            health.set_problem(report.id, report.problem);
            health.set_location(report.id, self.location(report.id));
        }
    }

    /// Damage found when this node's drives were opened.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (id, store) in self.iter() {
            let report = store.recovery();
            if !report.lost.is_empty() || !report.damaged.is_empty() {
                warnings.push(format!(
                    "the log of drive {id} had {} damaged region(s) when it was opened; {} shard(s) are \
                     known to be lost",
                    report.damaged.len(),
                    report.lost.len()
                ));
            }
            if report.rebuilt {
                warnings.push(format!(
                    "drive {id} had no valid checkpoint when it was opened: its index was rebuilt from \
                     the log, and deleted shards may have reappeared"
                ));
            }
        }
        warnings
    }

    /// Waits for the drives' workers.
    pub async fn close(&self) {
        join_all(self.iter().map(|(_, store)| store.close())).await;
    }

    /// Logs the drive's id, directory and uuid, and the result of its recovery.
    pub(crate) fn log_opened(id: DriveId, dir: &Path, uuid: DriveUuid, store: &DriveStore) {
        let (report, usage) = (store.recovery(), store.usage());
        tracing::info!(
            drive = id.0,
            %uuid,
            dir = %dir.display(),
            took = ?report.took,
            checkpoint = report.checkpoint,
            replayed_records = report.replayed_records,
            replayed_bytes = report.replayed_bytes,
            torn_tail = report.torn_tail,
            damaged_regions = report.damaged.len(),
            lost_shards = report.lost.len(),
            rebuilt = report.rebuilt,
            shards = usage.shards,
            live_bytes = usage.live,
            dead_bytes = usage.dead,
            "drive opened"
        );
    }
}

/// The options with which this node opens a drive of this capacity.
pub(crate) fn drive_options(sizing: &Sizing, capacity: u64) -> DriveOptions {
    DriveOptions {
        capacity: Some(capacity),
        readers: sizing.drive_read_threads,
        open_files: sizing.drive_open_files,
        index_bytes: (sizing.drive_index_mib as u64) << 20,
        ..DriveOptions::default()
    }
}

/// A drive as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveReport {
    pub id: DriveId,
    pub health: DriveHealth,
    /// Problem and remedy.
    pub problem: Option<(String, String)>,
}

impl DriveReport {
    fn hanging(self) -> Self {
        let problem =
            format!("a write has been hanging for more than {} s", super::probe::ANSWER_LIMIT.as_secs());
        let to_do = "check the kernel log, and whether its file system is frozen; it returns automatically when it responds";
        Self {
            health: DriveHealth { condition: DriveCondition::Failed, ..self.health },
            problem: Some((problem, to_do.into())),
            ..self
        }
    }
}

/// Converts a drive's error for the data path.
pub fn shard_error(error: StoreError) -> ShardError {
    match error {
        StoreError::NotFound => ShardError::NotFound,
        StoreError::Corrupt { unit } => ShardError::Corrupt { unit },
        StoreError::Full => ShardError::Full,
        StoreError::Overloaded => ShardError::Busy,
        StoreError::NoSuchUnit { .. } => ShardError::NotFound,
        StoreError::Failed(_) | StoreError::CrcMismatch | StoreError::TooLarge | StoreError::Closed => {
            ShardError::Failed
        }
    }
}
