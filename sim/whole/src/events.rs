//! A run about event notifications: writers on every machine, two webhooks, and the usual faults.
//!
//! The bucket keeps all versions, so its final listing is the truth: each webhook must have received exactly the events of
//! those versions, and first received those of each key in their order. One webhook is down for a long time.

pub(crate) mod receiver;

use crate::{
    Report, Settings,
    buckets::BUCKETS,
    cluster::Cluster,
    machine::{Failure, shared::Shared},
    orders::{STEP, on_a_node, wait},
    trials::Trials,
    writers::Writers,
};
use ashlar_admin::running::Running;
use ashlar_catalog::{command::SystemCommand, notify::NotifyCommand};
use ashlar_gateway::events::config::{WEBHOOK, to_stored};
use ashlar_runtime::sync::lock;
use ashlar_sim::world::{Seed, trace::Echo};
use ashlar_types::{
    BucketName, ObjectKey, VersionId,
    event::{EventName, EventRule},
    service::BucketInfo,
};
use receiver::Receiver;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// For all events to arrive once nothing is wrong.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

/// The ids of the versions of each key, the oldest first.
type Versions = BTreeMap<String, Vec<String>>;

/// Runs a seed. Blocks; one run a process.
pub fn run(seed: u64, outage: Duration, moves_ranges: bool, echo: Echo) -> Report {
    let mut random = Seed::new(seed);
    let settings = Settings {
        machines: 3,
        founders: 3,
        drives: 3,
        profile: "4+2",
        clients_per_machine: 0,
        ..Settings::of(seed, 1)
    };
    let shared = Arc::new(Shared::new(settings.moving_ranges(moves_ranges), random.fork(), echo));
    let writers = Arc::clone(shared.writers.get_or_init(Arc::default));
    let mut cluster = Cluster::new(Arc::clone(&shared), &mut random);
    let mut trials = Trials::new(random.fork(), random.fork());
    let mut report = Report { seed, ..Report::default() };
    if let Err(violation) = steps(&mut cluster, &mut trials, &writers, outage) {
        report.violations.push(violation.to_string());
    }
    report.done = lock(&writers.acknowledged).len() as u64;
    (report.trials, report.trace) = (trials.counts(), shared.trace.hash());
    report.simulated_seconds = cluster.millis() as f64 / 1000.0;
    report
}

fn steps(
    cluster: &mut Cluster,
    trials: &mut Trials,
    writers: &Writers,
    outage: Duration,
) -> Result<(), Failure> {
    let [steady, late] = ["steady", "late"].map(|name| Receiver::start(cluster, name));
    if !cluster.until(STEP, |cluster| cluster.shared.operator.is_ready())? {
        return Err("the cluster does not form".into());
    }
    let targets = [&steady, &late].map(|receiver| (receiver.name, receiver.url.clone()));
    let bucket = on_a_node(cluster, trials, move |node| configure(node, BUCKETS[1], targets.to_vec()))?;
    let write_through_faults = |cluster: &mut Cluster, trials: &mut Trials| {
        *lock(&writers.bucket) = Some(Arc::clone(&bucket));
        trials.round(cluster)?;
        *lock(&writers.bucket) = None;
        // Longer than the deadline of a write, so that none is still on its way.
        wait(cluster, trials, Duration::from_secs(40), || false)?;
        let bucket = Arc::clone(&bucket);
        on_a_node(cluster, trials, move |node| versions(node, Arc::clone(&bucket)))
    };

    late.set_down(true);
    let back = Duration::from_millis(cluster.millis()) + outage;
    let truth = write_through_faults(cluster, trials)?;
    wait(cluster, trials, DELIVERED_WITHIN, || steady.received() == truth)?;
    steady.check(&truth)?;
    let rest = back.saturating_sub(Duration::from_millis(cluster.millis()));
    wait(cluster, trials, rest, || false)?;
    late.check(&Versions::new())?;

    late.set_down(false);
    let truth = write_through_faults(cluster, trials)?;
    wait(cluster, trials, DELIVERED_WITHIN, || steady.received() == truth && late.received() == truth)?;
    let is_kept = |(key, id): &&(ObjectKey, VersionId)| {
        truth.get(key.as_str()).is_some_and(|ids| ids.contains(&id.to_string()))
    };
    if let Some(lost) = lock(&writers.acknowledged).iter().find(|written| !is_kept(written)) {
        return Err(format!("an acknowledged version is lost: {lost:?}").into());
    }
    steady.check(&truth).and(late.check(&truth))
}

pub(crate) async fn configure(
    node: Arc<Running>,
    bucket: &str,
    targets: Vec<(&str, String)>,
) -> Result<Arc<BucketInfo>, Failure> {
    let mut rules = Vec::new();
    for (name, address) in targets {
        let target = ashlar_proto::admin::Target {
            name: name.into(),
            kind: WEBHOOK.into(),
            address,
            ..Default::default()
        };
        let ashlar_catalog::notify::Target { name, config, secret } = to_stored(target, String::new())?;
        let events =
            [EventName::Put, EventName::CompleteUpload, EventName::DeleteMarker].into_iter().collect();
        rules.push(EventRule { target: name.clone(), events, ..EventRule::default() });
        node.system(SystemCommand::PutTarget { name, config, secret, replace: false }).await?;
    }
    let bucket = node.gateway.buckets.get_fresh(&BucketName::parse(bucket)?).await?;
    node.gateway
        .notify(bucket.group, NotifyCommand::SetRules { bucket: bucket.id, rules, document: None })
        .await?;
    Ok(Arc::new(bucket))
}

async fn versions(node: Arc<Running>, bucket: Arc<BucketInfo>) -> Result<Versions, Failure> {
    let mut all = Versions::new();
    for info in crate::site::versions(&node, &bucket).await?.into_iter().rev() {
        all.entry(info.key.to_string()).or_default().push(info.version_id.to_string());
    }
    Ok(all)
}
