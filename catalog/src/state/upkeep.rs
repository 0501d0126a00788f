//! Rows for those who keep data whole: what is to be repaired or deleted, in pages and in numbers.

use super::{
    StateError, decode, for_each,
    garbage::left_shards,
    hold::Holds,
    query::{Reader, rows_max},
};
use crate::{
    command::GarbageId,
    query::{GarbagePage, GarbageRow, RepairReason, RepairRow, WalkState, Work},
    tables::{
        self,
        record::{RepairRecord, WorkRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{Blob, DriveId, MissingSlot, ShardId, Timestamp};
use std::ops::ControlFlow;

/// Blobs of one page of garbage, but for those of its last row.
const PAGE_BLOBS: usize = 10_000;
/// Rows of one page that are looked at, handed out or not.
const PAGE_LOOKS: usize = 10_000;
/// Rows that are counted for a group that does not count by itself yet.
const COUNTED_MAX: usize = 10_000;

impl Reader<'_> {
    /// Continues past pages whose rows are all held.
    pub(super) fn garbage(&self, before: Timestamp, limit: u32) -> Result<Vec<GarbageRow>, StateError> {
        let limit = rows_max(limit);
        let mut rows = Vec::new();
        let mut after = None;
        while rows.len() < limit {
            let left = u32::try_from(limit - rows.len()).unwrap_or(u32::MAX);
            let page = self.garbage_page(before, after, left)?;
            rows.extend(page.rows);
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        Ok(rows)
    }

    pub(super) fn garbage_page(
        &self,
        before: Timestamp,
        after: Option<GarbageId>,
        limit: u32,
    ) -> Result<GarbagePage, StateError> {
        let mut from = Vec::new();
        if let Some(after) = after {
            from = tables::garbage(after);
            from.push(0);
        }
        let end = GarbageId { since: Timestamp(before.0.saturating_add(1)), number: 0 };
        let range = KeyRange { from, to: Some(tables::garbage(end)) };
        let holds = Holds::new(self.kv, self.group()?.clock)?;
        let limit = rows_max(limit);
        let (mut page, mut looked, mut blobs) = (GarbagePage::default(), 0, 0);
        let mut last = after;
        for_each(self.kv, Table::Gc, &range, |row, value| {
            if page.rows.len() >= limit || looked >= PAGE_LOOKS || blobs >= PAGE_BLOBS {
                page.next = last;
                return Ok(ControlFlow::Break(()));
            }
            let id = tables::parse_garbage(row).ok_or(StateError::Key { table: Table::Gc })?;
            let garbage = GarbageRow { id, blobs: self.without_kept(decode(Table::Gc, value)?)? };
            (looked, last) = (looked + 1, Some(id));
            blobs += garbage.blobs.len();
            let mut held = false;
            for blob in &garbage.blobs {
                held = held || holds.has(blob.id)?;
            }
            if !held {
                page.rows.push(garbage);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(page)
    }

    /// Leaves out the old copies that `KeepShards` has taken back.
    fn without_kept(&self, blobs: Vec<Blob>) -> Result<Vec<Blob>, StateError> {
        let mut garbage = Vec::with_capacity(blobs.len());
        for blob in blobs {
            let left: Vec<_> = left_shards(&blob).collect();
            if self.left_shards(&left)?.len() == left.len() {
                garbage.push(blob);
            }
        }
        Ok(garbage)
    }

    pub(super) fn left_shards(
        &self,
        shards: &[(ShardId, DriveId)],
    ) -> Result<Vec<(ShardId, DriveId)>, StateError> {
        let mut left = Vec::new();
        for (shard, drive) in shards {
            left.extend(self.kv.get(Table::Left, &tables::left(*shard, *drive))?.map(|_| (*shard, *drive)));
        }
        Ok(left)
    }

    pub(super) fn repairs_by_reason(
        &self,
        after: Option<MissingSlot>,
        limit: u32,
    ) -> Result<Vec<(RepairReason, RepairRow)>, StateError> {
        let mut range = KeyRange::all();
        if let Some(after) = after {
            range.from = tables::repair(after.chunk, after.slot);
            range.from.push(0);
        }
        self.collect(Table::Repair, &range, limit, |row, record: RepairRecord| {
            let reason = record.reason();
            let RepairRecord { pg, interval, bucket, key, owner, bad_drive: _, kept: _ } = record;
            let (chunk, slot) = tables::parse_repair(row)?;
            Some((reason, RepairRow { slot: MissingSlot { chunk, slot, pg, interval }, bucket, key, owner }))
        })
    }

    pub(super) fn work(&self) -> Result<Work, StateError> {
        let work = match self.work_record()? {
            Some(work) => work,
            None => {
                let mut work = WorkRecord::uncounted();
                work.count(self.kv, COUNTED_MAX)?;
                work
            }
        };
        let mut oldest_garbage = None;
        for_each(self.kv, Table::Gc, &KeyRange::all(), |row, _| {
            let id = tables::parse_garbage(row).ok_or(StateError::Key { table: Table::Gc })?;
            oldest_garbage = Some(id.since);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(Work { oldest_garbage, ..work.summary() })
    }

    pub(super) fn walk(&self) -> Result<WalkState, StateError> {
        let work = self.work_record()?.unwrap_or_else(WorkRecord::uncounted);
        Ok(WalkState { walk: work.walk, counted: work.is_counted() })
    }

    pub(super) fn work_record(&self) -> Result<Option<WorkRecord>, StateError> {
        self.record(Table::Meta, tables::WORK)
    }
}
