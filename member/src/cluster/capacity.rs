//! How many bytes each configured directory may use. Directories that share a device share its bytes, so that
//! six of them on one disk do not promise it six times.

use crate::config::{Config, DriveConfig};
use ashlar_runtime::{Disk, Env};
use std::{
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
#[error("cannot measure drive {}", path.display())]
pub struct CapacityError {
    path: PathBuf,
    source: io::Error,
}

/// Bytes per drive of a node that has no cluster yet, in the order of the configuration. Makes directories
/// that do not exist.
pub fn capacities(config: &Config, env: &Env) -> Result<Vec<u64>, CapacityError> {
    for drive in &config.drives {
        let failed = |source| CapacityError { path: drive.path.clone(), source };
        env.disk.create_dir_all(&drive.path).map_err(failed)?;
    }
    config.drives.iter().map(|drive| of(&config.drives, env, drive)).collect()
}

/// Kept free for metadata where a drive shares its device: one part in so many, within the limits.
const METADATA_PART: u64 = 50;
const METADATA_MIN: u64 = 64 << 20;
const METADATA_MAX: u64 = 2 << 30;

/// What the device of a drive really has left for new shards: others may have taken what its capacity promises.
pub fn left(disk: &dyn Disk, drive: &Path, data_dir: &Path) -> io::Result<u64> {
    let (drive, metadata) = (disk.usage(drive)?, disk.usage(data_dir)?);
    let kept = if drive.device == metadata.device {
        (drive.total_bytes / METADATA_PART).clamp(METADATA_MIN, METADATA_MAX)
    } else {
        0
    };
    Ok(drive.available_bytes.saturating_sub(kept))
}

/// What one of these directories may use. The others count as far as they can be measured.
pub fn of(drives: &[DriveConfig], env: &Env, drive: &DriveConfig) -> Result<u64, CapacityError> {
    if let Some(capacity) = drive.capacity {
        return Ok(capacity);
    }
    let usage = env.disk.usage(&drive.path);
    let usage = usage.map_err(|source| CapacityError { path: drive.path.clone(), source })?;
    let shares = |other: &&DriveConfig| {
        other.path == drive.path
            || env.disk.usage(&other.path).is_ok_and(|other| other.device == usage.device)
    };
    let sharing = u64::try_from(drives.iter().filter(shares).count().max(1));
    Ok(usage.total_bytes / sharing.expect("a configuration names few directories"))
}

/// What else is on the device on which the path is or would be: then it may be a mount point without its disk.
pub(crate) fn shares_device(
    disk: &dyn Disk,
    path: &Path,
    drives: &[PathBuf],
    data_dir: &Path,
) -> Option<PathBuf> {
    let device = path.ancestors().find_map(|there| disk.usage(there).ok())?.device;
    let others = drives.iter().map(PathBuf::as_path).chain([data_dir, Path::new("/")]);
    let mut others = others.filter(|other| *other != path);
    others.find(|other| disk.usage(other).is_ok_and(|other| other.device == device)).map(Path::to_owned)
}
