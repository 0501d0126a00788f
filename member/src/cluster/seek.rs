//! Peer discovery through the addresses in `rpc_peers`.
//!
//! A node with a new address announces it through the others. If all addresses change at once, no node can
//! reach another by the map. The configuration can therefore list addresses to try. The node that answers
//! gives its id, and its certificate proves it.

use crate::member::Member;
use ashlar_proto::node::{PingRequest, node_service_client::NodeServiceClient};
use ashlar_rpc::{Class, Target};
use ashlar_runtime::ClockExt;
use ashlar_types::NodeId;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Delay between two rounds while a node is down.
const PAUSE: Duration = Duration::from_secs(2);
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
#[ashlar_runtime::boxed]
pub async fn seek(member: Weak<Member>, addresses: Vec<String>) {
    while let Some(node) = member.upgrade() {
        let map = node.map.borrow().clone();
        node.peers.keep_found(|id, address| map.nodes.get(&id).is_some_and(|known| known.rpc == address));
        if map.nodes.keys().any(|id| !node.health.is_up(*id)) {
            futures_util::future::join_all(addresses.iter().map(|address| node.probe(address))).await;
        }
        let clock = Arc::clone(&node.env.clock);
        drop(node);
        clock.sleep(PAUSE).await;
    }
}

impl Member {
    async fn probe(&self, address: &str) {
        let mut client = NodeServiceClient::new(self.peers.service(address, Class::Small));
        let ping = client.ping(ashlar_rpc::request(PingRequest::default(), ANSWER_LIMIT));
        let Ok(Ok(reply)) = self.env.clock.timeout(ANSWER_LIMIT, ping).await else { return };
        let id = NodeId(reply.into_inner().node);
        let known = self.map.borrow().nodes.get(&id).map(|node| node.rpc.clone());
        let Some(known) = known.filter(|known| known != address && id != self.identity.node) else { return };
        tracing::info!(
            node = %id, from = known, to = address,
            "found a node at a different address than in the cluster map"
        );
        self.peers.found(Target::node(id, &known), address);
    }
}
