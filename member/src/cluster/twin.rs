//! Two machines with one identity: the disks of a node were copied, and the copy was started.
//!
//! Both would vote under one name. So a node that starts elsewhere than its cluster knows it asks there first: where somebody
//! answers as this node, the newcomer yields. A node that finds itself elsewhere in the map while it runs asks, too. Machines that
//! share an address are not told apart: the network gives their calls to one of them.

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
    /// The last twin that the log speaks of.
    twin: AtomicU64,
}

impl Start {
    pub fn new(env: &Env, address: String) -> Self {
        // 0 stands for builds that say nothing.
        Self { number: env.rng.u64() | 1, address, twin: AtomicU64::new(0) }
    }

    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether another machine answers as this node there.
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

    /// Somebody asks how this node is: perhaps its twin, which yields.
    pub fn hear(&self, node: NodeId, question: &PingRequest) {
        let is_twin = question.node == node.0 && question.start != self.number;
        if is_twin && self.twin.swap(question.start, Ordering::Relaxed) != question.start {
            tracing::error!(
                %node, address = question.address,
                "another machine was started as this node, with a copy of its disks; it is told to stop"
            );
        }
    }
}
