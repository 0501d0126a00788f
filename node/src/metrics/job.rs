//! The job that samples what `ashlar status` shows into metrics.

use ashlar_admin::{
    running::Running,
    verdict::{Level, verdict},
};
use ashlar_jobs::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_proto::node::DriveCondition;
use ashlar_types::GroupId;
use metrics::gauge;
use std::{sync::Weak, time::Duration};

/// Prometheus scrapes about as often.
const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn spec(node: Weak<Running>) -> Spec<Context> {
    let purpose = "samples the state of the cluster for Prometheus";
    let make = move |_: &Context, _, _: &Record| Sampler(Weak::clone(&node));
    Spec { pausing: Pausing::Never, ..Spec::new("metrics", purpose, "samples", Scope::Node, make) }
}

struct Sampler(Weak<Running>);

impl Job<Context> for Sampler {
    async fn step(&mut self, _: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        // The runner starts a moment before its node is complete.
        let Some(running) = self.0.upgrade() else {
            return Ok(Step::Idle { again: Duration::from_millis(100) });
        };
        condition(&running);
        crate::log_level::set(running.upkeep.get(ashlar_member::cluster::settings::LOG_LEVEL).as_deref());
        let usage = running.env.disk.usage(&running.data_dir)?;
        gauge!("node_metadata_free_bytes", "node" => running.identity.node.to_string())
            .set(usage.available_bytes as f64);
        batch.done = 1;
        Ok(Step::Passed { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

fn condition(running: &Running) {
    let node = running.identity.node.to_string();
    let verdict = verdict(running);
    let urgency = match verdict.level {
        Level::Safe => 0.0,
        Level::Unknown => 1.0,
        Level::Look | Level::Restored => 2.0,
        Level::Danger => 3.0,
    };
    gauge!("node_verdict", "node" => node.clone()).set(urgency);
    gauge!("node_margin", "node" => node.clone()).set(verdict.margin as f64);
    let share = f64::from(running.store.background_share());
    gauge!("node_background_share", "node" => node.clone()).set(share);
    if let Some(work) = verdict.work.filter(|work| work.walked) {
        let left = work.missing_slots + work.crowded_slots + running.jobs.progress.estimate_waiting(running);
        if let Some(whole) = running.jobs.progress.note(running.env.clock.monotonic(), left)
            && running.leads(GroupId::SYSTEM)
        {
            tracing::info!(took = ?whole.took, shards = whole.shards, "repair and rebalance are complete");
        }
        let rate = running.jobs.progress.rate().map_or(0.0, |rate| rate.shards_per_second);
        gauge!("node_repair_rate", "node" => node.clone()).set(rate);
    }
    let map = running.map.borrow().clone();
    for (id, drive) in map.drives.iter().filter(|(_, drive)| drive.node == running.identity.node) {
        let is_failed = !map.is_removed(*id)
            && running.health.drive(*id).is_none_or(|health| health.condition == DriveCondition::Failed);
        gauge!("node_drive_failed", "node" => node.clone(), "drive" => drive.uuid.to_string())
            .set(f64::from(u8::from(is_failed)));
    }
}
