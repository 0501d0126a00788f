//! A log that is closed leaves its directory alone.

use super::{entries, id, replica, small};
use crate::log::NodeLog;
use ashlar_runtime::{Disk, DiskFile, DiskUsage, Env, OpenMode, RealDisk};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use std::{
    fmt, io,
    path::Path,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// Deleting a file takes so long, unless the test says before that the log is closed.
const DELETING: Duration = Duration::from_millis(200);

/// A disk on which it takes long to delete a file.
#[derive(Debug, Default)]
struct SlowDisk {
    closed: Mutex<bool>,
    was_closed: Condvar,
    begun: AtomicUsize,
    ended: AtomicUsize,
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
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
        self.begun.fetch_add(1, Ordering::SeqCst);
        let closed = self.closed.lock().unwrap();
        drop(self.was_closed.wait_timeout_while(closed, DELETING, |closed| !*closed).unwrap());
        let deleted = RealDisk.unlink(path);
        self.ended.fetch_add(1, Ordering::SeqCst);
        deleted
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_dir(path)
    }

    fn usage(&self, path: &Path) -> io::Result<DiskUsage> {
        RealDisk.usage(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn fmt::Debug + Send + Sync>> {
        RealDisk.lock(path)
    }
}

#[tokio::test]
async fn no_file_is_deleted_once_the_log_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(SlowDisk::default());
    let env = Env { disk: Arc::clone(&disk) as Arc<dyn Disk>, ..Env::real() };
    let log = NodeLog::open(&env, dir.path(), small()).unwrap();
    let mut store = replica(&log, super::GROUP, super::nothing_to_do()).unwrap();
    let mut next = 0;
    // Small segments are deleted, because larger ones follow them.
    while disk.begun.load(Ordering::SeqCst) == 0 {
        store.blocking_append(entries(1, next..next + 50)).await.unwrap();
        next += 50;
        store.purge(id(1, next - 5)).await.unwrap();
    }
    store.close().await;
    log.close().await;

    let ended = disk.ended.load(Ordering::SeqCst);
    *disk.closed.lock().unwrap() = true;
    disk.was_closed.notify_all();
    assert_eq!(ended, disk.begun.load(Ordering::SeqCst), "deleted after the log was closed");
}

#[tokio::test]
async fn dropping_a_closed_store_leaves_its_successor_open() {
    let dir = tempfile::tempdir().unwrap();
    let log = NodeLog::open(&Env::real(), dir.path(), small()).unwrap();
    let closed = replica(&log, super::GROUP, super::nothing_to_do()).unwrap();
    closed.close().await;
    let mut successor = replica(&log, super::GROUP, super::nothing_to_do()).unwrap();
    drop(closed);
    successor.blocking_append(entries(1, 0..3)).await.unwrap();
    assert!(replica(&log, super::GROUP, super::nothing_to_do()).is_err(), "it is still in use");
}
