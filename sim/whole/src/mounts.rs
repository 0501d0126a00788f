//! The file systems of a machine: each path belongs to the device that is mounted nearest above it.

use ashlar_runtime::{Disk, DiskFile, DiskUsage, OpenMode, sync};
use ashlar_sim::world::disk::HostDisk;
use std::{
    fmt::Debug,
    io,
    path::{Path, PathBuf},
    sync::{Arc, RwLock},
};

/// Cheap to clone; all clones are one machine's.
#[derive(Clone, Debug, Default)]
pub struct Mounts(Arc<RwLock<Vec<(PathBuf, HostDisk)>>>);

impl Mounts {
    /// Takes the place of what was mounted there.
    pub fn mount(&self, at: &Path, disk: HostDisk) {
        let mut mounted = sync::write(&self.0);
        mounted.retain(|(path, _)| path != at);
        mounted.push((at.to_owned(), disk));
    }

    pub fn unmount(&self, at: &Path) {
        sync::write(&self.0).retain(|(path, _)| path != at);
    }

    /// Nothing of the process reaches any of them from here on.
    pub fn die(&self) {
        sync::read(&self.0).iter().for_each(|(_, disk)| disk.die());
    }

    fn at(&self, path: &Path) -> io::Result<HostDisk> {
        let mounted = sync::read(&self.0);
        let above = mounted.iter().filter(|(at, _)| path.starts_with(at));
        let nearest = above.max_by_key(|(at, _)| at.components().count());
        nearest.map(|(_, disk)| disk.clone()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Disk for Mounts {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        self.at(path)?.open(path, mode)
    }

    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        self.at(path)?.open_direct(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.at(path)?.create_dir_all(path)
    }

    fn list_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.at(path)?.list_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.at(from)?.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        self.at(path)?.unlink(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.at(path)?.sync_dir(path)
    }

    fn usage(&self, path: &Path) -> io::Result<DiskUsage> {
        self.at(path)?.usage(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>> {
        self.at(path)?.lock(path)
    }
}
