//! Repairs damaged small objects with the copies in the metadata archive's bases and entries.
//!
//! Every value that the archive has for an object's key is a candidate, because versions move between rows. A value that was
//! joined from parts or appends is assembled by the version's manifest. The digest of the damaged row decides in both cases.

use super::{StateError, StateMachine, decode, install::rows_in_piece, ranges::key_of, transfers::Located};
use crate::{
    archive::ArchiveState,
    command::{Command, ContentWrite, PartitionCommand, Scope},
    ranges::{Item, Section, ShareCommand},
    tables::{
        self,
        record::{PartRecord, Stored, VersionRecord},
    },
};
use ashlar_kv::{Change, Table, row_digest};
use ashlar_runtime::sync::lock;
use ashlar_types::{BucketId, Content, ExtentSource, ObjectKey, VersionUid};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The chains of pieces that are tried for a value. Only refused appends make more than a few.
const CHAINS_MAX: u32 = 256;

/// One search of the archive, for the rows that were damaged when it began.
#[derive(Default)]
pub struct Salvage {
    keys: BTreeMap<(BucketId, ObjectKey), Vec<Wanted>>,
    pub repaired: u64,
}

/// A damaged row of `Inline`.
struct Wanted {
    row: Bytes,
    digest: [u8; 32],
    len: usize,
    uid: VersionUid,
    /// The offsets in the value of the manifest's inline entries, by their length and CRC.
    by_sum: BTreeMap<(u64, u64), Vec<usize>>,
    /// The same by their offset in the object, unless that is encrypted. Plain appends merge their entries.
    by_offset: BTreeMap<u64, usize>,
    /// The candidates at each offset of the value, in the order of the log. They include those of refused appends.
    pieces: BTreeMap<usize, Vec<Vec<u8>>>,
    /// A piece ends where the value does.
    has_end: bool,
}

/// A source of inline bytes.
#[derive(Clone, Copy)]
enum Found<'a> {
    /// A row of a base.
    Row(&'a [u8], &'a [u8]),
    /// A version as it was written or moved.
    Version(VersionUid, &'a [u8]),
    /// With the version and the offset at which it begins.
    Append(VersionUid, u64, &'a Content),
    Part(&'a Content),
}

impl Salvage {
    /// The number of objects that are still wanted.
    pub fn wanted(&self) -> usize {
        self.keys.values().map(Vec::len).sum()
    }

    /// Drops the objects that were repaired or deleted meanwhile. Does not block.
    pub fn refresh(&mut self, state: &StateMachine) {
        let damaged = BTreeSet::from_iter(state.damaged_values(usize::MAX));
        self.keys.values_mut().for_each(|rows| rows.retain(|wanted| damaged.contains(&wanted.row)));
    }

    /// Searches a piece of a base.
    pub fn piece(&mut self, state: &StateMachine, piece: &[u8]) -> Result<(), StateError> {
        let has_bytes = |change: &Change| matches!(change.table, Table::Inline | Table::Parts);
        for Change { table, key: row, value } in rows_in_piece(piece).into_iter().filter(has_bytes) {
            let (Some(bucket), Some((key, _)), Some(value)) =
                (tables::parse_bucket(&row), tables::parse_escaped(&row), value)
            else {
                continue;
            };
            if table == Table::Inline {
                self.offer(state, &(bucket, key), Found::Row(&row, &value))?;
            } else if let Ok(part) = decode::<PartRecord>(table, &value) {
                self.offer(state, &(bucket, key), Found::Part(&part.content))?;
            }
        }
        Ok(())
    }

    /// Searches the command of an entry.
    pub fn command(&mut self, state: &StateMachine, command: &Command) -> Result<(), StateError> {
        let Command::Partition(command) = command else { return Ok(()) };
        let command = command.without_cause();
        if let PartitionCommand::Share { bucket, command: ShareCommand::Take { page, .. } } = command {
            return page.items.iter().try_for_each(|item| self.item(state, *bucket, item));
        }
        let Scope::Key(bucket, key) = command.scope() else { return Ok(()) };
        let key = (bucket, key.clone());
        let Some(Ok(write)) = self.keys.contains_key(&key).then(|| command.clone().into_write()) else {
            return Ok(());
        };
        let found = match &write {
            ContentWrite::PutVersion(put) => Found::Version(put.uid, &put.content.inline),
            ContentWrite::Undelete(undelete) => Found::Version(undelete.uid, &undelete.content.inline),
            ContentWrite::AppendVersion(append) => Found::Append(append.seen, append.offset, &append.content),
            ContentWrite::PutPart(part) => Found::Part(&part.content),
            ContentWrite::TransferBlob(_) => return Ok(()),
        };
        self.offer(state, &key, found)
    }

    /// Searches a row that a split has moved here.
    fn item(&mut self, state: &StateMachine, bucket: BucketId, item: &Item) -> Result<(), StateError> {
        let Ok(key) = key_of(item) else { return Ok(()) };
        if item.section == Section::Parts
            && let Ok(part) = decode::<PartRecord>(Table::Parts, &item.value)
        {
            self.offer(state, &(bucket, key), Found::Part(&part.content))?;
        } else if let Some(value) = &item.inline
            && let Ok(version) = decode::<VersionRecord>(Table::Versions, &item.value)
            && let Some(object) = version.object()
        {
            self.offer(state, &(bucket, key), Found::Version(object.uid, value))?;
        }
        Ok(())
    }

    fn offer(
        &mut self,
        state: &StateMachine,
        key: &(BucketId, ObjectKey),
        found: Found<'_>,
    ) -> Result<(), StateError> {
        let Some(rows) = self.keys.get_mut(key) else { return Ok(()) };
        let mut values = Vec::new();
        rows.retain_mut(|wanted| {
            wanted.take(found).map(|value| values.push((wanted.row.clone(), value))).is_none()
        });
        for (row, value) in values {
            self.repaired += u64::from(state.repair_value(&row, &value)?);
        }
        Ok(())
    }
}

impl Wanted {
    /// Returns the value, once it is known.
    fn take(&mut self, found: Found<'_>) -> Option<Vec<u8>> {
        match found {
            Found::Row(_, value) | Found::Version(_, value) if self.is_value(value) => {
                return Some(value.to_vec());
            }
            Found::Row(row, value) if row == self.row => self.add(0, value),
            Found::Version(uid, value) if uid == self.uid => self.add(0, value),
            Found::Append(uid, offset, content) if uid == self.uid => {
                match self.by_offset.range(..=offset).next_back() {
                    Some((start, at)) => self.add(at.saturating_add(memory(offset - start)), &content.inline),
                    None => self.add_entries(content),
                }
            }
            Found::Part(content) => self.add_entries(content),
            Found::Row(..) | Found::Version(..) | Found::Append(..) => return None,
        }
        self.has_end.then(|| self.join())?
    }

    fn is_value(&self, value: &[u8]) -> bool {
        value.len() == self.len && row_digest(Table::Inline, &self.row, value) == self.digest
    }

    fn add_entries(&mut self, content: &Content) {
        for entry in &content.manifest.entries {
            if let ExtentSource::Inline { offset } = entry.source
                && let Some(bytes) =
                    content.inline.get(offset as usize..).and_then(|rest| rest.get(..memory(entry.len)))
            {
                self.by_sum
                    .remove(&(entry.len, entry.crc64))
                    .into_iter()
                    .flatten()
                    .for_each(|at| self.add(at, bytes));
            }
        }
    }

    fn add(&mut self, at: usize, bytes: &[u8]) {
        let end = at.saturating_add(bytes.len());
        if at < end && end <= self.len {
            self.has_end |= end == self.len;
            let known = self.pieces.entry(at).or_default();
            if !known.iter().any(|piece| piece == bytes) {
                known.push(bytes.to_vec());
            }
        }
    }

    /// Tries the earlier pieces first: of two appends at one offset, the group has usually refused the second.
    fn join(&self) -> Option<Vec<u8>> {
        let pieces_at = |at| self.pieces.get(&at).into_iter().flatten().rev().map(move |piece| (at, piece));
        let (mut value, mut untried, mut chains) = (Vec::new(), Vec::from_iter(pieces_at(0)), 0);
        while let Some((at, piece)) = untried.pop().filter(|_| chains < CHAINS_MAX) {
            value.truncate(at);
            value.extend_from_slice(piece);
            if self.is_value(&value) {
                return Some(value);
            }
            chains += u32::from(!self.pieces.contains_key(&value.len()));
            untried.extend(pieces_at(value.len()));
        }
        None
    }
}

fn memory(len: u64) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX)
}

impl StateMachine {
    /// The damaged rows that no search of the archive has covered yet. Does not block.
    pub fn unsearched_values(&self) -> BTreeSet<Bytes> {
        &BTreeSet::from_iter(self.damaged_values(usize::MAX)) - &self.not_in_archive()
    }

    /// The damaged rows that a search has missed, unless the archive was behind then and has caught up.
    pub(super) fn not_in_archive(&self) -> BTreeSet<Bytes> {
        let damaged = BTreeSet::from_iter(self.damaged_values(usize::MAX));
        let archive = if damaged.is_empty() { ArchiveState::default() } else { self.archive() };
        let mut missed = lock(&self.missed);
        missed.retain(|row, lacked| {
            damaged.contains(row) && lacked.is_none_or(|changes| !archive.has(changes))
        });
        missed.keys().cloned().collect()
    }

    pub fn begin_salvage(&self) -> Result<Salvage, StateError> {
        let (mut salvage, rows, snapshot) =
            (Salvage::default(), self.unsearched_values(), self.kv.snapshot()?);
        for row in rows {
            let (Some(bucket), Some((key, _)), Some(sequence)) =
                (tables::parse_bucket(&row), tables::parse_escaped(&row), tables::parse_sequence(&row))
            else {
                continue;
            };
            let found = Located::find(&*snapshot, bucket, &key, sequence)?;
            let (Some(Located { object, .. }), Some(digest), Some(len)) =
                (found, self.kv.inline_digest(&row)?, self.kv.inline_len(&row)?)
            else {
                continue;
            };
            let manifest = match object.stored {
                Stored::Manifest => super::pages::whole(&*snapshot, &row)?.unwrap_or_default().manifest,
                Stored::Inline | Stored::Nothing => object.inline_manifest(),
            };
            let (by_sum, by_offset, pieces, has_end) = Default::default();
            let mut wanted = Wanted { row, digest, len, uid: object.uid, by_sum, by_offset, pieces, has_end };
            let mut start = 0;
            for entry in manifest.entries {
                if let ExtentSource::Inline { offset } = entry.source {
                    wanted.by_sum.entry((entry.len, entry.crc64)).or_default().push(offset as usize);
                    wanted
                        .by_offset
                        .extend(object.metadata.seal.is_none().then_some((start, offset as usize)));
                }
                start += entry.len;
            }
            salvage.keys.entry((bucket, key)).or_default().push(wanted);
        }
        Ok(salvage)
    }

    /// Records that the archive lacks the objects that are still wanted. `lacked`: a count of changes that it had not reached.
    pub fn end_salvage(&self, salvage: Salvage, lacked: Option<u64>) {
        lock(&self.missed).extend(salvage.keys.into_values().flatten().map(|wanted| (wanted.row, lacked)));
    }
}
