//! Metrics of the job table. The label is `name`, because Prometheus sets `job` itself.

use crate::runner::State;
use ashlar_proto::admin as wire;
use ashlar_types::{NodeId, Timestamp};
use metrics::{counter, gauge};
use std::time::Duration;

/// This node's part of each job; the cluster's is the sum or the maximum over all nodes.
pub(crate) fn record(node: NodeId, rows: &[wire::Job], now: Timestamp, uptime: Duration) {
    let age = |ms: Option<u64>| ms.map_or(0.0, |ms| now.0.saturating_sub(ms) as f64 / 1000.0);
    let flag = |is_set: bool| f64::from(u8::from(is_set));
    for row in rows {
        let (labels, state) = ([("node", node.to_string()), ("name", row.name.clone())], State::of(row));
        // 0 would say that a pass has just been made.
        let is_unknown = row.instances > 0 && row.last_pass_ms.is_none();
        let last_pass_age = if is_unknown { uptime.as_secs_f64() } else { age(row.last_pass_ms) };
        gauge!("job_backlog", &labels).set(row.backlog as f64);
        gauge!("job_oldest_age_seconds", &labels).set(age(row.oldest_ms));
        gauge!("job_last_pass_age_seconds", &labels).set(last_pass_age);
        counter!("job_done_total", &labels).absolute(row.done);
        counter!("job_failures_total", &labels).absolute(row.failures);
        gauge!("job_paused", &labels).set(flag(row.paused));
        gauge!("job_stuck", &labels).set(flag(state == State::Stuck));
        gauge!("job_overdue", &labels).set(flag(state == State::Overdue));
    }
}
