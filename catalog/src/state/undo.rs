//! The values that rows had when a snapshot began, for the rows that have changed since and are still to be read.
//!
//! They are collected in memory, and appended to a temporary file in sorted runs. The reader only moves forward, so it
//! reads each run once; where runs have the same row, the oldest has the value from the beginning.
//!
//! ```text
//! entry   table u8 | key length u32 | value length u32, or 2^32 - 1 if there was no row | checksum | key | value
//! ```
//! The file has no name and does not outlive the process. The checksum is 4 bytes of BLAKE3 of the other fields.

use super::scans::{Place, Scan, first_place};
use ashlar_kv::{Batch, Kv, KvError, Table};
use ashlar_runtime::{
    DiskFile,
    sync::{Arc, Mutex, lock},
};
use bytes::Bytes;
use std::{collections::BTreeMap, io, ops::Range};

const HEAD_LEN: usize = 13;
const NO_ROW: u32 = u32::MAX;
/// Memory overhead of one old value, besides its key and value.
const ENTRY_BYTES: usize = 128;

/// The memory limit for a snapshot's old values, and the temporary file for those beyond it.
#[derive(Clone)]
pub struct Spill {
    /// Memory of one snapshot.
    pub after_bytes: usize,
    /// Makes an empty temporary file.
    pub file: Arc<dyn Fn() -> io::Result<Box<dyn DiskFile>> + Send + Sync>,
    /// The free space on the device of those files.
    pub free_bytes: Arc<dyn Fn() -> io::Result<u64> + Send + Sync>,
}

impl Spill {
    /// Appends to a temporary file of `len` bytes, unless that would make it longer than the space that stays free.
    pub fn append(&self, file: &dyn DiskFile, len: u64, bytes: &[u8]) -> io::Result<()> {
        if len + 2 * bytes.len() as u64 > (self.free_bytes)()? {
            return Err(io::Error::other("it would take more than half of the free space"));
        }
        file.write_all_at(bytes, len)
    }
}

/// The side that batches write to.
pub(super) struct Undo {
    spill: Option<Spill>,
    /// Rows before it were read; `None`: all were.
    cursor: Option<Place>,
    values: BTreeMap<Place, Option<Bytes>>,
    bytes: usize,
    file: Option<Arc<dyn DiskFile>>,
    file_len: u64,
    /// Runs that the reader has not seen yet.
    new_runs: Vec<Range<u64>>,
    /// Why the snapshot cannot be completed.
    failure: Option<String>,
}

impl Undo {
    pub(super) fn new(spill: Option<Spill>) -> Self {
        Self {
            spill,
            cursor: Some(first_place()),
            values: BTreeMap::new(),
            bytes: 0,
            file: None,
            file_len: 0,
            new_runs: Vec::new(),
            failure: None,
        }
    }

    fn keep(&mut self, place: Place, value: Option<&[u8]>) {
        self.bytes += ENTRY_BYTES + place.1.len() + value.map_or(0, <[u8]>::len);
        // A copy, because the engine's value may be a slice of a whole block.
        self.values.insert(place, value.map(Bytes::copy_from_slice));
    }

    fn fail(&mut self, why: String) {
        *self = Self { cursor: None, failure: Some(why), ..Self::new(None) };
    }

    fn spill_if_full(&mut self) -> io::Result<()> {
        let Some(spill) = self.spill.as_ref().filter(|spill| self.bytes >= spill.after_bytes) else {
            return Ok(());
        };
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert((spill.file)()?.into()),
        };
        let mut run = Vec::with_capacity(self.bytes);
        for ((table, key), value) in std::mem::take(&mut self.values) {
            encode(&mut run, table, &key, value.as_deref());
        }
        spill.append(&**file, self.file_len, &run)?;
        let end = self.file_len + run.len() as u64;
        self.new_runs.push(self.file_len..end);
        (self.file_len, self.bytes) = (end, 0);
        Ok(())
    }
}

impl Scan for Mutex<Undo> {
    fn before(&self, kv: &dyn Kv, batch: &Batch) -> Result<(), KvError> {
        let mut undo = lock(self);
        for change in &batch.changes {
            let place = (change.table, change.key.clone());
            if undo.cursor.as_ref().is_some_and(|cursor| place >= *cursor)
                && !undo.values.contains_key(&place)
            {
                undo.keep(place, kv.get(change.table, &change.key)?.as_deref());
            }
        }
        // An error fails only the snapshot; the group continues.
        if let Err(error) = undo.spill_if_full() {
            undo.fail(format!("cannot write to a temporary file in the metadata directory: {error}"));
        }
        Ok(())
    }

    fn invalidate(&self) {
        lock(self).fail("the tables were replaced or have failed".into());
    }
}

/// The side that the snapshot reads from.
#[derive(Default)]
pub(super) struct OldValues {
    file: Option<Arc<dyn DiskFile>>,
    /// The next entry of each run, by its row and then its offset, which puts older runs first.
    heads: BTreeMap<(Place, u64), Head>,
    /// The values in memory, for the range that is being read.
    newest: BTreeMap<Place, Option<Bytes>>,
}

struct Head {
    len: usize,
    run_end: u64,
}

impl OldValues {
    /// Moves on to a range of rows. Call it after the range was read from the tables: it then covers every
    /// change that this read has seen.
    pub(super) fn advance(&mut self, undo: &Mutex<Undo>, from: &Place, to: Option<&Place>) -> io::Result<()> {
        let runs = {
            let mut undo = lock(undo);
            if let Some(why) = &undo.failure {
                return Err(io::Error::other(why.clone()));
            }
            let range = undo.values.range(from..).take_while(|(place, _)| to.is_none_or(|to| *place < to));
            self.newest = range.map(|(place, value)| (place.clone(), value.clone())).collect();
            undo.cursor = to.cloned();
            self.file.clone_from(&undo.file);
            std::mem::take(&mut undo.new_runs)
        };
        runs.into_iter().try_for_each(|run| self.enter(run))?;
        while let Some(entry) = self.heads.first_entry().filter(|entry| entry.key().0 < *from) {
            let ((_, offset), head) = entry.remove_entry();
            self.pass(offset, &head)?;
        }
        Ok(())
    }

    /// The first row that has an old value.
    pub(super) fn peek(&self) -> Option<&Place> {
        self.heads.keys().next().map(|(place, _)| place).into_iter().chain(self.newest.keys().next()).min()
    }

    /// Takes the old value of the row that `peek` returned; `None` if the row did not exist.
    pub(super) fn take(&mut self, place: &Place) -> io::Result<Option<Bytes>> {
        let mut oldest = None;
        while let Some(entry) = self.heads.first_entry().filter(|entry| entry.key().0 == *place) {
            let ((_, offset), head) = entry.remove_entry();
            let value = self.pass(offset, &head)?;
            oldest.get_or_insert(value);
        }
        Ok(oldest.or(self.newest.remove(place)).flatten())
    }

    /// Verifies an entry, returns its value, and advances to the next entry of its run.
    fn pass(&mut self, offset: u64, head: &Head) -> io::Result<Option<Bytes>> {
        let entry = self.read(offset, head.len)?;
        let (_, key_len, value_len) = decode_head(&entry)?;
        if entry[HEAD_LEN - 4..HEAD_LEN] != checksum(&entry) {
            return Err(damaged());
        }
        self.enter(offset + head.len as u64..head.run_end)?;
        Ok(value_len.map(|_| entry.slice(HEAD_LEN + key_len..)))
    }

    fn enter(&mut self, run: Range<u64>) -> io::Result<()> {
        if run.is_empty() {
            return Ok(());
        }
        let (table, key_len, value_len) = decode_head(&self.read(run.start, HEAD_LEN)?)?;
        let len = HEAD_LEN + key_len + value_len.unwrap_or(0);
        if len as u64 > run.end - run.start {
            return Err(damaged());
        }
        let key = self.read(run.start + HEAD_LEN as u64, key_len)?;
        self.heads.insert(((table, key), run.start), Head { len, run_end: run.end });
        Ok(())
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; len];
        self.file.as_ref().ok_or_else(damaged)?.read_exact_at(&mut bytes, offset)?;
        Ok(bytes.into())
    }
}

fn encode(run: &mut Vec<u8>, table: Table, key: &[u8], value: Option<&[u8]>) {
    let len = |bytes: &[u8]| u32::try_from(bytes.len()).expect("keys and values are far below 4 GiB");
    let start = run.len();
    run.push(table.number());
    run.extend_from_slice(&len(key).to_le_bytes());
    run.extend_from_slice(&value.map_or(NO_ROW, len).to_le_bytes());
    run.extend_from_slice(&[0; 4]);
    run.extend_from_slice(key);
    run.extend_from_slice(value.unwrap_or_default());
    let sum = checksum(&run[start..]);
    run[start + HEAD_LEN - 4..start + HEAD_LEN].copy_from_slice(&sum);
}

/// The table, the length of the key, and that of the value.
fn decode_head(entry: &[u8]) -> io::Result<(Table, usize, Option<usize>)> {
    let number = |at: usize| u32::from_le_bytes([entry[at], entry[at + 1], entry[at + 2], entry[at + 3]]);
    let table = Table::from_number(entry[0]).ok_or_else(damaged)?;
    Ok((table, number(1) as usize, (number(5) != NO_ROW).then_some(number(5) as usize)))
}

fn checksum(entry: &[u8]) -> [u8; 4] {
    let hash = blake3::Hasher::new().update(&entry[..HEAD_LEN - 4]).update(&entry[HEAD_LEN..]).finalize();
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a temporary file in the metadata directory is corrupt")
}
