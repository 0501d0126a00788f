//! Room for the data of large shards: extents of the open extent segment, front to back.
//!
//! Owns the allocation and the writing of one piece. A piece that never gets a record is dead space until its segment
//! is emptied.

use crate::{
    drive::{Drive, Purpose},
    error::{FileOperation, StoreError},
    format::{BLOCK, Extent, SegmentKind},
    queue::Claim,
    segment_file::SegmentFile,
    sync::Arc,
    tables::{Tables, Use},
    width,
};
use ashlar_runtime::buf::ALIGN;
use ashlar_types::ShardId;
use bytes::Bytes;
use std::collections::VecDeque;

/// The room that a piece is written to.
#[derive(Debug)]
pub(crate) enum Room {
    /// At the end of the open segment. Up to `spare_bytes` behind the piece are reserved for the next pieces of its shard.
    New { spare_bytes: u64 },
    /// At the start of such a reservation.
    Reserved(Claim),
}

/// The claim on the extent of a piece, and that on the room that is left.
pub(crate) type Written = (Claim, Option<Claim>);

/// Writes one piece of a shard. Only the last piece may have a length that is not a multiple of a block. Blocks.
pub(crate) fn write_piece(
    drive: &Arc<Drive>,
    shard: ShardId,
    parts: &[Bytes],
    room: Room,
    purpose: Purpose,
) -> Result<Written, StoreError> {
    drive.check()?;
    let len = parts.iter().map(|part| width::file(part.len())).sum();
    let mut claim = match room {
        Room::New { spare_bytes } => allocate(drive, len, spare_bytes, purpose)?,
        Room::Reserved(claim) => claim,
    };
    let (file, left) = split(&mut claim, len);
    let offset = claim.extent.offset;
    let failed = |operation, error| drive.write_error(operation, Some(shard), error);
    let writer =
        &claim.writer.insert(file.direct().map_err(|error| failed(FileOperation::Open, error))?).file;
    let written = if parts.iter().all(is_aligned) {
        let parts: Vec<&[u8]> = parts.iter().map(|part| &part[..]).collect();
        writer.write_parts_at(&parts, offset)
    } else {
        let mut blocks = drive.buffers.take(width::memory(len).next_multiple_of(ALIGN));
        let mut at = 0;
        for part in parts {
            blocks[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        // The buffer may hold bytes of another shard.
        blocks[at..].fill(0);
        writer.write_all_at(&blocks, offset)
    };
    written.map_err(|error| failed(FileOperation::Write, error))?;
    Ok((claim, left))
}

/// Shortens a claim to `len`. Returns the file of its segment, and a claim on the remaining blocks.
fn split(claim: &mut Claim, len: u64) -> (Arc<SegmentFile>, Option<Claim>) {
    let (whole, taken) = (claim.extent, len.next_multiple_of(BLOCK));
    let left_len = whole.len.checked_sub(taken).expect("a piece fits its room");
    claim.extent.len = len;
    let file = claim.drive.change_tables(|tables| {
        let segment = tables.segments.get_mut(&whole.segment).expect("a claim keeps its segment");
        segment.pending += u32::from(left_len > 0);
        Arc::clone(&segment.file)
    });
    let extent = Extent { offset: whole.offset + taken, len: left_len, ..whole };
    (file, (left_len > 0).then(|| Claim { drive: Arc::clone(&claim.drive), extent, writer: None }))
}

/// Removes the first `len` bytes.
pub(crate) fn take_front(from: &mut VecDeque<Bytes>, len: u64) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let mut missing = width::memory(len);
    while missing > 0 {
        let Some(mut part) = from.pop_front() else { break };
        if part.len() > missing {
            from.push_front(part.split_off(missing));
        }
        missing -= part.len();
        parts.push(part);
    }
    parts
}

fn is_aligned(part: &Bytes) -> bool {
    part.as_ptr().addr().is_multiple_of(ALIGN) && part.len().is_multiple_of(ALIGN)
}

fn allocate(drive: &Arc<Drive>, len: u64, spare_bytes: u64, purpose: Purpose) -> Result<Claim, StoreError> {
    loop {
        let room = drive.change_tables(|tables| reserve(tables, len, spare_bytes, drive.segment_bytes));
        if let Some(extent) = room {
            return Ok(Claim { drive: Arc::clone(drive), extent, writer: None });
        }
        open_segment(drive, len, purpose)?;
    }
}

/// Takes whole blocks at the end of the open extent segment; seals it if `len` does not fit. `None` if none is open.
fn reserve(tables: &mut Tables, len: u64, spare_bytes: u64, segment_bytes: u64) -> Option<Extent> {
    let id = tables.open_extents?;
    let segment = tables.segments.get_mut(&id)?;
    let end = segment.written + len.next_multiple_of(BLOCK);
    if end > segment_bytes {
        tables.seal_extents(id);
        return None;
    }
    let (offset, end) = (segment.written, end + spare_bytes.min(segment_bytes - end) / BLOCK * BLOCK);
    segment.written = end;
    segment.pending += 1;
    Some(Extent { segment: id, epoch: segment.epoch, offset, len: end - offset })
}

/// Makes another segment the open one, unless somebody else just did.
fn open_segment(drive: &Arc<Drive>, len: u64, purpose: Purpose) -> Result<(), StoreError> {
    if len.next_multiple_of(BLOCK) + BLOCK > drive.segment_bytes {
        return Err(StoreError::TooLarge);
    }
    let _one = crate::sync::locked(&drive.opening_extents);
    if drive.read_tables(|tables| tables.open_extents.is_some()) {
        return Ok(());
    }
    let (file, epoch) = drive.take_segment(SegmentKind::Extents, purpose)?;
    if let Err((operation, error)) = drive.write_header(&file, epoch, 0, 0) {
        drive.change_segments(|tables| tables.set_use(file.id, Use::Junk));
        return Err(drive.write_error(operation, None, error));
    }
    drive.change_tables(|tables| tables.open_extents = Some(file.id));
    Ok(())
}

/// Joins extents that follow each other.
pub(crate) fn merge(extents: impl Iterator<Item = Extent>) -> Box<[Extent]> {
    let mut merged: Vec<Extent> = Vec::new();
    for extent in extents {
        match merged.last_mut() {
            Some(last)
                if last.segment == extent.segment
                    && last.epoch == extent.epoch
                    && last.offset + last.len == extent.offset =>
            {
                last.len += extent.len;
            }
            Some(_) | None => merged.push(extent),
        }
    }
    merged.into_boxed_slice()
}
