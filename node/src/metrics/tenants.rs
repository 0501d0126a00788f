//! Metrics by user and bucket. Each scrape has a recorder of its own, because that of the process never drops a series.

use super::{PREFIX, describe};
use ashlar_admin::running::Running;
use ashlar_runtime::sync::lock;
use ashlar_types::GroupId;
use metrics::{counter, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;

const KINDS: [&str; 2] = ["user", "bucket"];

pub(crate) fn render(running: &Running) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    describe(&recorder, PREFIX);
    metrics::with_local_recorder(&recorder, || {
        record(running);
        record_history(running);
    });
    recorder.handle().render()
}

fn record_history(running: &Running) {
    let Some(totals) = running.jobs.bucket_history().filter(|_| running.leads(GroupId::SYSTEM)) else {
        return;
    };
    let node = || running.identity.node.to_string();
    for (metric, value) in [
        ("history_bytes", totals.bytes),
        ("history_deleted_buckets", totals.deleted_buckets),
        ("history_waiting_buckets", totals.waiting.len() as u64),
    ] {
        gauge!([PREFIX, metric].concat(), "node" => node()).set(value as f64);
    }
    let sizes = totals.largest.iter().map(|used| ("history_bucket_bytes", used, used.bytes as f64));
    let ratios = totals.near_limit.iter().map(|used| ("history_limit_ratio", used, used.ratio()));
    for (metric, used, value) in sizes.chain(ratios) {
        gauge!([PREFIX, metric].concat(), "node" => node(), "name" => used.bucket.to_string()).set(value);
    }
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
