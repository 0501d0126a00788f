//! The capacity of the drives of `ashlar dev`, whose disk also holds other files.

use super::folder::{self, DevLayout, DevNode};
use ashlar_member::config::DriveConfig;
use ashlar_runtime::Disk;
use std::{io, path::Path};

/// A drive needs a few spare segments to open and to record deletes, also on a full disk.
const SHARE_MIN: u64 = 64 << 20;

/// Each drive's part of the space that is free now.
pub(super) fn free_share(disk: &dyn Disk, dir: &Path, made: &DevLayout) -> io::Result<u64> {
    let drives: u64 = made.nodes.iter().map(|node| u64::from(node.drives)).sum();
    Ok((disk.usage(dir)?.available_bytes / drives.max(1)).max(SHARE_MIN))
}

/// The drives of a node. Each may use the space that it already takes, and its share of the free space.
pub(super) fn drives(dir: &Path, node: &DevNode, free_share: u64) -> Vec<DriveConfig> {
    let paths = (1..=node.drives).map(|drive| folder::drive_dir(dir, node.number, drive));
    paths.map(|path| DriveConfig { capacity: Some(size(&path) + free_share), path }).collect()
}

/// An unreadable directory counts as empty; opening the drive reports it.
fn size(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            entry.metadata().ok().map(|file| if file.is_dir() { size(&entry.path()) } else { file.len() })
        })
        .sum()
}
