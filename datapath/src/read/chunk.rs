//! One chunk being read: its slots, the streams that are open on them, and what is known of each.
//!
//! Owns opening and continuing shard streams and the verification of every unit that arrives. Which slots a stripe is
//! made of is decided in `stripe`.

use super::{
    drives::{Suspects, candidates},
    judge::Trust,
    plan::ChunkRange,
    rebuild::union,
    span::{Reach, Spans, Wanted},
};
use crate::{
    coding::Coding,
    report::{Damaged, Subject, report},
    shard_io::{ShardError, Unit},
    store::Core,
};
use ashlar_erasure::SlotSet;
use ashlar_hashing::crc64nvme;
use ashlar_types::{Blob, Chunk, ChunkId, DriveId, MissingSlot, ObjectError, ShardId, SlotIndex};
use std::{sync::Arc, time::Duration};

/// Corrupt units of one shard after which it is not asked first any more.
const CORRUPT_MAX: u32 = 2;
/// Rows that are requested at a time unless the caller says otherwise. Few, because a repair holds them while it waits for
/// the drive that it writes to.
const SPAN_ROWS: u64 = 8;

pub(crate) struct ChunkReader {
    pub(crate) core: Arc<Core>,
    pub(crate) coding: Coding,
    pub(crate) chunk: ChunkId,
    pub(crate) range: ChunkRange,
    pub(super) reach: Reach,
    has_slow_client: bool,
    /// The caller keeps the chunk from garbage collection. If not, reading a collected one gives `NoSuchVersion`.
    pub(crate) is_held: bool,
    pub(super) subject: Subject,
    placed: Chunk,
    slots: Vec<SlotReader>,
    local: SlotSet,
    /// The last stripe wanted, and the data slots wanted of it.
    last: (u32, SlotSet),
}

struct SlotReader {
    drives: Vec<DriveId>,
    standing: SlotHealth,
    open: Option<Spans>,
    corrupt: u32,
}

/// How far a slot is trusted to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotHealth {
    Good,
    /// Its drive was slow for other reads: asked when nothing else is left.
    Slow,
    /// Late in this read, down or damaged: asked when nothing else is left.
    Suspect,
    /// There is no such shard.
    Absent,
}

/// Why a slot gave no unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The drive answers, and has no such shard or too few units.
    Missing,
    Corrupt,
    /// The drive does not answer as it should; the shard may be there.
    Away,
}

/// What a fetch brings back.
pub(crate) struct Fetched {
    pub(crate) slot: u8,
    open: Option<Spans>,
    outcome: Result<Unit, Fault>,
    pub(crate) latency: Duration,
}

impl ChunkReader {
    pub(crate) fn new(
        core: &Arc<Core>,
        coding: &Coding,
        subject: &Subject,
        blob: &Blob,
        range: ChunkRange,
        suspects: &Suspects,
    ) -> Result<Self, ObjectError> {
        let placed = usize::try_from(range.index).ok().and_then(|index| blob.chunks.get(index));
        let slots = usize::from(coding.profile.slots());
        let placed = placed
            .filter(|chunk| chunk.slots.len() == slots)
            .ok_or(ObjectError::Internal("a blob has too few chunks for its length"))?
            .clone();
        let (map, slow) = (core.map(), core.slow_drives(&core.reading));
        let slots: Vec<_> = (0..slots)
            .map(|slot| {
                let drives = candidates(&map, &placed, slot);
                let standing = if drives.is_empty() {
                    SlotHealth::Absent
                } else if suspects.contains_all(&drives)
                    || !drives.iter().any(|drive| core.shards.answers(*drive))
                {
                    SlotHealth::Suspect
                } else if slow.contains(&drives[0]) {
                    SlotHealth::Slow
                } else {
                    SlotHealth::Good
                };
                SlotReader { drives, standing, open: None, corrupt: 0 }
            })
            .collect();
        let is_local =
            |slot: &SlotReader| slot.drives.first().is_some_and(|drive| core.shards.is_local(*drive));
        let local =
            slots.iter().zip(0..).filter(|(slot, _)| is_local(slot)).map(|(_, index)| index).collect();
        let geometry = coding.geometry;
        let row_len = geometry.row_len();
        let last_stripe = u32::try_from((range.range.end - 1) / row_len)
            .map_err(|_| ObjectError::Internal("a chunk is too long"))?;
        let last_start = (u64::from(last_stripe) * row_len).max(range.range.start);
        let last_slots =
            geometry.locate(range.chunk_len, last_start, range.range.end).map(|piece| piece.slot).collect();
        Ok(Self {
            core: Arc::clone(core),
            coding: coding.clone(),
            chunk: ChunkId { blob: blob.id, index: range.index },
            range,
            reach: Reach::Rows(SPAN_ROWS),
            has_slow_client: false,
            is_held: true,
            subject: subject.clone(),
            placed,
            slots,
            local,
            last: (last_stripe, last_slots),
        })
    }

    /// Stripes that hold the wanted bytes, first and end.
    pub(crate) fn stripes(&self) -> std::ops::Range<u32> {
        let first = self.range.range.start / self.coding.geometry.row_len();
        u32::try_from(first).unwrap_or(u32::MAX)..self.last.0 + 1
    }

    /// Has the slot asked only when nothing else is left: what its drive has is to be replaced.
    pub(crate) fn distrust(&mut self, slot: SlotIndex) {
        if let Some(reader) = self.slots.get_mut(usize::from(slot.0))
            && reader.standing == SlotHealth::Good
        {
            reader.standing = SlotHealth::Suspect;
        }
    }

    /// Requests so many rows at a time and none ahead; with `None`, as a new reader does.
    pub(crate) fn pace(&mut self, rows: Option<u32>) {
        self.reach = rows.map_or(Reach::Rows(SPAN_ROWS), |rows| Reach::Paced(rows.into()));
    }

    /// The range is a few rows for a slow client, and the caller has memory for them. Such a read neither uses nor reports
    /// the speeds of drives: avoiding one takes k units for one, and with nothing requested ahead all remote drives look slow.
    pub(super) fn serve_slow_client(&mut self) {
        (self.reach, self.has_slow_client) = (Reach::All, true);
        for slot in self.slots.iter_mut().filter(|slot| slot.standing == SlotHealth::Slow) {
            slot.standing = SlotHealth::Good;
        }
    }

    pub(super) fn trust(&self) -> Trust {
        let suspect = union(self.standing(SlotHealth::Suspect), self.standing(SlotHealth::Slow));
        Trust { good: self.standing(SlotHealth::Good), suspect, local: self.local }
    }

    /// The local slots if they answer far sooner than all others, as from the page cache on a busy node. Else none.
    pub(super) fn cached_slots(&self) -> SlotSet {
        let drives = |slots: SlotSet| slots.iter().filter_map(|slot| self.drive_of(slot));
        let remote = self.standing(SlotHealth::Good).without(self.local);
        if !self.has_slow_client && self.core.reading.are_far_sooner(drives(self.local), drives(remote)) {
            self.local
        } else {
            SlotSet::EMPTY
        }
    }

    fn standing(&self, standing: SlotHealth) -> SlotSet {
        self.slots
            .iter()
            .zip(0..)
            .filter(|(slot, _)| slot.standing == standing)
            .map(|(_, index)| index)
            .collect()
    }

    fn wanted(&self, slot: u8, stripe: u32, helper: bool) -> Wanted {
        let (last, last_slots) = self.last;
        // Every stripe has parity.
        let to_the_end =
            helper || stripe == last || last_slots.contains(slot) || slot >= self.coding.geometry.k();
        Wanted {
            shard: ShardId { chunk: self.chunk, slot: SlotIndex(slot) },
            end_unit: if to_the_end { last + 1 } else { last },
            unit_bytes: self.coding.profile.stripe_unit().into(),
            reach: self.reach,
        }
    }

    /// Requests a slot's units from `stripe` on for a later [`Self::fetch`], unless the shard may have moved.
    pub(super) fn request(&mut self, slot: u8, stripe: u32, helper: bool) {
        let wanted = self.wanted(slot, stripe, helper);
        let reader = &mut self.slots[usize::from(slot)];
        if let [drive] = reader.drives[..] {
            reader.open = Spans::early(&self.core, drive, wanted, stripe);
        }
    }

    /// Asks a slot for its unit of a stripe. `helper`: the slot is asked in the place of another, and is likely to be
    /// needed to the end. The future owns what it needs; dropping it closes the slot's stream.
    pub(crate) fn fetch(
        &mut self,
        slot: u8,
        stripe: u32,
        helper: bool,
    ) -> impl Future<Output = Fetched> + Send + use<> {
        let wanted = self.wanted(slot, stripe, helper);
        let expected_len = self.coding.geometry.unit_data_len(self.range.chunk_len, stripe, slot);
        let core = Arc::clone(&self.core);
        let reader = &mut self.slots[usize::from(slot)];
        let open =
            reader.open.take().filter(|open| open.next_unit() == stripe).ok_or_else(|| reader.drives.clone());
        async move {
            let started = core.now();
            let (open, outcome) = match open {
                Ok(open) => continue_source(&core, open, wanted, expected_len).await,
                Err(drives) => open_any(&core, &drives, wanted, stripe, expected_len).await,
            };
            Fetched { slot, open, outcome, latency: core.now().saturating_sub(started) }
        }
    }

    /// Takes note of what a slot answered; the unit, if there is one.
    pub(crate) fn absorb(&mut self, fetched: Fetched, suspects: &mut Suspects) -> Option<Unit> {
        let reader = &mut self.slots[usize::from(fetched.slot)];
        reader.open = fetched.open;
        let fault = match fetched.outcome {
            Ok(unit) => return Some(unit),
            Err(fault) => fault,
        };
        match fault {
            Fault::Missing => reader.standing = SlotHealth::Absent,
            Fault::Corrupt => {
                reader.corrupt += 1;
                if reader.corrupt >= CORRUPT_MAX {
                    reader.standing = SlotHealth::Suspect;
                }
                self.core.metrics.corrupt_units.increment(1);
            }
            Fault::Away => {
                reader.standing = SlotHealth::Suspect;
                suspects.add(&reader.drives);
            }
        }
        if fault != Fault::Away {
            let slot = MissingSlot {
                chunk: self.chunk,
                slot: SlotIndex(fetched.slot),
                pg: self.placed.pg,
                interval: self.placed.interval,
            };
            let others = self.others(fetched.slot);
            report(&self.core, &self.subject, Damaged { slot, others });
        }
        None
    }

    /// The shards of the other slots, where they were written.
    fn others(&self, slot: u8) -> Vec<(DriveId, ShardId)> {
        let placed = self.placed.slots.iter().zip(0..).filter(|(_, index)| *index != slot);
        placed
            .filter_map(|(drive, index)| {
                Some(((*drive)?, ShardId { chunk: self.chunk, slot: SlotIndex(index) }))
            })
            .collect()
    }

    /// Takes note of how long a slot's drive took.
    pub(crate) fn felt(&self, slot: u8, latency: Duration, is_first_stripe: bool) {
        if !self.has_slow_client
            && let Some(drive) = self.slots[usize::from(slot)].drives.first()
        {
            self.core.reading.felt(*drive, latency, self.core.now());
            if is_first_stripe {
                self.core.reading.felt_first(*drive, latency);
            }
        }
    }

    pub(super) fn drive_of(&self, slot: u8) -> Option<ashlar_types::DriveId> {
        self.slots[usize::from(slot)].drives.first().copied()
    }

    /// A slot's first unit is slightly late. Only this chunk avoids the slot.
    pub(super) fn late(&mut self, slot: u8, waited: Duration) {
        self.distrust(SlotIndex(slot));
        if let Some(drive) = self.slots[usize::from(slot)].drives.first() {
            self.core.reading.felt_first(*drive, waited);
        }
    }

    /// A slot has kept a stripe waiting for too long.
    pub(crate) fn overdue(&mut self, slot: u8, suspects: &mut Suspects) {
        let reader = &mut self.slots[usize::from(slot)];
        reader.standing = SlotHealth::Suspect;
        suspects.add(&reader.drives);
    }

    /// Closes all streams: nothing is held for the read while it waits for memory.
    pub(crate) fn rest(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.open = None);
    }

    /// Closes streams of slots that healthy stripes do not need, so that their drives do not hold units ready.
    pub(crate) fn rest_helpers(&mut self, needed: SlotSet) {
        for (reader, index) in self.slots.iter_mut().zip(0..) {
            if !needed.contains(index) {
                reader.open = None;
            }
        }
    }
}

/// Opens the shard on the first drive that has it and takes its first unit.
async fn open_any(
    core: &Core,
    drives: &[DriveId],
    wanted: Wanted,
    first_unit: u32,
    expected_len: u32,
) -> (Option<Spans>, Result<Unit, Fault>) {
    let mut fault = Fault::Missing;
    for drive in drives {
        let found = match Spans::open(core, *drive, wanted, first_unit).await {
            Ok(open) => continue_source(core, open, wanted, expected_len).await,
            Err(error) => (None, Err(fault_of(&error))),
        };
        match found {
            (open, Ok(unit)) => return (open, Ok(unit)),
            (_, Err(Fault::Missing)) => {}
            (_, Err(other)) => fault = other,
        }
    }
    (None, Err(fault))
}

async fn continue_source(
    core: &Core,
    mut open: Spans,
    wanted: Wanted,
    expected_len: u32,
) -> (Option<Spans>, Result<Unit, Fault>) {
    match open.next(core, wanted).await {
        Ok(Some(unit)) if has_len(&unit, expected_len) && (open.verifies() || is_intact(&unit)) => {
            (Some(open), Ok(unit))
        }
        Ok(Some(_)) => (None, Err(Fault::Corrupt)),
        Ok(None) => (None, Err(Fault::Missing)),
        Err(error) => (None, Err(fault_of(&error))),
    }
}

/// The drive has verified the unit; what came since (memory, network) is verified here.
pub(super) fn is_intact(unit: &Unit) -> bool {
    crc64nvme(&unit.bytes) == unit.sum.crc64
}

fn has_len(unit: &Unit, expected: u32) -> bool {
    unit.sum.len == expected && unit.bytes.len() as u64 == u64::from(expected)
}

fn fault_of(error: &ShardError) -> Fault {
    match error {
        ShardError::NotFound => Fault::Missing,
        ShardError::Corrupt { .. } => Fault::Corrupt,
        ShardError::NotMine
        | ShardError::StaleInterval { .. }
        | ShardError::Busy
        | ShardError::Full
        | ShardError::Failed
        | ShardError::Unreachable => Fault::Away,
    }
}
