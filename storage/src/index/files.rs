//! The files of a drive's runs: their numbers, their space, and their removal.
//!
//! A file is removed once neither checkpoint lists it and nothing in memory uses it. Its handle may be closed at any
//! time to make room, so a reader needs its name.

use super::cache::PageCache;
use crate::{
    handles::Slot,
    layout::Layout,
    segment_file::Opener,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
        locked,
    },
    wakeup::Wakeup,
};
use std::{collections::BTreeMap, io, path::PathBuf, sync::Weak};

/// Keeps its file from being removed.
#[derive(Debug)]
pub(super) struct RunFile {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) opener: Arc<Opener>,
    pub(super) handle: Arc<Slot>,
    pub(super) cache: Arc<PageCache>,
    pub(super) wakeup: Arc<Wakeup>,
    released: Arc<AtomicBool>,
}

/// A reader can outlast the merge of its run, and an idle drive writes no checkpoint that would remove the file.
impl Drop for RunFile {
    fn drop(&mut self) {
        self.released.store(true, Ordering::SeqCst);
        self.wakeup.notice();
    }
}

#[derive(Debug)]
pub(crate) struct RunFiles {
    pub(crate) wakeup: Arc<Wakeup>,
    released: Arc<AtomicBool>,
    opener: Arc<Opener>,
    layout: Layout,
    cache: Arc<PageCache>,
    /// By number: the length of each as far as it is known, and its user.
    files: Mutex<BTreeMap<u64, (u64, Weak<RunFile>)>>,
    next_number: AtomicU64,
    bytes: AtomicU64,
}

impl RunFiles {
    /// `found`: the numbers of the files that exist.
    pub(crate) fn new(opener: &Arc<Opener>, layout: &Layout, found: &[u64], cache_bytes: usize) -> Self {
        Self {
            wakeup: Arc::new(Wakeup::new()),
            released: Arc::default(),
            opener: Arc::clone(opener),
            layout: layout.clone(),
            cache: Arc::new(PageCache::new(cache_bytes)),
            files: Mutex::new(found.iter().map(|number| (*number, (0, Weak::new()))).collect()),
            next_number: AtomicU64::new(found.iter().max().map_or(1, |last| last.wrapping_add(1))),
            bytes: AtomicU64::new(0),
        }
    }

    /// Space of the complete runs, those that only the older checkpoint needs included.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn new_file(&self) -> Arc<RunFile> {
        self.file(self.next_number.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn file(&self, number: u64) -> Arc<RunFile> {
        let file = Arc::new(RunFile {
            number,
            path: self.layout.run(number),
            opener: Arc::clone(&self.opener),
            handle: Arc::default(),
            cache: Arc::clone(&self.cache),
            wakeup: Arc::clone(&self.wakeup),
            released: Arc::clone(&self.released),
        });
        locked(&self.files).entry(number).or_default().1 = Arc::downgrade(&file);
        file
    }

    pub(crate) fn set_len(&self, number: u64, len: u64) {
        if let Some((known, _)) = locked(&self.files).get_mut(&number) {
            self.bytes.fetch_add(len.wrapping_sub(std::mem::replace(known, len)), Ordering::Relaxed);
        }
    }

    /// Whether a file has lost its last user since the previous call.
    pub(crate) fn take_released(&self) -> bool {
        self.released.swap(false, Ordering::SeqCst)
    }

    /// Removes the files that are not in use and not `listed`.
    pub(crate) fn remove_unused(&self, listed: impl Fn(u64) -> bool) -> io::Result<()> {
        let unused: Vec<u64> = {
            let files = locked(&self.files);
            files
                .iter()
                .filter(|(_, (_, user))| user.strong_count() == 0)
                .map(|(number, _)| *number)
                .collect()
        };
        for number in unused.into_iter().filter(|number| !listed(*number)) {
            match self.opener.disk().unlink(&self.layout.run(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => self.set_len(number, 0),
            }
            locked(&self.files).remove(&number);
        }
        Ok(())
    }
}
