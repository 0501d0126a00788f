//! Garbage collection: deletes the shards of each garbage row, then the row.
//!
//! A row is removed only after every drive that may hold one of its shards has confirmed the delete. Drives
//! that are permanently out, or no longer in the map, hold nothing that will be read: their contents are
//! reconciled if they ever return.

mod early;
mod foreign;

pub(crate) use early::HOLD_AFTER;
pub use early::{EARLY_GRACE, HoldsTaken};

use super::left_rows::LeftRows;
use crate::{
    refusal::propose_error,
    shard_io::ShardError,
    store::{Core, ObjectStore},
};
use ashlar_catalog::{
    ask,
    command::{Command, GarbageId, PartitionCommand},
    query::{GarbagePage, GarbageRow},
};
use ashlar_placement::{ClusterMap, DriveState};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{
    Blob, Chunk, ChunkId, DriveId, Feature, GroupId, ObjectError, ShardId, SlotIndex, Timestamp,
};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Shards of one delete call: a message and a flush of reasonable size.
const DELETE_BATCH: usize = 1024;

/// A release before [`Feature::GarbagePages`] answers with the oldest rows only, and never with more than this.
const OLDEST_MAX: u32 = 10_000;

/// Passes after which skipped rows are tried again, whatever they were waiting for.
const PASSES_BETWEEN_ALL: u32 = 10;

/// A pass over the garbage rows of a group, oldest first. Two passes over one group must not overlap: one could
/// delete a shard again after its slot was filled on that drive.
#[derive(Debug)]
pub struct GarbagePass {
    group: GroupId,
    /// The youngest garbage that may go.
    before: Timestamp,
    /// The number of the first row that the metadata archive may still need, unless it has only the archive's own blobs.
    limit: u64,
    left: LeftRows,
    after: Option<GarbageId>,
    checked: usize,
    is_done: bool,
}

impl GarbagePass {
    /// Leaves out the rows from this number on.
    pub fn limit_to(&mut self, number: u64) {
        self.limit = number;
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

impl ObjectStore {
    /// A whole pass of [`Self::garbage_pass`]. Returns how many rows were completed.
    pub async fn collect_garbage(&self, group: GroupId, grace: Duration) -> Result<usize, ObjectError> {
        let Some(pass) = self.garbage_pass(group, grace).await? else { return Ok(0) };
        self.collect_all(pass).await
    }

    /// Begins a pass over the rows that have been garbage for longer than `grace`; `None`: none can be so old.
    pub async fn garbage_pass(
        &self,
        group: GroupId,
        grace: Duration,
    ) -> Result<Option<GarbagePass>, ObjectError> {
        Ok(earlier(self.group_clock(group).await?, grace).map(|before| self.pass_until(group, before)))
    }

    async fn group_clock(&self, group: GroupId) -> Result<Timestamp, ObjectError> {
        let state = self.0.ask(group, ask::GroupState).await?;
        Ok(state.clock)
    }

    fn pass_until(&self, group: GroupId, before: Timestamp) -> GarbagePass {
        let left = self.left_rows(group);
        // An older release always answers from the oldest row, so skipped rows are passed over one by one.
        let after = if self.0.map().has(Feature::GarbagePages) { left.through } else { None };
        GarbagePass { group, before, limit: u64::MAX, left, after, checked: 0, is_done: false }
    }

    async fn collect_all(&self, mut pass: GarbagePass) -> Result<usize, ObjectError> {
        let mut done = 0;
        while !pass.is_done {
            done += self.collect_page(&mut pass).await?;
        }
        Ok(done)
    }

    /// The next page of a pass. Returns how many rows were completed. Rows whose drives do not respond remain,
    /// and do not delay the others.
    #[ashlar_runtime::boxed]
    pub async fn collect_page(&self, pass: &mut GarbagePass) -> Result<usize, ObjectError> {
        let (group, before, mut done) = (pass.group, pass.before, 0);
        // A pass with a shorter grace may have gone further than this one goes.
        if pass.after.is_none_or(|after| after.since <= before) {
            let _alone = self.0.exclude_collection(group).await;
            let mut page = self.garbage_page(group, before, pass.after, pass.checked).await?;
            let is_needed = |row: &GarbageRow| {
                row.id.number >= pass.limit && !row.blobs.iter().all(|blob| blob.id.is_archive())
            };
            if let Some(first) = page.rows.iter().position(is_needed) {
                page.rows.truncate(first);
                page.next = None;
            }
            pass.checked += page.rows.len();
            if let Some(last) = page.rows.last() {
                pass.left.through = Some(last.id);
            }
            let rows = foreign::without_held(&self.0, group, page.rows).await;
            done = self.collect_rows(group, rows, &mut pass.left.down).await?;
            pass.after = page.next;
            if pass.after.is_some() {
                return Ok(done);
            }
        }
        pass.is_done = true;
        lock(&self.0.left_rows).insert(group, std::mem::take(&mut pass.left));
        if pass.checked == 0 {
            self.tick_if_waiting(group).await?;
        }
        Ok(done)
    }

    /// The skipped rows that the next pass may start after.
    fn left_rows(&self, group: GroupId) -> LeftRows {
        let core = &self.0;
        let left = lock(&core.left_rows).remove(&group);
        let left = left.filter(|left| {
            // If no drive was down, only rows held by a reader were skipped, and that reader may have
            // finished.
            !left.down.is_empty()
                && left.passes < PASSES_BETWEEN_ALL
                && !left.down.iter().any(|drive| core.shards.answers(*drive))
        });
        left.map(|left| LeftRows { passes: left.passes + 1, ..left }).unwrap_or_default()
    }

    async fn garbage_page(
        &self,
        group: GroupId,
        before: Timestamp,
        after: Option<GarbageId>,
        checked: usize,
    ) -> Result<GarbagePage, ObjectError> {
        let core = &self.0;
        let limit = core.settings.garbage_rows.max(1);
        if core.map().has(Feature::GarbagePages) {
            let query = ask::GarbageAfter { before, after, limit };
            return core.ask(group, query).await;
        }
        // Skipped rows are returned again each time.
        let limit = u32::try_from(checked).unwrap_or(u32::MAX).saturating_add(limit).min(OLDEST_MAX);
        let mut rows = core.ask(group, ask::Garbage { before, limit }).await?;
        let is_all = rows.len() < usize::try_from(limit).unwrap_or(usize::MAX) || limit == OLDEST_MAX;
        rows.retain(|row| Some(row.id) > after);
        let next = if is_all { None } else { rows.last().map(|row| row.id) };
        Ok(GarbagePage { rows, next })
    }

    /// Returns how many of the rows were completed. Drives that fail to delete their shards are added to
    /// `down`; drives in `down` are not asked.
    async fn collect_rows(
        &self,
        group: GroupId,
        rows: Vec<GarbageRow>,
        down: &mut BTreeSet<DriveId>,
    ) -> Result<usize, ObjectError> {
        let core = &self.0;
        let map = core.map();
        let mut by_drive = shards_by_drive(&map, &rows);
        by_drive.retain(|drive, _| !down.contains(drive));
        down.extend(delete_shards(core, by_drive).await);
        let is_done = |row: &&GarbageRow| {
            let mut drives = row.blobs.iter().flat_map(|blob| shards(&map, blob));
            !drives.any(|(drive, _)| down.contains(&drive))
        };
        let done: Vec<_> = rows.iter().filter(is_done).map(|row| row.id).collect();
        let count = done.len();
        if count > 0 {
            core.propose(group, None, PartitionCommand::GarbageDone { rows: done }).await?;
            core.metrics.garbage_rows.increment(count as u64);
        }
        Ok(count)
    }

    /// The group clock stops while nothing is written. If there is garbage, an empty command advances it, so
    /// that the rows still become due and the holds of dead readers expire.
    async fn tick_if_waiting(&self, group: GroupId) -> Result<(), ObjectError> {
        let core = &self.0;
        let is_waiting = if core.map().has(Feature::WorkCounts) {
            let work = core.ask(group, ask::Work).await?;
            work.garbage_rows > 0
        } else {
            let any = ask::Garbage { before: Timestamp(u64::MAX), limit: 1 };
            let rows = core.ask(group, any).await?;
            !rows.is_empty()
        };
        if is_waiting {
            self.tick(group, core.settings.request_deadline).await?;
        }
        Ok(())
    }

    /// Commits an empty command.
    async fn tick(&self, group: GroupId, deadline: Duration) -> Result<(), ObjectError> {
        let ticked = self.0.metadata.propose(group, None, Command::Nothing, deadline).await;
        // The outcome does not matter, only that the command was stamped and applied.
        ticked.map(drop).map_err(propose_error)
    }
}

/// `None`: before the clock began.
fn earlier(clock: Timestamp, by: Duration) -> Option<Timestamp> {
    clock.0.checked_sub(u64::try_from(by.as_millis()).ok()?).map(Timestamp)
}

fn shards_by_drive(map: &ClusterMap, rows: &[GarbageRow]) -> BTreeMap<DriveId, Vec<ShardId>> {
    let mut by_drive: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
    for (drive, shard) in rows.iter().flat_map(|row| &row.blobs).flat_map(|blob| shards(map, blob)) {
        by_drive.entry(drive).or_default().push(shard);
    }
    by_drive
}

/// Every place in the cluster where a shard of the blob may be.
fn shards<'a>(map: &'a ClusterMap, blob: &'a Blob) -> impl Iterator<Item = (DriveId, ShardId)> + 'a {
    blob.chunks.iter().zip(0..).flat_map(move |(chunk, index)| {
        let id = ChunkId { blob: blob.id, index };
        (0..chunk.slots.len()).flat_map(move |slot| {
            let shard = u8::try_from(slot).map(|slot| ShardId { chunk: id, slot: SlotIndex(slot) });
            drives(map, chunk, slot).into_iter().filter_map(move |drive| Some((drive, shard.ok()?)))
        })
    })
}

/// The drive that the slot was written to, and the drives that its placement group assigns now: the shard may
/// have been repaired or moved there.
fn drives(map: &ClusterMap, chunk: &Chunk, slot: usize) -> BTreeSet<DriveId> {
    let now = map.pgs.get(&chunk.pg).and_then(|pg| pg.slots.get(slot)).copied().unwrap_or_default();
    let recorded = chunk.slots.get(slot).copied().flatten();
    let may_have_moved = map.pgs.get(&chunk.pg).is_none_or(|pg| pg.interval != chunk.interval);
    let moved =
        [now.current, now.next].into_iter().flatten().filter(|_| may_have_moved || recorded.is_none());
    recorded
        .into_iter()
        .chain(moved)
        .filter(|drive| map.drives.get(drive).is_some_and(|drive| drive.state != DriveState::Out))
        .collect()
}

/// Returns the drives that failed to delete their shards.
async fn delete_shards(core: &Core, by_drive: BTreeMap<DriveId, Vec<ShardId>>) -> BTreeSet<DriveId> {
    let deletes = by_drive.into_iter().map(|(drive, shards)| async move {
        if !core.shards.answers(drive) {
            return Some(drive);
        }
        for batch in shards.chunks(DELETE_BATCH) {
            let delete = core.shards.delete(drive, batch.to_vec());
            let deleted = core.env.clock.timeout(core.settings.request_deadline, delete).await;
            if let Err(error) = deleted.unwrap_or(Err(ShardError::Unreachable)) {
                tracing::info!(
                    %drive,
                    %error,
                    "garbage collection cannot delete shards on a drive; retrying when it responds"
                );
                return Some(drive);
            }
            core.metrics.garbage_shards.increment(batch.len() as u64);
        }
        None
    });
    join_all(deletes).await.into_iter().flatten().collect()
}
