//! Removed nodes: they never take part again, even if they are switched on much later.

use crate::start::StartError;
use ashlar_placement::{ClusterMap, NodeState};
use ashlar_types::NodeId;
use std::sync::Arc;
use tokio::sync::watch;

/// Whether the node was removed and no metadata group lists it as a voter any more.
pub fn is_removed(map: &ClusterMap, node: NodeId) -> bool {
    let is_out = map.nodes.get(&node).is_some_and(|known| known.state == NodeState::Out);
    is_out && !map.groups.values().flat_map(|group| &group.voters).any(|voter| voter.node == node)
}

/// Runs until the node stops or learns that it was removed, which it reports through `superseded`.
#[ashlar_runtime::boxed]
pub async fn stop_when_removed(
    mut map: watch::Receiver<Arc<ClusterMap>>,
    node: NodeId,
    superseded: watch::Sender<Option<String>>,
) {
    // An error means that the node is stopping.
    if map.wait_for(|map| is_removed(map, node)).await.is_ok() {
        let removed = StartError::Removed { node };
        tracing::error!("{removed}");
        superseded.send_replace(Some(removed.to_string()));
    }
}
