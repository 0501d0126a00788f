//! Runs of several machines at the same time, as one.

use crate::{
    report::{Report, Row, Second},
    samples::{no_latencies, quantiles},
};
use std::collections::BTreeSet;

/// Of a run's time that it may have had without the others.
const APART_PERCENT: u64 = 20;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    #[error("there is no run to merge")]
    Nothing,
    #[error("the runs started {0} s apart, so their rates cannot be added")]
    Apart(u64),
    #[error("the runs differ in their requests, sizes or duration")]
    Different,
    #[error("one run is given twice, which would count its requests twice")]
    Repeated,
}

/// Merges the runs into one report. Its rates cover the time of the longest run.
pub fn merge(reports: &[Report]) -> Result<Report, MergeError> {
    let mut reports = reports.to_vec();
    reports.sort_by_key(|report| report.counts_from_ms);
    let first = reports.first().ok_or(MergeError::Nothing)?;
    let (earliest, latest) = (first.counts_from_ms, reports.last().unwrap_or(first).counts_from_ms);
    let apart = (latest - earliest).div_ceil(1000);
    if apart * 100 > first.plan.time.as_secs() * APART_PERCENT {
        return Err(MergeError::Apart(apart));
    }
    let is_alike = |report: &Report| {
        let (a, b) = (&report.plan, &first.plan);
        (&a.mix, &a.sizes, a.time) == (&b.mix, &b.sizes, b.time)
    };
    if !reports.iter().all(is_alike) {
        return Err(MergeError::Different);
    }
    if reports.iter().enumerate().any(|(at, report)| reports[..at].contains(report)) {
        return Err(MergeError::Repeated);
    }
    let mut merged = first.clone();
    for report in &reports[1..] {
        let late = usize::try_from((report.counts_from_ms - earliest) / 1000).unwrap_or(usize::MAX);
        for row in &report.operations {
            match merged.operations.iter_mut().find(|known| known.operation == row.operation) {
                Some(known) => add(known, row, late),
                None => merged.operations.push(row.clone()),
            }
        }
        merged.machines.extend(report.machines.clone());
        merged.is_cut_short |= report.is_cut_short;
        let limits = merged.write_limit_after_seconds.into_iter().chain(report.write_limit_after_seconds);
        merged.write_limit_after_seconds = limits.min_by(f64::total_cmp);
        merged.plan.clients += report.plan.clients;
        merged.plan.rate = merged.plan.rate.zip(report.plan.rate).map(|(a, b)| a + b);
    }
    // Adding the rates would overstate the total: when a run ends early, the others get its share of the store.
    let longest = reports.iter().max_by(|a, b| lasted(a).total_cmp(&lasted(b))).unwrap_or(first);
    for row in merged.operations.iter_mut().filter(|row| row.requests > 0) {
        row.rate = row.requests as f64 / lasted(longest);
        row.mib_per_second = row.bytes as f64 / 1048576.0 / lasted(longest);
    }
    // All of them watched the same store.
    if let Some(seen) = reports.iter().max_by_key(|report| report.servers.len()) {
        merged.servers.clone_from(&seen.servers);
    }
    let all = |text: fn(&Report) -> Vec<String>| reports.iter().flat_map(text).collect::<BTreeSet<String>>();
    merged.endpoints = all(|report| report.endpoints.clone()).into_iter().collect();
    let busy = |report: &Report| report.machines.first().map_or(0.0, |machine| machine.busy);
    // The busiest machine holds the others up first.
    if let Some(busiest) = reports.iter().max_by(|a, b| busy(a).total_cmp(&busy(b))) {
        merged.bottleneck.clone_from(&busiest.bottleneck);
    }
    let left: Vec<String> = all(|report| report.left.iter().cloned().collect()).into_iter().collect();
    merged.left = (!left.is_empty()).then(|| left.join("; "));
    Ok(merged)
}

/// The seconds that a run's rates cover; 0 if no request succeeded.
fn lasted(report: &Report) -> f64 {
    report.operations.iter().find(|row| row.rate > 0.0).map_or(0.0, |row| row.requests as f64 / row.rate)
}

fn add(known: &mut Row, row: &Row, late: usize) {
    known.requests += row.requests;
    known.bytes += row.bytes;
    known.keys += row.keys;
    for (failure, count) in &row.errors {
        *known.errors.entry(failure.clone()).or_default() += count;
    }
    let mut latencies = no_latencies();
    for (micros, count) in known.latencies.iter().chain(&row.latencies) {
        latencies.saturating_record_n(*micros, *count);
    }
    known.latency_ms = quantiles(&latencies);
    known.latencies =
        latencies.iter_recorded().map(|found| (found.value_iterated_to(), found.count_at_value())).collect();
    // A run that ended early has fewer seconds.
    known.seconds.resize(known.seconds.len().max(row.seconds.len()), Second::default());
    for (second, more) in known.seconds.iter_mut().skip(late).zip(&row.seconds) {
        let Second { requests, mib, p50_ms, p99_ms, errors } = more;
        second.requests += requests;
        second.mib += mib;
        // Of a second there are no single latencies any more: the worse machine stands for both.
        second.p50_ms = second.p50_ms.max(*p50_ms);
        second.p99_ms = second.p99_ms.max(*p99_ms);
        second.errors += errors;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::tests::report;

    #[test]
    fn rates_add_up_and_latencies_are_those_of_all() {
        let (a, mut b) = (report(1000, 1), report(500, 2));
        b.counts_from_ms = 1400;
        b.operations[0].latencies = vec![(9000, b.operations[0].requests)];
        let merged = merge(&[a.clone(), b.clone()]).unwrap();
        let row = &merged.operations[0];
        assert_eq!(row.requests, a.operations[0].requests + b.operations[0].requests);
        assert!((row.rate - a.operations[0].rate - b.operations[0].rate).abs() < 1e-9);
        // Two thirds took a millisecond, one third nine.
        assert!(
            (row.latency_ms.p50 - 1.0).abs() < 0.01 && (row.latency_ms.p90 - 9.0).abs() < 0.01,
            "{row:?}"
        );
        let at = |report: &Report, second: usize| report.operations[0].seconds[second].requests;
        assert_eq!(at(&merged, 5), at(&a, 5) + at(&b, 4));
        assert_eq!(merge(&[b.clone(), a.clone()]).as_ref(), Ok(&merged));

        let mut stopped = a.clone();
        stopped.operations[0].seconds.truncate(2);
        (stopped.operations[0].requests, stopped.operations[0].rate) = (1200, 600.0);
        stopped.write_limit_after_seconds = Some(2.0);
        let merged = merge(&[stopped, b.clone()]).unwrap();
        assert_eq!(merged.write_limit_after_seconds, Some(2.0));
        assert_eq!(at(&merged, 5), at(&b, 4));
        assert!((merged.operations[0].rate - b.operations[0].rate - 20.0).abs() < 1e-9);

        b.counts_from_ms = 13_000;
        assert_eq!(merge(&[a.clone(), b.clone()]), Err(MergeError::Apart(13)));
        b.counts_from_ms = 0;
        b.plan.time = std::time::Duration::from_secs(59);
        assert_eq!(merge(&[a, b]), Err(MergeError::Different));
        assert_eq!(merge(&[]), Err(MergeError::Nothing));
    }
}
