//! Stop checks: whether the cluster tolerates a node's restart, and if not, why.

use crate::{
    compose::running::Running,
    verdict::{Level, domain_name, verdict, without},
};
use ashlar_catalog::{ask, command::Walk, query::BucketRow};
use ashlar_datapath::Needed;
use ashlar_member::text::counted;
use ashlar_metadata::node::Condition;
use ashlar_placement::NodeState;
use ashlar_types::{BucketId, BucketName, DriveId, GroupId, NodeId, ObjectError, ObjectKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
    let now = verdict(running);
    let then = without(running, node);
    if let Some(outage) = then.outage {
        return MayStop::No(outage.without(node));
    }
    if now.level == Level::Unknown {
        return MayStop::Perhaps("it is not known yet whether any shards are missing".into());
    }
    let (margin, domain) = (then.margin, counted(then.margin, domain_name(then.domain)));
    MayStop::Yes(format!(
        "reads and writes continue without node {node}; meanwhile data survives the loss of {margin} more \
         {domain}"
    ))
}

impl Running {
    /// As [`may_stop`], and whether all other replicas could take over now: asks every node.
    pub async fn ask_may_stop(&self, node: NodeId) -> MayStop {
        if let Some(reason) = self.replica_behind(node).await {
            return MayStop::No(reason);
        }
        may_stop(self, node)
    }

    async fn replica_behind(&self, stopping: NodeId) -> Option<String> {
        let reports = self.metadata_node.survey().await;
        let given_up: BTreeSet<NodeId> = {
            let map = self.map.borrow();
            map.nodes.iter().filter(|(_, node)| node.state == NodeState::Out).map(|(id, _)| *id).collect()
        };
        let counts = |node: NodeId| node != stopping && !given_up.contains(&node);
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

    /// One page of a scan of all data for objects that are unreadable without the node.
    pub async fn needs_node(&self, node: NodeId, from: Option<ScanPosition>) -> Result<Needing, ObjectError> {
        let map = self.map.borrow().clone();
        let groups: Vec<GroupId> = map.groups.keys().copied().filter(|id| *id != GroupId::SYSTEM).collect();
        let Some(ScanPosition { group, walk }) =
            from.or_else(|| groups.first().map(|group| ScanPosition { group: *group, walk: Walk::Begin }))
        else {
            return Ok(Needing::default());
        };
        let is_there = |drive: DriveId| {
            map.drive_node(drive).is_some_and(|(holder, _)| holder != node)
                && self.health.answers(&map, drive)
        };
        let Needed { objects, chunks, next } = self.store.unreadable(group, walk, is_there).await?;
        let next = if next == Walk::Ended {
            let following = groups.into_iter().find(|following| *following > group);
            following.map(|group| ScanPosition { group, walk: Walk::Begin })
        } else {
            Some(ScanPosition { group, walk: next })
        };
        Ok(Needing { objects: self.named(objects).await?, chunks, next })
    }

    async fn named(
        &self,
        objects: Vec<(BucketId, ObjectKey)>,
    ) -> Result<Vec<(BucketName, ObjectKey)>, ObjectError> {
        if objects.is_empty() {
            return Ok(Vec::new());
        }
        let Ok(rows) = self.system_query(ask::BucketRows).await else {
            return Err(ObjectError::Unavailable(
                "cannot look up bucket names: metadata group 0 does not answer",
            ));
        };
        let names: BTreeMap<BucketId, BucketName> =
            rows.into_iter().map(|BucketRow { info, .. }| (info.id, info.name)).collect();
        let name = |(bucket, key)| Some((names.get(&bucket)?.clone(), key));
        let mut named: Vec<_> = objects.into_iter().filter_map(name).collect();
        named.dedup();
        Ok(named)
    }
}

/// Where the scan resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPosition {
    group: GroupId,
    walk: Walk,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needing {
    pub objects: Vec<(BucketName, ObjectKey)>,
    pub chunks: usize,
    /// `None` when the scan is complete.
    pub next: Option<ScanPosition>,
}

impl ScanPosition {
    /// The text that the command line sends back.
    pub fn to_text(self) -> String {
        let bytes = postcard::to_stdvec(&self).unwrap_or_default();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    pub fn parse(text: &str) -> Option<Self> {
        let pairs = text.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        postcard::from_bytes(&pairs.map(byte).collect::<Option<Vec<u8>>>()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::PgId;

    #[test]
    fn a_position_survives_its_text_form() {
        for walk in [Walk::Begin, Walk::At { pg: PgId(300), after: None }] {
            let position = ScanPosition { group: GroupId(7), walk };
            assert_eq!(ScanPosition::parse(&position.to_text()), Some(position));
        }
        for bad in ["", "0", "zz", "07ff"] {
            assert_eq!(ScanPosition::parse(bad), None, "{bad}");
        }
    }
}
