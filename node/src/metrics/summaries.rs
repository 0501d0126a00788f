//! The summaries that histograms are under their names without prefix: quantiles of the last minute.
//!
//! The exporter's own summaries take up to 1 MiB a series, and raise all values below 1/700 of the greatest to that.

use super::names::METRICS;
use ashlar_runtime::sync::{Mutex, lock};
use metrics::{Histogram, Key};
use metrics_exporter_prometheus::{
    LabelSet,
    formatting::{write_help_line, write_metric_line, write_type_line},
};
use metrics_util::{
    registry::{AtomicStorage, Registry},
    storage::Summary,
};
use std::{collections::BTreeMap, time::Duration};

const QUANTILES: [f64; 7] = [0.0, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0];
/// The last minute consists of the current period and those before it.
const PERIODS: u64 = 3;
const PERIOD_SECONDS: u64 = 20;

/// Accurate to 1 % over 17 decades, with 1 KiB for each decade that the values span.
fn sketch() -> Summary {
    Summary::new(0.01, 2048, 1e-9)
}

pub(crate) struct Summaries {
    samples: Registry<Key, AtomicStorage>,
    series: Mutex<BTreeMap<Key, Series>>,
}

#[derive(Default)]
struct Series {
    periods: BTreeMap<u64, Summary>,
    /// Since the start of the process.
    sum: f64,
    count: u64,
}

impl Summaries {
    pub(super) fn new() -> Self {
        Self { samples: Registry::atomic(), series: Mutex::default() }
    }

    pub(super) fn register(&self, key: &Key) -> Histogram {
        self.samples.get_or_create_histogram(key, |samples| samples.clone().into())
    }

    /// Adds the buffered samples to their series, and drops old periods.
    pub(super) fn aggregate(&self, now: Duration) {
        let (mut all, period) = (lock(&self.series), now.as_secs() / PERIOD_SECONDS);
        for (key, samples) in self.samples.get_histogram_handles() {
            let series = all.entry(key).or_default();
            series.periods.retain(|number, _| number + PERIODS > period);
            samples.clear_with(|values| {
                let current = series.periods.entry(period).or_insert_with(sketch);
                values.iter().for_each(|value| current.add(*value));
                series.sum += values.iter().sum::<f64>();
                series.count += values.len() as u64;
            });
        }
    }

    pub(super) fn render(&self, now: Duration) -> String {
        self.aggregate(now);
        let (mut text, mut previous) = (String::new(), None);
        let all = lock(&self.series);
        for (key, series) in all.iter() {
            let name = key.name();
            if previous.replace(name) != Some(name) {
                if let Some((.., help)) = METRICS.iter().find(|(known, ..)| *known == name) {
                    write_help_line(&mut text, name, None, None, help);
                }
                write_type_line(&mut text, name, None, None, "summary");
            }
            let (labels, mut recent) = (LabelSet::from_key_and_global(key, &Default::default()), sketch());
            for period in series.periods.values() {
                recent.merge(period).expect("all sketches have the same settings");
            }
            let quantiles =
                QUANTILES.map(|it| (None, Some(("quantile", it)), recent.quantile(it).unwrap_or(0.0)));
            let totals = [(Some("sum"), None, series.sum), (Some("count"), None, series.count as f64)];
            for (suffix, label, value) in quantiles.into_iter().chain(totals) {
                write_metric_line(&mut text, name, suffix, &labels, label, value, None);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str, series: &str) -> f64 {
        text.lines().find_map(|line| line.strip_prefix(series)).unwrap().trim().parse().unwrap()
    }

    #[test]
    fn an_outlier_does_not_move_the_median_and_leaves_after_a_minute() {
        let summaries = Summaries::new();
        let series = |node| summaries.register(&Key::from_parts("s3_request_seconds", &[("node", node)]));
        series("1").record_many(0.0001, 99);
        series("1").record(5.0);
        series("2").record(1.0);
        let at = |seconds, name| value(&summaries.render(Duration::from_secs(seconds)), name);
        let (median, greatest) = (
            r#"s3_request_seconds{node="1",quantile="0.5"}"#,
            r#"s3_request_seconds{node="1",quantile="1"}"#,
        );
        assert!((at(0, median) / 0.0001 - 1.0).abs() <= 0.01);
        series("1").record(0.5);
        assert_eq!([at(59, greatest), at(60, greatest), at(100, greatest)], [5.0, 0.5, 0.0]);
        assert_eq!(at(100, r#"s3_request_seconds_count{node="1"}"#), 101.0);
        assert!((at(100, r#"s3_request_seconds_sum{node="1"}"#) - 5.5099).abs() < 1e-9);

        let text = summaries.render(Duration::from_secs(100));
        for head in ["# HELP s3_request_seconds ", "# TYPE s3_request_seconds summary"] {
            assert_eq!(text.matches(head).count(), 1, "{text}");
        }
    }
}
