//! Metrics of the connections between nodes. All carry the label `node`.

use ashlar_types::NodeId;
use metrics::{Counter, Unit, counter, describe_counter};

#[derive(Debug)]
pub(crate) struct PayloadMetrics {
    pub(crate) calls: Counter,
    pub(crate) fallbacks: Counter,
}

impl PayloadMetrics {
    pub(crate) fn new(node: Option<NodeId>) -> Self {
        let count = |name: &'static str, help: &'static str| {
            describe_counter!(name, Unit::Count, help);
            counter!(name, "node" => node.map(|node| node.to_string()).unwrap_or_default())
        };
        Self {
            calls: count("rpc_payload_calls_total", "Shard reads and writes over payload connections"),
            fallbacks: count(
                "rpc_payload_fallbacks_total",
                "Shard reads and writes over HTTP/2 because no payload connection was idle",
            ),
        }
    }
}
