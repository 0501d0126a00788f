//! Giving space back: empty segments are used again, mostly dead ones are emptied, dead runs of the others are punched.
//!
//! A pass works beside the drive's users: what it moves goes through the commit queue like any shard, a little at a
//! time, and a move is void if the shard was replaced or deleted meanwhile.

use crate::{
    checkpoint,
    drive::{Drive, LOG_RESERVE, Purpose},
    error::{FileOperation, StoreError},
    extents::{self, take_front},
    format::{BLOCK, Body, Entry, Extent, RecordKind, SegmentId, SegmentKind},
    lookup::Holder,
    queue::{NewShard, Queue, Work, new_shard},
    reading::ReadFault,
    sync::{Arc, atomic::Ordering, locked, receive},
    tables::{Segment, Use, extent_weight},
    width,
};
use ashlar_types::{ShardId, limits::GIB};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// The shortest dead run worth a hole.
const HOLE_MIN: u64 = 64 * 1024;
/// After so many holes, or so many segments searched for them, a pass begins no further segment.
const HOLES_MAX: usize = 256;
const SEARCHED_MAX: usize = 64;
/// A log segment is searched for holes again when this share of it has died. The search reads a row for each shard.
const SEARCH_SHARE: u64 = 64;
/// Bytes of spare segments kept of a kind, as far as that is not much of the drive: writing into them again costs no
/// allocation, making new ones costs writing them twice. The files of others are removed.
const SPARE_BYTES: u64 = 4 * GIB;
const SPARE_SHARE: u64 = 16;
const SPARES_MIN: u64 = 2;
/// Segments emptied in one pass, if the free ones can take their contents.
const VICTIMS_MAX: u64 = 8;
/// Bytes moved between two looks at whether the drive is being closed, all of them on their way at once.
const MOVE_BYTES: u64 = 1 << 20;

/// What a pass of reclaiming did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reclaimed {
    /// Segments that can be used again, or whose files were removed.
    pub segments: u64,
    /// Shards written elsewhere, with those that were replaced or deleted before that counted.
    pub moved_shards: u64,
    pub moved_bytes: u64,
    /// Bytes given back to the file system by holes.
    pub punched_bytes: u64,
}

pub(crate) fn pass(drive: &Arc<Drive>, queue: &Queue) -> Result<Reclaimed, StoreError> {
    drive.check()?;
    let mut reclaimed = Reclaimed::default();
    recycle(drive, &mut reclaimed)?;
    let victims = victims(drive);
    #[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
    drive.metrics.compaction_debt_bytes.set(debt(drive) as f64);
    if !victims.is_empty() {
        drive.for_each_holder(&victims, |holders| {
            empty(drive, queue, &victims, entries_in(drive, &victims, &holders)?, &mut reclaimed)
        })?;
    }
    free_log(drive, &mut reclaimed)?;
    punch(drive, &mut reclaimed)?;
    Ok(reclaimed)
}

/// Takes back log segments that hold nothing but what checkpoints still need: they can be used again once both
/// checkpoints are behind them. Does not wait for the commit thread, which calls it when only the reserve is left.
pub(crate) fn free_log(drive: &Drive, reclaimed: &mut Reclaimed) -> Result<(), StoreError> {
    for _ in 0..2 {
        if !log_waits_for_checkpoint(drive) {
            break;
        }
        checkpoint::write(drive)?;
    }
    recycle(drive, reclaimed)
}

/// Takes back segments in which nothing is live.
fn recycle(drive: &Drive, reclaimed: &mut Reclaimed) -> Result<(), StoreError> {
    let keep_from = locked(&drive.checkpoints).older_from;
    let spares_max = (SPARE_BYTES.min(drive.capacity / SPARE_SHARE) / drive.segment_bytes).max(SPARES_MIN);
    let mut unlink = Vec::new();
    drive.change_segments(|tables| {
        tables.seal_dead_extents();
        let mut spares = BTreeMap::from([
            (SegmentKind::Log, tables.spares(SegmentKind::Log)),
            (SegmentKind::Extents, tables.spares(SegmentKind::Extents)),
        ]);
        for (id, segment) in &mut tables.segments {
            let empty = is_empty(segment) && !is_needed(segment, keep_from);
            if segment.using == Use::Junk {
                unlink.push(*id);
            } else if empty {
                let spares = spares.entry(segment.kind).or_insert(0);
                reclaimed.segments += 1;
                // A file with holes is not written again: that would allocate in the middle of flushes.
                if segment.allocated >= drive.segment_bytes && *spares < spares_max {
                    *spares += 1;
                    segment.using = Use::Spare;
                    segment.written = BLOCK;
                } else {
                    unlink.push(*id);
                }
            }
        }
    });
    for id in unlink {
        drive.unlink_segment(id)?;
    }
    Ok(())
}

fn is_empty(segment: &Segment) -> bool {
    segment.using == Use::Sealed && segment.live == 0 && segment.pending.is_empty() && !segment.is_punching
}

/// Whether a checkpoint would read the log from this segment on.
fn is_needed(segment: &Segment, keep_from: u64) -> bool {
    segment.kind == SegmentKind::Log && segment.end_record > keep_from
}

fn log_waits_for_checkpoint(drive: &Drive) -> bool {
    let keep_from = locked(&drive.checkpoints).older_from;
    let newest_from = locked(&drive.checkpoints).newest_from;
    drive.read_tables(|tables| {
        // Without a batch since the newest checkpoint, or the one before, another one would change nothing.
        let moves_on = tables.applied.next_record > newest_from || newest_from > keep_from;
        moves_on && tables.segments.values().any(|segment| is_empty(segment) && is_needed(segment, keep_from))
    })
}

/// Whether moving what is live out of a segment is worth it.
fn is_victim(segment: &Segment, short: bool) -> bool {
    let used = segment.written.saturating_sub(BLOCK);
    let worth = if short { segment.live < used - used / 8 } else { segment.live < used / 2 };
    segment.using == Use::Sealed && segment.pending.is_empty() && segment.live > 0 && !segment.stuck && worth
}

/// Segments to empty, those with the least in them first. Without room for extents, the log's come first.
fn victims(drive: &Drive) -> BTreeSet<SegmentId> {
    let short = drive.is_short();
    let room = drive.free_segments(&drive.fill()).saturating_sub(LOG_RESERVE);
    drive.read_tables(|tables| {
        let mut victims: Vec<(bool, u64, SegmentId)> = tables
            .segments
            .iter()
            .filter(|(_, segment)| is_victim(segment, short))
            .map(|(id, segment)| (room == 0 && segment.kind == SegmentKind::Extents, segment.live, *id))
            .collect();
        victims.sort_unstable();
        victims.into_iter().take(width::memory(room.clamp(1, VICTIMS_MAX))).map(|(.., id)| id).collect()
    })
}

/// Live bytes that should be moved.
fn debt(drive: &Drive) -> u64 {
    drive.read_tables(|tables| {
        let victims = tables.segments.values().filter(|segment| is_victim(segment, false));
        victims.map(|segment| segment.live).sum()
    })
}

fn is_in(entry: &Entry, segments: &BTreeSet<SegmentId>) -> bool {
    segments.contains(&entry.segment) || entry.extents.iter().any(|extent| segments.contains(&extent.segment))
}

/// The entries of the holders that are still in the segments, in on-disk order.
fn entries_in(
    drive: &Drive,
    segments: &BTreeSet<SegmentId>,
    holders: &[Holder],
) -> Result<Vec<(ShardId, Entry)>, StoreError> {
    let mut entries = Vec::new();
    for shard in holders.iter().map(|holder| holder.shard).collect::<BTreeSet<_>>() {
        entries
            .extend(drive.entry(shard)?.filter(|entry| is_in(entry, segments)).map(|entry| (shard, entry)));
    }
    entries.sort_unstable_by_key(|(_, entry)| (entry.segment, entry.offset));
    Ok(entries)
}

/// Moves the shards elsewhere. `false`: no more can be moved now.
fn empty(
    drive: &Arc<Drive>,
    queue: &Queue,
    victims: &BTreeSet<SegmentId>,
    holders: Vec<(ShardId, Entry)>,
    reclaimed: &mut Reclaimed,
) -> Result<bool, StoreError> {
    let (mut waiting, mut bytes, mut goes_on) = (Vec::new(), 0, true);
    for (shard, entry) in holders {
        if drive.stopping.load(Ordering::Relaxed) {
            goes_on = false;
            break;
        }
        let new = match copy(drive, victims, shard, &entry) {
            Ok(new) => new,
            Err(CopyFault::Unreadable(fault)) => {
                leave_alone(drive, victims, shard, &entry, &fault)?;
                continue;
            }
            // Not enough room to move anything now.
            Err(CopyFault::Store(StoreError::Full)) => {
                goes_on = false;
                break;
            }
            Err(CopyFault::Store(error)) => return Err(error),
        };
        let len = new.header.stored_len()
            + new.claims.iter().map(|claim| extent_weight(&claim.extent)).sum::<u64>();
        waiting.push(queue.push(Work::Move { new, from: entry.record }, None)?);
        bytes += len;
        reclaimed.moved_shards += 1;
        reclaimed.moved_bytes += len;
        if bytes >= MOVE_BYTES {
            bytes = 0;
            if !settle(&mut waiting)? {
                return Ok(false);
            }
        }
    }
    Ok(settle(&mut waiting)? && goes_on)
}

type Outcome = tokio::sync::oneshot::Receiver<Result<(), StoreError>>;

/// Waits for all of them, whatever becomes of some: a move that is still on its way would come after what follows.
/// The first error counts. `false`: there was no room for one.
fn settle(waiting: &mut Vec<Outcome>) -> Result<bool, StoreError> {
    let mut settled = Ok(());
    for outcome in waiting.drain(..) {
        let outcome = receive(outcome).unwrap_or(Err(StoreError::Closed));
        settled = settled.and(outcome);
    }
    match settled {
        Err(StoreError::Full) => Ok(false),
        settled => settled.map(|()| true),
    }
}

enum CopyFault {
    Unreadable(ReadFault),
    Store(StoreError),
}

impl From<StoreError> for CopyFault {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<ReadFault> for CopyFault {
    fn from(fault: ReadFault) -> Self {
        if fault.is_overload() { Self::Store(StoreError::Overloaded) } else { Self::Unreadable(fault) }
    }
}

/// A new record of the shard, verified, with its extents in the victims written elsewhere.
fn copy(
    drive: &Arc<Drive>,
    victims: &BTreeSet<SegmentId>,
    shard: ShardId,
    entry: &Entry,
) -> Result<NewShard, CopyFault> {
    if entry.damaged {
        return Err(ReadFault::BadRecord.into());
    }
    if entry.extents.is_empty() {
        let (body, payload) = drive.read_whole(shard, entry)?;
        let mut new = new_shard(drive, RecordKind::Small, entry.payload_len, &body)?;
        new.payload = payload;
        return Ok(new);
    }
    let body = drive.read_body(shard, entry)?;
    let (mut claims, mut placed, mut at) = (Vec::new(), Vec::new(), 0);
    let is_moved = |extent: &Extent| victims.contains(&extent.segment);
    for run in entry.extents.chunk_by(|one, next| is_moved(one) == is_moved(next)) {
        let span = at..at + run.iter().map(|extent| extent.len).sum::<u64>();
        at = span.end;
        // Moving the others would leave dead bytes that make the next victim, without end.
        if !run.iter().any(is_moved) {
            placed.extend(run);
            continue;
        }
        let mut payload = drive.read_span(shard, entry, &body, &span)?;
        for from in span.clone().step_by(width::memory(drive.piece_max())) {
            let piece = take_front(&mut payload, drive.piece_max().min(span.end - from));
            let room = extents::Room::New { spare_bytes: 0 };
            let (claim, _) = extents::write_piece(drive, shard, &piece, room, Purpose::MovedExtents)?;
            placed.push(claim.extent);
            claims.push(claim);
        }
    }
    let body = Body { extents: extents::merge(placed.into_iter()).to_vec(), ..body };
    let mut new = new_shard(drive, RecordKind::Large, entry.payload_len, &body)?;
    new.claims = claims;
    Ok(new)
}

/// What cannot be read stays where it is until it is repaired from other drives; its segments are not tried again.
fn leave_alone(
    drive: &Drive,
    victims: &BTreeSet<SegmentId>,
    shard: ShardId,
    entry: &Entry,
    fault: &ReadFault,
) -> Result<(), StoreError> {
    // It may have been deleted or replaced while it was read.
    if drive.entry(shard)?.is_none_or(|now| now.record != entry.record) {
        return Ok(());
    }
    drive.change_tables(|tables| {
        for (id, _) in entry.places().filter(|(id, _)| victims.contains(id)) {
            if let Some(segment) = tables.segments.get_mut(&id) {
                segment.stuck = true;
            }
        }
    });
    drive.metrics.corrupt_units.increment(1);
    tracing::warn!(
        drive = %drive.identity.drive,
        %shard,
        ?fault,
        "compaction cannot move a shard: it failed verification"
    );
    Ok(())
}

/// Punches dead runs out of sealed segments. One in which shards still die is left alone unless space is short: it may soon be
/// empty, and is used again only without holes. So is one that a slow upload pins.
fn punch(drive: &Drive, reclaimed: &mut Reclaimed) -> Result<(), StoreError> {
    let short = drive.is_short();
    let needs_checkpoint = |segment: &Segment| !segment.sealed_durably && segment.is_pinned();
    if short && drive.read_tables(|tables| tables.segments.values().any(needs_checkpoint)) {
        match checkpoint::write(drive) {
            Ok(()) | Err(StoreError::Full) => {}
            Err(error) => return Err(error),
        }
    }
    let keep_from = locked(&drive.checkpoints).older_from;
    let candidate = |segment: &Segment| {
        let share = if segment.kind == SegmentKind::Log { segment.written / SEARCH_SHARE } else { 0 };
        segment.using == Use::Sealed
            && segment.sealed_durably
            && if segment.pending.is_empty() { segment.live > 0 } else { short && segment.is_pinned() }
            && !is_needed(segment, keep_from)
            && unclaimed(segment) >= segment.searched_dead + HOLE_MIN.max(share)
            && (short || segment.dead() == segment.dead_before)
    };
    let candidates: BTreeMap<SegmentId, Segment> = drive.change_tables(|tables| {
        let chosen = tables.segments.iter().filter(|(_, segment)| candidate(segment)).take(SEARCHED_MAX);
        let chosen: BTreeMap<_, _> = chosen.map(|(id, segment)| (*id, segment.clone())).collect();
        for (id, segment) in &mut tables.segments {
            (segment.dead_before, segment.is_punching) = (segment.dead(), chosen.contains_key(id));
        }
        chosen
    });
    if candidates.is_empty() {
        return Ok(());
    }
    let punched = punch_all(drive, candidates, reclaimed);
    drive
        .change_tables(|tables| tables.segments.values_mut().for_each(|segment| segment.is_punching = false));
    punched
}

fn unclaimed(segment: &Segment) -> u64 {
    segment.dead().saturating_sub(segment.pending_bytes)
}

fn punch_all(
    drive: &Drive,
    candidates: BTreeMap<SegmentId, Segment>,
    reclaimed: &mut Reclaimed,
) -> Result<(), StoreError> {
    // Claims come before holders, because a claim ends only after its shard is in the index.
    let claimed = |segment: &Segment| {
        let mut blocks = LiveBlocks::new(segment.written);
        segment.pending.iter().for_each(|(start, end)| blocks.add(&(*start..*end)));
        blocks
    };
    let mut live: BTreeMap<_, _> = candidates.iter().map(|(id, segment)| (*id, claimed(segment))).collect();
    drive.for_each_holder(&candidates.keys().copied().collect(), |holders| {
        for Holder { segment, range, .. } in holders {
            live.entry(segment).and_modify(|blocks| blocks.add(&range));
        }
        Ok(true)
    })?;
    let mut holes_left = HOLES_MAX;
    for ((id, segment), live) in candidates.into_iter().zip(live.into_values()) {
        let failed = |operation, error| drive.write_error(operation, None, error);
        let writer = segment.file.direct().map_err(|error| failed(FileOperation::Open, error))?;
        for hole in live.dead_runs() {
            holes_left = holes_left.saturating_sub(1);
            let len = hole.end - hole.start;
            writer.file.punch(hole.start, len).map_err(|error| failed(FileOperation::Punch, error))?;
        }
        let allocated = writer.file.allocated_bytes().unwrap_or(segment.allocated);
        reclaimed.punched_bytes += segment.allocated.saturating_sub(allocated);
        drive.change_segments(|tables| {
            if let Some(now) = tables.segments.get_mut(&id) {
                now.allocated = allocated;
                now.searched_dead = unclaimed(&segment);
            }
        });
        if holes_left == 0 {
            break;
        }
    }
    Ok(())
}

/// Which whole blocks of a segment hold something live.
struct LiveBlocks(Vec<bool>);

impl LiveBlocks {
    /// Only the segment's header is live.
    fn new(written: u64) -> Self {
        Self((0..written / BLOCK).map(|block| block == 0).collect())
    }

    fn add(&mut self, range: &Range<u64>) {
        let block = |number: u64| width::memory(number.min(width::file(self.0.len())));
        let blocks = block(range.start / BLOCK)..block(range.end.div_ceil(BLOCK));
        self.0[blocks].fill(true);
    }

    /// The runs of dead blocks that are worth a hole.
    fn dead_runs(&self) -> impl Iterator<Item = Range<u64>> {
        let mut end = 0;
        self.0.chunk_by(|a, b| a == b).filter_map(move |run| {
            let start = end;
            end = start + width::file(run.len()) * BLOCK;
            (!run[0] && end - start >= HOLE_MIN).then_some(start..end)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_runs_are_whole_blocks_between_what_is_live() {
        const K: u64 = 1024;
        let dead_runs = |live: Vec<Range<u64>>, written| {
            let mut blocks = LiveBlocks::new(written);
            live.iter().for_each(|range| blocks.add(range));
            blocks.dead_runs().collect::<Vec<_>>()
        };
        assert_eq!(dead_runs(Vec::new(), 1024 * K), vec![4 * K..1024 * K]);
        assert_eq!(dead_runs(Vec::new(), 67 * K), vec![]);
        let live = vec![300 * K + 1..301 * K, 100 * K..101 * K + 7];
        assert_eq!(dead_runs(live, 340 * K), vec![4 * K..100 * K, 104 * K..300 * K]);
    }
}
