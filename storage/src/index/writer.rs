//! Writing one run from front to back, with one section in memory at a time.

use super::{
    files::{RunFile, RunFiles},
    run::Run,
};
use crate::{
    error::lacks_descriptors,
    format::{BLOCK, ENTRIES, Key, RunInfo, Section, Summary, put_row, seal_piece},
    planted::{Plant, planted},
    sync::Arc,
    width,
};
use ashlar_runtime::{DiskFile, OpenMode};
use std::io;

/// A page ends when it has so many bytes and so many rows. The rows bound the memory that its fence costs per shard.
const PAGE_BYTES: usize = 4000;
const PAGE_ROWS: usize = 32;
const SECTION_BYTES: usize = 512 << 10;
/// Unflushed bytes at most, so that a long run does not delay the flushes of the log.
const FLUSH_BYTES: u64 = 64 << 20;

/// Dropping it leaves a file that [`RunFiles::remove_unused`] removes.
#[derive(Debug)]
pub(crate) struct RunWriter {
    name: Arc<RunFile>,
    /// Created with the first section.
    file: Option<Box<dyn DiskFile>>,
    salt: u64,
    entries: u64,
    directory: Vec<u8>,
    /// Of the section being filled: its place, its bytes, its pages and its entries.
    offset: u64,
    section: Vec<u8>,
    pages: Vec<(Key, u32)>,
    hashes: Vec<u64>,
    /// Of the page being filled.
    first: Option<Key>,
    rows: usize,
}

impl RunWriter {
    pub(crate) fn new(files: &RunFiles, salt: u64) -> Self {
        Self {
            name: files.new_file(),
            file: None,
            salt,
            entries: 0,
            directory: Vec::new(),
            offset: 0,
            section: Vec::new(),
            pages: Vec::new(),
            hashes: Vec::new(),
            first: None,
            rows: 0,
        }
    }

    /// Keys ascend.
    pub(crate) fn push(&mut self, key: Key, value: Option<&[u8]>) -> io::Result<()> {
        put_row(&mut self.section, &key, value);
        self.first.get_or_insert(key);
        self.rows += 1;
        if key.segment() == ENTRIES {
            self.entries += 1;
            self.hashes.push(key.hash());
        }
        if self.rows >= PAGE_ROWS && self.section.len() - self.page_start() >= PAGE_BYTES {
            self.end_page();
            if self.section.len() >= SECTION_BYTES {
                self.end_section()?;
            }
        }
        Ok(())
    }

    /// Makes the run and its name durable. `None` if it has no row, and then no file.
    pub(crate) fn finish(mut self, files: &RunFiles) -> io::Result<Option<Run>> {
        self.end_page();
        self.end_section()?;
        if self.directory.is_empty() {
            return Ok(None);
        }
        let mut directory = std::mem::take(&mut self.directory);
        seal_piece(&mut directory, 0, self.salt, self.offset);
        let info = RunInfo {
            number: self.name.number,
            salt: self.salt,
            directory_at: self.offset,
            directory_len: length(directory.len()),
            entries: self.entries,
        };
        self.write_twice(directory)?;
        if let Some(file) = self.file.take().filter(|_| !planted(Plant::RunNotFlushed)) {
            file.sync_data().map_err(failed_flush)?;
        }
        self.name
            .opener
            .disk()
            .sync_dir(self.name.path.parent().expect("runs lie in a directory"))
            .map_err(failed_flush)?;
        Run::of(files, self.name, info).map(Some)
    }

    fn page_start(&self) -> usize {
        self.pages.last().map_or(0, |(_, end)| width::memory((*end).into()))
    }

    fn end_page(&mut self) {
        let (Some(first), start) = (self.first.take(), self.page_start()) else { return };
        seal_piece(&mut self.section, start, self.salt, self.offset + width::file(start));
        self.pages.push((first, length(self.section.len())));
        self.rows = 0;
    }

    fn end_section(&mut self) -> io::Result<()> {
        let Some(&(first, _)) = self.pages.first() else { return Ok(()) };
        let (mut bytes, offset) = (std::mem::take(&mut self.section), self.offset);
        let pages_len = bytes.len();
        Summary::put(&std::mem::take(&mut self.pages), &std::mem::take(&mut self.hashes), &mut bytes);
        seal_piece(&mut bytes, pages_len, self.salt, offset + width::file(pages_len));
        let (pages_len, summary_len) = (length(pages_len), length(bytes.len() - pages_len));
        Section { first, offset, pages_len, summary_len }.put(&mut self.directory);
        self.write_twice(bytes)
    }

    /// In separate writes to separate blocks, so that one fault of the device leaves one copy.
    fn write_twice(&mut self, mut bytes: Vec<u8>) -> io::Result<()> {
        bytes.resize(bytes.len().next_multiple_of(width::memory(BLOCK)), 0);
        let file = match self.file.take() {
            Some(file) => file,
            None => self.name.opener.disk().open(&self.name.path, OpenMode::CreateNew)?,
        };
        let (file, start, len) = (self.file.insert(file), self.offset, width::file(bytes.len()));
        file.write_all_at(&bytes, start)?;
        file.write_all_at(&bytes, start + len)?;
        self.offset += 2 * len;
        if start / FLUSH_BYTES < self.offset / FLUSH_BYTES {
            file.sync_data().map_err(failed_flush)
        } else {
            Ok(())
        }
    }
}

/// Makes the error one that fails the drive, even if it is a lack of space. A directory that could not be opened was
/// not flushed at all.
fn failed_flush(error: io::Error) -> io::Error {
    if lacks_descriptors(&error) { error } else { io::Error::other(error) }
}

fn length(len: usize) -> u32 {
    u32::try_from(len).expect("a section has at most 32 rows of 2 MiB, and a directory is shorter")
}
