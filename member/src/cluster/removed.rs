//! A node that was removed takes part no more, also when it is switched on a year later.

use crate::start::StartError;
use ashlar_placement::{ClusterMap, NodeState};
use ashlar_types::NodeId;
use std::sync::Arc;
use tokio::sync::watch;

/// Whether the cluster has given the node up, and no metadata group counts on its vote any more.
pub fn is_removed(map: &ClusterMap, node: NodeId) -> bool {
    let is_out = map.nodes.get(&node).is_some_and(|known| known.state == NodeState::Out);
    is_out && !map.groups.values().flat_map(|group| &group.voters).any(|voter| voter.node == node)
}

/// Runs until the node ends, or hears that it was removed: then `superseded` is told.
pub async fn hear(
    mut map: watch::Receiver<Arc<ClusterMap>>,
    node: NodeId,
    superseded: watch::Sender<Option<String>>,
) {
    // An error means that the node ends.
    if map.wait_for(|map| is_removed(map, node)).await.is_ok() {
        let removed = StartError::Removed { node };
        tracing::error!("{removed}");
        superseded.send_replace(Some(removed.to_string()));
    }
}
