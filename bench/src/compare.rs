//! Comparison of two runs: a rate has changed if it differs by more than the noise within each run.

use crate::{
    plan::Operation,
    report::{Report, Row},
};
use serde::Serialize;

/// Seconds that follow each other are alike, so parts of a run are compared and not its seconds.
const PARTS: usize = 10;
/// Standard errors beyond which a difference is taken for one: of runs that are alike, one in twenty is called different.
const BEYOND: f64 = 2.1;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Difference {
    pub operation: Operation,
    pub rate_before: f64,
    pub rate_after: f64,
    pub p99_before_ms: f64,
    pub p99_after_ms: f64,
    /// Difference that noise alone makes, as a part of the rate before.
    pub noise: f64,
    pub is_beyond_noise: bool,
}

/// Rates and latencies before and after, for each kind of request that both runs have.
pub fn compare(before: &Report, after: &Report) -> Vec<Difference> {
    let difference = |a: &Row| {
        let b = after.operations.iter().find(|b| b.operation == a.operation)?;
        // Not `hypot`: its symbol needs glibc 2.35, and RHEL 9 has 2.34.
        let error = (standard_error(a).powi(2) + standard_error(b).powi(2)).sqrt() * BEYOND;
        Some(Difference {
            operation: a.operation,
            rate_before: a.rate,
            rate_after: b.rate,
            p99_before_ms: a.latency_ms.p99,
            p99_after_ms: b.latency_ms.p99,
            noise: error / a.rate.max(f64::MIN_POSITIVE),
            is_beyond_noise: (b.rate - a.rate).abs() > error,
        })
    };
    before.operations.iter().filter_map(difference).collect()
}

/// Standard error of the mean rate of a run.
fn standard_error(row: &Row) -> f64 {
    let len = row.seconds.len().div_ceil(PARTS).max(1);
    let parts: Vec<f64> = row
        .seconds
        .chunks_exact(len)
        .map(|part| part.iter().map(|second| second.requests as f64).sum::<f64>() / len as f64)
        .collect();
    let count = parts.len() as f64;
    if count < 2.0 {
        return f64::INFINITY;
    }
    let mean = parts.iter().sum::<f64>() / count;
    let variance = parts.iter().map(|part| (part - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (variance / count).sqrt()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{
        content::Random,
        plan::{Plan, Weighted},
        report::{Latency, Second},
    };
    use std::{collections::BTreeMap, time::Duration};

    pub(crate) fn report(rate: u64, seed: u64) -> Report {
        let mut random = Random::new(seed);
        let seconds: Vec<Second> = (0..60)
            .map(|_| Second { requests: rate * 9 / 10 + random.next() % (rate / 5), ..Second::default() })
            .collect();
        let requests = seconds.iter().map(|second| second.requests).sum();
        let row = Row {
            operation: Operation::Get,
            requests,
            errors: BTreeMap::new(),
            bytes: 0,
            keys: 0,
            rate: requests as f64 / 60.0,
            mib_per_second: 0.0,
            latency_ms: Latency::default(),
            latencies: vec![(1000, requests)],
            seconds,
        };
        let plan = Plan {
            mix: Weighted::one(Operation::Get),
            sizes: Weighted::one(1),
            part_size: 1,
            clients: 1,
            rate: None,
            warm_up: Duration::ZERO,
            time: Duration::from_secs(60),
            objects: 1,
            verify: false,
            keep: false,
            seed,
            bucket: None,
            buckets: 1,
        };
        Report {
            version: String::new(),
            counts_from_ms: 0,
            endpoints: Vec::new(),
            plan,
            is_cut_short: false,
            write_limit_after_seconds: None,
            operations: vec![row],
            machines: Vec::new(),
            servers: Vec::new(),
            bottleneck: String::new(),
            left: None,
        }
    }

    #[test]
    fn noise_is_no_difference_and_a_tenth_is_one() {
        let called = (0..200)
            .filter(|seed| compare(&report(1000, *seed), &report(1000, seed + 1000))[0].is_beyond_noise);
        assert!(called.count() < 25);
        let called = (0..200)
            .filter(|seed| compare(&report(1000, *seed), &report(1100, seed + 1000))[0].is_beyond_noise);
        assert_eq!(called.count(), 200);
    }
}
