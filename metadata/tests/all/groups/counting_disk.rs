//! The real disk, counting the snapshots that are received into files.

use ashlar_runtime::{Disk, DiskFile, OpenMode, RealDisk, disk::DiskUsage};
use std::{
    fmt::Debug,
    io,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
};

#[derive(Debug, Default)]
pub(crate) struct CountingDisk(AtomicUsize);

impl CountingDisk {
    pub(crate) fn snapshots_received(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

impl Disk for CountingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        if path.to_string_lossy().contains(&format!("group-{}/incoming-", super::GROUP)) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
        RealDisk.open(path, mode)
    }

    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        RealDisk.open_direct(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn list_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        RealDisk.list_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        RealDisk.unlink(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_dir(path)
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_tree(path)
    }

    fn usage(&self, path: &Path) -> io::Result<DiskUsage> {
        RealDisk.usage(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>> {
        RealDisk.lock(path)
    }
}
