//! Orphan sweep: deletes the shards on this node's drives that no object references. Gateways leave them when they
//! crash during a write.
//!
//! A shard is deleted when two passes found it orphaned, so long apart that no reader can still need it, and only if
//! it is still the same copy. Too many orphans mean that metadata was lost rather than that writes failed: then they
//! are kept until an operator decides.

use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Schedule, Scope, Spec, Step},
};
use ashlar_datapath::Floors;
use ashlar_member::{config::Times, member::Member};
use ashlar_placement::Phase;
use ashlar_types::{DriveId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

mod check;

pub use check::Deleting;

/// Between two passes at least.
const GAP: Duration = Duration::from_secs(5);
/// Crashed gateways leave at most one in so many shards of a drive, within these bounds.
const ONE_IN: u64 = 1000;
const LIMIT_MIN: u64 = 1000;
const LIMIT_MAX: u64 = 10_000;

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "deletes shards that no object references, weekly";
    let make = |context: &Context, drive, record: &Record| {
        let position: Position = unpack(&record.position);
        let is_rebuilt =
            context.member.drives.get(DriveId(drive)).is_ok_and(|store| store.recovery().rebuilt);
        Orphans {
            drive: DriveId(drive),
            floors: None,
            is_due: position.were_too_many || is_rebuilt,
            position,
        }
    };
    Spec {
        schedule: Schedule::Every(times.reconcile_interval),
        pacing: Pacing::Scan,
        ..Spec::new("orphans", purpose, "shards", Scope::LocalDrive, make)
    }
}

/// Copies by shard and number, with the clock of their group when they were first found orphaned.
type Suspects = BTreeMap<(ShardId, u64), Timestamp>;

#[derive(Default, Serialize, Deserialize)]
struct Position {
    /// The last shard that the current pass has checked.
    after: Option<ShardId>,
    checked: u64,
    found: Suspects,
    /// Of the last complete pass, and when that ended.
    earlier: Suspects,
    ended: Timestamp,
    were_too_many: bool,
}

struct Orphans {
    drive: DriveId,
    position: Position,
    /// Read before the shards that they judge.
    floors: Option<Floors>,
    /// The warning about too many orphans is not stored: a pass after a restart raises it again if it still holds.
    /// A pass is also due at once after the index was rebuilt, because deleted shards may have reappeared.
    is_due: bool,
}

impl Job<Context> for Orphans {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (drive, member) = (self.drive, &context.member);
        if member.map.borrow().phase != Phase::Ready {
            return Ok(Step::Idle { again: GAP });
        }
        let store = member.drives.get(drive)?;
        let floors = match self.floors.take() {
            Some(floors) => floors,
            None => member.store.floors().await?,
        };
        let page = context.judge_page(drive, &store, (self.position.after, None), &floors).await?;
        let mut old = Vec::new();
        for (shard, copy, clock) in page.unnamed {
            let first = self.position.earlier.get(&(shard, copy.number())).copied();
            if first.is_some_and(|first| clock >= first.plus(member.times.orphan_grace)) {
                old.push((shard, copy));
            } else {
                self.position.found.insert((shard, copy.number()), first.unwrap_or(clock));
            }
        }
        for (shard, copy) in page.archives {
            if crate::archive::superseded(context, &shard).await? {
                old.push((shard.id, copy));
            }
        }
        if !old.is_empty() {
            member.wait_for_archive().await?;
            let shards = store.delete_copies(old).await?;
            tracing::info!(%drive, shards, "orphan shards were deleted");
        }
        batch.done = page.books.shards.values().sum();
        (self.position.after, self.position.checked) = (page.next, self.position.checked + batch.done);
        if page.next.is_some() && self.position.found.len() as u64 <= LIMIT_MAX {
            self.floors = Some(floors);
            return Ok(Step::More);
        }
        self.end_pass(member, store.usage().shards);
        Ok(Step::Passed { again: GAP })
    }

    fn backlog(&self, context: &Context) -> Backlog {
        let store = context.member.drives.get(self.drive).ok().filter(|_| self.position.after.is_some());
        Backlog::exactly(store.map_or(0, |store| store.usage().shards.saturating_sub(self.position.checked)))
    }

    /// As soon as a second pass can delete what the first one found.
    fn is_triggered(&mut self, context: &Context) -> bool {
        let Position { earlier, ended, .. } = &self.position;
        let member = &context.member;
        self.is_due
            || (!earlier.is_empty() && member.env.clock.wall() >= ended.plus(member.times.orphan_grace))
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.position)
    }
}

impl Orphans {
    fn end_pass(&mut self, member: &Member, shards: u64) {
        let (drive, mut earlier) = (self.drive, std::mem::take(&mut self.position.found));
        let were_too_many = earlier.len() as u64 > (shards / ONE_IN).clamp(LIMIT_MIN, LIMIT_MAX);
        member.drives.note(drive, were_too_many.then(|| too_many(earlier.len())));
        if were_too_many {
            tracing::error!(%drive, shards = earlier.len(), "the drive has too many orphan shards; keeping them");
            earlier.clear();
        }
        self.position =
            Position { earlier, ended: member.env.clock.wall(), were_too_many, ..Position::default() };
        self.is_due = false;
    }
}

fn too_many(shards: usize) -> (String, String) {
    (
        format!("at least {shards} of its shards are orphans, more than failed writes leave; they are kept"),
        "if the metadata was restored from an old backup, look for a newer one; otherwise run `ashlar check --delete-unnamed`".to_owned(),
    )
}
