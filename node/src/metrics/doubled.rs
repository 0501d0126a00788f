//! Records every metric under two names: `ashlar_NAME`, which cannot clash with other programs and whose
//! histograms can be aggregated across nodes, and the plain `NAME` of the first release, whose histograms are
//! summaries.

use super::summaries::Summaries;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use std::sync::Arc;

pub(crate) const PREFIX: &str = "ashlar_";

pub(crate) struct Doubled<R>(pub(crate) R, pub(crate) Arc<Summaries>);

struct Both<T>(T, T);

fn prefixed(key: &Key) -> Key {
    Key::from_parts(format!("{PREFIX}{}", key.name()), key.labels().cloned().collect::<Vec<_>>())
}

impl<R: Recorder> Recorder for Doubled<R> {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_counter(format!("{PREFIX}{}", key.as_str()).into(), unit, text.clone());
        self.0.describe_counter(key, unit, text);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_gauge(format!("{PREFIX}{}", key.as_str()).into(), unit, text.clone());
        self.0.describe_gauge(key, unit, text);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_histogram(format!("{PREFIX}{}", key.as_str()).into(), unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        let plain = self.0.register_counter(key, metadata);
        Counter::from_arc(Arc::new(Both(plain, self.0.register_counter(&prefixed(key), metadata))))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        let plain = self.0.register_gauge(key, metadata);
        Gauge::from_arc(Arc::new(Both(plain, self.0.register_gauge(&prefixed(key), metadata))))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        let plain = self.1.register(key);
        Histogram::from_arc(Arc::new(Both(plain, self.0.register_histogram(&prefixed(key), metadata))))
    }
}

impl CounterFn for Both<Counter> {
    fn increment(&self, value: u64) {
        self.0.increment(value);
        self.1.increment(value);
    }

    fn absolute(&self, value: u64) {
        self.0.absolute(value);
        self.1.absolute(value);
    }
}

impl GaugeFn for Both<Gauge> {
    fn increment(&self, value: f64) {
        self.0.increment(value);
        self.1.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.0.decrement(value);
        self.1.decrement(value);
    }

    fn set(&self, value: f64) {
        self.0.set(value);
        self.1.set(value);
    }
}

impl HistogramFn for Both<Histogram> {
    fn record(&self, value: f64) {
        self.0.record(value);
        self.1.record(value);
    }
}
