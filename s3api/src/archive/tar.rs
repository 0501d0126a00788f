//! The tar format, read in short steps: ustar, PAX records and GNU's long names.
//!
//! The `tar` crate reads the fields of a header. Its iterator is not used, because it cannot pause between steps, reads
//! extensions of any length into memory, and fails on the binary PAX values that macOS writes.

use super::{compression::Expanded, invalid};
use crate::error::{ErrorCode, S3Error, S3Result};
use ::tar::Header;
use ashlar_types::limits::PUT_MAX_LEN;
use bytes::Bytes;
use std::io::{self, Read};

const BLOCK_LEN: usize = 512;
const PIECE_LEN: u64 = 64 << 10;
/// A step ends once it has read this much.
const STEP_LEN: u64 = 128 << 10;
/// An extension may hold a file's extended attributes, which are dropped.
const EXTENSION_LEN_MAX: u64 = 1 << 20;
const NAME_LEN_MAX: usize = 4096;
/// Limits for the PAX records that are kept for one file.
const RECORDS_MAX: usize = 100;
const RECORDS_LEN_MAX: usize = 16 << 10;

pub(crate) enum Item {
    /// Its bytes follow as `Data`.
    File(File),
    /// Never empty.
    Data(Bytes),
    /// A link, a device or a pipe.
    Skipped,
}

pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) len: u64,
    pub(crate) modified: Option<Modified>,
    /// The PAX records whose names begin with `minio.`.
    pub(crate) records: Vec<(String, Vec<u8>)>,
}

/// A time after the start of 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Modified {
    pub(crate) seconds: i64,
    pub(crate) nanos: u32,
}

pub(super) struct Tar {
    input: Expanded,
    offset: u64,
    len_max: u64,
    state: State,
    /// The extended headers that apply to the next entry.
    extended: Option<Extended>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Header,
    /// Within a file, of which so many bytes are left.
    Data(u64),
    /// So many bytes before the next header.
    Skip(u64),
    /// After the block of zeros that ends the entries.
    Trailer,
    Done,
}

#[derive(Default)]
struct Extended {
    name: Option<Vec<u8>>,
    len: Option<u64>,
    modified: Option<Modified>,
    records: Vec<(String, Vec<u8>)>,
}

impl Tar {
    /// `len_max` limits the length of the tar file.
    pub(super) fn new(input: Expanded, len_max: u64) -> Self {
        Self { input, offset: 0, len_max, state: State::Header, extended: None }
    }

    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// The next items, which may be none. Blocks.
    pub(super) fn step(&mut self) -> S3Result<Vec<Item>> {
        self.input.begin_step();
        let (mut items, end) = (Vec::new(), self.offset + STEP_LEN);
        while self.offset < end {
            self.state = match self.state {
                State::Header => self.header(&mut items)?,
                State::Data(0) => State::Skip(self.offset.next_multiple_of(BLOCK_LEN as u64) - self.offset),
                State::Data(left) => {
                    let piece = self.read_exact(left.min(PIECE_LEN))?;
                    let left = left - piece.len() as u64;
                    items.push(Item::Data(piece.into()));
                    State::Data(left)
                }
                State::Skip(0) => State::Header,
                State::Skip(left) => State::Skip(left - self.read_exact(left.min(PIECE_LEN))?.len() as u64),
                // Reading to the end also verifies the checksum of gzip.
                State::Trailer => match self.read(PIECE_LEN)? {
                    piece if piece.is_empty() => State::Done,
                    piece if is_zero(&piece) => State::Trailer,
                    _ => return Err(invalid("it is not a tar file, or has data after its end")),
                },
                State::Done => break,
            };
        }
        Ok(items)
    }

    fn header(&mut self, items: &mut Vec<Item>) -> S3Result<State> {
        let offset = self.offset;
        let block = self.read(BLOCK_LEN as u64)?;
        // minio-go writes no blocks of zeros at the end.
        if is_zero(&block) {
            return if self.extended.is_some() { Err(truncated()) } else { Ok(State::Trailer) };
        }
        let damaged = || invalid(format!("the header at byte {offset} is damaged"));
        match block.first_chunk() {
            Some(block) if is_header(block) => {}
            _ if offset == 0 => return Err(invalid("it is not a tar file")),
            Some(_) => return Err(damaged()),
            None => return Err(truncated()),
        }
        let header = Header::from_byte_slice(&block);
        let (kind, len) = (header.entry_type().as_byte(), header.entry_size().map_err(|_| damaged())?);
        match kind {
            b'x' | b'L' => {
                if len > EXTENSION_LEN_MAX {
                    return Err(invalid(format!("the header at byte {offset} is longer than 1 MiB")));
                }
                let body = self.read_exact(len)?;
                let extended = self.extended.get_or_insert_default();
                if kind == b'x' {
                    extended.add_records(&body)?;
                } else {
                    extended.set_name(body.split(|byte| *byte == 0).next().unwrap_or_default())?;
                }
                Ok(State::Data(0))
            }
            // Records for all entries, the target of a link, and the label of a volume.
            b'g' | b'K' | b'V' => self.skip(len),
            _ => self.entry(header, len, items),
        }
    }

    fn entry(&mut self, header: &Header, len: u64, items: &mut Vec<Item>) -> S3Result<State> {
        let extended = self.extended.take().unwrap_or_default();
        let name = extended.name.unwrap_or_else(|| header.path_bytes().into_owned());
        let len = extended.len.unwrap_or(len);
        let shown = || String::from_utf8_lossy(&name).escape_debug().to_string();
        match header.entry_type().as_byte() {
            // No data follows these, whatever size their header gives.
            b'5' => Ok(State::Header),
            b'1'..=b'4' | b'6' => {
                items.push(Item::Skipped);
                Ok(State::Header)
            }
            // A directory with a list of its names, and one in the oldest format.
            b'D' => self.skip(len),
            b'0' if len == 0 && name.ends_with(b"/") => Ok(State::Header),
            b'0' | b'7' if len > PUT_MAX_LEN => Err(S3Error::new(ErrorCode::EntityTooLarge)
                .message(format!("The file {} in the archive is larger than 5 GiB.", shown()))),
            b'0' | b'7' => {
                self.check_room(len)?;
                let name = std::str::from_utf8(&name)
                    .map_err(|_| invalid(format!("the name {} is not UTF-8", shown())))?;
                let modified = extended.modified.or_else(|| Modified::new(header.mtime().ok()?, 0));
                items.push(Item::File(File {
                    name: name.to_owned(),
                    len,
                    modified,
                    records: extended.records,
                }));
                Ok(State::Data(len))
            }
            b'S' => Err(sparse()),
            kind => Err(invalid(format!("{} has the unknown type {}", shown(), kind.escape_ascii()))),
        }
    }

    fn skip(&self, len: u64) -> S3Result<State> {
        self.check_room(len)?;
        Ok(State::Skip(len.next_multiple_of(BLOCK_LEN as u64)))
    }

    fn check_room(&self, len: u64) -> S3Result<()> {
        if self.offset.saturating_add(len) <= self.len_max {
            return Ok(());
        }
        Err(invalid(format!(
            "it expands to more than {} bytes, the limit for its size. Send it uncompressed",
            self.len_max
        )))
    }

    /// Returns fewer bytes only at the end.
    fn read(&mut self, len: u64) -> S3Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(usize::try_from(len).unwrap_or(0));
        self.offset += self.input.by_ref().take(len).read_to_end(&mut bytes).map_err(unreadable)? as u64;
        self.check_room(0)?;
        Ok(bytes)
    }

    fn read_exact(&mut self, len: u64) -> S3Result<Vec<u8>> {
        let bytes = self.read(len)?;
        if bytes.len() as u64 == len { Ok(bytes) } else { Err(truncated()) }
    }
}

impl Extended {
    fn set_name(&mut self, name: &[u8]) -> S3Result<()> {
        if name.len() > NAME_LEN_MAX {
            return Err(ErrorCode::KeyTooLongError.into());
        }
        self.name = Some(name.to_vec());
        Ok(())
    }

    fn add_records(&mut self, mut rest: &[u8]) -> S3Result<()> {
        let damaged = || invalid("a PAX record is damaged");
        while !rest.is_empty() {
            let (name, value) = split_record(&mut rest).ok_or_else(damaged)?;
            let text = || std::str::from_utf8(value).ok();
            match name {
                // An empty value leaves the header's field in force.
                b"path" | b"size" if value.is_empty() => {}
                b"path" => self.set_name(value)?,
                b"size" => self.len = Some(text().and_then(|text| text.parse().ok()).ok_or_else(damaged)?),
                b"mtime" => self.modified = text().and_then(Modified::parse),
                _ if name.starts_with(b"GNU.sparse.") => return Err(sparse()),
                _ if name.starts_with(b"minio.") => {
                    self.records.push((String::from_utf8_lossy(name).into_owned(), value.to_vec()));
                    let len: usize = self.records.iter().map(|(name, value)| name.len() + value.len()).sum();
                    if self.records.len() > RECORDS_MAX || len > RECORDS_LEN_MAX {
                        return Err(ErrorCode::MetadataTooLarge.into());
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Modified {
    /// Writers that do not know a time give 0.
    fn new(seconds: u64, nanos: u32) -> Option<Self> {
        i64::try_from(seconds).ok().filter(|seconds| *seconds > 0).map(|seconds| Self { seconds, nanos })
    }

    /// Seconds with an optional fraction.
    fn parse(text: &str) -> Option<Self> {
        let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
        Self::new(seconds.parse().ok()?, format!("{fraction:0<9.9}").parse().ok()?)
    }
}

/// Takes `LENGTH NAME=VALUE\n` from the front. The length counts the whole record.
fn split_record<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let space = memchr::memchr(b' ', rest)?;
    let len = std::str::from_utf8(&rest[..space]).ok()?.parse().ok()?;
    let record = rest.split_off(..len)?.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = memchr::memchr(b'=', record)?;
    Some((&record[..equals], &record[equals + 1..]))
}

/// Whether the block has the checksum of a header.
pub(super) fn is_header(block: &[u8; BLOCK_LEN]) -> bool {
    let header = Header::from_byte_slice(block);
    let mut summed = header.clone();
    summed.set_cksum();
    header.cksum().is_ok_and(|given| summed.cksum().is_ok_and(|sum| sum == given))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

fn unreadable(error: io::Error) -> S3Error {
    error.downcast::<S3Error>().unwrap_or_else(|error| {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            truncated()
        } else {
            invalid("its compression is damaged")
        }
    })
}

fn truncated() -> S3Error {
    invalid("it is truncated")
}

fn sparse() -> S3Error {
    invalid("it has a sparse file. Create it without --sparse, or on macOS with --no-read-sparse")
}
