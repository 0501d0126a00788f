//! Stop checks: whether the cluster tolerates the restart of a node, rack or zone, and if not, why.

use crate::{
    running::Running,
    verdict::{CLASS_UNWRITABLE, Seen, judge},
};
use ashlar_jobs::work::{exposure, include_earlier};
use ashlar_member::{ranges::Note, text::counted};
use ashlar_metadata::node::Condition;
use ashlar_placement::NodeState;
use ashlar_types::{GroupId, NodeId};
use futures_util::future::join_all;
use std::collections::BTreeSet;

/// Log entries that a replica may lag and still take over quickly. Under load it always lags by a few.
const LAG_MAX: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MayStop {
    /// With the margin that remains meanwhile.
    Yes(String),
    /// Nothing known is in the way, but missing shards have not been counted yet.
    Perhaps(String),
    No(String),
}

/// Decides from this node's current view, without asking others.
pub fn may_stop(running: &Running, node: NodeId) -> MayStop {
    decide(Seen::by(running), &[node], &format!("node {node}"))
}

pub(crate) fn decide(seen: Seen, nodes: &[NodeId], name: &str) -> MayStop {
    // An object that is lost already does not need the nodes, and must not block every stop.
    let sound =
        Vec::from_iter(seen.map.groups.keys().copied().filter(|id| seen.all_damaged_voters(*id).is_empty()));
    let seen = nodes.iter().copied().fold(seen, Seen::without);
    let then = judge(&seen);
    if let Some(outage) = then.outage {
        return MayStop::No(outage.without(name));
    }
    if let Some(group) = sound.into_iter().find(|id| !seen.all_damaged_voters(*id).is_empty()) {
        return MayStop::No(format!(
            "without {name}, small objects of metadata group {group} might be unreadable, because its other replicas \
             are damaged and not repaired yet"
        ));
    }
    if !then.is_counted {
        return MayStop::Perhaps("it is not known yet whether any shards are missing".into());
    }
    let (margin, domain) = (then.margin, counted(then.margin, then.domain.name()));
    // Refusing would block every rolling upgrade of a cluster whose cold class has no drive to spare.
    let unwritable = then.warnings.iter().filter(|warning| warning.code == CLASS_UNWRITABLE);
    let classes: Vec<&str> =
        unwritable.filter_map(|warning| Some(warning.fields.get("class")?.as_str())).collect();
    let except = if classes.is_empty() {
        String::new()
    } else {
        format!(", but writes to {} fail", classes.join(" and "))
    };
    MayStop::Yes(format!(
        "reads and writes continue without {name}{except}; meanwhile data survives the loss of {margin} more \
         {domain}"
    ))
}

impl Running {
    /// As [`may_stop`], and whether all other replicas could take over now: asks every node.
    pub async fn ask_may_stop(&self, node: NodeId) -> MayStop {
        self.ask_may_stop_all(&[node], &format!("node {node}")).await
    }

    /// The same for nodes that stop together, which the answer calls `name`.
    pub async fn ask_may_stop_all(&self, nodes: &[NodeId], name: &str) -> MayStop {
        if let Some(reason) = self.replica_behind(nodes).await {
            return MayStop::No(reason);
        }
        // The reported counts are seconds old, and a write in those seconds may have crowded its shards.
        let groups: Vec<GroupId> =
            self.map.borrow().groups.keys().copied().filter(|id| *id != GroupId::SYSTEM).collect();
        let fresh = join_all(groups.iter().map(|group| exposure(self, *group))).await;
        self.report();
        let mut seen = Seen::by(self);
        // Keys that move between two of those reads can be in neither answer.
        let may_move = groups.iter().any(|home| !self.range_notes(Note::Split, *home).is_empty());
        for (group, mut exposure) in groups.iter().zip(fresh) {
            if let Some(group) = seen.groups.get_mut(group) {
                include_earlier(&mut exposure, group.exposure.as_ref().filter(|_| may_move));
                if let (Some(fresh), Some(reported)) = (&mut exposure, &group.exposure) {
                    fresh.subtract_old_copies(reported);
                }
                group.exposure = exposure;
            }
        }
        decide(seen, nodes, name)
    }

    async fn replica_behind(&self, stopping: &[NodeId]) -> Option<String> {
        let reports = self.metadata_node.survey().await;
        let given_up: BTreeSet<NodeId> = {
            let map = self.map.borrow();
            map.nodes.iter().filter(|(_, node)| node.state == NodeState::Out).map(|(id, _)| *id).collect()
        };
        let counts = |node: NodeId| !stopping.contains(&node) && !given_up.contains(&node);
        for (node, report) in reports.into_iter().filter(|(node, _)| counts(*node)) {
            let Some(report) = report else { return Some(format!("node {node} does not answer")) };
            for status in report.groups {
                let group = status.group;
                if status.condition != Condition::Sound {
                    return Some(format!(
                        "the replica of metadata group {group} on node {node} is unhealthy; see \
                         `ashlar group show {group}`"
                    ));
                }
                if status.lag > LAG_MAX {
                    return Some(format!(
                        "the replica of metadata group {group} on node {node} is {} entries behind",
                        status.lag
                    ));
                }
            }
        }
        None
    }
}
