//! Reconcile: the leader of each group checks that the drives have every shard that the group references, and queues
//! what is missing for repair. It runs weekly. Below feature level 5 it also runs after any drive has come back; from
//! then on `drive_reconcile` checks only the drives that may have lost shards.

use crate::{
    context::Context,
    packed::{pack, unpack},
    records,
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Schedule, Scope, Spec, Step},
};
use ashlar_catalog::command::Walk;
use ashlar_catalog::query::GroupState;
use ashlar_datapath::EPOCHS_OF_ONE_HISTORY;
use ashlar_member::config::Times;
use ashlar_types::{Feature, GroupId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const NAME: &str = "reconcile";
/// Between two passes at least, however often drives come back.
const GAP: Duration = Duration::from_secs(5);

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "checks weekly that the drives have every shard that the metadata references";
    let make = |context: &Context, group, record: &Record| Reconcile {
        group: GroupId(group),
        position: unpack(&record.position),
        returns: context.conditions().returns,
        left: Backlog::default(),
        skipped: 0,
    };
    Spec {
        schedule: Schedule::Every(times.reconcile_interval),
        pacing: Pacing::Scan,
        // All groups store theirs in group 0, so not more often than needed.
        store_every: (times.reconcile_interval / 20).min(Duration::from_secs(300)),
        ..Spec::new(NAME, purpose, "chunks", Scope::LedGroup, make)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Position {
    at: Walk,
    chunks: u64,
    queued: u64,
    /// The history in which this pass began, and the last complete one.
    history: History,
    checked_history: History,
}

/// Restore counters of the cluster map and of a group. Each starts at 0 and changes with every restore or recovery.
type History = (u64, u64);

fn history(context: &Context, group: &GroupState) -> History {
    (context.member.history(), group.write_epoch.0 / EPOCHS_OF_ONE_HISTORY)
}

/// Whether the group has been reconciled since the last restore or recovery, if there was one. That puts back the map
/// and the groups from different moments, so until then a shard can be outside its placement group without a repair row.
pub(crate) fn is_current(context: &Context, group: GroupId, state: &GroupState) -> bool {
    let record = records::cached_setting(&context.member, NAME, group.0).unwrap_or_default();
    unpack::<Position>(&record.position).checked_history == history(context, state)
}

struct Reconcile {
    group: GroupId,
    position: Position,
    /// How often drives had come back when the last pass began.
    returns: u64,
    left: Backlog,
    /// Shards of this pass whose drives did not respond.
    skipped: u64,
}

impl Job<Context> for Reconcile {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (group, position) = (self.group, &mut self.position);
        if position.at == Walk::Begin {
            self.returns = context.conditions().returns;
        }
        if !context.has(Feature::Repair) {
            return Ok(Step::Idle { again: GAP });
        }
        if position.at == Walk::Begin {
            position.history = history(context, &context.member.store.group_state(group).await?);
        }
        let (compared, next) = context.member.store.compare(group, position.at).await?;
        batch.done = compared.chunks;
        self.skipped += compared.skipped;
        *position = Position {
            at: next,
            chunks: position.chunks + compared.chunks,
            queued: position.queued + compared.queued,
            ..*position
        };
        if let Walk::At { pg, .. } = next {
            // Chunks are spread evenly over the placement groups.
            let map = context.member.map.borrow().clone();
            let (done, left) = (map.pgs.range(..pg).count() as u64, map.pgs.range(pg..).count() as u64);
            let estimate = position.chunks.saturating_mul(left).checked_div(done);
            self.left = estimate.map_or(Backlog::at_least(1), Backlog::exactly);
            return Ok(Step::More);
        }
        let Position { chunks, queued, history, .. } = std::mem::take(position);
        position.checked_history = history;
        self.left = Backlog::default();
        if queued > 0 {
            tracing::warn!(%group, chunks, shards = queued, "reconcile found missing or misplaced shards; repairing them");
        }
        let shards = std::mem::take(&mut self.skipped);
        if shards > 0 {
            tracing::warn!(
                %group, shards,
                "reconcile skipped shards on drives that did not respond; `ashlar jobs run reconcile` checks them again"
            );
        }
        Ok(Step::Passed { again: GAP })
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        if context.has(Feature::DriveWatch) {
            self.returns = context.conditions().returns;
        }
        // After a restore, keys do not leave the group until it is reconciled.
        let blocks_splits = self.position.checked_history.0 != context.member.history()
            && context.split_buckets(self.group).is_ok_and(|buckets| !buckets.is_empty());
        context.conditions().returns != self.returns || blocks_splits
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.position)
    }
}
