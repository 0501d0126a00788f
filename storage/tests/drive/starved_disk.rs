//! A disk of a process that has no file descriptors left.

use ashlar_runtime::{Disk, DiskFile, DiskUsage, OpenMode};
use std::{
    fmt, io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

const EMFILE: i32 = 24;

/// Opens nothing while it is starved; what is open stays so.
#[derive(Clone, Debug)]
pub(crate) struct StarvedDisk {
    inner: Arc<dyn Disk>,
    /// Opens that still succeed.
    left: Arc<AtomicUsize>,
}

impl StarvedDisk {
    pub(crate) fn new(inner: Arc<dyn Disk>) -> Self {
        Self { inner, left: Arc::new(AtomicUsize::new(usize::MAX)) }
    }

    pub(crate) fn starve(&self, starved: bool) {
        self.starve_after(if starved { 0 } else { usize::MAX });
    }

    pub(crate) fn starve_after(&self, opens: usize) {
        self.left.store(opens, Ordering::SeqCst);
    }

    pub(crate) fn is_starved(&self) -> bool {
        self.left.load(Ordering::SeqCst) == 0
    }

    fn check(&self) -> io::Result<()> {
        let taken = self.left.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        taken.map(drop).map_err(|_| io::Error::from_raw_os_error(EMFILE))
    }
}

impl Disk for StarvedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        self.check()?;
        self.inner.open(path, mode)
    }

    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        self.check()?;
        self.inner.open_direct(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn list_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.check()?;
        self.inner.list_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        self.inner.unlink(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.check()?;
        self.inner.sync_dir(path)
    }

    fn usage(&self, path: &Path) -> io::Result<DiskUsage> {
        self.inner.usage(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn fmt::Debug + Send + Sync>> {
        self.check()?;
        self.inner.lock(path)
    }
}
