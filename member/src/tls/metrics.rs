//! Metrics of the node's certificate.

use ashlar_types::{NodeId, Timestamp};
use metrics::gauge;

/// `node_certificate_expires_seconds`: when this node's certificate expires, in seconds since 1970.
/// `node_certificate_overdue`: 1 if it was not renewed when it was due.
pub(super) fn certificate(node: NodeId, expires: Timestamp, overdue: bool) {
    let node = node.to_string();
    gauge!("node_certificate_expires_seconds", "node" => node.clone()).set((expires.0 / 1000) as f64);
    gauge!("node_certificate_overdue", "node" => node).set(f64::from(u8::from(overdue)));
}
