//! What a run found, as it is kept.

use crate::{
    machine::Machine,
    plan::{Operation, Plan},
    servers::Server,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub version: String,
    /// When counting began, in milliseconds since 1970.
    pub counts_from_ms: u64,
    pub endpoints: Vec<String>,
    pub plan: Plan,
    /// The user stopped the run. Rates are those of the time that it ran.
    pub is_cut_short: bool,
    /// The seconds after which the run ended at its write limit; in a merged report, the first run to do so.
    #[serde(default)]
    pub write_limit_after_seconds: Option<f64>,
    pub operations: Vec<Row>,
    /// Those that the clients ran on, as far as they say.
    pub machines: Vec<Machine>,
    /// Programs and nodes of the store, as far as they could be seen.
    #[serde(default)]
    pub servers: Vec<Server>,
    pub bottleneck: String,
    /// Objects that could not be removed afterwards, and where.
    pub left: Option<String>,
}

impl Report {
    /// Why the run has measured nothing; `None` if a request succeeded.
    pub fn failure(&self) -> Option<String> {
        if self.operations.iter().any(|row| row.requests > 0) {
            return None;
        }
        let errors = || self.operations.iter().flat_map(|row| &row.errors);
        let failed: u64 = errors().map(|(_, count)| count).sum();
        match errors().max_by_key(|(_, count)| **count) {
            Some((most, _)) => Some(format!("all {failed} requests failed, most of them with: {most}")),
            None if self.is_cut_short => Some("stopped before anything was measured".to_owned()),
            None => Some("no request completed during the measured period".to_owned()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    pub operation: Operation,
    /// That succeeded.
    pub requests: u64,
    pub errors: BTreeMap<String, u64>,
    pub bytes: u64,
    pub keys: u64,
    pub rate: f64,
    pub mib_per_second: f64,
    pub latency_ms: Latency,
    /// Microseconds, and how many requests took about so long: from these the latencies of several runs together follow.
    pub latencies: Vec<(u64, u64)>,
    pub seconds: Vec<Second>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Second {
    pub requests: u64,
    pub mib: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub errors: u64,
}

#[cfg(test)]
mod tests {
    use crate::compare::tests::report;

    #[test]
    fn a_run_without_a_successful_request_has_failed() {
        let mut report = report(1000, 1);
        report.operations[0].errors = [("503 SlowDown".into(), 2), ("507 StorageFull".into(), 7)].into();
        assert_eq!(report.failure(), None);
        report.operations[0].requests = 0;
        assert_eq!(report.failure().unwrap(), "all 9 requests failed, most of them with: 507 StorageFull");
        report.operations.clear();
        assert!(report.failure().unwrap().starts_with("no request completed"));
        report.is_cut_short = true;
        assert!(report.failure().unwrap().starts_with("stopped before"));
    }
}
