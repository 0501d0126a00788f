//! Reconcile: the leader of each group checks that the drives have every shard that the group references, and queues
//! what is missing for repair. It runs weekly, and after a drive has come back.

use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Schedule, Scope, Spec, Step},
};
use ashlar_catalog::command::{FEATURE_LEVEL_UPKEEP, Walk};
use ashlar_member::config::Times;
use ashlar_types::GroupId;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Between two passes at least, however often drives come back.
const GAP: Duration = Duration::from_secs(5);

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "checks weekly that the drives have every shard that the metadata references";
    let make = |context: &Context, group, record: &Record| Reconcile {
        group: GroupId(group),
        position: unpack(&record.position),
        returns: context.conditions().returns,
        left: Backlog::default(),
    };
    Spec {
        schedule: Schedule::Every(times.books),
        pacing: Pacing::Scan,
        // All groups store theirs in group 0, so not more often than needed.
        store_every: (times.books / 20).min(Duration::from_secs(300)),
        ..Spec::new("reconcile", purpose, "chunks", Scope::LedGroup, make)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Position {
    at: Walk,
    chunks: u64,
    queued: u64,
}

struct Reconcile {
    group: GroupId,
    position: Position,
    /// How often drives had come back when the last pass began.
    returns: u64,
    left: Backlog,
}

#[async_trait]
impl Job<Context> for Reconcile {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (group, position) = (self.group, &mut self.position);
        if position.at == Walk::Begin {
            self.returns = context.conditions().returns;
        }
        if context.level() < FEATURE_LEVEL_UPKEEP {
            return Ok(Step::Idle { again: GAP });
        }
        let (compared, next) = context.member.store.compare(group, position.at).await?;
        batch.done = compared.chunks;
        *position = Position {
            at: next,
            chunks: position.chunks + compared.chunks,
            queued: position.queued + compared.queued,
        };
        if let Walk::At { pg, .. } = next {
            // Chunks are spread evenly over the placement groups.
            let map = context.member.map.borrow().clone();
            let (done, left) = (map.pgs.range(..pg).count() as u64, map.pgs.range(pg..).count() as u64);
            let estimate = position.chunks.saturating_mul(left).checked_div(done);
            self.left = estimate.map_or(Backlog::at_least(1), Backlog::exactly);
            return Ok(Step::More);
        }
        let Position { chunks, queued, .. } = std::mem::take(position);
        self.left = Backlog::default();
        if queued > 0 {
            tracing::warn!(%group, chunks, shards = queued, "reconcile found missing or misplaced shards; repairing them");
        }
        Ok(Step::Passed { again: GAP })
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        context.conditions().returns != self.returns
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.position)
    }
}
