//! Client activity: the busiest users and buckets, a live trace, and the details of one request.

use crate::{
    format::{latency, name, number, size, time, word},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{self, card, form},
    visit::Visit,
};
use ashlar_proto::admin as wire;
use ashlar_types::Timestamp;
use maud::{Markup, html};

const TABS: [(&str, &str); 3] = [("Top", "top"), ("Live trace", "trace"), ("Find a request", "request")];
const FILTERS: &[&str] = &["bucket", "user", "status", "slower"];
/// The page keeps no more.
const TRACED_MAX: usize = 200;

fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    view::section(visit, ("Activity", &TABS), tab, content)
}

/// With a `filter`, each name leads to its trace.
fn ranking(title: &str, filter: Option<&str>, rows: &[wire::TopRow], seconds: u64) -> Markup {
    let rows = rows.iter().map(|row| {
        html! {
            td.long {
                @match filter {
                    _ if row.name.is_empty() => small { "none" },
                    Some(filter) if !row.name.starts_with('(') => a href=(link("trace", &[(filter, &row.name)])) { (name(&row.name)) },
                    _ => (name(&row.name)),
                }
            }
            td.number { (number(row.requests / seconds)) "." (row.requests * 10 / seconds % 10) "/s" }
            td.number.extra { (size((row.received_bytes + row.sent_bytes) / seconds)) "/s" }
            td.number { (number(row.client_errors + row.server_errors)) }
            td.number.extra { (latency(row.p99_us)) }
        }
    });
    let headings = ["Name", "#Requests", "#~Data", "#Errors", "#~p99"];
    card(title, view::table(title, &headings, "There were no requests.", rows))
}

pub(super) async fn top(visit: &Visit) -> Result<Reply> {
    let sort = if visit.has("sort") { visit.get("sort") } else { "requests" };
    let found = visit.client.admin(wire::TopRequest { rows: 10, sort: sort.to_owned() }).await?;
    let seconds = u64::from(found.seconds.max(1));
    let orders = ["requests", "bytes", "errors"].map(|order| (order, link("top", &[("sort", order)])));
    let about = html! { p { "The busiest of the last " (seconds) " seconds, on all nodes." } };
    let content = html! {
        (view::toolbar(about, html! { div.ranges { (view::tabs(orders, sort)) } }))
        (view::missing(&found.missing_nodes))
        @for drive in &found.slow_drives {
            p.notice.warn { a href={ "drive?drive=" (drive) } { "Drive " (drive) } " is slow, so reads avoid it." }
        }
        div.columns {
            (ranking("Users", Some("user"), &found.users, seconds))
            (ranking("Buckets", Some("bucket"), &found.buckets, seconds))
            (ranking("Client addresses", None, &found.clients, seconds))
            (ranking("Operations", None, &found.operations, seconds))
        }
    };
    framed(visit, "Top", &view::live("top", content))
}

fn status(request: &wire::TracedRequest) -> Markup {
    let tone = match request.status {
        ..400 => "good",
        400..500 => "warn",
        _ => "bad",
    };
    html! { span.badge.(tone) { (request.status) " " (request.error) } }
}

fn resource(request: &wire::TracedRequest) -> String {
    if request.key.is_empty() {
        request.bucket.clone()
    } else {
        format!("{}/{}", request.bucket, request.key)
    }
}

/// The rows since the last call, the newest first, and the address of the next call.
async fn traced(visit: &Visit) -> Result<Reply> {
    let request = wire::TraceRequest {
        id: visit.get("id").to_owned(),
        bucket: visit.typed("bucket"),
        prefix: String::new(),
        user: visit.typed("user"),
        statuses: visit
            .get("status")
            .split([',', ' '])
            .filter(|code| !code.is_empty())
            .map(str::to_owned)
            .collect(),
        min_duration_us: visit.duration("slower")?.saturating_mul(1000),
    };
    let found = visit.client.admin(request).await?;
    let left_out = found.dropped + found.requests.len().saturating_sub(TRACED_MAX) as u64;
    Ok(reply::markup(html! {
        div.notes data-next=(link(&visit.link("trace?rows=on", FILTERS), &[("id", &found.id)])) {
            (view::missing(&found.missing_nodes))
            @if left_out > 0 { p.notice.plain { (number(left_out)) " requests of the last second are not shown. Narrow the filters." } }
        }
        table {
            @for request in found.requests.iter().rev().take(TRACED_MAX) {
                tr {
                    td.extra { (Timestamp(request.end_ms).rfc3339().get(11..19).unwrap_or_default()) }
                    td.extra { (name(&request.user)) }
                    td.long {
                        strong { (request.operation) } " " (name(&resource(request)))
                        @if !request.reason.is_empty() { br; small { (name(&request.reason)) } }
                    }
                    td {
                        @if request.status >= 400 { a href=(link("request", &[("id", &request.id)])) { (status(request)) } }
                        @else { (status(request)) }
                    }
                    td.number.extra { (latency(request.duration_us)) }
                }
            }
        }
    }))
}

pub(super) async fn trace(visit: &Visit) -> Result<Reply> {
    if visit.has("rows") {
        return traced(visit).await;
    }
    let fields = [
        ("Bucket", "bucket", "all"),
        ("User", "user", "all"),
        ("Status", "status", "such as 403 or 5xx"),
        ("Slower than", "slower", "such as 500ms"),
    ];
    let fields = fields.map(|(label, field, hint)| form::optional(label, field, visit.get(field), hint));
    let content = html! {
        (form::filters("trace", "Trace", fields))
        div.stack id="trace" data-from=(visit.link("trace?rows=on", FILTERS)) {
            (view::toolbar(html! { p role="status" { "Starting…" } }, html! { button type="button" { "Pause" } }))
            div.notes.stack {}
            div.scroll tabindex="0" role="group" aria-label="Requests" {
                table {
                    thead { tr { th.extra { "Time (UTC)" } th.extra { "User" } th { "Request" } th { "Status" } th.number.extra { "Duration" } } }
                    tbody {}
                }
            }
        }
        script type="module" src="trace.js" {}
    };
    framed(visit, "Live trace", &content)
}

fn details(request: &wire::TracedRequest) -> Markup {
    let (node, resource) = (request.node.to_string(), resource(request));
    let [received, sent] = [request.received_bytes, request.sent_bytes].map(size);
    let facts = [
        ("Operation", &*request.operation),
        ("Resource", &resource),
        ("User", if request.user.is_empty() { "anonymous, or not verified" } else { &request.user }),
        ("Access key", &request.access_key),
        ("Client", &request.client),
        ("Node", &node),
        ("Received", &received),
        ("Sent", &sent),
    ];
    let waits = [
        ("In all", request.duration_us),
        ("Rate limit", request.rate_limit_us),
        ("Queue", request.queue_us),
        ("Metadata", request.metadata_us),
        ("Drives", request.drives_us),
        ("Client", request.client_us),
    ]
    .map(|(title, micros)| (title, latency(micros)));
    let question = [("user", &*request.user), ("resource", &resource)];
    let outcome = html! {
        p { (status(request)) " at " (time(request.end_ms)) }
        @if !request.reason.is_empty() { p { (name(&request.reason)) } }
        @if request.status == 403 && !request.user.is_empty() {
            div.actions { a.button href=(link("explain", &question)) { "Check the user's policies" } }
        }
        (form::command(format!("ashlar explain request {}", word(&request.id))))
    };
    html! {
        (card("Outcome", outcome))
        div.columns {
            (card("Request", view::facts(facts)))
            (card("Time", view::facts(waits.iter().map(|(title, time)| (*title, time.as_str())))))
        }
    }
}

pub(super) async fn request(visit: &Visit) -> Result<Reply> {
    let found = match visit.typed("id") {
        id if id.is_empty() => Ok(view::empty(
            "To see why a recent request was denied, failed or was slow, enter the `x-amz-request-id` of its response.",
        )),
        id => visit.client.admin(wire::RequestDetailsRequest { id }).await.map(|found| details(&found)),
    };
    if let Some(problem) = found.as_ref().err().filter(|problem| Problem::is_of_keys(problem)) {
        return Err(problem.clone());
    }
    let search = form::filters("request", "Find", [form::required("Request id", "id", visit.get("id"))]);
    framed(visit, "Find a request", &html! { (search) (view::or_problem(found)) })
}
