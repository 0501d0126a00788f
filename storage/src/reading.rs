//! Reading shards: the record, its body, the units asked for, each verified.
//!
//! A segment may be used again while it is read: what does not verify is looked up once more before it is called
//! damaged, and read from the device itself before that.

use crate::{
    answers::UnitRead,
    drive::Drive,
    error::{DriveFailure, FileOperation, Severity, StoreError, severity},
    extents::take_front,
    format::{BLOCK, Body, Entry, Epoch, Extent, RecordHeader, RecordKind},
    planted::{Plant, planted},
    segment_file::{Access, SegmentFile},
    sync::Arc,
    width,
};
use ashlar_hashing::crc64nvme;
use ashlar_types::{ShardId, ShardStat, UnitSum};
use bytes::Bytes;
use std::{collections::VecDeque, io, ops::Range};

/// Records up to this length are read whole.
const WHOLE_RECORD_MAX: u64 = 32 * 1024;
/// Payload of at least this length is read past the page cache.
const DIRECT_PAYLOAD_MIN: u64 = 1 << 20;
/// Bytes of one buffer, unless a unit is longer. A unit that waits for a slow client keeps its whole buffer in memory.
const BUFFER_BYTES: u64 = 256 * 1024;
/// A read of so many units that does not reach the end of its shard is probably followed by another.
const LONG_STEP_UNITS: usize = 4;
/// How often a shard that moves is looked up again.
const LOOKUPS_MAX: usize = 8;

/// Why a read of one place did not give what was asked for.
#[derive(Debug)]
pub(crate) enum ReadFault {
    /// Not in memory: the device has to be asked.
    Cold,
    /// The record or its body does not verify.
    BadRecord,
    BadUnit(u32),
    NoSuchUnit(u32),
    Io(FileOperation, io::Error),
}

impl ReadFault {
    /// The process lacked file descriptors or memory, which says nothing about the shard.
    pub(crate) fn is_overload(&self) -> bool {
        matches!(self, Self::Io(_, error) if severity(error) == Severity::NoResources)
    }
}

/// The part of a shard that a read of its record needs.
enum Wanted {
    /// Its whole body, without payload.
    Body,
    /// These units. The body has the full checksums of no others.
    Units(Range<u32>),
}

/// A record that verified, as far as it was read.
struct ReadRecord {
    body: Arc<Body>,
    /// What was read of a small shard's payload.
    payload: Option<Bytes>,
}

impl Drive {
    /// Reads consecutive units. `Ok(None)` if the access is warm and the device has to be asked.
    pub(crate) fn read_units(
        &self,
        shard: ShardId,
        units: Range<u32>,
        access: Access,
    ) -> Result<Option<Vec<UnitRead>>, StoreError> {
        let first = units.start;
        let read = self.settle(shard, first, access, |entry, file, epoch, access| {
            self.units_at(shard, entry, file, epoch, units.clone(), access)
        })?;
        if let Some(units) = &read {
            let bytes: usize = units.iter().map(|unit| unit.bytes.len()).sum();
            self.metrics.shard_read_bytes.increment(width::file(bytes));
        }
        Ok(read)
    }

    /// What the shard says of itself.
    pub(crate) fn read_stat(&self, shard: ShardId) -> Result<ShardStat, StoreError> {
        let stat = self.settle(shard, 0, Access::Any, |entry, file, epoch, access| {
            let record = record_at(shard, entry, file, epoch, Wanted::Body, access)?;
            let units = entry.units;
            Ok(ShardStat { meta: Arc::unwrap_or_clone(record.body).meta, len: entry.payload_len, units })
        })?;
        stat.ok_or(StoreError::NotFound)
    }

    /// The body of a shard's record and all its payload, verified from the device, for compaction and scrubbing.
    /// Fails with the fault of this very entry.
    pub(crate) fn read_whole(&self, shard: ShardId, entry: &Entry) -> Result<(Body, Vec<Bytes>), ReadFault> {
        let (file, epoch) =
            self.read_tables(|tables| tables.file(entry.segment)).ok_or(ReadFault::BadRecord)?;
        let record = record_at(shard, entry, &file, epoch, Wanted::Units(0..entry.units), Access::Device)?;
        let read = self.units_of(&record, entry, 0..entry.units, Access::Device)?;
        Ok((Arc::unwrap_or_clone(record.body), read.into_iter().map(|unit| unit.bytes).collect()))
    }

    /// These bytes of the payload of a large shard, verified from the device. `body` is its record's.
    pub(crate) fn read_span(
        &self,
        shard: ShardId,
        entry: &Entry,
        body: &Body,
        span: &Range<u64>,
    ) -> Result<VecDeque<Bytes>, ReadFault> {
        let (mut units, mut skipped, mut at) = (0..0, 0, 0);
        for unit in &body.units {
            units.end += u32::from(at < span.end);
            at += u64::from(unit.len);
            if at <= span.start {
                (units.start, skipped) = (units.start + 1, at);
            }
        }
        let (file, epoch) =
            self.read_tables(|tables| tables.file(entry.segment)).ok_or(ReadFault::BadRecord)?;
        let record = record_at(shard, entry, &file, epoch, Wanted::Units(units.clone()), Access::Device)?;
        let read = self.units_of(&record, entry, units, Access::Device)?;
        let mut bytes = read.into_iter().map(|unit| unit.bytes).collect();
        take_front(&mut bytes, span.start - skipped);
        Ok(bytes)
    }

    /// The body of a shard's record alone.
    pub(crate) fn read_body(&self, shard: ShardId, entry: &Entry) -> Result<Body, ReadFault> {
        let (file, epoch) =
            self.read_tables(|tables| tables.file(entry.segment)).ok_or(ReadFault::BadRecord)?;
        record_at(shard, entry, &file, epoch, Wanted::Body, Access::Device)
            .map(|record| Arc::unwrap_or_clone(record.body))
    }

    /// Looks the shard up and reads; again if it moved meanwhile, and from the device if it does not verify.
    fn settle<T>(
        &self,
        shard: ShardId,
        first: u32,
        access: Access,
        read: impl Fn(&Entry, &Arc<SegmentFile>, Epoch, Access) -> Result<T, ReadFault>,
    ) -> Result<Option<T>, StoreError> {
        let mut access = access;
        let mut former: Option<u64> = None;
        for _ in 0..LOOKUPS_MAX {
            let found = self.with_entry(shard, access, |tables, entry| {
                entry.map(|entry| (entry.clone(), tables.file(entry.segment)))
            })?;
            let Some(found) = found else { return Ok(None) };
            let (entry, file) = found.ok_or(StoreError::NotFound)?;
            let again = former.replace(entry.record) == Some(entry.record);
            let outcome = match &file {
                Some((file, epoch)) => read(&entry, file, *epoch, access),
                None => Err(ReadFault::BadRecord),
            };
            match outcome {
                Ok(read) => return Ok(Some(read)),
                Err(ReadFault::Cold) => return Ok(None),
                Err(ReadFault::NoSuchUnit(units)) => return Err(StoreError::NoSuchUnit { units }),
                Err(fault) if fault.is_overload() => return Err(StoreError::Overloaded),
                // The same record did not verify as the device has it: it is damaged.
                Err(fault) if again && access == Access::Device => {
                    return Err(self.read_error(shard, first, fault));
                }
                Err(ReadFault::BadRecord | ReadFault::BadUnit(_) | ReadFault::Io(..)) => {
                    if access == Access::Warm {
                        return Ok(None);
                    }
                    access = Access::Device;
                }
            }
        }
        Err(StoreError::Overloaded)
    }

    /// Maps a failed read to the caller's error and counts damage. The drive stays in service.
    fn read_error(&self, shard: ShardId, first: u32, fault: ReadFault) -> StoreError {
        let drive = self.identity.drive;
        let unit = match fault {
            ReadFault::BadUnit(unit) => unit,
            ReadFault::NoSuchUnit(units) => return StoreError::NoSuchUnit { units },
            ReadFault::Io(operation, error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                tracing::warn!(%drive, %shard, %operation, %error, "cannot read a shard");
                return DriveFailure { operation, shard: Some(shard), source: Arc::new(error) }.into();
            }
            ReadFault::Cold | ReadFault::BadRecord | ReadFault::Io(..) => first,
        };
        self.metrics.corrupt_units.increment(1);
        tracing::warn!(%drive, %shard, unit, "a unit failed its checksum");
        StoreError::Corrupt { unit }
    }

    fn units_at(
        &self,
        shard: ShardId,
        entry: &Entry,
        file: &SegmentFile,
        epoch: Epoch,
        units: Range<u32>,
        access: Access,
    ) -> Result<Vec<UnitRead>, ReadFault> {
        if units.end > entry.units {
            return Err(ReadFault::NoSuchUnit(entry.units));
        }
        let record = self.record_for(shard, entry, file, epoch, &units, access)?;
        let read = self.units_of(&record, entry, units.clone(), access)?;
        if units.start > 0 && units.end == entry.units {
            self.long_reads.close(shard);
        }
        Ok(read)
    }

    /// The record for reading these units. It is kept if they look like a step of a long read.
    fn record_for(
        &self,
        shard: ShardId,
        entry: &Entry,
        file: &SegmentFile,
        epoch: Epoch,
        units: &Range<u32>,
        access: Access,
    ) -> Result<ReadRecord, ReadFault> {
        if access != Access::Device && !entry.extents.is_empty() {
            if let Some(body) = self.long_reads.body(shard, entry.record) {
                return Ok(ReadRecord { body, payload: None });
            }
            if units.len() >= LONG_STEP_UNITS && units.end < entry.units {
                let record = record_at(shard, entry, file, epoch, Wanted::Units(0..entry.units), access)?;
                self.long_reads.open(entry.record, Arc::clone(&record.body));
                return Ok(record);
            }
        }
        record_at(shard, entry, file, epoch, Wanted::Units(units.clone()), access)
    }

    fn units_of(
        &self,
        record: &ReadRecord,
        entry: &Entry,
        units: Range<u32>,
        access: Access,
    ) -> Result<Vec<UnitRead>, ReadFault> {
        if units.is_empty() {
            return Ok(Vec::new());
        }
        let (offset, wanted) = locate(&record.body, &units).ok_or(ReadFault::NoSuchUnit(entry.units))?;
        let mut payload = match &record.payload {
            Some(payload) => {
                let range = width::memory(offset)..width::memory(offset + len_of(wanted));
                if payload.len() < range.end {
                    return Err(ReadFault::BadUnit(units.start));
                }
                [payload.slice(range)].into()
            }
            None => self.payload(entry, offset, wanted, access).map_err(|fault| match fault {
                ReadFault::BadRecord => ReadFault::BadUnit(units.start),
                // The units before the end of a truncated file are intact.
                ReadFault::Io(_, error)
                    if error.kind() == io::ErrorKind::UnexpectedEof && units.len() > 1 =>
                {
                    let is_bad = |unit: &u32| self.units_of(record, entry, *unit..*unit + 1, access).is_err();
                    ReadFault::BadUnit(units.clone().find(is_bad).unwrap_or(units.start))
                }
                ReadFault::Cold | ReadFault::BadUnit(_) | ReadFault::NoSuchUnit(_) | ReadFault::Io(..) => {
                    fault
                }
            })?,
        };
        let mut read = Vec::with_capacity(wanted.len());
        for (sum, unit) in wanted.iter().zip(units) {
            let bytes = match <[Bytes; 1]>::try_from(take_front(&mut payload, sum.len.into())) {
                Ok([whole]) => whole,
                Err(parts) => parts.concat().into(),
            };
            let skipped = planted(Plant::ChecksumOverWrongRange) && !read.is_empty();
            if !skipped && !verifies(&bytes, sum) {
                return Err(ReadFault::BadUnit(unit));
            }
            read.push(UnitRead { sum: sum.clone(), bytes });
        }
        Ok(read)
    }

    /// The bytes of the units at `offset` of a payload that was not read with its record.
    fn payload(
        &self,
        entry: &Entry,
        offset: u64,
        units: &[UnitSum],
        access: Access,
    ) -> Result<VecDeque<Bytes>, ReadFault> {
        let len = len_of(units);
        if entry.extents.is_empty() {
            let (file, _) =
                self.read_tables(|tables| tables.file(entry.segment)).ok_or(ReadFault::BadRecord)?;
            let mut bytes = vec![0; width::memory(len)];
            let start = entry.offset + width::file(RecordHeader::LEN) + u64::from(entry.body_len) + offset;
            fill(&file, &mut bytes, start, access)?;
            return Ok([bytes.into()].into());
        }
        // Long reads go past the page cache, and never keep an async worker.
        if access == Access::Warm && len >= DIRECT_PAYLOAD_MIN {
            return Err(ReadFault::Cold);
        }
        // Blocks around what is wanted, so that long reads go straight into the buffer.
        let blocks = offset / BLOCK * BLOCK..(offset + len).next_multiple_of(BLOCK);
        let direct = matches!(access, Access::Device | Access::Uncached) || len >= DIRECT_PAYLOAD_MIN;
        let unit_len = len_of(&units[..1]).max(1).next_multiple_of(BLOCK);
        let step = (BUFFER_BYTES / unit_len).max(1) * unit_len;
        let starts = blocks.clone().step_by(width::memory(step));
        let mut buffers: Vec<_> = starts
            .map(|start| (start, self.buffers.take(width::memory(step.min(blocks.end - start)))))
            .collect();
        let mut filled = blocks.start;
        for (extent, mut at, part) in extent_parts(entry, blocks.clone()) {
            let (file, epoch) =
                self.read_tables(|tables| tables.file(extent.segment)).ok_or(ReadFault::BadRecord)?;
            if epoch != extent.epoch {
                return Err(ReadFault::BadRecord);
            }
            let outs = buffers.iter_mut().filter_map(|(start, buffer)| {
                let index = |at: u64| width::memory(at.saturating_sub(*start)).min(buffer.len());
                let range = index(part.start)..index(part.end);
                (!range.is_empty()).then(|| &mut buffer[range])
            });
            if direct {
                let read = file.read_blocks(&mut outs.collect::<Vec<_>>(), at);
                read.map_err(|error| ReadFault::Io(FileOperation::Read, error))?;
            } else {
                for out in outs {
                    fill(&file, out, at, access)?;
                    at += width::file(out.len());
                }
            }
            filled = part.end;
        }
        if filled < blocks.end {
            return Err(ReadFault::BadRecord);
        }
        let mut bytes = buffers.into_iter().map(|(_, buffer)| Bytes::from_owner(buffer)).collect();
        take_front(&mut bytes, offset - blocks.start);
        Ok(bytes)
    }
}

fn len_of(units: &[UnitSum]) -> u64 {
    units.iter().map(|sum| u64::from(sum.len)).sum()
}

/// The offset of some units in the payload, and their checksums.
fn locate<'a>(body: &'a Body, units: &Range<u32>) -> Option<(u64, &'a [UnitSum])> {
    let (start, end) = (width::memory(units.start.into()), width::memory(units.end.into()));
    Some((len_of(body.units.get(..start)?), body.units.get(start..end)?))
}

/// Divides a range of the payload by extents: each with the offset of its part in the segment, and the part.
fn extent_parts(entry: &Entry, range: Range<u64>) -> impl Iterator<Item = (&Extent, u64, Range<u64>)> {
    let mut end = 0;
    entry.extents.iter().filter_map(move |extent| {
        let start = end;
        end += extent.len.next_multiple_of(BLOCK);
        let part = range.start.max(start)..range.end.min(end);
        (!part.is_empty()).then(|| (extent, extent.offset + (part.start - start), part))
    })
}

fn verifies(bytes: &[u8], sum: &UnitSum) -> bool {
    planted(Plant::NoChecksumOnRead) || crc64nvme(bytes) == sum.crc64
}

fn fill(file: &SegmentFile, out: &mut [u8], offset: u64, access: Access) -> Result<(), ReadFault> {
    match file.read(out, offset, access) {
        Ok(true) => Ok(()),
        Ok(false) => Err(ReadFault::Cold),
        Err(error) => Err(ReadFault::Io(FileOperation::Read, error)),
    }
}

/// Reads and verifies a shard's record; a short one with its payload if that is wanted.
fn record_at(
    shard: ShardId,
    entry: &Entry,
    file: &SegmentFile,
    epoch: Epoch,
    wanted: Wanted,
    access: Access,
) -> Result<ReadRecord, ReadFault> {
    let described = width::file(RecordHeader::LEN) + u64::from(entry.body_len);
    let (with_payload, units) = match wanted {
        Wanted::Body => (false, 0..entry.units),
        Wanted::Units(units) => (true, units),
    };
    let whole = with_payload && u64::from(entry.stored_len) <= WHOLE_RECORD_MAX;
    let len = if whole { u64::from(entry.stored_len).max(described) } else { described };
    let mut bytes = vec![0; width::memory(len)];
    fill(file, &mut bytes, entry.offset, access)?;
    let header = RecordHeader::decode(&bytes).ok_or(ReadFault::BadRecord)?;
    let right = header.shard == shard
        && header.epoch == epoch
        && header.body_len == entry.body_len
        && header.payload_len == entry.payload_len
        && header.units == entry.units
        && header.kind != RecordKind::Delete;
    if !right {
        return Err(ReadFault::BadRecord);
    }
    let described = width::memory(described);
    let body =
        bytes.get(RecordHeader::LEN..described).and_then(|body| Body::decode_for(body, &header, units));
    let body = body.ok_or(ReadFault::BadRecord)?;
    let payload = (whole && entry.extents.is_empty()).then(|| Bytes::from(bytes).slice(described..));
    Ok(ReadRecord { body: Arc::new(body), payload })
}
