//! Value files: append-only files beside the engine's, which hold the long values of `Inline`.
//!
//! Owns their bytes and flushes. `inline` knows which records are in use; `docs/formats/values.md` has the layout.
//! A read opens its file and closes it again, so the number of open files does not grow with the store.

use super::io_error;
use crate::KvError;
use ashlar_runtime::sync::{Arc, Mutex, lock};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, BufReader, Read, Seek, SeekFrom, Write},
    num::NonZeroU64,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CHECKSUM_LEN: usize = 8;
/// The checksum, the length of the record and the length of the key.
const HEADER_LEN: usize = CHECKSUM_LEN + 4 + 2;
/// The longest record that is searched for after damage, where any four bytes look like a length.
const SEARCHED_LEN_MAX: u64 = 64 << 10;
/// With more loss, copying all tables of another replica is faster than repairing row by row. Each file costs a scan.
const SHORT_FILES_MAX: usize = 64;
const LOST_BYTES_MAX: u64 = 256 << 20;

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pointer {
    pub(super) file: u64,
    pub(super) offset: u64,
    pub(super) len: u32,
}

impl Pointer {
    pub(super) fn encode(self) -> Vec<u8> {
        [&self.file.to_le_bytes()[..], &self.offset.to_le_bytes(), &self.len.to_le_bytes()].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (file, rest) = bytes.split_first_chunk()?;
        let (offset, len) = rest.split_first_chunk()?;
        let len = u32::from_le_bytes(len.try_into().ok()?);
        Some(Self { file: u64::from_le_bytes(*file), offset: u64::from_le_bytes(*offset), len })
    }

    pub(super) fn end(self) -> u64 {
        self.offset + u64::from(self.len)
    }

    pub(super) fn value_len(self, key: &[u8]) -> usize {
        (self.len as usize).saturating_sub(HEADER_LEN + key.len())
    }

    /// The seed makes a record invalid at any other location.
    fn checksum(self, body: &[u8]) -> [u8; CHECKSUM_LEN] {
        xxh3_64_with_seed(body, self.file.rotate_left(32) ^ self.offset).to_le_bytes()
    }
}

/// A verified record.
pub(super) struct Record {
    pub(super) pointer: Pointer,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

impl Record {
    fn decode(pointer: Pointer, bytes: Vec<u8>) -> Option<Self> {
        let (checksum, body) = bytes.split_first_chunk()?;
        let [.., low, high] = *bytes.first_chunk::<HEADER_LEN>()?;
        let value_at = HEADER_LEN + usize::from(u16::from_le_bytes([low, high]));
        if *checksum != pointer.checksum(body) || value_at > bytes.len() {
            return None;
        }
        let bytes = Bytes::from(bytes);
        Some(Self { pointer, key: bytes.slice(HEADER_LEN..value_at), value: bytes.slice(value_at..) })
    }
}

/// The file that takes new records.
pub(super) struct Tail {
    pub(super) number: u64,
    /// Includes the pending records.
    pub(super) len: u64,
    /// Created with its first record.
    file: Option<Arc<File>>,
    pending: Vec<u8>,
}

impl Tail {
    pub(super) fn new(number: u64) -> Self {
        Self { number, len: 0, file: None, pending: Vec::new() }
    }

    /// Makes room for the records of these keys and values, so that the buffer does not grow by copying.
    pub(super) fn reserve<'a>(&mut self, rows: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
        self.pending.reserve(rows.map(|(key, value)| HEADER_LEN + key.len() + value.len()).sum());
    }

    /// Adds a record, which is readable after [`ValueFiles::write`].
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> Pointer {
        let len = u32::try_from(HEADER_LEN + key.len() + value.len()).expect("values are far below 4 GiB");
        let key_len = u16::try_from(key.len()).expect("the keys of a batch are checked");
        let (pointer, start) = (Pointer { file: self.number, offset: self.len, len }, self.pending.len());
        for part in [&[0; CHECKSUM_LEN][..], &len.to_le_bytes(), &key_len.to_le_bytes(), key, value] {
            self.pending.extend_from_slice(part);
        }
        let (checksum, body) = self.pending[start..].split_at_mut(CHECKSUM_LEN);
        checksum.copy_from_slice(&pointer.checksum(body));
        self.len = pointer.end();
        pointer
    }
}

#[derive(Default)]
struct Unflushed {
    files: BTreeMap<u64, Arc<File>>,
    bytes: u64,
    has_new_file: bool,
}

/// The value files of one generation.
pub(super) struct ValueFiles {
    generation: PathBuf,
    dir: PathBuf,
    unflushed: Mutex<Unflushed>,
    /// Held during a flush. The kernel reports a failure only once, so it is remembered.
    flush_failed: Mutex<bool>,
}

impl ValueFiles {
    pub(super) fn new(generation: &Path) -> Self {
        let (unflushed, flush_failed) = Default::default();
        Self { generation: generation.to_owned(), dir: generation.join("values"), unflushed, flush_failed }
    }

    fn path(&self, file: u64) -> PathBuf {
        self.dir.join(file.to_string())
    }

    fn damaged(&self, file: u64) -> KvError {
        KvError::DamagedValues { path: self.path(file) }
    }

    /// The error for a row that should describe the files, and does not.
    pub(super) fn malformed(&self) -> KvError {
        KvError::Malformed { path: self.dir.clone() }
    }

    fn read_error(&self, file: u64, error: io::Error) -> KvError {
        let is_bad_sector = rustix::io::Errno::from_io_error(&error) == Some(rustix::io::Errno::IO);
        if is_bad_sector || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) {
            return self.damaged(file);
        }
        io_error("read a value file")(error)
    }

    /// Cuts the files to the lengths that the tables in the directory `tables` record, and deletes all other files.
    /// Returns the files that are missing or too short.
    pub(super) fn recover(&self, tables: &Path, lens: &BTreeMap<u64, u64>) -> Result<BTreeSet<u64>, KvError> {
        let (failed, mut short, mut lost_bytes) = (io_error("recover the value files"), BTreeSet::new(), 0);
        if lens.is_empty() && !self.dir.try_exists().map_err(&failed)? {
            return Ok(short);
        }
        fs::create_dir_all(&self.dir).map_err(&failed)?;
        // After a kill, the tables' newest version may be visible but not durable.
        sync_dir(tables).map_err(&failed)?;
        for (&file, &len) in lens {
            let found = match fs::metadata(self.path(file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                found => found.map_err(|error| self.read_error(file, error))?.len(),
            };
            if found < len {
                tracing::error!(path = %self.path(file).display(), found, len, "a value file is missing or too short");
                short.insert(file);
                lost_bytes += len - found;
                if short.len() > SHORT_FILES_MAX || lost_bytes > LOST_BYTES_MAX {
                    return Err(self.damaged(file));
                }
            } else if found > len {
                let opened = File::options().write(true).open(self.path(file));
                opened.and_then(|opened| opened.set_len(len)).map_err(&failed)?;
            }
        }
        for entry in fs::read_dir(&self.dir).map_err(&failed)? {
            let file = entry.map_err(&failed)?.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some(file) = file.filter(|file| !lens.contains_key(file)) {
                self.delete(file)?;
            }
        }
        Ok(short)
    }

    pub(super) fn delete(&self, file: u64) -> Result<(), KvError> {
        match fs::remove_file(self.path(file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(io_error("delete a value file")),
        }
    }

    /// Writes the pending records, without a flush.
    pub(super) fn write(&self, tail: &mut Tail) -> Result<(), KvError> {
        let (pending, is_new) = (std::mem::take(&mut tail.pending), tail.file.is_none());
        if pending.is_empty() {
            return Ok(());
        }
        let failed = io_error("write a value file");
        let file = match &mut tail.file {
            Some(file) => file,
            none => {
                fs::create_dir_all(&self.dir).map_err(&failed)?;
                none.insert(Arc::new(File::create_new(self.path(tail.number)).map_err(&failed)?))
            }
        };
        file.write_all(&pending).map_err(&failed)?;
        let mut unflushed = lock(&self.unflushed);
        unflushed.files.insert(tail.number, Arc::clone(file));
        unflushed.bytes += pending.len() as u64;
        unflushed.has_new_file |= is_new;
        Ok(())
    }

    pub(super) fn unflushed_bytes(&self) -> u64 {
        lock(&self.unflushed).bytes
    }

    /// Makes all written records durable. Writers are not blocked.
    pub(super) fn flush(&self) -> io::Result<()> {
        let mut failed = lock(&self.flush_failed);
        if std::mem::replace(&mut *failed, true) {
            return Err(io::Error::other(KvError::Failed));
        }
        let unflushed = std::mem::take(&mut *lock(&self.unflushed));
        unflushed.files.values().try_for_each(|file| file.sync_data())?;
        if unflushed.has_new_file {
            sync_dir(&self.dir)?;
            sync_dir(&self.generation)?;
        }
        *failed = false;
        Ok(())
    }

    pub(super) fn read(&self, pointer: Pointer, key: &[u8]) -> Result<Bytes, KvError> {
        let mut bytes = vec![0; pointer.len as usize];
        File::open(self.path(pointer.file))
            .and_then(|file| file.read_exact_at(&mut bytes, pointer.offset))
            .map_err(|error| self.read_error(pointer.file, error))?;
        let record = Record::decode(pointer, bytes).filter(|record| record.key == key);
        record.map(|record| record.value).ok_or_else(|| self.damaged(pointer.file))
    }

    /// Starts to read a record into the page cache. The later read reports any error.
    pub(super) fn prefetch(&self, pointer: Pointer) {
        if let Ok(file) = File::open(self.path(pointer.file)) {
            let len = NonZeroU64::new(pointer.len.into());
            let _ = rustix::fs::fadvise(file, pointer.offset, len, rustix::fs::Advice::WillNeed);
        }
    }

    /// Reads the intact records that start in `range`. After damage, it tries every offset.
    pub(super) fn records(&self, file: u64, range: std::ops::Range<u64>) -> Result<Vec<Record>, KvError> {
        let failed = |error| self.read_error(file, error);
        let mut reader = BufReader::with_capacity(64 << 10, File::open(self.path(file)).map_err(failed)?);
        let file_len = reader.get_ref().metadata().map_err(failed)?.len();
        let mut offset = reader.seek(SeekFrom::Start(range.start)).map_err(failed)?;
        let (mut records, mut end_max) = (Vec::new(), file_len);
        while offset < range.end && offset + HEADER_LEN as u64 <= file_len {
            let mut header = [0; HEADER_LEN];
            reader.read_exact(&mut header).map_err(failed)?;
            let [.., a, b, c, d, _, _] = header;
            let pointer = Pointer { file, offset, len: u32::from_le_bytes([a, b, c, d]) };
            let mut bytes = header.to_vec();
            if pointer.end() <= end_max {
                bytes.resize(HEADER_LEN.max(pointer.len as usize), 0);
                reader.read_exact(&mut bytes[HEADER_LEN..]).map_err(failed)?;
            }
            let read = i64::try_from(bytes.len()).expect("a length has 32 bits");
            if let Some(record) = Record::decode(pointer, bytes).filter(|_| read == i64::from(pointer.len)) {
                records.push(record);
                (offset, end_max) = (pointer.end(), file_len);
            } else {
                reader.seek_relative(1 - read).map_err(failed)?;
                (offset, end_max) = (offset + 1, file_len.min(offset + SEARCHED_LEN_MAX));
            }
        }
        Ok(records)
    }
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_sector_is_damage_and_a_lack_of_file_handles_is_not() {
        let of = |errno: rustix::io::Errno| ValueFiles::new(Path::new("")).read_error(1, errno.into());
        assert!(matches!(of(rustix::io::Errno::IO), KvError::DamagedValues { .. }));
        assert!(!matches!(of(rustix::io::Errno::MFILE), KvError::DamagedValues { .. }));
    }

    #[test]
    fn a_record_has_fixed_bytes_and_is_valid_only_unchanged_and_at_its_location() {
        let mut tail = Tail::new(7);
        let pointer = tail.push(b"key", b"value");
        assert_eq!(pointer.encode(), b"\x07\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x16\0\0\0");
        let body = b"\x16\0\0\0\x03\0keyvalue";
        assert_eq!(tail.pending, [&xxh3_64_with_seed(body, 7 << 32).to_le_bytes()[..], body].concat());
        assert_eq!(Record::decode(pointer, tail.pending.clone()).unwrap().value, "value");
        for moved in [Pointer { file: 8, ..pointer }, Pointer { offset: 1, ..pointer }] {
            assert!(Record::decode(moved, tail.pending.clone()).is_none());
        }
        for at in 0..tail.pending.len() {
            let mut changed = tail.pending.clone();
            changed[at] ^= 1;
            assert!(Record::decode(pointer, changed).is_none(), "byte {at}");
        }
    }
}
