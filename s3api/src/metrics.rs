//! Metrics of the S3 front end. Label values come from the operation table and from statuses, never from clients.

use crate::{
    table::{Operation, TABLE},
    traffic::Counters,
};
use ashlar_runtime::sync::ReadMostly;
use metrics::{Counter, Histogram, counter, gauge, histogram};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

/// Requests answered; labels: node, operation, status.
const REQUESTS: &str = "s3_requests_total";
/// Seconds from the head of a request to the end of its response; labels: node, operation.
const SECONDS: &str = "s3_request_seconds";
/// Bytes of response bodies; labels: node, operation.
const SENT: &str = "s3_response_bytes_total";
/// Bytes of request bodies, as they came over the wire; labels: node, operation.
const RECEIVED: &str = "s3_request_bytes_total";
/// Open client connections; label: node.
const CONNECTIONS: &str = "s3_connections";
/// Idle client connections that were closed because new clients found none free; label: node.
const IDLE_CLOSED: &str = "s3_idle_connections_closed_total";

pub(crate) fn idle_connection_closed(node: &Arc<str>) {
    counter!(IDLE_CLOSED, "node" => Arc::clone(node)).increment(1);
}
/// Health requests answered, which are in no other metric; labels: node, question, status.
const PROBES: &str = "s3_health_requests_total";

pub(crate) fn probed(node: &Arc<str>, question: &'static str, status: u16) {
    let status = status.to_string();
    counter!(PROBES, "node" => Arc::clone(node), "question" => question, "status" => status).increment(1);
}

/// Lines that the access log lost because its disk was slower than the clients, or failed; label: node.
const LINES_DROPPED: &str = "s3_access_log_dropped_lines_total";

pub(crate) fn lines_dropped(node: &Arc<str>, lines: u64) {
    counter!(LINES_DROPPED, "node" => Arc::clone(node)).increment(lines);
}

/// Bytes of the bodies of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bytes {
    pub(crate) received: u64,
    pub(crate) sent: u64,
}

/// Of one service. A metric is looked up once for each operation and status, not for each request.
pub(crate) struct RequestMetrics {
    node: Arc<str>,
    /// In the order of [`TABLE`]; the last is of requests that mean none of them.
    operations: Box<[OnceLock<OfOperation>]>,
    pub(crate) traffic: Counters,
}

struct OfOperation {
    seconds: Histogram,
    received: Counter,
    sent: Counter,
    /// By status.
    requests: ReadMostly<BTreeMap<u16, Counter>>,
}

impl RequestMetrics {
    pub(crate) fn new(node: Arc<str>) -> Self {
        Self {
            node,
            traffic: Counters::new(),
            operations: (0..=TABLE.len()).map(|_| OnceLock::new()).collect(),
        }
    }

    pub(crate) fn record(&self, operation: Option<Operation>, status: u16, bytes: Bytes, duration: Duration) {
        self.traffic.count(status, bytes.received, bytes.sent, duration);
        let name = name_of(operation);
        let of_operation = &self.operations[operation.map_or(TABLE.len(), |operation| operation as usize)];
        let of_operation = of_operation.get_or_init(|| OfOperation {
            seconds: histogram!(SECONDS, "node" => Arc::clone(&self.node), "operation" => name),
            received: counter!(RECEIVED, "node" => Arc::clone(&self.node), "operation" => name),
            sent: counter!(SENT, "node" => Arc::clone(&self.node), "operation" => name),
            requests: ReadMostly::default(),
        });
        of_operation.seconds.record(duration.as_secs_f64());
        of_operation.received.increment(bytes.received);
        of_operation.sent.increment(bytes.sent);
        if let Some(of_status) = of_operation.requests.read().get(&status) {
            return of_status.increment(1);
        }
        let mut requests = of_operation.requests.write();
        let of_status = requests.entry(status).or_insert_with(|| {
            let status = status.to_string();
            counter!(REQUESTS, "node" => Arc::clone(&self.node), "operation" => name, "status" => status)
        });
        of_status.increment(1);
    }
}

/// As metrics and logs call it.
pub(crate) fn name_of(operation: Option<Operation>) -> &'static str {
    operation.map_or("Unknown", Operation::name)
}

/// Counts an open connection until it is dropped.
pub(crate) struct OpenConnection(Arc<str>);

impl OpenConnection {
    pub(crate) fn new(node: Arc<str>) -> Self {
        gauge!(CONNECTIONS, "node" => Arc::clone(&node)).increment(1);
        Self(node)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        gauge!(CONNECTIONS, "node" => Arc::clone(&self.0)).decrement(1);
    }
}
