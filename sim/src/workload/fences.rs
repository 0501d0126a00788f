//! Slots that move to other drives while clients write, and what may count of such a write.
//!
//! A move imitates a placement group's controller: the next interval begins, and every metadata group is
//! notified that the slot's old drive takes no more shards. Writers know the newest placement or an earlier
//! one. Invariant: if a write began after the fence was committed, none of its shards counts on a drive that
//! the slot had left.

use super::caller::{Caller, Pace};
use crate::{check::history::Value, world::Seed};
use ashlar_catalog::command::{Command, FencePg, PartitionCommand, SupersededSlot};
use ashlar_runtime::sync::lock;
use ashlar_types::{Blob, Chunk, DriveId, GroupId, Interval, PgId, SlotIndex};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

const PGS: u32 = 2;
const SLOTS: u8 = 3;
/// Shards without which a write does not count.
const QUORUM: u8 = 2;
/// How far behind a writer's map may be.
const STALE: usize = 3;

pub(crate) struct Fences(Mutex<State>);

struct State {
    moment: u64,
    next_drive: u32,
    placements: BTreeMap<PgId, Vec<Placement>>,
    fences: Vec<Fence>,
    /// By blob: what its writer says of its chunk, and when it began.
    sent: BTreeMap<u128, (u64, Chunk)>,
    hits: u64,
}

#[derive(Clone)]
struct Placement {
    interval: Interval,
    drives: Vec<DriveId>,
}

/// Of one slot, in one metadata group.
#[derive(Clone, Copy)]
struct Fence {
    group: GroupId,
    pg: PgId,
    slot: SlotIndex,
    /// That the slot has left.
    drive: DriveId,
    since: Interval,
    committed: Option<u64>,
}

impl Fence {
    fn hits(&self, group: GroupId, chunk: &Chunk, slot: SlotIndex, drive: DriveId) -> bool {
        (self.group, self.pg, self.slot, self.drive) == (group, chunk.pg, slot, drive)
            && chunk.interval < self.since
    }

    fn command(&self) -> Command {
        let superseded = vec![SupersededSlot { slot: self.slot, drive: self.drive }];
        let fence = FencePg { pg: self.pg, interval: self.since, quorum: QUORUM, superseded };
        Command::Partition(PartitionCommand::FencePg(fence))
    }
}

impl Default for Fences {
    fn default() -> Self {
        let drives = |pg: u32| (1..=u32::from(SLOTS)).map(|slot| DriveId(10 * pg + slot)).collect();
        let first = |pg| (PgId(pg), vec![Placement { interval: Interval(1), drives: drives(pg) }]);
        Self(Mutex::new(State {
            moment: 0,
            next_drive: 1_000,
            placements: (1..=PGS).map(first).collect(),
            fences: Vec::new(),
            sent: BTreeMap::new(),
            hits: 0,
        }))
    }
}

impl Fences {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Where the bytes of a value went. To be asked right before the write is proposed.
    pub(crate) fn chunk(&self, value: Value, seed: &mut Seed) -> Chunk {
        let state = &mut *self.state();
        state.moment += 1;
        let pg = PgId(1 + u32::try_from(seed.below(u64::from(PGS))).expect("few groups"));
        let known = &state.placements[&pg];
        let behind = if seed.chance(60) { 0 } else { seed.index(STALE.min(known.len())) };
        let placement = &known[known.len() - 1 - behind];
        let mut slots: Vec<Option<DriveId>> = placement.drives.iter().copied().map(Some).collect();
        if seed.chance(10) {
            slots[seed.index(usize::from(SLOTS))] = None;
        }
        let chunk = Chunk { pg, interval: placement.interval, slots };
        state.sent.insert(u128::from(value.0), (state.moment, chunk.clone()));
        chunk
    }

    /// A slot goes to another drive. Returns the fences that are to be committed: one for each metadata group.
    fn moved(&self, groups: u32, seed: &mut Seed) -> Vec<usize> {
        let state = &mut *self.state();
        let pg = PgId(1 + u32::try_from(seed.below(u64::from(PGS))).expect("few groups"));
        let known = state.placements.get_mut(&pg).expect("every placement group has a placement");
        let mut next = known[known.len() - 1].clone();
        let slot = seed.index(next.drives.len());
        next.interval = Interval(next.interval.0 + 1);
        state.next_drive += 1;
        let drive = std::mem::replace(&mut next.drives[slot], DriveId(state.next_drive));
        let slot = SlotIndex(u8::try_from(slot).expect("few slots"));
        let first = state.fences.len();
        state.fences.extend((1..=groups).map(|group| Fence {
            group: GroupId(group),
            pg,
            slot,
            drive,
            since: next.interval,
            committed: None,
        }));
        known.push(next);
        (first..state.fences.len()).collect()
    }

    fn committed(&self, fence: usize) {
        let state = &mut *self.state();
        state.moment += 1;
        state.fences[fence].committed.get_or_insert(state.moment);
    }

    /// What is wrong with a blob as its group shows it.
    pub(crate) fn judge(&self, blob: &Blob) -> Option<String> {
        let state = &mut *self.state();
        let (began, sent) = state.sent.get(&blob.id.0)?;
        let shown = blob.chunks.first()?;
        let mut counted = 0;
        for ((sent_to, shown), slot) in sent.slots.iter().zip(&shown.slots).zip(0..) {
            let slot = SlotIndex(slot);
            let hits =
                |fence: &&Fence| sent_to.is_some_and(|drive| fence.hits(blob.group, sent, slot, drive));
            let mut fences = state.fences.iter().filter(hits);
            match shown {
                Some(_) if shown != sent_to => return Some(format!("{blob:?}: slot {slot} is elsewhere")),
                Some(_) => {
                    counted += 1;
                    if fences.any(|fence| fence.committed.is_some_and(|committed| committed < *began)) {
                        return Some(format!("{blob:?}: slot {slot} had been moved, and counts"));
                    }
                }
                None if sent_to.is_none() => {}
                None if fences.next().is_none() => {
                    return Some(format!("{blob:?}: slot {slot} is missing, and was not moved"));
                }
                None => state.hits += 1,
            }
        }
        (counted < QUORUM).then(|| format!("{blob:?} has {counted} shards that count"))
    }

    /// Whether a write may be refused because too few of its shards are on the right drives.
    pub(crate) fn may_refuse(&self, value: Value, group: GroupId) -> bool {
        let state = self.state();
        let Some((_, sent)) = state.sent.get(&u128::from(value.0)) else { return false };
        let acked = sent.slots.iter().zip(0..).filter_map(|(drive, slot)| Some(((*drive)?, SlotIndex(slot))));
        let (moved, stay): (Vec<_>, Vec<_>) =
            acked.partition(|(drive, slot)| state.fences.iter().any(|f| f.hits(group, sent, *slot, *drive)));
        !moved.is_empty() && stay.len() < usize::from(QUORUM)
    }

    /// Shards that were seen not to count.
    pub(crate) fn hits(&self) -> u64 {
        self.state().hits
    }
}

impl Caller {
    /// One move; a fence without an answer stays what may be committed at any time.
    pub(super) async fn move_slot(&mut self) {
        let shared = Arc::clone(&self.shared);
        for fence in shared.fences.moved(shared.groups, &mut self.seed) {
            let Fence { group, .. } = shared.fences.state().fences[fence];
            let command = shared.fences.state().fences[fence].command();
            match self.propose(group, command, Pace::Usual).await {
                Ok(Ok(_)) => shared.fences.committed(fence),
                Ok(Err(refusal)) => self.odd(format!("a fence was refused with {refusal:?}")),
                Err(_) => {}
            }
        }
    }
}
