//! Queue of audit lines not yet copied to the audit bucket. It has its own file, because operators may rotate
//! `audit.log` at any time.
//!
//! The first line of the file is not queued: it is empty, or the last line sent. The file therefore always
//! holds the end of the chain.

use super::line::{self, Link};
use ashlar_member::cluster::identity::write_durably;
use ashlar_runtime::{Disk, OpenMode, sync::lock};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

/// Relative to the data directory.
const FILE: &str = "audit.unsent";

pub(super) struct Unsent {
    disk: Arc<dyn Disk>,
    /// Locked while the file is read or changed.
    path: Mutex<PathBuf>,
}

impl Unsent {
    pub(super) fn new(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        Self { disk, path: Mutex::new(data_dir.join(FILE)) }
    }

    fn path(&self) -> MutexGuard<'_, PathBuf> {
        lock(&self.path)
    }

    pub(super) fn last_link(&self) -> io::Result<Link> {
        Ok(line::last(&*self.disk, &self.path())?.1)
    }

    /// Durable on return.
    pub(super) fn add(&self, line: &str) -> io::Result<()> {
        line::append(&*self.disk, &self.path(), "\n", line)
    }

    /// Bytes of the file.
    pub(super) fn len(&self) -> io::Result<u64> {
        match self.disk.open(&self.path(), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            file => file?.len(),
        }
    }

    /// The oldest whole lines, up to the one that reaches `enough` bytes.
    pub(super) fn oldest(&self, enough: usize) -> io::Result<Vec<u8>> {
        let mut lines = Vec::new();
        for line in self.read(&self.path())?.split_inclusive(|byte| *byte == b'\n').skip(1) {
            if lines.len() >= enough {
                break;
            }
            lines.extend_from_slice(line);
        }
        Ok(lines)
    }

    /// Removes the `len` bytes of lines that `oldest` last returned. Durable on return.
    pub(super) fn remove(&self, len: usize) -> io::Result<()> {
        let path = self.path();
        let all = self.read(&path)?;
        let is_newline = |byte: &u8| *byte == b'\n';
        // Up to the newline of the last removed line. It is missing if somebody deleted the file meanwhile.
        let Some(before) = all.iter().position(is_newline).and_then(|first| all.get(..first + len)) else {
            return Ok(());
        };
        let kept = before.iter().rposition(is_newline).map_or(0, |newline| newline + 1);
        write_durably(&*self.disk, &path.with_extension("new"), &path, &all[kept..])
    }

    /// All whole lines.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = match self.disk.open(path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            file => file?,
        };
        line::read(&*file, 0, line::line_start(&*file, file.len()?)?)
    }
}
