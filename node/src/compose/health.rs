//! Answers of the health routes, and why a node refuses S3 requests before it runs.

use ashlar_admin::{
    running::Running,
    stopping::{MayStop, may_stop},
    verdict::{Verdict, verdict},
};
use ashlar_placement::Phase;
use ashlar_runtime::sync::lock;
use ashlar_s3api::{
    backend,
    health::{Check, Question},
};
use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};
use tokio::sync::watch;

const STARTING: &str = "This node is starting and will answer soon: try again, or ask another node.";
const UNFORMED: &str =
    "This node belongs to no cluster yet: its operator runs `ashlar cluster init` or `ashlar cluster join`.";
/// Answers are cached: a verdict scans the whole map, and the routes need no authentication.
const CHECK_KEPT: Duration = Duration::from_secs(1);

/// Refuses every request until the node runs as a member of its cluster.
#[derive(Clone)]
pub(super) struct NodeHealth {
    running: Arc<OnceLock<Arc<Running>>>,
    /// The node has an identity: it is starting until it runs.
    is_member: bool,
    stopping: Option<watch::Receiver<bool>>,
    /// Answers about the cluster, with the time on the monotonic clock.
    checks: Arc<Mutex<Vec<(Question, Duration, Check)>>>,
}

impl NodeHealth {
    /// Until the node runs, it is reported as belonging to no cluster.
    pub(super) fn new(running: Arc<OnceLock<Arc<Running>>>) -> Self {
        Self { running, is_member: false, stopping: None, checks: Arc::default() }
    }

    /// Until the node runs, it is reported as starting.
    #[must_use]
    pub(super) fn starting(self) -> Self {
        Self { is_member: true, ..self }
    }

    /// Probes fail once the flag is raised.
    #[must_use]
    pub(super) fn until(self, stopping: watch::Receiver<bool>) -> Self {
        Self { stopping: Some(stopping), ..self }
    }
}

impl backend::Health for NodeHealth {
    fn refusal(&self) -> Option<&'static str> {
        match self.running.get() {
            Some(_) => None,
            None if self.is_member => Some(STARTING),
            None => Some(UNFORMED),
        }
    }

    fn check(&self, question: Question) -> Check {
        let Some(running) = self.running.get() else {
            return Check::failing(self.refusal().unwrap_or(STARTING));
        };
        if self.stopping.as_ref().is_some_and(|stopping| *stopping.borrow()) {
            return Check::failing("this node is stopping");
        }
        let now = running.env.clock.monotonic();
        let mut checks = lock(&self.checks);
        checks.retain(|(_, at, _)| *at + CHECK_KEPT > now);
        if let Some((.., check)) = checks.iter().find(|(known, ..)| *known == question) {
            return check.clone();
        }
        let check = match question {
            Question::Live => Check::well("this node is running"),
            Question::Ready => ready(running),
            Question::Cluster => cluster(&verdict(running)),
            Question::ClusterRead => {
                let verdict = verdict(running);
                Check { is_well: verdict.serves_reads(), reason: verdict.line }
            }
            Question::ClusterWithoutThisNode => without_this_node(running),
        };
        checks.push((question, now, check.clone()));
        check
    }
}

/// A request needs group 0, for its user and bucket, and the bucket's group.
fn ready(running: &Running) -> Check {
    running.report();
    let map = running.map.borrow().clone();
    if map.phase != Phase::Ready {
        return Check::failing("the cluster is not bootstrapped: run `ashlar cluster bootstrap`");
    }
    for group in map.groups.keys() {
        let leader = running.health.group(*group).and_then(|view| view.leader);
        match leader {
            None => {
                return Check::failing(format!("metadata group {group} has no leader known to this node"));
            }
            Some(leader) if !running.health.is_up(leader) => {
                return Check::failing(format!(
                    "node {leader}, which leads metadata group {group}, does not answer this node"
                ));
            }
            Some(_) => {}
        }
    }
    running.unfit_for_clients().map_or_else(|| Check::well("this node is ready for requests"), Check::failing)
}

fn cluster(verdict: &Verdict) -> Check {
    Check { is_well: verdict.outage.is_none(), reason: verdict.line.clone() }
}

fn without_this_node(running: &Running) -> Check {
    match may_stop(running, running.identity.node) {
        MayStop::Yes(reason) => Check::well(reason),
        MayStop::Perhaps(reason) | MayStop::No(reason) => Check::failing(reason),
    }
}
