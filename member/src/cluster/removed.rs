//! Removed nodes: they never take part again, even if they are switched on much later.

use crate::start::StartError;
use ashlar_metadata::node::is_open_to_removed;
use ashlar_placement::{ClusterMap, NodeState};
use ashlar_rpc::Removed;
use ashlar_types::NodeId;
use std::sync::Arc;
use tokio::sync::watch;

/// Whether the node was removed and no metadata group lists it as a voter any more.
pub fn is_removed(map: &ClusterMap, node: NodeId) -> bool {
    let is_out = map.nodes.get(&node).is_some_and(|known| known.state == NodeState::Out);
    is_out && !map.groups.values().flat_map(|group| &group.voters).any(|voter| voter.node == node)
}

/// Refuses removed nodes that have an older map, for example because they were frozen. A node that knows of its removal
/// is stopping, and may complete its clients' requests.
pub(crate) fn refusal(map: watch::Receiver<Arc<ClusterMap>>) -> Removed {
    let is_refused = move |node, epoch| {
        let map = map.borrow();
        epoch < map.epoch && is_removed(&map, node)
    };
    Removed { is_refused: Arc::new(is_refused), is_exempt: is_open_to_removed }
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
