//! Room for the data of large shards: extents of the open extent segment, front to back.
//!
//! Owns the allocation and the writing of pieces. A piece that never gets a record is dead space until its segment
//! is emptied.

use crate::{
    drive::{Drive, Purpose},
    error::{FileOperation, StoreError},
    format::{BLOCK, Extent, SegmentKind},
    handles::Handle,
    queue::Claim,
    segment_file::SegmentFile,
    sync::Arc,
    tables::{Tables, Use},
    width,
};
use ashlar_runtime::buf::ALIGN;
use ashlar_types::ShardId;
use bytes::Bytes;
use std::{collections::VecDeque, io};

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
    let writer = claim.writer.insert(file.direct().map_err(|error| failed(FileOperation::Open, error))?);
    write_blocks(writer, &in_blocks(drive, parts), offset)
        .map_err(|error| failed(FileOperation::Write, error))?;
    Ok((claim, left))
}

/// Room for a piece, if the open segment has it. Does not block.
pub(crate) fn claim(drive: &Arc<Drive>, len: u64) -> Option<Claim> {
    let extent = drive.change_tables(|tables| reserve(tables, len, 0, drive.segment_bytes))?;
    Some(Claim { drive: Arc::clone(drive), extent: Extent { len, ..extent }, writer: None })
}

/// Whether `next` begins with the first block after `extent`.
pub(crate) fn is_before(extent: &Extent, next: &Extent) -> bool {
    extent.segment == next.segment && extent.offset + extent.len.next_multiple_of(BLOCK) == next.offset
}

/// Writes pieces that follow each other from `start` on, with one call. The handle must be kept until the flush. Blocks.
pub(crate) fn write_adjacent<'a>(
    drive: &Drive,
    start: &Extent,
    pieces: impl Iterator<Item = &'a [Bytes]>,
) -> Result<Handle, StoreError> {
    let (file, _) =
        drive.read_tables(|tables| tables.file(start.segment)).expect("a claim keeps its segment");
    let failed = |operation, error| drive.write_error(operation, None, error);
    let writer = file.direct().map_err(|error| failed(FileOperation::Open, error))?;
    let blocks: Vec<Bytes> = pieces.flat_map(|parts| in_blocks(drive, parts)).collect();
    write_blocks(&writer, &blocks, start.offset).map_err(|error| failed(FileOperation::Write, error))?;
    Ok(writer)
}

fn write_blocks(writer: &Handle, blocks: &[Bytes], offset: u64) -> io::Result<()> {
    writer.file.write_parts_at(&blocks.iter().map(|part| &part[..]).collect::<Vec<_>>(), offset)
}

/// The same bytes as whole, aligned blocks; from the first part that is not, a padded copy.
fn in_blocks(drive: &Drive, parts: &[Bytes]) -> Vec<Bytes> {
    let (aligned, rest) = parts.split_at(parts.iter().take_while(|part| is_aligned(part)).count());
    let (mut blocks, mut rest) = (aligned.to_vec(), VecDeque::from(rest.to_vec()));
    while rest.iter().any(|part| !part.is_empty()) {
        // Reads share the pool, and have no use for longer buffers.
        let parts = take_front(&mut rest, drive.piece_max());
        let mut copy =
            drive.buffers.take(parts.iter().map(Bytes::len).sum::<usize>().next_multiple_of(ALIGN));
        let mut at = 0;
        for part in parts {
            copy[at..at + part.len()].copy_from_slice(&part);
            at += part.len();
        }
        // The buffer may hold bytes of another shard.
        copy[at..].fill(0);
        blocks.push(Bytes::from_owner(copy));
    }
    blocks
}

/// Shortens a claim to `len`. Returns the file of its segment, and a claim on the remaining blocks.
fn split(claim: &mut Claim, len: u64) -> (Arc<SegmentFile>, Option<Claim>) {
    let (whole, taken) = (claim.extent, len.next_multiple_of(BLOCK));
    let left_len = whole.len.checked_sub(taken).expect("a piece fits its room");
    claim.extent.len = len;
    let file = claim.drive.change_tables(|tables| {
        let segment = tables.segments.get_mut(&whole.segment).expect("a claim keeps its segment");
        if left_len > 0 {
            segment.pending.insert(whole.offset, whole.offset + taken);
            segment.pending.insert(whole.offset + taken, whole.offset + whole.len);
        }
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
    segment.pending.insert(offset, end);
    segment.pending_bytes += end - offset;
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
