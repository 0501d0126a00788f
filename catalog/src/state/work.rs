//! What waits to be done, counted: every change of `Repair` and `Gc` goes through here.
//!
//! Counted in the apply, because a group may have millions of rows and `status` asks every second. Rows that were there
//! when counting began are counted some at a time, in order; changes of rows that were not reached yet are left to that.
//! Below feature level 2 nothing is counted.
//!
//! Invariant (`verify` checks it in tests): the numbers equal a recount of the rows before `repairs_uncounted` and
//! `garbage_uncounted`.

mod layouts;
pub(super) mod pg_sizes;
mod size;

use super::{
    StateError,
    apply::{Apply, Halt},
    decode, for_each, record,
};
use crate::{
    command::{GarbageId, Walk},
    query::{RepairReason, Work},
    tables::{
        self,
        record::{GarbageRecord, RepairRecord, WorkRecord},
    },
};
use ashlar_kv::{KeyRange, KvRead, Table};
use ashlar_types::{Chunk, ChunkId, Feature, SlotIndex};
use std::ops::ControlFlow;

/// Rows of each table counted when the level is raised (all, in a group that is new or small), and with each step of the
/// walk. Tests have few rows, and are to see groups that are half counted.
pub(super) const COUNTED_AT_ONCE: usize = if cfg!(test) { 2 } else { 1000 };

/// Rows of one chunk.
#[derive(Clone, Copy, Default)]
struct Slots {
    missing: u8,
    crowded: u8,
}

impl Slots {
    fn add(&mut self, record: &RepairRecord) {
        match record.reason() {
            RepairReason::Missing => self.missing += 1,
            RepairReason::Crowded => self.crowded += 1,
        }
    }

    fn of_chunk(kv: &dyn KvRead, row: &[u8]) -> Result<Self, StateError> {
        let mut slots = Self::default();
        for_each(kv, Table::Repair, &KeyRange::prefix(tables::repairs(row)), |_, value| {
            slots.add(&decode(Table::Repair, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(slots)
    }

    fn is_empty(self) -> bool {
        self.missing == 0 && self.crowded == 0
    }
}

impl WorkRecord {
    /// Nothing is counted yet.
    pub(super) fn uncounted() -> Self {
        Self { repairs_uncounted: Some(vec![]), garbage_uncounted: Some(vec![]), ..Self::default() }
    }

    pub(super) fn is_counted(&self) -> bool {
        self.repairs_uncounted.is_none() && self.garbage_uncounted.is_none()
    }

    fn add(&mut self, slots: Slots) {
        if !slots.is_empty() {
            *self.chunks.entry(slots.missing).or_default() += 1;
            self.crowded_slots += u64::from(slots.crowded);
        }
    }

    fn subtract(&mut self, slots: Slots) {
        if slots.is_empty() {
            return;
        }
        if let Some(chunks) = self.chunks.get_mut(&slots.missing) {
            *chunks -= 1;
            if *chunks == 0 {
                self.chunks.remove(&slots.missing);
            }
        }
        self.crowded_slots -= u64::from(slots.crowded);
    }

    /// Counts about so many rows more of each table.
    pub(super) fn count(&mut self, kv: &dyn KvRead, limit: usize) -> Result<(), StateError> {
        if let Some(from) = self.repairs_uncounted.take() {
            let (mut rows, mut chunk, mut slots) = (0, Vec::new(), Slots::default());
            for_each(kv, Table::Repair, &KeyRange { from, to: None }, |row, value| {
                if chunk != tables::repairs(row) {
                    self.add(std::mem::take(&mut slots));
                    chunk = tables::repairs(row).to_vec();
                    if rows >= limit {
                        self.repairs_uncounted = Some(chunk.clone());
                        return Ok(ControlFlow::Break(()));
                    }
                }
                rows += 1;
                slots.add(&decode(Table::Repair, value)?);
                Ok(ControlFlow::Continue(()))
            })?;
            self.add(slots);
        }
        if let Some(from) = self.garbage_uncounted.take() {
            let mut rows = 0;
            for_each(kv, Table::Gc, &KeyRange { from, to: None }, |row, _| {
                if rows >= limit {
                    self.garbage_uncounted = Some(row.to_vec());
                    return Ok(ControlFlow::Break(()));
                }
                rows += 1;
                self.garbage_rows += 1;
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(())
    }

    pub(super) fn summary(&self) -> Work {
        let missing = self.chunks.iter().map(|(missing, chunks)| u64::from(*missing) * chunks);
        Work {
            missing_slots: missing.sum(),
            crowded_slots: self.crowded_slots,
            worst_missing: self.chunks.last_key_value().map_or(0, |(missing, _)| *missing),
            repair_chunks: self.chunks.values().sum(),
            garbage_rows: self.garbage_rows,
            garbage_bytes: None,
            oldest_garbage: None,
            walked: self.is_counted() && self.walk == Walk::Ended,
            exact: self.is_counted(),
        }
    }
}

/// Whether a change of this row changes the numbers.
fn is_counted(uncounted: Option<&Vec<u8>>, row: &[u8]) -> bool {
    uncounted.is_none_or(|from| row < from.as_slice())
}

impl Apply<'_> {
    /// When the group reaches the level. What a group without data has to look at is looked at.
    pub(super) fn begin_work(&mut self) -> Result<(), StateError> {
        let mut work = WorkRecord::uncounted();
        work.count(&self.tables, COUNTED_AT_ONCE)?;
        if self.keys(Table::Reverse, &KeyRange::all(), 1)?.is_empty() {
            work.walk = Walk::Ended;
        }
        self.work = Some(work);
        Ok(())
    }

    /// At feature level 5, a shard outside its placement group has a row. The walk finds those that have none yet.
    pub(super) fn repeat_walk(&mut self) -> Result<(), StateError> {
        let has_data = !self.keys(Table::Reverse, &KeyRange::all(), 1)?.is_empty();
        if let Some(work) = self.work.as_mut().filter(|_| has_data) {
            work.walk = Walk::Begin;
        }
        Ok(())
    }

    /// Puts the row of a slot, or removes it. `chunk`: as its manifest has it afterwards.
    pub(super) fn set_repair(
        &mut self,
        (id, chunk): (ChunkId, &Chunk),
        slot: SlotIndex,
        repair: Option<&RepairRecord>,
    ) -> Result<(), StateError> {
        let row = tables::repair(id, slot);
        // What is healthy has no row, and goes without a look at the chunk; where no chunk has one, without any look.
        let counts = match &self.work {
            None => false,
            Some(work) => {
                is_counted(work.repairs_uncounted.as_ref(), &row)
                    && (repair.is_some()
                        || !work.chunks.is_empty()
                            && self.record::<RepairRecord>(Table::Repair, &row)?.is_some())
            }
        };
        let before = if counts { Slots::of_chunk(&self.tables, &row)? } else { Slots::default() };
        // The walk indexes a chunk even if its rows are not counted yet.
        let is_indexed = self.group.has(Feature::ChunkLayouts)
            && (counts || self.work.as_ref().is_some_and(|work| work.repairs_uncounted.is_some()));
        if is_indexed
            && let Some(RepairRecord { bad_drive: Some(drive), .. }) = self.record(Table::Repair, &row)?
        {
            self.remove(Table::Meta, [tables::queued_on(drive), row.clone()].concat());
        }
        match repair {
            Some(repair) => self.put(Table::Repair, row.clone(), repair),
            None => self.remove(Table::Repair, row.clone()),
        }
        if counts && let Some(work) = &mut self.work {
            work.subtract(before);
            work.add(Slots::of_chunk(&self.tables, &row)?);
        }
        if is_indexed { self.count_layout(id, chunk) } else { Ok(()) }
    }

    pub(super) fn put_garbage(&mut self, id: GarbageId, blobs: &GarbageRecord) {
        let row = tables::garbage(id);
        if let Some(work) = &mut self.work
            && is_counted(work.garbage_uncounted.as_ref(), &row)
        {
            work.garbage_rows += 1;
        }
        if let Some(work) = &mut self.work
            && self.group.has(Feature::GarbageSizes)
        {
            work.add_garbage_size(id, blobs);
        }
        self.put(Table::Gc, row, blobs);
    }

    /// Answers what was in it; `None` if it is gone already.
    pub(super) fn take_garbage(&mut self, id: GarbageId) -> Result<Option<GarbageRecord>, Halt> {
        let row = tables::garbage(id);
        let Some(work) = &mut self.work else {
            self.remove(Table::Gc, row);
            return Ok(None);
        };
        let found: Option<GarbageRecord> = record(&self.tables, Table::Gc, &row)?;
        if found.is_some() && is_counted(work.garbage_uncounted.as_ref(), &row) {
            work.garbage_rows -= 1;
        }
        if let Some(blobs) = &found {
            work.subtract_garbage_size(id, blobs);
        }
        self.remove(Table::Gc, row);
        Ok(found)
    }
}
