//! A position in one table that moves forward, by rows or by jumps.
//!
//! Rows are read a few at a time, so that two tables can be scanned side by side and skipping a group of keys
//! costs one seek. The first read after a jump is short, because a listing of groups needs only one row of
//! each.
//!
//! A cursor skips a limited number of removed rows, then stops at a [`Step::Cut`]. The caller's results are
//! complete up to there, and it should respond. If it continues anyway, each step advances by one removed
//! row.

use super::{KeyRange, KvError, KvRead, Table, after_prefix};
use bytes::Bytes;
use std::{collections::VecDeque, ops::ControlFlow};

const FIRST_READ: usize = 2;
const READ_MAX: usize = 256;
/// Removed rows passed by a cursor: about 20 ms.
const PATIENCE: u32 = 10_000;

pub struct Cursor<'a> {
    kv: &'a dyn KvRead,
    table: Table,
    /// Not read yet.
    rest: KeyRange,
    read: VecDeque<Step>,
    read_len: usize,
    patience: u32,
    exhausted: bool,
}

/// What a cursor meets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Row {
        key: Bytes,
        value: Bytes,
    },
    /// A removed row, after which nothing was looked at.
    Cut {
        key: Bytes,
    },
}

impl Step {
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Row { key, value: _ } | Self::Cut { key } => key,
        }
    }
}

impl<'a> Cursor<'a> {
    pub fn new(kv: &'a dyn KvRead, table: Table, range: KeyRange) -> Self {
        let (read, exhausted) = (VecDeque::new(), range.is_empty());
        Self { kv, table, rest: range, read, read_len: FIRST_READ, patience: PATIENCE, exhausted }
    }

    /// So many rows will be taken without a jump: the first read has them all.
    #[must_use]
    pub fn expecting(self, rows: usize) -> Self {
        Self { read_len: rows.max(FIRST_READ), ..self }
    }

    /// What is at the position.
    pub fn peek(&mut self) -> Result<Option<&Step>, KvError> {
        if self.read.is_empty() && !self.exhausted {
            self.fill()?;
        }
        Ok(self.read.front())
    }

    /// What is at the position, and moves past it.
    pub fn take(&mut self) -> Result<Option<Step>, KvError> {
        self.peek()?;
        Ok(self.read.pop_front())
    }

    /// Moves to the first row not before `key`; never back.
    pub fn seek(&mut self, key: &[u8]) {
        while self.read.front().is_some_and(|step| step.key() < key) {
            self.read.pop_front();
        }
        if self.read.is_empty() && key > self.rest.from.as_slice() {
            self.rest.from = key.to_vec();
            self.exhausted |= self.rest.is_empty();
            self.read_len = FIRST_READ;
        }
    }

    /// Moves past all rows that begin with `prefix` (and all before them).
    pub fn skip_prefix(&mut self, prefix: &[u8]) {
        match after_prefix(prefix) {
            Some(after) => self.seek(&after),
            None => {
                self.read.clear();
                self.exhausted = true;
            }
        }
    }

    fn fill(&mut self) -> Result<(), KvError> {
        let (read, want) = (&mut self.read, self.read_len);
        let cut = self.kv.scan_bounded(self.table, &self.rest, &mut self.patience, &mut |key, value| {
            let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            read.push_back(Step::Row { key, value });
            if read.len() < want { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let is_cut = cut.is_some();
        read.extend(cut.map(|key| Step::Cut { key }));
        match self.read.back() {
            Some(last) if is_cut || self.read.len() == want => {
                self.rest.from.clear();
                self.rest.from.extend_from_slice(last.key());
                self.rest.from.push(0);
            }
            _ => self.exhausted = true,
        }
        self.read_len = (want * 2).min(READ_MAX);
        Ok(())
    }
}
