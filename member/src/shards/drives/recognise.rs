//! Drive discovery: the drive in each configured directory, and the drives of this node that are missing.
//!
//! Changes nothing. A directory without a superblock is never used in place of a drive: it may be the mount
//! point of an unmounted device.

use crate::{
    cluster::{capacity::shares_device, identity::Identity},
    config::{Config, DriveConfig},
    start::StartError,
};
use ashlar_placement::{ClusterMap, Drive, DriveState};
use ashlar_runtime::Env;
use ashlar_storage::{DriveIdentity, DriveStore, OpenError};
use ashlar_types::{DriveId, DriveUuid};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// Each drive of this node's identity is either present or absent.
#[derive(Debug, Default)]
pub struct Recognised {
    pub present: Vec<PresentDrive>,
    pub absent: BTreeMap<DriveId, AbsentDrive>,
    /// Empty directories on separate disks, which become new drives.
    pub new: Vec<DriveConfig>,
}

#[derive(Clone, Debug)]
pub struct PresentDrive {
    pub id: DriveId,
    pub identity: DriveIdentity,
    pub config: DriveConfig,
}

/// A drive of this node that is not open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbsentDrive {
    /// Its last known path, or the path that the configuration suggests.
    pub path: Option<PathBuf>,
    pub why: Absence,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absence {
    NotConfigured,
    /// Only the cluster map has it: it was added with `drive add`, and the data directory was lost since.
    Unlisted,
    /// The directory is empty or missing.
    Empty,
    /// Another drive is in its directory.
    Replaced,
    /// The drive cannot be opened; the text says why and what to do.
    Unusable(String),
}

impl AbsentDrive {
    /// Problem and remedy.
    pub fn problem(&self) -> (String, String) {
        let path = self.path.as_deref().map(Path::display);
        match (&self.why, path) {
            (Absence::NotConfigured, Some(path)) => (
                format!("its last known path {path} is not in `drives`"),
                "add the path to `drives` and restart the node".into(),
            ),
            (Absence::NotConfigured, None) => (
                "it is not in any directory listed in `drives`".into(),
                "add its directory to `drives` and restart the node".into(),
            ),
            (Absence::Unlisted, _) => (
                "its node does not know its directory".into(),
                "run `ashlar drive add PATH` on that node with the drive's directory; its data is kept"
                    .into(),
            ),
            (Absence::Empty, Some(path)) => (
                format!("{path} is empty or missing"),
                "mount the drive there and restart the node; for a new disk, run `ashlar drive replace`"
                    .into(),
            ),
            (Absence::Empty, None) => {
                ("its directory is empty or missing".into(), "mount the drive and restart the node".into())
            }
            (Absence::Replaced, _) => (
                "another drive has taken its directory".into(),
                "if it will not come back, run `ashlar drive remove` with its id to rebuild its shards"
                    .into(),
            ),
            (Absence::Unusable(error), _) => (
                error.clone(),
                "fix that, then restart the node; other drives serve its data meanwhile".into(),
            ),
        }
    }
}

/// Whether the node may start without a drive that fails to open with this error. It may not if the directory
/// holds the wrong drive, or one that belongs to another build or process: an operator must resolve that
/// before anything is written.
pub(super) fn can_do_without(error: &OpenError) -> bool {
    match error {
        OpenError::NotFormatted { .. }
        | OpenError::NotEmpty { .. }
        | OpenError::DamagedSuperblock { .. }
        | OpenError::SegmentLength { .. }
        | OpenError::IndexLost { .. }
        | OpenError::Io { .. }
        | OpenError::Stopped => true,
        OpenError::AlreadyFormatted { .. }
        | OpenError::OtherCluster { .. }
        | OpenError::OtherDrive { .. }
        | OpenError::NewerFormat { .. }
        | OpenError::OlderFormat { .. }
        | OpenError::Locked { .. } => false,
    }
}

/// `map` is the newest that this node has seen. Removed drives are neither opened nor reported as absent, and a drive whose
/// addition was interrupted counts as new.
pub fn recognise(
    config: &Config,
    env: &Env,
    identity: &Identity,
    map: Option<&ClusterMap>,
) -> Result<Recognised, StartError> {
    let mut present: Vec<PresentDrive> = Vec::new();
    let mut new = Vec::new();
    // Directories that hold no drive, with their position in the configuration.
    let mut without = Vec::new();
    for (position, drive) in config.drives.iter().enumerate() {
        let path = || drive.path.clone();
        match DriveStore::identity(&env.disk, &drive.path) {
            Ok(Some(found)) if is_half_added(identity, map, found) => new.push(drive.clone()),
            Ok(Some(found)) => {
                let id = known(identity, &drive.path, found)?;
                if let Some(other) = present.iter().find(|other| other.id == id) {
                    let (path, other) = (path(), other.config.path.clone());
                    return Err(StartError::DriveTwice { path, other, uuid: found.drive });
                }
                present.push(PresentDrive { id, identity: found, config: drive.clone() });
            }
            Ok(None) => without.push((position, drive, Absence::Empty)),
            Err(error) if can_do_without(&error) => {
                without.push((position, drive, Absence::Unusable(crate::text::with_causes(&error))));
            }
            Err(source) => return Err(StartError::Drive { path: path(), source }),
        }
    }
    let is_there: BTreeSet<DriveUuid> = present.iter().map(|drive| drive.identity.drive).collect();
    let (mut absent, mut vacated) = (BTreeMap::new(), Vec::new());
    // Without recorded paths, the configuration still lists the drives in the order in which they were
    // formatted.
    let in_order = config.drives.len() == identity.drives.len();
    for (position, drive) in identity.drives.iter().enumerate() {
        if is_removed(map, drive.id) {
            vacated.extend(drive.path.as_ref());
            continue;
        }
        if is_there.contains(&drive.uuid) {
            continue;
        }
        let found = without.iter().position(|(at, config, _)| match &drive.path {
            Some(path) => config.path == *path,
            None => in_order && *at == position,
        });
        let missing = match found.map(|found| without.swap_remove(found)) {
            Some((_, config, why)) => AbsentDrive { path: Some(config.path.clone()), why },
            None if present.iter().any(|other| Some(&other.config.path) == drive.path.as_ref()) => {
                AbsentDrive { path: drive.path.clone(), why: Absence::Replaced }
            }
            None => AbsentDrive { path: drive.path.clone(), why: Absence::NotConfigured },
        };
        absent.insert(drive.id, missing);
    }
    // An empty directory may be the new path of a missing drive.
    let unplaced = absent.values().filter(|drive| drive.why == Absence::NotConfigured).count();
    for (_, drive, why) in without.into_iter().skip(unplaced) {
        let others: Vec<PathBuf> = config.drives.iter().map(|other| other.path.clone()).collect();
        // A directory that is not a separate disk may be a mount point whose disk is not mounted.
        if why != Absence::Empty
            || shares_device(&*env.disk, &drive.path, &others, &config.data_dir).is_some()
        {
            if vacated.contains(&&drive.path) {
                continue;
            }
            return Err(StartError::DriveMissing { path: drive.path.clone() });
        }
        new.push(drive.clone());
    }
    present.retain(|drive| !map.and_then(|map| map.drives.get(&drive.id)).is_some_and(Drive::is_emptied));
    Ok(Recognised { present, absent, new })
}

fn is_removed(map: Option<&ClusterMap>, drive: DriveId) -> bool {
    let state = map.and_then(|map| map.drives.get(&drive)).map(|drive| drive.state);
    state == Some(DriveState::Out)
}

/// Whether this node formatted the drive and died before recording it.
fn is_half_added(identity: &Identity, map: Option<&ClusterMap>, found: DriveIdentity) -> bool {
    let Some(map) = map else { return false };
    let is_known = identity.drives.iter().any(|known| known.uuid == found.drive);
    let numbered = map.drives.values().find(|drive| drive.uuid == found.drive);
    found.cluster == identity.cluster
        && !is_known
        && numbered.is_none_or(|drive| drive.node == identity.node && drive.state != DriveState::Out)
}

fn known(identity: &Identity, path: &Path, found: DriveIdentity) -> Result<DriveId, StartError> {
    let path = || path.to_owned();
    if found.cluster != identity.cluster {
        return Err(StartError::ForeignDrive { path: path(), found: found.cluster, ours: identity.cluster });
    }
    let known = identity.drives.iter().find(|known| known.uuid == found.drive);
    known.map(|known| known.id).ok_or_else(|| StartError::UnknownDrive { path: path(), uuid: found.drive })
}
