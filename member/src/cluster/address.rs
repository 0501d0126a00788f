//! Address announcement: updates this node's addresses and labels in the cluster map.
//!
//! The map holds the addresses that a node had when it formed or joined the cluster. If its configuration has
//! changed since, the node, which can still reach the others, updates the map. Certificates name nodes, not
//! addresses. Labels that would break the failure domain wait until they no longer do.

use crate::{
    cluster::{error::ChangeError, twin::Start},
    member::Member,
    start::StartError,
};
use ashlar_catalog::{Ask, ask, command::SystemCommand};
use ashlar_datapath::query_error;
use ashlar_placement::{ClusterMap, Labels, with_configured_labels};
use ashlar_types::{GroupId, MapEpoch, NodeId};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::watch;

/// Delay between two attempts.
const PAUSE: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_secs(10);

/// The node's entry in the cluster map, according to its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// `host:port`
    pub rpc: String,
    /// URL
    pub s3: String,
    pub labels: Labels,
}

/// Runs until the node stops or finds another machine with its identity, which it reports through
/// `superseded`.
#[ashlar_runtime::boxed]
pub async fn announce(
    member: Weak<Member>,
    advertised: Advertised,
    start: Arc<Start>,
    superseded: watch::Sender<Option<String>>,
) {
    let Some((mut map, clock, id)) =
        member.upgrade().map(|node| (node.map.clone(), Arc::clone(&node.env.clock), node.identity.node))
    else {
        return;
    };
    let labelled = with_configured_labels(&map.borrow(), id, &advertised.labels);
    if let Some(Err(error)) = labelled {
        tracing::warn!(%error, "the labels in this node's configuration are not applied; it keeps its previous ones");
    }
    // A joining node receives its map from others. An error means that the node is stopping.
    while map.wait_for(|map| moved(map, id, &advertised).is_some()).await.is_ok() {
        let Some(node) = member.upgrade() else { return };
        match node.move_to(&advertised, &start).await {
            Ok(Moved::Announced) => {}
            Ok(Moved::Twin { address }) => {
                let twin = StartError::Twin { node: id, address };
                tracing::error!("{twin}");
                // Without a receiver the node is already stopping.
                superseded.send_replace(Some(twin.to_string()));
                return;
            }
            Err(error) => {
                tracing::info!(%error, "cannot update this node's address in the cluster map; retrying")
            }
        }
        drop(node);
        clock.sleep(PAUSE).await;
    }
}

impl Member {
    async fn move_to(&self, advertised: &Advertised, start: &Start) -> Result<Moved, ChangeError> {
        let known = self.metadata.ask(GroupId::SYSTEM, ask::Map, LIMIT).await.map_err(query_error)?;
        let known = known.ok_or(ChangeError::Unformed)?;
        let Some(next) = moved(&known, self.identity.node, advertised) else { return Ok(Moved::Announced) };
        let address = known.nodes.get(&self.identity.node).map(|node| node.rpc.clone()).unwrap_or_default();
        if start.has_twin_at(&address, self.identity.node, &self.env, &self.peers).await {
            return Ok(Moved::Twin { address });
        }
        self.system(SystemCommand::replace_map(&known, &next)).await?;
        tracing::info!(
            rpc = advertised.rpc,
            s3 = advertised.s3,
            "updated this node's address in the cluster map"
        );
        Ok(Moved::Announced)
    }
}

/// Outcome of announcing a new address.
enum Moved {
    Announced,
    /// Another machine runs as this node at the old address.
    Twin {
        address: String,
    },
}

/// The map with this node's current addresses; `None` if it has them already or does not list the node.
fn moved(map: &ClusterMap, id: NodeId, advertised: &Advertised) -> Option<ClusterMap> {
    let known = map.nodes.get(&id)?;
    let labelled = with_configured_labels(map, id, &advertised.labels).and_then(Result::ok);
    if (&known.rpc, &known.s3) == (&advertised.rpc, &advertised.s3) && labelled.is_none() {
        return None;
    }
    let mut next = labelled.unwrap_or_else(|| map.clone());
    next.epoch = MapEpoch(map.epoch.0 + 1);
    let node = next.nodes.get_mut(&id)?;
    node.rpc.clone_from(&advertised.rpc);
    node.s3.clone_from(&advertised.s3);
    Some(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Node, NodeState};
    use ashlar_types::ClusterId;

    #[test]
    fn the_map_is_changed_only_for_a_node_that_is_elsewhere() {
        let advertised = |rpc: &str, s3: &str| Advertised {
            rpc: rpc.to_owned(),
            s3: s3.to_owned(),
            labels: Labels::default(),
        };
        let first = Node {
            rpc: "a:1".into(),
            s3: "http://a:2".into(),
            labels: Labels::default(),
            state: NodeState::Draining,
        };
        let map = ClusterMap::forming(ClusterId(1), first);
        assert_eq!(moved(&map, NodeId(1), &advertised("a:1", "http://a:2")), None);
        assert_eq!(moved(&map, NodeId(2), &advertised("b:1", "http://a:2")), None);
        let labels = Labels { rack: "r1".into(), zone: "z1".into() };
        let labelled = Advertised { labels: labels.clone(), ..advertised("a:1", "http://a:2") };
        assert_eq!(moved(&map, NodeId(1), &labelled).unwrap().nodes[&NodeId(1)].labels, labels);
        for to in [advertised("b:1", "http://a:2"), advertised("a:1", "http://b:2")] {
            let next = moved(&map, NodeId(1), &to).unwrap();
            assert_eq!((&next.nodes[&NodeId(1)].rpc, &next.nodes[&NodeId(1)].s3), (&to.rpc, &to.s3));
            assert_eq!((next.epoch.0, next.nodes[&NodeId(1)].state), (map.epoch.0 + 1, NodeState::Draining));
        }
    }
}
