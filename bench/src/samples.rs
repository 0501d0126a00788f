//! Client measurements, collected during the run: latencies by kind of request, and totals for each second.

use crate::{
    plan::Operation,
    report::{Latency, Row, Second},
};
use hdrhistogram::Histogram;
use std::{collections::BTreeMap, time::Duration};

/// Seconds after which no client has anything to add to one.
const LATE: usize = 3;
/// In microseconds: longer than any request is waited for.
const LATENCY_MAX: u64 = 600_000_000;

/// One request, at its end.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub(crate) operation: Operation,
    /// Since the run began to count.
    pub(crate) ended: Duration,
    pub(crate) took: Duration,
    pub(crate) bytes: u64,
    /// Keys on the page of a listing.
    pub(crate) keys: u64,
    pub(crate) failure: Option<String>,
}

/// The last whole second, for somebody who watches.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    pub step: &'static str,
    /// Of the step, in parts of 1.
    pub done: f64,
    pub requests: u64,
    pub mib: f64,
    pub p99_ms: f64,
    pub errors: u64,
}

pub(crate) struct Samples {
    seconds: usize,
    /// When the last request that counts ended.
    last: Duration,
    by_operation: BTreeMap<Operation, Gathered>,
}

struct Gathered {
    /// In microseconds.
    latencies: Histogram<u64>,
    errors: BTreeMap<String, u64>,
    bytes: u64,
    keys: u64,
    open: BTreeMap<usize, Open>,
    series: Vec<Second>,
}

#[derive(Default)]
struct Open {
    latencies: Vec<u64>,
    bytes: u64,
    errors: u64,
}

impl Samples {
    pub(crate) fn new(time: Duration) -> Self {
        let seconds = usize::try_from(time.as_secs()).unwrap_or(usize::MAX);
        Self { seconds, last: Duration::ZERO, by_operation: BTreeMap::new() }
    }

    /// What ended after the run's time is left out, as is what began before it and ended then.
    pub(crate) fn add(&mut self, sample: Sample) {
        let second = usize::try_from(sample.ended.as_secs()).unwrap_or(usize::MAX);
        if second >= self.seconds {
            return;
        }
        self.last = self.last.max(sample.ended);
        let seconds = self.seconds;
        let gathered = self.by_operation.entry(sample.operation).or_insert_with(|| Gathered::new(seconds));
        let open = gathered.open.entry(second).or_default();
        match sample.failure {
            None => {
                let micros = u64::try_from(sample.took.as_micros()).unwrap_or(u64::MAX).max(1);
                gathered.latencies.saturating_record(micros);
                open.latencies.push(micros);
                open.bytes += sample.bytes;
                gathered.bytes += sample.bytes;
                gathered.keys += sample.keys;
            }
            Some(failure) => {
                open.errors += 1;
                *gathered.errors.entry(failure).or_default() += 1;
            }
        }
        while let Some(first) = gathered.open.first_entry().filter(|first| first.key() + LATE < second) {
            let (at, open) = first.remove_entry();
            gathered.close(at, open);
        }
    }

    /// What the second had.
    pub(crate) fn second(&self, second: usize) -> Progress {
        let mut all = Open::default();
        for open in self.by_operation.values().filter_map(|gathered| gathered.open.get(&second)) {
            all.latencies.extend(&open.latencies);
            all.bytes += open.bytes;
            all.errors += open.errors;
        }
        let found = all.summed_up();
        Progress {
            step: "running",
            done: (second + 1) as f64 / self.seconds as f64,
            requests: found.requests,
            mib: found.mib,
            p99_ms: found.p99_ms,
            errors: found.errors,
        }
    }

    /// The measured time: from the beginning of counting to the end of the last request.
    pub(crate) fn lasted(&self) -> Duration {
        self.last.max(Duration::from_micros(1))
    }

    /// `lasted`: for a run that ended before its time, and whose rates are to be right all the same.
    pub(crate) fn rows(self, lasted: Option<Duration>) -> Vec<Row> {
        let seconds = lasted.map_or(self.seconds as f64, |lasted| lasted.as_secs_f64());
        let begun = lasted.and_then(|lasted| usize::try_from(lasted.as_secs() + 1).ok());
        let row = |(operation, mut gathered): (Operation, Gathered)| {
            for (at, open) in std::mem::take(&mut gathered.open) {
                gathered.close(at, open);
            }
            gathered.series.truncate(begun.unwrap_or(usize::MAX));
            let requests = gathered.latencies.len();
            Row {
                operation,
                requests,
                errors: gathered.errors,
                bytes: gathered.bytes,
                keys: gathered.keys,
                rate: requests as f64 / seconds,
                mib_per_second: gathered.bytes as f64 / 1048576.0 / seconds,
                latency_ms: quantiles(&gathered.latencies),
                latencies: gathered
                    .latencies
                    .iter_recorded()
                    .map(|found| (found.value_iterated_to(), found.count_at_value()))
                    .collect(),
                seconds: gathered.series,
            }
        };
        self.by_operation.into_iter().map(row).collect()
    }
}

pub(crate) fn no_latencies() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX, 3).expect("three digits are allowed")
}

pub(crate) fn quantiles(latencies: &Histogram<u64>) -> Latency {
    let ms = |quantile| latencies.value_at_quantile(quantile) as f64 / 1000.0;
    Latency {
        p50: ms(0.5),
        p90: ms(0.9),
        p99: ms(0.99),
        p999: ms(0.999),
        max: latencies.max() as f64 / 1000.0,
    }
}

impl Gathered {
    fn new(seconds: usize) -> Self {
        Self {
            latencies: no_latencies(),
            errors: BTreeMap::new(),
            bytes: 0,
            keys: 0,
            open: BTreeMap::new(),
            series: vec![Second::default(); seconds],
        }
    }

    fn close(&mut self, at: usize, open: Open) {
        if let Some(second) = self.series.get_mut(at) {
            // A client that was late after all.
            let before = std::mem::take(second);
            *second = open.summed_up();
            second.requests += before.requests;
            second.mib += before.mib;
            second.errors += before.errors;
            second.p99_ms = second.p99_ms.max(before.p99_ms);
        }
    }
}

impl Open {
    fn summed_up(mut self) -> Second {
        self.latencies.sort_unstable();
        let at = |percent: usize| {
            let place = (self.latencies.len() * percent / 100).min(self.latencies.len().saturating_sub(1));
            self.latencies.get(place).map_or(0.0, |micros| *micros as f64 / 1000.0)
        };
        Second {
            requests: self.latencies.len() as u64,
            mib: self.bytes as f64 / 1048576.0,
            p50_ms: at(50),
            p99_ms: at(99),
            errors: self.errors,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_counts_once_in_its_second() {
        let mut samples = Samples::new(Duration::from_secs(10));
        for number in 0..1000 {
            samples.add(Sample {
                operation: Operation::Get,
                ended: Duration::from_millis(number * 11),
                took: Duration::from_micros(100_000 + number * 100),
                bytes: 1 << 20,
                keys: 0,
                failure: (number % 100 == 7).then(|| "503 SlowDown".to_owned()),
            });
        }
        let rows = samples.rows(None);
        let [row] = &rows[..] else { panic!("{rows:?}") };
        // The last 90 ended too late.
        assert_eq!((row.requests, row.errors["503 SlowDown"]), (900, 10));
        assert_eq!(row.seconds.iter().map(|second| second.requests).sum::<u64>(), 900);
        assert_eq!(row.seconds.iter().map(|second| second.errors).sum::<u64>(), 10);
        assert!((row.mib_per_second - 90.0).abs() < 0.1, "{}", row.mib_per_second);
        assert!((row.latency_ms.p50 - 145.0).abs() < 1.0, "{:?}", row.latency_ms);
        assert!(row.seconds[9].p99_ms > row.seconds[0].p99_ms);
    }
}
