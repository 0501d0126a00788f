//! The metrics recorder of the process. Each metric is recorded by the code that it measures.

mod doubled;
pub(crate) mod job;
mod names;
pub(crate) mod process;
mod summaries;
pub(crate) mod tenants;

use self::{
    doubled::{Doubled, PREFIX},
    names::{Kind, METRICS},
    summaries::Summaries,
};
use metrics::{Recorder, SharedString};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use std::{sync::Arc, time::Duration};

/// From a request that memory answers to one that waits for an election.
const SECONDS: [f64; 18] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
    30.0, 60.0,
];
/// Of bytes from a page to the longest batch, and of records.
const BYTES: [f64; 8] =
    [4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0, 67_108_864.0];
const RECORDS: [f64; 9] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0];

/// Reads what the recorder holds.
pub(crate) struct Handle {
    exporter: PrometheusHandle,
    summaries: Arc<Summaries>,
}

impl Handle {
    pub(crate) fn aggregate(&self, now: Duration) {
        self.exporter.run_upkeep();
        self.summaries.aggregate(now);
    }

    pub(crate) fn render(&self, now: Duration) -> String {
        self.exporter.render() + &self.summaries.render(now)
    }
}

/// Installs the recorder; `None` if another one is installed already.
pub(crate) fn keep() -> Option<Handle> {
    let mut builder = PrometheusBuilder::new();
    for (name, ..) in METRICS.iter().filter(|(_, kind, _)| *kind == Kind::Histogram) {
        let bounds = match name.rsplit('_').next() {
            Some("bytes") => &BYTES[..],
            Some("records") => &RECORDS[..],
            Some(_) | None => &SECONDS[..],
        };
        let name = Matcher::Full(format!("{PREFIX}{name}"));
        builder = builder.set_buckets_for_metric(name, bounds).expect("there are bounds");
    }
    let recorder = builder.build_recorder();
    let handle = Handle { exporter: recorder.handle(), summaries: Arc::new(Summaries::new()) };
    let recorder = Doubled(recorder, Arc::clone(&handle.summaries));
    describe(&recorder, "");
    metrics::set_global_recorder(recorder).is_ok().then_some(handle)
}

fn describe(recorder: &dyn Recorder, prefix: &str) {
    for (name, kind, text) in METRICS {
        let (name, text) = (format!("{prefix}{name}").into(), SharedString::const_str(text));
        match kind {
            Kind::Counter => recorder.describe_counter(name, None, text),
            Kind::Gauge => recorder.describe_gauge(name, None, text),
            Kind::Histogram => recorder.describe_histogram(name, None, text),
        }
    }
}
