//! Metrics by user and bucket. Each scrape has a recorder of its own, because that of the process never drops a series.

use super::{PREFIX, describe};
use ashlar_admin::running::Running;
use ashlar_runtime::sync::lock;
use metrics::{counter, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;

const KINDS: [&str; 2] = ["user", "bucket"];

pub(crate) fn render(running: &Running) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    describe(&recorder, PREFIX);
    metrics::with_local_recorder(&recorder, || record(running));
    recorder.handle().render()
}

fn record(running: &Running) {
    let labels = |kind: &str, name| {
        [("node", running.identity.node.to_string()), ("kind", kind.to_owned()), ("name", name)]
    };
    let series = running.gateway.tenants.get().map(|tenants| tenants.activity.series()).unwrap_or_default();
    let gauges = lock(&running.jobs.tenants.gauges).clone();
    for ((kind, series), gauges) in KINDS.into_iter().zip(series).zip(gauges) {
        for (name, total) in series {
            let labels = labels(kind, name);
            for (metric, value) in [
                ("usage_requests_total", total.traffic.requests()),
                ("usage_errors_total", total.traffic.errors),
                ("usage_received_bytes_total", total.traffic.received_bytes),
                ("usage_sent_bytes_total", total.traffic.sent_bytes),
            ] {
                counter!([PREFIX, metric].concat(), &labels).absolute(value);
            }
        }
        for sample in gauges {
            let labels = labels(kind, sample.name);
            let sizes = [
                ("usage_stored_bytes", sample.used.bytes as f64),
                ("usage_stored_objects", sample.used.objects as f64),
            ];
            for (metric, value) in
                sizes.into_iter().chain(sample.ratio.map(|ratio| ("usage_quota_ratio", ratio)))
            {
                gauge!([PREFIX, metric].concat(), &labels).set(value);
            }
        }
    }
}
