//! Replicates the buckets of the groups that this node leads.
//!
//! Its steps only supervise. Each destination of a bucket has a task of its own, so that one that is down delays no other.
//! A task hands out work only while steps renew its lease, so pausing the job stops it.

mod lane;

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{
    query::{Answer, Query},
    replication::{LaneState, ReplicationAnswer, ReplicationQuery},
};
use ashlar_member::member::Member;
use ashlar_types::{BucketId, Feature, GroupId, lineage::LaneId};
use lane::LaneTask;
use metrics::{Gauge, gauge};
use std::{collections::BTreeMap, time::Duration};

const INTERVAL: Duration = Duration::from_millis(250);
/// The recovery point of an idle bucket advances in such steps.
const TICK: Duration = Duration::from_secs(10);

pub(crate) fn spec() -> Spec<Context> {
    let make =
        |_: &Context, group, _: &Record| Replication { group: GroupId(group), ..Replication::default() };
    Spec {
        is_parallel: true,
        retry_max: Duration::from_secs(1),
        ..Spec::new(
            "replication",
            "sends versions to the destinations of their buckets",
            "versions",
            Scope::LedGroup,
            make,
        )
    }
}

#[derive(Default)]
struct Replication {
    group: GroupId,
    lanes: BTreeMap<(BucketId, LaneId), (LaneTask, Option<Gauges>)>,
    backlog: Backlog,
    /// By the monotonic clock.
    next_tick: Duration,
}

/// From this node's replica, which has only committed rows.
pub(crate) fn read(
    member: &Member,
    group: GroupId,
    query: ReplicationQuery,
) -> Result<ReplicationAnswer, JobError> {
    let tables = member.metadata_node.tables(group).ok_or("this node has no replica of the group")?;
    let Answer::Replication(answer) = tables.query(&Query::Replication { query })? else {
        return Err("an answer of the wrong type".into());
    };
    Ok(answer)
}

/// The recovery point, pending versions and failed versions. They are NaN once this node no longer reports the lane.
struct Gauges([Gauge; 3]);

impl Gauges {
    fn new(member: &Member, group: GroupId, state: &LaneState) -> Self {
        let labels = [
            ("node", member.identity.node.to_string()),
            ("group", group.to_string()),
            ("bucket", state.bucket.name.to_string()),
            ("destination", state.lane.destination.to_string()),
        ];
        Self([
            gauge!("replication_recovery_point_timestamp_seconds", &labels),
            gauge!("replication_pending_versions", &labels),
            gauge!("replication_failed_versions", &labels),
        ])
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.0.iter().for_each(|gauge| gauge.set(f64::NAN));
    }
}

impl Job<Context> for Replication {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, all) = (&context.member, ReplicationQuery::Lanes(None));
        let is_used = context.has(Feature::Replication)
            && read(member, self.group, all.clone())? != ReplicationAnswer::Lanes(Vec::new());
        if is_used && context.now() >= self.next_tick {
            context.gateway.advance_clock(self.group).await?;
            self.next_tick = context.now() + TICK;
        }
        let mut states = Vec::new();
        // Linearizable, so that a leader that is cut off stops reporting.
        if is_used
            && let ReplicationAnswer::Lanes(found) = context.gateway.ask_replication(self.group, all).await?
        {
            states = found;
        }
        let (mut before, mut problems) = (std::mem::take(&mut self.lanes), Vec::new());
        self.backlog = Backlog::default();
        for state in states {
            let known = before.remove(&(state.bucket.id, state.id)).filter(|(task, _)| task.runs());
            let (task, gauges) =
                known.unwrap_or_else(|| (LaneTask::start(context, self.group, &state), None));
            let (done, error) = task.renew(context.now(), &state);
            batch.done += done;
            let gauges = (!state.lane.is_removed)
                .then(|| gauges.unwrap_or_else(|| Gauges::new(member, self.group, &state)));
            if let Some(Gauges(gauges)) = &gauges {
                let point = task.recovery_point().map_or(0, |point| point.seconds());
                gauges
                    .iter()
                    .zip([point, state.lane.pending, state.lane.failed])
                    .for_each(|(gauge, value)| gauge.set(value as f64));
                problems
                    .extend(error.map(|error| {
                        format!("{} to {}: {error}", state.bucket.name, state.lane.destination)
                    }));
                self.backlog.items += state.lane.pending;
                self.backlog.is_partial |= state.lane.walk.is_some();
                self.backlog.oldest = self.backlog.oldest.into_iter().chain(state.oldest).min();
            }
            self.lanes.insert((state.bucket.id, state.id), (task, gauges));
        }
        match problems.as_slice() {
            [] => Ok(Step::Passed { again: INTERVAL }),
            [one] => Err(one.as_str().into()),
            [first, more @ ..] => {
                Err(format!("{first}; {} more in `ashlar bucket replication status`", more.len()).into())
            }
        }
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.backlog
    }
}
