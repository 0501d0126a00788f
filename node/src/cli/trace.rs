//! `ashlar trace` and `ashlar explain request`.

use super::{
    Admin,
    connection::is_denied,
    escape,
    output::{Reader, say},
    parse_duration, s3_uri,
    status::size,
    table,
};
use ashlar_proto::admin::{self as wire, TracedRequest};
use ashlar_runtime::{Clock, RealClock};
use ashlar_s3api::http_date::format_iso;
use ashlar_types::Timestamp;
use clap::Args;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(super) struct Trace {
    /// Show only requests to this bucket.
    #[arg(long, value_parser = s3_uri::bucket)]
    bucket: Option<String>,
    /// Show only keys, and listed prefixes, that begin with this.
    #[arg(long)]
    prefix: Option<String>,
    /// Show only requests that this user has signed, with any of their keys or sessions.
    #[arg(long)]
    user: Option<String>,
    /// Show only these statuses, for example `403,5xx`.
    #[arg(long, value_delimiter = ',')]
    status: Vec<String>,
    /// Show only requests that took at least so long, for example `200ms`.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    slower_than: Option<Duration>,
    #[command(flatten)]
    admin: Admin,
}

impl Trace {
    /// With `--json`, prints one object a line.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut request = wire::TraceRequest {
            id: String::new(),
            bucket: self.bucket.unwrap_or_default(),
            prefix: self.prefix.unwrap_or_default(),
            user: self.user.unwrap_or_default(),
            statuses: self.status,
            min_duration_us: self.slower_than.unwrap_or_default().as_micros().try_into()?,
        };
        let (mut client, mut missing) = (self.admin.open().await?, Vec::new());
        request.id = client.call(request.clone()).await?.id;
        eprintln!("tracing; press Ctrl-C to stop");
        loop {
            RealClock::new().sleep(INTERVAL).await;
            let reply = match client.call(request.clone()).await {
                Err(error) if is_denied(&error) => return Err(error),
                // The node may be restarting.
                Err(error) => {
                    wire::TraceReply { missing_nodes: vec![format!("{error:#}")], ..Default::default() }
                }
                Ok(reply) => reply,
            };
            let mut text = String::new();
            for request in &reply.requests {
                text += &if self.admin.json {
                    escape::json(&serde_json::to_string(request)?)
                } else {
                    line(request)
                };
                text.push('\n');
            }
            if say(text.as_bytes())? == Reader::Gone {
                return Ok(());
            }
            if reply.dropped > 0 {
                eprintln!("warning: dropped {} lines; use a narrower filter", reply.dropped);
            }
            for why in reply.missing_nodes.iter().filter(|why| !missing.contains(*why)) {
                eprintln!("warning: lines may be missing: {why}");
            }
            missing = reply.missing_nodes;
        }
    }
}

pub(super) fn time(micros: u64) -> String {
    if micros < 1_000_000 {
        format!("{:.1} ms", micros as f64 / 1e3)
    } else {
        format!("{:.2} s", micros as f64 / 1e6)
    }
}

fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

/// The waits of a request, the longest first.
fn waits(request: &TracedRequest) -> Vec<(u64, String)> {
    let mut waits = vec![
        (request.rate_limit_us, "rate limit"),
        (request.queue_us, "queue"),
        (request.metadata_us, "metadata"),
        (request.drives_us, "drives"),
        (request.client_us, "client"),
    ];
    waits.push((
        request.duration_us.saturating_sub(waits.iter().map(|(micros, _)| micros).sum()),
        "processing",
    ));
    waits.retain(|(micros, _)| *micros >= 50);
    waits.sort_by(|a, b| b.cmp(a));
    let slowest = format!(", most for drive {}: {}", request.slowest_drive, time(request.slowest_drive_us));
    let shown = |(micros, name)| {
        (micros, format!("{name} {}{}", time(micros), if name == "drives" { &slowest } else { "" }))
    };
    waits.into_iter().map(shown).collect()
}

fn line(request: &TracedRequest) -> String {
    let TracedRequest { id, node, status, operation, bucket, key, error, reason, .. } = request;
    let longest = waits(request).first().map(|(_, wait)| format!(" ({wait})")).unwrap_or_default();
    let why = if error.is_empty() { String::new() } else { format!("  {error}: {reason}") };
    let line = format!(
        "{} {id} node {node} {} {} {status} {operation} {:?}  in {} out {}  {}{longest}{why}",
        &format_iso(Timestamp(request.end_ms))[11..],
        or_dash(&request.client),
        or_dash(&request.user),
        format!("{bucket}/{key}"),
        size(request.received_bytes),
        size(request.sent_bytes),
        time(request.duration_us),
    );
    escape::line(&line).into_owned()
}

/// The text of `ashlar explain request`.
pub(super) fn details(request: &TracedRequest) -> String {
    let user = match request.user.as_str() {
        "" => "none: the request has no valid signature".to_owned(),
        user => format!("{user}, with the access key {}", request.access_key),
    };
    let facts = [
        ("request", format!("{} {}/{}", request.operation, request.bucket, request.key)),
        ("ended", format!("{} on node {}", format_iso(Timestamp(request.end_ms)), request.node)),
        ("user", user),
        ("client", request.client.clone()),
        ("traceparent", request.traceparent.clone()),
        ("status", format!("{} {}", request.status, request.error)),
        ("reason", request.reason.clone()),
        ("bytes", format!("{} in, {} out", size(request.received_bytes), size(request.sent_bytes))),
        ("took", time(request.duration_us)),
    ];
    let waits = waits(request).into_iter().map(|(_, wait)| ("", format!("  {wait}")));
    let rows = facts.into_iter().chain(waits).filter(|(_, value)| !value.is_empty());
    table::text(&Vec::from_iter(rows.map(|(name, value)| [name.to_owned(), value])), 2)
}
