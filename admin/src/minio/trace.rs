//! `mc admin trace`: polls the method `Trace`, and streams its requests as JSON objects.
//!
//! The method has no headers and no query of a request, so no secret can appear.

use super::{
    calls::{Calls, Failure},
    cluster::address,
    request::{Reply, Request},
};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::MinioReply, http_date, replication::plain::encoded, table::TABLE};
use ashlar_types::Timestamp;
use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};
use zeroize::Zeroizing;

const INTERVAL: Duration = Duration::from_millis(250);
/// MinIO's number for traces of S3 requests.
const TYPE_S3: u32 = 4;

struct Trace {
    calls: Calls,
    /// The trace ends when the signer gets another one.
    secret: Zeroizing<String>,
    poll: wire::TraceRequest,
    addresses: BTreeMap<u32, String>,
    missing_nodes: Vec<String>,
}

pub(super) async fn open(request: Request) -> Reply {
    request.check::<wire::TraceRequest>()?;
    if request.optional("s3") == Some("false") && !request.is_true("all") {
        let why = "Only S3 requests are traced. For the waits of one, use `ashlar explain request`.";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", why));
    }
    let threshold = request.optional("threshold").map_or(Some(Duration::ZERO), go_duration);
    let threshold =
        threshold.ok_or_else(|| Failure::invalid("The threshold is not a duration such as 100ms."))?;
    let mut poll = wire::TraceRequest {
        statuses: if request.is_true("err") { vec!["4xx".to_owned(), "5xx".to_owned()] } else { Vec::new() },
        min_duration_us: threshold.as_micros().try_into().unwrap_or(u64::MAX),
        ..Default::default()
    };
    let status = request.call_if_allowed(wire::StatusRequest::default()).await?.unwrap_or_default();
    let addresses = status.nodes.into_iter().map(|node| (node.id, address(&node).to_owned())).collect();
    let mut calls = request.calls;
    let secret = Zeroizing::new(calls.session.refresh().await?);
    poll.id = calls.call(poll.clone()).await?.id;
    let trace = Trace { calls, secret, poll, addresses, missing_nodes: Vec::new() };
    let lines = futures_util::stream::unfold(trace, async |mut trace| Some((Ok(trace.next().await?), trace)));
    Ok(MinioReply::Stream(Box::pin(lines)))
}

impl Trace {
    /// The next lines, or a space. `None`: the node stops, or the signer has lost the right.
    async fn next(&mut self) -> Option<Bytes> {
        self.calls.session.env().clock.sleep(INTERVAL).await;
        if self.calls.session.is_stopping() || self.calls.session.refresh().await.ok()? != *self.secret {
            return None;
        }
        let reply = self.calls.call(self.poll.clone()).await.ok()?;
        let mut notices =
            Vec::from_iter((reply.dropped > 0).then(|| format!("{} requests were dropped", reply.dropped)));
        if reply.missing_nodes != self.missing_nodes {
            notices.extend(reply.missing_nodes.clone());
            self.missing_nodes = reply.missing_nodes;
        }
        let mut text = String::from(" ");
        let now = self.calls.session.env().clock.wall().0;
        // Clients show only requests, so a notice has the form of one.
        for notice in notices {
            let mut line = self.line(&wire::TracedRequest { end_ms: now, ..Default::default() });
            (line["funcname"], line["path"]) = ("ashlar.Incomplete".into(), format!(" {notice}").into());
            text += &format!("{line}\n");
        }
        text.extend(reply.requests.iter().map(|request| format!("{}\n", self.line(request))));
        Some(text.into())
    }

    fn line(&self, request: &wire::TracedRequest) -> Value {
        let row = TABLE.iter().find(|row| row.name == request.operation);
        let (path, query) = match (
            request.key.is_empty(),
            request.operation.starts_with("List") && request.operation != "ListParts",
        ) {
            (true, _) => (format!("/{}", request.bucket), String::new()),
            (false, true) => (format!("/{}", request.bucket), format!("prefix={}", encoded(&request.key))),
            (false, false) => {
                let segments: Vec<_> = request.key.split('/').map(encoded).collect();
                (format!("/{}/{}", request.bucket, segments.join("/")), String::new())
            }
        };
        let [began, ended] = [request.end_ms.saturating_sub(request.duration_us / 1000), request.end_ms]
            .map(|ms| http_date::format_iso(Timestamp(ms)));
        let node =
            self.addresses.get(&request.node).cloned().unwrap_or_else(|| format!("node{}", request.node));
        let method = row.map_or("", |row| row.method.as_str());
        json!({
            "type": TYPE_S3,
            "nodename": node,
            "funcname": format!("s3.{}", request.operation),
            "time": began,
            "path": path,
            "dur": request.duration_us.saturating_mul(1000),
            "http": {
                "request": { "time": began, "method": method, "path": path, "rawquery": query, "headers": { "Host": [node] }, "client": request.client },
                "response": { "time": ended, "statuscode": request.status, "headers": { "X-Amz-Request-Id": [request.id] } },
                "stats": { "inputbytes": request.received_bytes, "outputbytes": request.sent_bytes },
            },
        })
    }
}

/// Reads a duration as Go prints it, such as `1m30.5s`.
fn go_duration(mut text: &str) -> Option<Duration> {
    let (mut seconds, is_digit) = (0.0, |sign: char| sign.is_ascii_digit() || sign == '.');
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(|sign| !is_digit(sign))?);
        let (unit, rest) = rest.split_at(rest.find(is_digit).unwrap_or(rest.len()));
        let units = [
            ("ns", 1e-9),
            ("us", 1e-6),
            ("\u{b5}s", 1e-6),
            ("ms", 1e-3),
            ("s", 1.0),
            ("m", 60.0),
            ("h", 3600.0),
        ];
        seconds += number.parse::<f64>().ok()? * units.iter().find(|(name, _)| *name == unit)?.1;
        text = rest;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_prints_them() {
        let read = ["0s", "250\u{b5}s", "1m30.5s", "5", "1d", "-1s"]
            .map(|text| go_duration(text).map(|it| it.as_micros()));
        assert_eq!(read, [Some(0), Some(250), Some(90_500_000), None, None, None]);
    }
}
