//! Reading runs in the order of their keys. Pages pass by the cache, which is for lookups.

use super::run::{Run, malformed};
use crate::{
    format::{Key, Summary, take_row},
    segment_file::Access,
    sync::Arc,
};
use bytes::Bytes;
use std::io;

/// Without a value it is a tombstone.
pub(crate) type Row = (Key, Option<Bytes>);

#[derive(Debug)]
struct Cursor {
    run: Arc<Run>,
    section: usize,
    summary: Arc<Summary>,
    next_page: usize,
    /// What is left of the present page.
    rest: Bytes,
    /// `None` after the last.
    row: Option<Row>,
}

impl Cursor {
    /// At the first row from `from` on. `None` if the run is empty.
    fn new(run: &Arc<Run>, from: &Key) -> io::Result<Option<Self>> {
        if run.sections() == 0 {
            return Ok(None);
        }
        let section = run.section_of(from).unwrap_or(0);
        let summary = run.summary(section, Access::Any)?;
        let next_page = summary.page_of(from);
        let mut cursor =
            Self { run: Arc::clone(run), section, summary, next_page, rest: Bytes::new(), row: None };
        cursor.advance()?;
        while cursor.key().is_some_and(|key| key < from) {
            cursor.advance()?;
        }
        Ok(Some(cursor))
    }

    fn key(&self) -> Option<&Key> {
        self.row.as_ref().map(|(key, _)| key)
    }

    /// Returns the row that it leaves.
    fn advance(&mut self) -> io::Result<Option<Row>> {
        while self.rest.is_empty() {
            if let Some(page) = self.summary.page(self.next_page) {
                self.rest = self.run.page(self.section, page, Access::Any)?;
                self.next_page += 1;
            } else if self.section + 1 < self.run.sections() {
                self.summary = self.run.summary(self.section + 1, Access::Any)?;
                (self.section, self.next_page) = (self.section + 1, 0);
            } else {
                return Ok(self.row.take());
            }
        }
        let mut rest = &self.rest[..];
        let (key, value) =
            take_row(&mut rest).filter(|(key, _)| self.key() < Some(key)).ok_or_else(malformed)?;
        let (row, taken) =
            ((key, value.map(|value| self.rest.slice_ref(value))), self.rest.len() - rest.len());
        bytes::Buf::advance(&mut self.rest, taken);
        Ok(self.row.replace(row))
    }
}

/// Several runs as one: of the rows with one key, that of the newest run counts.
#[derive(Debug)]
pub(crate) struct Merged(Vec<Cursor>);

impl Merged {
    /// `runs`: the oldest first.
    pub(crate) fn new(runs: &[Arc<Run>], from: &Key) -> io::Result<Self> {
        let cursors = runs.iter().filter_map(|run| Cursor::new(run, from).transpose());
        Ok(Self(cursors.collect::<io::Result<_>>()?))
    }

    pub(crate) fn next_key(&self) -> Option<Key> {
        self.0.iter().filter_map(Cursor::key).min().copied()
    }

    pub(crate) fn next_row(&mut self) -> io::Result<Option<Row>> {
        let (Some(key), mut newest) = (self.next_key(), None) else { return Ok(None) };
        for cursor in self.0.iter_mut().filter(|cursor| cursor.key() == Some(&key)) {
            newest = cursor.advance()?;
        }
        Ok(newest)
    }
}
