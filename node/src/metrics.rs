//! Metrics of a node as such; what it stores and serves is measured by the crates that do it.

mod doubled;
mod names;
pub(crate) mod process;

use self::{
    doubled::{Doubled, PREFIX},
    names::{Kind, METRICS},
};
use crate::{
    compose::running::Running,
    verdict::{Level, verdict},
};
use ashlar_proto::node::DriveCondition;
use ashlar_types::{GroupId, NodeId};
use metrics::{Recorder, SharedString, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// From a request that memory answers to one that waits for an election.
const SECONDS: [f64; 18] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
    30.0, 60.0,
];
/// Of bytes from a page to the longest batch, and of records.
const BYTES: [f64; 8] =
    [4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0, 67_108_864.0];
const RECORDS: [f64; 9] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0];

/// What keeps the metrics of the process from here on; `None` if something else does already.
pub(crate) fn keep() -> Option<PrometheusHandle> {
    let mut builder = PrometheusBuilder::new();
    for (name, ..) in METRICS.iter().filter(|(_, kind, _)| *kind == Kind::Histogram) {
        let bounds = match name.rsplit('_').next() {
            Some("bytes") => &BYTES[..],
            Some("records") => &RECORDS[..],
            Some(_) | None => &SECONDS[..],
        };
        let name = Matcher::Full(format!("{PREFIX}{name}"));
        builder = builder.set_buckets_for_metric(name, bounds).expect("there are bounds");
    }
    let recorder = builder.build_recorder();
    let handle = recorder.handle();
    let recorder = Doubled(recorder);
    for (name, kind, text) in METRICS {
        let text = SharedString::const_str(text);
        match kind {
            Kind::Counter => recorder.describe_counter(name.into(), None, text),
            Kind::Gauge => recorder.describe_gauge(name.into(), None, text),
            Kind::Histogram => recorder.describe_histogram(name.into(), None, text),
        }
    }
    metrics::set_global_recorder(recorder).is_ok().then_some(handle)
}

/// What a person would see with `ashlar status`, and what only this node knows of itself.
/// `node_verdict`: how urgent it is to look, from 0, safe, to 3, danger.
/// `node_margin`: further losses of a failure domain that all data is sure to survive.
/// `node_repair_rate`: shards of the whole cluster that are made again or moved, a second.
/// `node_background_share`: percent of its time that background work takes at most, for what clients feel.
/// `node_drive_failed` by `drive`, its uuid: 1 where a drive of this node is failed or not there.
pub(crate) fn condition(running: &Running) {
    let node = running.identity.node.to_string();
    let verdict = verdict(running);
    let urgency = match verdict.level {
        Level::Safe => 0.0,
        Level::Unknown => 1.0,
        Level::Look => 2.0,
        Level::Danger => 3.0,
    };
    gauge!("node_verdict", "node" => node.clone()).set(urgency);
    gauge!("node_margin", "node" => node.clone()).set(verdict.margin as f64);
    let share = f64::from(running.store.background_share());
    gauge!("node_background_share", "node" => node.clone()).set(share);
    if let Some(work) = verdict.work.filter(|work| work.walked) {
        let left = work.missing_slots + work.crowded_slots;
        if let Some(whole) = running.jobs.progress.note(running.env.clock.monotonic(), left)
            && running.leads(GroupId::SYSTEM)
        {
            tracing::info!(took = ?whole.took, shards = whole.shards, "all data has all its shards again");
        }
        let rate = running.jobs.progress.rate().map_or(0.0, |rate| rate.shards_per_second);
        gauge!("node_repair_rate", "node" => node.clone()).set(rate);
    }
    let map = running.map.borrow().clone();
    for (id, drive) in map.drives.iter().filter(|(_, drive)| drive.node == running.identity.node) {
        let is_failed =
            running.health.drive(*id).is_none_or(|health| health.condition == DriveCondition::Failed);
        gauge!("node_drive_failed", "node" => node.clone(), "drive" => drive.uuid.to_string())
            .set(f64::from(u8::from(is_failed)));
    }
}

/// `node_metadata_free_bytes`: what the device of the data directory has left.
pub(crate) fn metadata_space(node: NodeId, free_bytes: u64) {
    gauge!("node_metadata_free_bytes", "node" => node.to_string()).set(free_bytes as f64);
}
