//! Drives added to a running node, beyond those in its configuration.
//!
//! ```text
//! format the directory -> a number in the cluster map -> DATA_DIR/drives.json -> open
//! ```
//! Each step picks up what the previous one left, so repeating the command after a crash completes it.
//! Writers that meet the drive before it is open choose another one.

use crate::{
    cluster::{
        capacity,
        classes::{self, ClassError},
        error::ChangeError,
        identity::{Identity, IdentityDrive, IdentityError, write_durably},
        retiring::drain_replaced,
        roster::Roster,
    },
    config::{Config, DriveConfig},
    member::Member,
    shards::{
        device::Location,
        drives::{Absence, AbsentDrive, Drives, drive_options},
    },
    text::with_causes,
};
use ashlar_metadata::node::recover::history_of;
use ashlar_placement as placement;
use ashlar_placement::{ClusterMap, Drive};
use ashlar_runtime::{Disk, OpenMode, RngExt};
use ashlar_storage::{DriveIdentity, DriveState, DriveStore, FormatOptions, OpenError};
use ashlar_types::{DriveId, DriveUuid, Feature};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

const FILE: &str = "drives.json";
const FORMAT_VERSION: u32 = 1;
const LEN_MAX: u64 = 1 << 20;
/// Each restore continues the drive numbers at a new multiple of this.
const IDS_PER_HISTORY: u64 = 10_000;
/// Delay between two attempts.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct File {
    format_version: u32,
    drives: Vec<FileDrive>,
}

#[derive(Serialize, Deserialize)]
struct FileDrive {
    uuid: String,
    id: u32,
    path: PathBuf,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    capacity: Option<u64>,
}

struct AddedDrive {
    drive: IdentityDrive,
    capacity: Option<u64>,
}

#[derive(Debug, thiserror::Error)]
pub enum AddDriveError {
    #[error(transparent)]
    Label(#[from] ClassError),
    #[error("{} is not an absolute path: give the full path of the directory on the node", _0.display())]
    Relative(PathBuf),
    #[error("{} is already a drive of this node", _0.display())]
    Known(PathBuf),
    #[error(
        "{} is on the same device as {}: it is not a separate disk, or its disk is not mounted. Mount the \
         disk, or use --same-device if this is intended",
        path.display(), other.display()
    )]
    SameDevice { path: PathBuf, other: PathBuf },
    #[error(
        "{} holds a drive that is in use elsewhere: empty the directory if its data is not needed",
        _0.display()
    )]
    Foreign(PathBuf),
    #[error("{} cannot be used: {problem}", path.display())]
    Unusable { path: PathBuf, problem: String },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Map(#[from] ChangeError),
}

/// The drives added to this node, in order.
fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Vec<AddedDrive>, IdentityError> {
    let path = data_dir.join(FILE);
    let failed = |source| IdentityError::Io { path: path.clone(), source };
    let file = match disk.open(&path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened.map_err(failed)?,
    };
    let len = usize::try_from(file.len().map_err(failed)?.min(LEN_MAX)).expect("bounded by 1 MiB");
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0).map_err(failed)?;
    let damaged = |problem: String| IdentityError::Damaged { path: path.clone(), problem };
    let file: File = serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
    if file.format_version > FORMAT_VERSION {
        return Err(IdentityError::Newer { path, found: file.format_version });
    }
    let drive = |FileDrive { uuid, id, path, capacity }| {
        let uuid = uuid.parse().map_err(|_| damaged(format!("drive uuid `{uuid}`")))?;
        Ok(AddedDrive { drive: IdentityDrive { uuid, id: DriveId(id), path: Some(path) }, capacity })
    };
    file.drives.into_iter().map(drive).collect()
}

fn save(disk: &dyn Disk, data_dir: &Path, drives: &[AddedDrive]) -> Result<(), IdentityError> {
    let path = data_dir.join(FILE);
    let drives = drives.iter().map(|AddedDrive { drive, capacity }| FileDrive {
        uuid: drive.uuid.to_string(),
        id: drive.id.0,
        path: drive.path.clone().unwrap_or_default(),
        capacity: *capacity,
    });
    let file = File { format_version: FORMAT_VERSION, drives: drives.collect() };
    let bytes = serde_json::to_vec_pretty(&file).expect("plain data serialises");
    write_durably(disk, &data_dir.join(format!("{FILE}.new")), &path, &bytes)
        .map_err(|source| IdentityError::Io { path, source })
}

/// Merges the added drives into the configuration and the identity, without duplicates. The roster has them too,
/// in case the data directory was lost. Returns the map with the removals that the roster knows.
pub fn with_added(
    disk: &dyn Disk,
    config: &Config,
    identity: &mut Identity,
    map: Option<&ClusterMap>,
) -> Result<(Config, Roster, Option<ClusterMap>), IdentityError> {
    let configured = config.drives.iter().map(|drive| drive.path.as_path());
    let roster = Roster::gather(disk, identity.cluster, configured.chain([&*config.data_dir]));
    let mut map = map.cloned();
    map.iter_mut().for_each(|map| roster.complete(map));
    let is_removed = |id: DriveId| {
        map.as_ref()
            .and_then(|map| map.drives.get(&id))
            .is_some_and(|drive| drive.state == placement::DriveState::Out)
    };
    let mut added = load(disk, &config.data_dir)?;
    let is_new = |drive: &IdentityDrive| {
        added.iter().map(|added| &added.drive).chain(&identity.drives).all(|known| known.uuid != drive.uuid)
    };
    let recorded: Vec<_> =
        roster.drives_of(identity.node).filter(|drive| drive.path.is_some() && is_new(drive)).collect();
    added.extend(recorded.into_iter().map(|drive| AddedDrive { drive, capacity: None }));
    let mut config = config.clone();
    for AddedDrive { drive, capacity } in added {
        let path = drive.path.clone().unwrap_or_default();
        if !is_removed(drive.id) && config.drives.iter().all(|known| known.path != path) {
            config.drives.push(DriveConfig { path, capacity });
        }
        if identity.drives.iter().all(|known| known.uuid != drive.uuid) {
            identity.drives.push(drive);
        }
    }
    Ok((config, roster, map))
}

impl Member {
    /// Adds an empty directory as a drive. With `same_device` it may share its device with something else.
    /// The drive that it `replaces` starts to drain.
    #[ashlar_runtime::boxed]
    pub async fn add_drive(
        &self,
        drive: DriveConfig,
        same_device: bool,
        label: Option<&str>,
        replaces: Option<DriveId>,
    ) -> Result<DriveId, AddDriveError> {
        let (disk, path) = (&self.env.disk, drive.path.clone());
        if !path.is_absolute() {
            return Err(AddDriveError::Relative(path));
        }
        let label = label.map(|label| classes::new_label(&self.map.borrow(), label)).transpose()?.flatten();
        let _one = self.adding.lock().await;
        // A new drive may take the path of a failed or missing one.
        let open = self.drives.iter().filter_map(|(id, store)| Some((id, store, self.drive_path(id)?)));
        let (in_use, gone): (Vec<_>, Vec<_>) = open
            .partition(|(id, store, path)| store.state() == DriveState::Ok && self.is_still_there(*id, path));
        let in_use: Vec<PathBuf> = in_use.into_iter().map(|(.., path)| path).collect();
        let replaced: Vec<DriveId> =
            gone.into_iter().filter(|(.., old_path)| *old_path == path).map(|(id, ..)| id).collect();
        if in_use.contains(&path) {
            return Err(AddDriveError::Known(path));
        }
        if !same_device && let Some(other) = capacity::shares_device(&**disk, &path, &in_use, &self.data_dir)
        {
            return Err(AddDriveError::SameDevice { path, other });
        }
        // Close them before formatting, or they would keep writing to the directory.
        for old in replaced {
            self.drives.lose(old, AbsentDrive { path: Some(path.clone()), why: Absence::Replaced });
        }
        let unusable = |problem: String| AddDriveError::Unusable { path: path.clone(), problem };
        disk.create_dir_all(&path).map_err(|error| unusable(error.to_string()))?;
        let mut sharing: Vec<DriveConfig> =
            in_use.into_iter().map(|path| DriveConfig { path, capacity: None }).collect();
        sharing.push(drive.clone());
        let capacity_bytes =
            capacity::of(&sharing, &self.env, &drive).map_err(|error| unusable(with_causes(&error)))?;
        let identity = self.ensure_formatted(&path, capacity_bytes)?;
        let id = self.register(&path, identity, capacity_bytes, label.as_deref(), replaces).await?;

        let mut added = load(&**disk, &self.data_dir)?;
        added.retain(|known| known.drive.uuid != identity.drive);
        added.push(AddedDrive {
            drive: IdentityDrive { uuid: identity.drive, id, path: Some(path.clone()) },
            capacity: drive.capacity.filter(|_| self.has(Feature::DriveCapacity)),
        });
        save(&**disk, &self.data_dir, &added)?;
        let store =
            DriveStore::open(&self.env, &path, identity, drive_options(&self.sizing, capacity_bytes)).await;
        let store = store.map_err(|error| unusable(with_causes(&error)))?;
        Drives::log_opened(id, &path, identity.drive, &store);
        self.drives.set_location(id, Location::read(&**disk, id, &path));
        self.drives.insert(id, path.clone(), store);
        self.begin_probe(id, identity.drive, path);
        self.report();
        Ok(id)
    }

    /// A swapped device goes unnoticed until the next write, so the superblock is read again.
    fn is_still_there(&self, id: DriveId, path: &Path) -> bool {
        let uuid = self.map.borrow().drives.get(&id).map(|drive| drive.uuid);
        match DriveStore::identity(&self.env.disk, path) {
            Ok(found) => found.map(|found| found.drive) == uuid,
            Err(_) => true,
        }
    }

    /// Returns the identity of the drive in the directory, formatting it if needed.
    fn ensure_formatted(&self, path: &Path, capacity_bytes: u64) -> Result<DriveIdentity, AddDriveError> {
        let unusable = |error: OpenError| {
            let problem = with_causes(&error);
            AddDriveError::Unusable { path: path.to_owned(), problem }
        };
        let (disk, cluster) = (&self.env.disk, self.identity.cluster);
        match DriveStore::identity(disk, path).map_err(unusable)? {
            // Left by an earlier attempt, or used by another node, which `register` detects.
            Some(found) if found.cluster == cluster => Ok(found),
            Some(_) => Err(AddDriveError::Foreign(path.to_owned())),
            None => {
                let identity = DriveIdentity { cluster, drive: DriveUuid(self.env.rng.u128()) };
                let options = FormatOptions::for_capacity(capacity_bytes, self.segment_bytes_max);
                DriveStore::format(disk, path, identity, options).map_err(unusable)?;
                Ok(identity)
            }
        }
    }

    /// Returns the drive's id in the cluster map, assigning one if needed.
    async fn register(
        &self,
        path: &Path,
        identity: DriveIdentity,
        capacity_bytes: u64,
        label: Option<&str>,
        replaces: Option<DriveId>,
    ) -> Result<DriveId, AddDriveError> {
        let node = self.identity.node;
        let drained = if replaces.is_some() && self.is_held().await { None } else { replaces };
        let seen = self.map.borrow().clone();
        let usage = self.drive_usage(&seen);
        let number = |map: &ClusterMap| {
            let known = map.drives.iter().find(|(_, drive)| drive.uuid == identity.drive);
            known.map(|(id, drive)| (*id, drive.clone()))
        };
        let registered = self.change_map(|map| match number(map) {
            Some((_, known)) if known.node != node || known.state == placement::DriveState::Out => {
                Err(AddDriveError::Foreign(path.to_owned()))
            }
            Some(_) => Ok(()),
            None => {
                // Drives stay in the map forever, but a restored map may lack some.
                let first = u32::try_from(history_of(map.epoch) * IDS_PER_HISTORY).unwrap_or_default();
                let id = DriveId(map.drives.last_key_value().map_or(0, |(last, _)| last.0).max(first) + 1);
                let state = placement::DriveState::In;
                map.drives.insert(id, Drive { uuid: identity.drive, node, capacity_bytes, state });
                // Labelled in the same change, so that no slot of another profile starts moving to the drive.
                map.classes.drive_labels.extend(label.map(|label| (id, label.to_owned())));
                // A mistyped number may be the one that the new drive has just got.
                if let Some(old) = drained.filter(|old| *old != id) {
                    drain_replaced(map, old, id, usage);
                }
                Ok(())
            }
        });
        let map = registered.await?;
        Ok(number(&map).ok_or(ChangeError::MapChanged)?.0)
    }
}

/// Adds the new directories of the configuration as soon as the cluster can assign them ids.
#[ashlar_runtime::boxed]
pub async fn take(node: Weak<Member>, drives: Vec<DriveConfig>) {
    for drive in drives {
        while let Some(member) = node.upgrade() {
            match member.add_drive(drive.clone(), false, None, None).await {
                Ok(_) => break,
                Err(AddDriveError::Map(error)) => {
                    tracing::info!(
                        path = %drive.path.display(), %error,
                        "cannot register a new drive with the cluster; retrying"
                    );
                }
                Err(error) => {
                    tracing::error!(
                        error = with_causes(&error),
                        "cannot add a new drive; continuing without it"
                    );
                    break;
                }
            }
            let clock = Arc::clone(&member.env.clock);
            drop(member);
            clock.sleep(PAUSE).await;
        }
    }
}
