//! The whole state as a stream of pieces, and its replacement by one.
//!
//! ```text
//! piece   format version (1) u8 | kind u8 | body
//! rows    kind 0; body: { table u8 | key length u32 | key | value length u32 | value }*
//! end     kind 1; body: rows in all u64 | BLAKE3 of all pieces before this one, 32 bytes
//! ```
//! Numbers are little-endian. Rows come in order of table and key.
//!
//! An install loads a replacement beside the state in use and takes its place only when the end piece agrees: a
//! stream that ends early, or a crash, changes nothing.

use super::{Cached, StateError, StateMachine, decode, digest::Digests, gaps::Gaps, recent::Recent};
use crate::{
    archive::secrets::{self, Replacement},
    planted::{Plant, planted},
    tables::{self, record::GroupRecord},
};
use ashlar_kv::{Batch, Change, Table};
use ashlar_runtime::sync::lock;
use ashlar_types::Feature;

const FORMAT_VERSION: u8 = 1;
const ROWS: u8 = 0;
const END: u8 = 1;

/// Why a snapshot was not installed. Nothing has changed, unless it was `State`.
#[derive(Debug, thiserror::Error)]
pub enum InstallError<E> {
    /// From the stream.
    #[error("cannot receive the snapshot")]
    Source(E),
    #[error("the snapshot has the unknown format version {0}")]
    UnknownVersion(u8),
    #[error("the snapshot is malformed")]
    Malformed,
    #[error("the snapshot is truncated")]
    Truncated,
    #[error("the snapshot does not match its digest")]
    BadDigest,
    /// The sender's rows are not what it applied: they changed at rest, and must not spread.
    #[error("the snapshot is corrupt: rows of {tables:?} do not match their recorded digests")]
    RowsDiffer { tables: Vec<Table> },
    #[error(transparent)]
    State(StateError),
}

impl StateMachine {
    /// Replaces everything, position included, by a snapshot; durable when it returns.
    pub fn install<E>(
        &self,
        pieces: &mut dyn Iterator<Item = Result<Vec<u8>, E>>,
    ) -> Result<(), InstallError<E>> {
        // The outer result is what the guarded change sees: refused snapshots leave the state machine whole.
        self.change(|cached, recent| {
            let refused = self.load(pieces)?;
            if refused.is_none() {
                *cached = Cached::read(self.group, &*self.kv)?;
                *recent = Recent::default();
                *lock(&self.gaps) = Gaps::default();
            }
            Ok(refused)
        })
        .map_err(InstallError::State)?
        .map_or(Ok(()), Err)
    }

    fn load<E>(
        &self,
        pieces: &mut dyn Iterator<Item = Result<Vec<u8>, E>>,
    ) -> Result<Option<InstallError<E>>, StateError> {
        let mut replacement = self.kv.replace()?;
        let mut digest = blake3::Hasher::new();
        let mut rows = 0;
        let (mut kept, mut found) = (None, Digests::default());
        loop {
            let piece = match pieces.next() {
                None => return Ok(Some(InstallError::Truncated)),
                Some(Err(error)) => return Ok(Some(InstallError::Source(error))),
                Some(Ok(piece)) => piece,
            };
            match piece.as_slice() {
                [FORMAT_VERSION, ROWS, body @ ..] => {
                    let Some(batch) = parse_rows(body) else { return Ok(Some(InstallError::Malformed)) };
                    rows += batch.changes.len() as u64;
                    digest.update(&piece);
                    for Change { table, key, value } in &batch.changes {
                        found.add(*table, key, value.as_deref().unwrap_or_default());
                        if (*table, key.as_ref()) == (Table::Meta, tables::DIGESTS) {
                            kept = value.clone();
                        }
                    }
                    if batch.changes.iter().any(allows_separate_values) {
                        replacement.separate_values()?;
                    }
                    replacement.write(batch)?;
                }
                [FORMAT_VERSION, END, body @ ..] => {
                    if body != end_body(rows, &digest) {
                        return Ok(Some(InstallError::BadDigest));
                    }
                    if let Some(kept) = kept {
                        let kept: Digests = decode(Table::Meta, &kept)?;
                        let tables = kept.difference(&found);
                        if !tables.is_empty() && !planted(Plant::SnapshotWithoutTable) {
                            return Ok(Some(InstallError::RowsDiffer { tables }));
                        }
                    }
                    self.replace_tables(|| replacement.commit())?;
                    return Ok(None);
                }
                [FORMAT_VERSION, ..] | [] => return Ok(Some(InstallError::Malformed)),
                [version, ..] => return Ok(Some(InstallError::UnknownVersion(*version))),
            }
        }
    }
}

fn allows_separate_values(Change { table, key, value }: &Change) -> bool {
    (*table, key.as_ref()) == (Table::Meta, tables::GROUP)
        && decode::<GroupRecord>(Table::Meta, value.as_deref().unwrap_or_default())
            .is_ok_and(|group| group.has(Feature::SeparateValues))
}

/// The beginning of a piece of rows.
pub(super) fn rows_piece() -> Vec<u8> {
    vec![FORMAT_VERSION, ROWS]
}

pub(super) fn end_piece(rows: u64, digest: &blake3::Hasher) -> Vec<u8> {
    [&[FORMAT_VERSION, END], end_body(rows, digest).as_slice()].concat()
}

/// Turns a snapshot of group 0 into one with other secrets, a piece at a time.
#[derive(Default)]
pub struct PieceRewriter {
    rows: u64,
    digest: blake3::Hasher,
}

impl PieceRewriter {
    /// `None`: the piece is malformed.
    pub fn rewrite(&mut self, piece: &[u8], by: Replacement<'_>) -> Option<Vec<u8>> {
        let [FORMAT_VERSION, ROWS, body @ ..] = piece else {
            return piece.starts_with(&[FORMAT_VERSION, END]).then(|| end_piece(self.rows, &self.digest));
        };
        let mut piece = rows_piece();
        for Change { table, key, value } in parse_rows(body)?.changes {
            if let Some(value) = secrets::in_row(table, &key, &value.unwrap_or_default(), by) {
                push_row(&mut piece, table, &key, &value);
                self.rows += 1;
            }
        }
        self.digest.update(&piece);
        Some(piece)
    }
}

/// Whether these are all pieces of a snapshot, unchanged.
pub fn is_whole<E>(pieces: impl Iterator<Item = Result<Vec<u8>, E>>) -> bool {
    let (mut rows, mut digest) = (0, blake3::Hasher::new());
    let mut pieces = pieces.map(Result::unwrap_or_default);
    while let Some(piece) = pieces.next() {
        match piece.as_slice() {
            [FORMAT_VERSION, ROWS, body @ ..] => {
                let Some(batch) = parse_rows(body) else { return false };
                rows += batch.changes.len() as u64;
                digest.update(&piece);
            }
            [FORMAT_VERSION, END, body @ ..] => {
                return body == end_body(rows, &digest) && pieces.next().is_none();
            }
            _ => return false,
        }
    }
    false
}

fn end_body(rows: u64, digest: &blake3::Hasher) -> Vec<u8> {
    let mut body = rows.to_le_bytes().to_vec();
    body.extend_from_slice(digest.finalize().as_bytes());
    body
}

pub(super) fn row_len(key: &[u8], value: &[u8]) -> usize {
    1 + 4 + key.len() + 4 + value.len()
}

pub(super) fn push_row(piece: &mut Vec<u8>, table: Table, key: &[u8], value: &[u8]) {
    let len =
        |bytes: &[u8]| u32::try_from(bytes.len()).expect("keys and values are far below 4 GiB").to_le_bytes();
    piece.push(table.number());
    piece.extend_from_slice(&len(key));
    piece.extend_from_slice(key);
    piece.extend_from_slice(&len(value));
    piece.extend_from_slice(value);
}

/// The end piece has none, and so has a malformed one.
pub(super) fn rows_in_piece(piece: &[u8]) -> Vec<Change> {
    piece.strip_prefix(&[FORMAT_VERSION, ROWS]).and_then(parse_rows).unwrap_or_default().changes
}

fn parse_rows(mut body: &[u8]) -> Option<Batch> {
    fn field<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
        let (len, rest) = body.split_first_chunk::<4>()?;
        let (field, rest) = rest.split_at_checked(usize::try_from(u32::from_le_bytes(*len)).ok()?)?;
        *body = rest;
        Some(field)
    }
    let mut batch = Batch::default();
    while let Some((number, rest)) = body.split_first() {
        body = rest;
        let table = Table::from_number(*number)?;
        let key = field(&mut body)?;
        let value = field(&mut body)?;
        batch.put(table, key.to_vec(), value.to_vec());
    }
    Some(batch)
}
