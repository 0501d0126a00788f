//! Reading one run.
//!
//! Opening reads only the directory. The summary of a section with entries is read at its first use and then stays in
//! memory, so that a lookup reads at most one page. A piece that does not verify is read from its second copy.
//!
//! Errors: `WouldBlock` if the access is warm and the device has to be asked, `InvalidData` if both copies are damaged.

use super::files::{RunFile, RunFiles};
use crate::{
    error::{Severity, severity},
    format::{ENTRIES, Key, RunInfo, Section, Summary, take_row, verify_piece},
    planted::{Plant, planted},
    segment_file::Access,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    width,
};
use bytes::Bytes;
use std::{io, ops::Range, sync::OnceLock};

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) info: RunInfo,
    file: Arc<RunFile>,
    sections: Vec<Section>,
    summaries: Vec<OnceLock<Arc<Summary>>>,
    /// The summaries before this section are in memory.
    preloaded: AtomicUsize,
    is_damaged: AtomicBool,
}

/// Part of the reason of a drive that failed because its index does not verify.
pub const INDEX_DAMAGED: &str = "the shard index is damaged";

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, INDEX_DAMAGED)
}

impl Run {
    pub(crate) fn open(files: &RunFiles, info: RunInfo) -> io::Result<Self> {
        Self::of(files, files.file(info.number), info)
    }

    pub(super) fn of(files: &RunFiles, file: Arc<RunFile>, info: RunInfo) -> io::Result<Self> {
        let mut run = Self {
            info,
            file,
            sections: Vec::new(),
            summaries: Vec::new(),
            preloaded: AtomicUsize::new(0),
            is_damaged: AtomicBool::new(false),
        };
        let directory = run.piece(info.directory_at, info.directory_len, info.stride(), Access::Any)?;
        run.sections = Section::take_all(&directory, info.directory_at).ok_or_else(malformed)?;
        let with_entries = run.sections.partition_point(|section| section.first.segment() == ENTRIES);
        run.summaries.resize_with(with_entries, OnceLock::new);
        files.set_len(info.number, info.file_len());
        Ok(run)
    }

    /// Whether a second copy had to be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    pub(super) fn resident_bytes(&self) -> usize {
        let summaries = self.summaries.iter().filter_map(OnceLock::get);
        size_of_val(&self.sections[..])
            + size_of_val(&self.summaries[..])
            + summaries.map(|summary| size_of::<Summary>() + summary.bytes()).sum::<usize>()
    }

    /// Reads up to so many summaries ahead of need. `false`: all were in memory already.
    pub(super) fn preload(&self, sections: usize) -> io::Result<bool> {
        let from = self.preloaded.load(Ordering::Relaxed);
        let to = self.summaries.len().min(from + sections);
        (from..to).try_for_each(|section| self.summary(section, Access::Any).map(drop))?;
        self.preloaded.store(to, Ordering::Relaxed);
        Ok(from < to)
    }

    /// The row of an entry: `Some(None)` is a tombstone.
    pub(super) fn get(&self, key: &Key, hash: u64, access: Access) -> io::Result<Option<Option<Bytes>>> {
        let Some(section) = self.section_of(key) else { return Ok(None) };
        let loaded;
        let summary = match self.summaries.get(section).and_then(OnceLock::get) {
            Some(summary) => summary,
            None => {
                loaded = self.summary(section, access)?;
                &loaded
            }
        };
        let Some(page) = summary.may_have(hash).then(|| summary.page(summary.page_of(key))).flatten() else {
            return Ok(None);
        };
        let page = self.cached_page(section, page, access)?;
        let mut rows = &page[..];
        while !rows.is_empty() {
            let (found, value) = take_row(&mut rows).ok_or_else(malformed)?;
            if found >= *key {
                return Ok((found == *key).then(|| value.map(|value| page.slice_ref(value))));
            }
        }
        Ok(None)
    }

    /// The section in which the key would be; `None` if it is before the first.
    pub(super) fn section_of(&self, key: &Key) -> Option<usize> {
        self.sections.partition_point(|section| section.first <= *key).checked_sub(1)
    }

    pub(super) fn sections(&self) -> usize {
        self.sections.len()
    }

    pub(super) fn summary(&self, number: usize, access: Access) -> io::Result<Arc<Summary>> {
        let (section, kept) = (&self.sections[number], self.summaries.get(number));
        if let Some(summary) = kept.and_then(OnceLock::get) {
            return Ok(Arc::clone(summary));
        }
        let offset = section.offset + u64::from(section.pages_len);
        let bytes = self.piece(offset, section.summary_len, section.stride(), access)?;
        let summary = Arc::new(Summary::decode(&bytes, section).ok_or_else(malformed)?);
        if let Some(kept) = kept {
            // Another reader may have been faster.
            let _ = kept.set(Arc::clone(&summary));
        }
        Ok(summary)
    }

    fn cached_page(&self, section: usize, page: Range<u32>, access: Access) -> io::Result<Bytes> {
        let id = (self.info.salt, self.sections[section].offset + u64::from(page.start));
        if let Some(cached) = self.file.cache.get(id) {
            return Ok(cached);
        }
        let read = self.page(section, page, access)?;
        self.file.cache.insert(id, read.clone());
        Ok(read)
    }

    pub(super) fn page(&self, section: usize, page: Range<u32>, access: Access) -> io::Result<Bytes> {
        let section = &self.sections[section];
        self.piece(section.offset + u64::from(page.start), page.end - page.start, section.stride(), access)
    }

    /// A verified piece without its CRC.
    fn piece(&self, offset: u64, len: u32, stride: u64, access: Access) -> io::Result<Bytes> {
        let mut bytes = vec![0; width::memory(len.into())];
        let verify = |bytes: &[u8]| {
            let unverified = planted(Plant::IndexNotVerified).then(|| bytes.len().saturating_sub(8));
            unverified.or_else(|| verify_piece(bytes, self.info.salt, offset))
        };
        let len = if access == Access::Warm {
            let handle = self.file.handle.get();
            let is_read =
                handle.is_some_and(|open| open.file.read_cached_at(&mut bytes, offset).unwrap_or(false));
            is_read.then(|| verify(&bytes)).flatten().ok_or(io::ErrorKind::WouldBlock)?
        } else {
            let handle = self.file.opener.cached(&self.file.handle, &self.file.path)?;
            let mut read = |at: u64| {
                handle.file.read_exact_at(&mut bytes, at)?;
                verify(&bytes).ok_or_else(malformed)
            };
            match read(offset) {
                Err(error) if severity(&error) != Severity::NoResources => {
                    if !self.is_damaged.swap(true, Ordering::Relaxed) {
                        tracing::warn!(
                            path = %self.file.path.display(), offset, %error,
                            "a part of the shard index is damaged; reading its second copy"
                        );
                        self.file.wakeup.notice();
                    }
                    read(offset + stride)?
                }
                first => first?,
            }
        };
        bytes.truncate(len);
        Ok(bytes.into())
    }
}
