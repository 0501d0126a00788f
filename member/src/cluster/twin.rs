//! Detection of two machines with one identity, as when a copy of a node's disks is started.
//!
//! Both would vote under one id. A node that starts at another address than the map has for it therefore
//! pings that address first, and stops if a machine answers as this node. A running node does the same when
//! the map moves it. Machines that share an address cannot be distinguished, because the network routes calls
//! to only one of them.

use ashlar_proto::node::{PingRequest, node_service_client::NodeServiceClient};
use ashlar_rpc::{Class, Peers, Target};
use ashlar_runtime::{ClockExt, Env, RngExt};
use ashlar_types::NodeId;
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// One start of this node's process.
#[derive(Debug)]
pub struct Start {
    number: u64,
    /// Where others reach it.
    address: String,
    /// Start number of the last twin that was logged.
    twin: AtomicU64,
}

impl Start {
    pub fn new(env: &Env, address: String) -> Self {
        // 0 is reserved for builds that send no start number.
        Self { number: env.rng.u64() | 1, address, twin: AtomicU64::new(0) }
    }

    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether another machine answers as this node there.
    #[ashlar_runtime::boxed]
    pub async fn has_twin_at(&self, address: &str, node: NodeId, env: &Env, peers: &Peers) -> bool {
        if address == self.address {
            return false;
        }
        let mut client = NodeServiceClient::new(peers.service(Target::node(node, address), Class::Small));
        let question = PingRequest {
            node: node.0,
            start: self.number,
            address: self.address.clone(),
            report_keys: false,
        };
        let ping = client.ping(ashlar_rpc::request(question, ANSWER_LIMIT));
        match env.clock.timeout(ANSWER_LIMIT, ping).await {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                reply.node == node.0 && reply.start != self.number
            }
            Ok(Err(_)) | Err(_) => false,
        }
    }

    /// Logs a ping that comes from this node's twin. The twin stops when it gets the reply.
    pub fn detect_twin(&self, node: NodeId, question: &PingRequest) {
        let is_twin = question.node == node.0 && question.start != self.number;
        if is_twin && self.twin.swap(question.start, Ordering::Relaxed) != question.start {
            tracing::error!(
                %node, address = question.address,
                "another machine was started as this node, from a copy of its disks; it will stop"
            );
        }
    }
}
