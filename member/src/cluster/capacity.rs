//! Drive capacity: the bytes that each configured directory may use. Directories on one device divide its
//! size, so that it is not counted several times.

use crate::config::{Config, DriveConfig};
use ashlar_runtime::{Disk, DiskUsage, Env};
use std::{
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
#[error("cannot determine the size of drive {}", path.display())]
pub struct CapacityError {
    path: PathBuf,
    source: io::Error,
}

/// Capacities of the drives of an unformed node, in configuration order. Creates missing directories.
pub fn capacities(config: &Config, env: &Env) -> Result<Vec<u64>, CapacityError> {
    for drive in &config.drives {
        let failed = |source| CapacityError { path: drive.path.clone(), source };
        env.disk.create_dir_all(&drive.path).map_err(failed)?;
    }
    config.drives.iter().map(|drive| of(&config.drives, env, drive)).collect()
}

/// Reserve for metadata on a device that it shares with a drive: 1/50 of the device, within these bounds.
const METADATA_PART: u64 = 50;
const METADATA_MIN: u64 = 64 << 20;
const METADATA_MAX: u64 = 2 << 30;

/// Bytes actually free for new shards on the drive's device. Other programs may have used part of its
/// capacity. `spare_bytes`: the space that the metadata needs for compaction.
pub fn left(drive: DiskUsage, metadata: DiskUsage, spare_bytes: u64) -> u64 {
    let kept = if drive.device == metadata.device {
        (drive.total_bytes / METADATA_PART)
            .clamp(METADATA_MIN, METADATA_MAX)
            .max(spare_bytes.saturating_add(METADATA_MIN))
    } else {
        0
    };
    drive.available_bytes.saturating_sub(kept)
}

/// Capacity of one of these directories. The others count only if they can be measured.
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

/// Finds another path on the same device, which suggests a mount point whose disk is not mounted.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_drive_on_the_metadata_device_leaves_the_space_for_compaction() {
        let device = |device| DiskUsage { device, total_bytes: 50 << 30, available_bytes: 10 << 30 };
        let kept = |drive, spare_bytes| (10 << 30) - left(device(drive), device(1), spare_bytes);
        assert_eq!([kept(1, 0), kept(1, 3 << 30), kept(2, 3 << 30)], [1 << 30, (3 << 30) + METADATA_MIN, 0]);
    }
}
