//! Reads the counters of an Ashlar node from its `/metrics`.

use super::{Counters, DriveCounters};
use ashlar_outbound::{Outbound, Trust, full};
use ashlar_runtime::{ClockExt, Env};
use bytes::Bytes;
use http::{Request, StatusCode, uri::Authority};
use http_body_util::{BodyExt, Limited};
use std::time::Duration;

/// The run continues without a node that does not answer within this time.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
const LEN_MAX: usize = 16 << 20;
/// Name that the data directory has among the drives in metrics: each write of metadata is flushed there.
const METADATA: &str = "metadata";

pub(super) struct Metrics {
    at: Authority,
}

impl Metrics {
    pub(super) fn at(at: Authority) -> Self {
        Self { at }
    }

    /// `None`: nobody answers there, or something else than a node.
    pub(super) async fn read(&self, env: &Env) -> Option<Counters> {
        let text = env.clock.timeout(ANSWER_LIMIT, self.fetch(env)).await.ok()??;
        parse(std::str::from_utf8(&text).ok()?)
    }

    async fn fetch(&self, env: &Env) -> Option<Bytes> {
        let request = Request::get(format!("http://{}/metrics", self.at)).body(full(Bytes::new())).ok()?;
        let response = Outbound::direct(env).http(Trust::default()).send(request).await.ok()?;
        if response.status() != StatusCode::OK {
            return None;
        }
        Some(Limited::new(response.into_body(), LEN_MAX).collect().await.ok()?.to_bytes())
    }
}

fn parse(text: &str) -> Option<Counters> {
    let mut counters = Counters::default();
    let mut is_node = false;
    for line in text.lines().filter_map(|line| line.strip_prefix("ashlar_")) {
        let Some((series, value)) = line.rsplit_once(' ') else { continue };
        let Ok(value) = value.parse::<f64>() else { continue };
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        match name {
            "process_cpu_microseconds_total" => {
                is_node = true;
                counters.cpu_seconds = value / 1e6;
            }
            "process_processors" => counters.processors = Some(value),
            "process_read_bytes_total" => counters.read = value,
            "process_written_bytes_total" => counters.written = value,
            _ => {
                let (name, drive) = match name.strip_prefix("raft_log_") {
                    Some(name) => (name, Some(METADATA)),
                    None => (name.strip_prefix("drive_").unwrap_or_default(), label(labels, "drive")),
                };
                let place: Option<fn(&mut DriveCounters) -> &mut f64> = match name {
                    "flush_seconds_count" => Some(|drive| &mut drive.flushes),
                    "flush_seconds_sum" => Some(|drive| &mut drive.flush_seconds),
                    "batch_seconds_count" | "write_seconds_count" => Some(|drive| &mut drive.writes),
                    "batch_seconds_sum" | "write_seconds_sum" => Some(|drive| &mut drive.write_seconds),
                    "preflight_flush_seconds" => {
                        Some(|drive| drive.preflight_seconds.get_or_insert_default())
                    }
                    _ => None,
                };
                if let (Some(place), Some(drive)) = (place, drive) {
                    *place(counters.drives.entry(drive.to_owned()).or_default()) = value;
                }
            }
        }
    }
    is_node.then_some(counters)
}

/// Values of Ashlar's labels hold no quotes.
fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = labels.split_once(&format!("{name}=\""))?;
    Some(rest.split_once('"')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_known_by_its_metrics() {
        let text = "# TYPE ashlar_process_cpu_microseconds_total counter\n\
                    ashlar_process_cpu_microseconds_total 1500000\n\
                    process_cpu_microseconds_total 1500000\n\
                    ashlar_process_processors 2\n\
                    ashlar_drive_flush_seconds_bucket{drive=\"aa\",le=\"0.1\"} 7\n\
                    ashlar_drive_flush_seconds_sum{drive=\"aa\"} 0.5\n\
                    ashlar_drive_flush_seconds_count{drive=\"aa\"} 9\n\
                    ashlar_drive_preflight_flush_seconds{drive=\"aa\"} 0.0002\n";
        let text =
            format!("{text}ashlar_raft_log_flush_seconds_count 40\nashlar_raft_log_write_seconds_count 41\n");
        let counters = parse(&text).unwrap();
        assert_eq!((counters.drives["metadata"].flushes, counters.drives["metadata"].writes), (40.0, 41.0));
        assert_eq!((counters.cpu_seconds, counters.processors), (1.5, Some(2.0)));
        let drive = counters.drives["aa"];
        assert_eq!((drive.flushes, drive.flush_seconds, drive.preflight_seconds), (9.0, 0.5, Some(0.0002)));
        assert_eq!(parse("go_goroutines 8\nprocess_cpu_seconds_total 3\n"), None);
    }
}
