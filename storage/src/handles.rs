//! A bounded cache of the open segment files of one drive.
//!
//! A file that nobody holds is closed to make room, the least recently used first (second chance). A writer holds its
//! handle until it has flushed: the kernel may forget a failed write once no descriptor of the file is open. The limit
//! is exceeded only by handles that are held.

use crate::sync::{
    Arc, Mutex, RwLock,
    atomic::{AtomicBool, Ordering},
    locked, unpoisoned,
};
use ashlar_runtime::DiskFile;
use std::{collections::VecDeque, io, sync::Weak};

/// Whether a handle goes past the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Io {
    Direct,
    Cached,
}

#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) io: Io,
}

/// Keeps its file open.
pub(crate) type Handle = Arc<OpenFile>;

/// The place of one handle. Dropping it closes the file, unless that is held.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    handle: RwLock<Option<Handle>>,
    is_recent: AtomicBool,
}

impl Slot {
    /// `None` if the file is not open.
    pub(crate) fn get(&self) -> Option<Handle> {
        let handle = unpoisoned(self.handle.read()).clone()?;
        self.is_recent.store(true, Ordering::Relaxed);
        Some(handle)
    }

    /// Takes the handle out if it is neither held nor recently used.
    fn take_idle(&self) -> Option<Handle> {
        if self.is_recent.swap(false, Ordering::Relaxed) {
            return None;
        }
        unpoisoned(self.handle.write()).take_if(|handle| Arc::strong_count(handle) == 1)
    }
}

#[derive(Debug)]
pub(crate) struct Handles {
    limit: usize,
    /// The slots that have a handle, and those of removed segments until their turn comes.
    open: Mutex<VecDeque<Weak<Slot>>>,
}

impl Handles {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit: limit.max(1), open: Mutex::new(VecDeque::new()) }
    }

    /// The handle of a slot, opened if necessary. Blocks.
    pub(crate) fn get_or_open(
        &self,
        slot: &Arc<Slot>,
        open: impl FnOnce() -> io::Result<OpenFile>,
    ) -> io::Result<Handle> {
        if let Some(handle) = slot.get() {
            return Ok(handle);
        }
        drop(self.make_room());
        let opened = Arc::new(open()?);
        {
            let mut handle = unpoisoned(slot.handle.write());
            if let Some(faster) = &*handle {
                return Ok(Arc::clone(faster));
            }
            *handle = Some(Arc::clone(&opened));
        }
        locked(&self.open).push_back(Arc::downgrade(slot));
        Ok(opened)
    }

    /// Returns the handles to close, so that this happens outside the lock.
    fn make_room(&self) -> Vec<Handle> {
        let (mut open, mut idle) = (locked(&self.open), Vec::new());
        // The first round may only clear the marks.
        for _ in 0..2 * open.len() {
            if open.len() < self.limit {
                break;
            }
            let Some(slot) = open.pop_front().and_then(|slot| slot.upgrade()) else { continue };
            match slot.take_idle() {
                Some(handle) => idle.push(handle),
                None => open.push_back(Arc::downgrade(&slot)),
            }
        }
        idle
    }
}

#[cfg(all(test, not(schedules)))]
mod tests {
    use super::*;
    use ashlar_runtime::{Disk, OpenMode, SimDisk};
    use std::path::Path;

    #[test]
    fn the_file_that_was_unused_longest_is_closed_and_a_held_one_never() {
        let (disk, handles) = (SimDisk::new(), Handles::new(3));
        let slots: [Arc<Slot>; 6] = Default::default();
        let open = |number: usize| {
            let file =
                || Ok(OpenFile { file: disk.open(Path::new("/f"), OpenMode::Create)?, io: Io::Cached });
            handles.get_or_open(&slots[number], file).unwrap()
        };
        let are_open = || slots.each_ref().map(|slot| unpoisoned(slot.handle.read()).is_some());
        let held = open(0);
        for number in [1, 2, 1, 3] {
            open(number);
        }
        assert_eq!(are_open(), [true, true, false, true, false, false]);
        let more = [1, 3, 4].map(open);
        assert_eq!(are_open(), [true, true, false, true, true, false], "all are held");
        drop((held, more));
        open(5);
        assert_eq!(are_open().iter().filter(|is_open| **is_open).count(), 3);
    }
}
