//! The verdict, the capacity and the traffic of the last hour.

use super::plot::plot;
use crate::{
    format::{counted, number, sentence, size, span},
    params::link,
    problem::Result,
    reply::Reply,
    view::{self, card, figure},
    visit::Visit,
};
use ashlar_proto::admin as wire;
use futures_util::future::join;
use maud::{Markup, html};

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let (status, traffic) =
        join(visit.client.admin(wire::StatusRequest {}), visit.client.admin(wire::TrafficRequest {})).await;
    let status = status?;
    let figures = figures(&status, traffic.as_ref().ok().and_then(|traffic| traffic.growth.as_ref()));
    let content =
        html! { (verdict(&status)) (figures) (view::or_problem(traffic.map(|found| plots(&found)))) };
    view::page(visit, "Overview", "Overview", view::live("overview", content))
}

/// The page on which to act, and the words of its link.
fn place(warning: &wire::Warning) -> Option<(String, String)> {
    [("drive", "drive"), ("node", "node"), ("job", "jobs"), ("bucket", "settings")].into_iter().find_map(
        |(field, page)| {
            let value = warning.fields.get(field)?;
            Some((link(page, &[(field, value)]), format!("Open {field} {value}")))
        },
    )
}

fn verdict(status: &wire::StatusReply) -> Markup {
    let Some(verdict) = &status.verdict else {
        return view::notice(
            "warn",
            "The cluster is not formed yet. Run `ashlar status` to see the next step.",
        );
    };
    html! {
        section.card.verdict.(view::tone(&verdict.level)) {
            h2 { (sentence(&verdict.line)) }
            @if verdict.warnings.is_empty() && verdict.level == "safe" { p { "Nothing needs your attention." } }
            @for warning in &verdict.warnings {
                p {
                    strong { (sentence(&warning.what)) } br;
                    (sentence(warning.to_do.trim_end_matches('.'))) ". "
                    @if let Some((link, words)) = place(warning) { a href=(link) { (words) } }
                }
            }
            (repairs(status))
        }
    }
}

pub(super) fn repairs(status: &wire::StatusReply) -> Markup {
    let work = status.verdict.as_ref().and_then(|verdict| verdict.work.as_ref());
    html! {
        @if let Some(work) = work.filter(|work| work.missing_shards > 0) {
            p {
                @if !work.exact { "At least " }
                (counted(work.missing_shards, "shard")) " to rebuild or move"
                @if let Some(seconds) = work.ends_in_seconds { ", in about " (span(seconds)) } "."
            }
        }
    }
}

fn figures(status: &wire::StatusReply, growth: Option<&wire::Growth>) -> Markup {
    let nodes = || status.nodes.iter().filter(|node| node.state != "out");
    let drives = || status.drives.iter().filter(|drive| drive.condition != "out");
    let up = format!("{} of {}", nodes().filter(|node| node.up).count(), nodes().count());
    let healthy = format!(
        "{} of {} drives are healthy",
        drives().filter(|drive| drive.condition == "ok").count(),
        drives().count()
    );
    let (full, basis) = match growth {
        None => ("Not known yet".to_owned(), "this node needs more measurements".to_owned()),
        Some(growth) => (
            growth.full_in_seconds.map_or("Not growing".to_owned(), span),
            format!("at the rate of the last {}", span(growth.seconds)),
        ),
    };
    let (used, capacity) = (status.used_bytes, status.capacity_bytes);
    let free = status.free_bytes.map_or("Unknown".to_owned(), size);
    html! {
        div.figures {
            (figure("Nodes up", up, healthy))
            (figure("Used", size(used), html! { "of " (size(capacity)) " raw" (view::fill("Used", used, capacity)) }))
            (figure("Space for objects", free, "after erasure coding"))
            (figure("Full in", full, basis))
        }
    }
}

fn plots(traffic: &wire::TrafficReply) -> Markup {
    let seconds = (traffic.interval_ms / 1000).max(1);
    let rate = |count: u64| format!("{}.{}/s", number(count / seconds), count * 10 / seconds % 10);
    let speed = |bytes: u64| format!("{}/s", size(bytes / seconds));
    let time = |micros: u64| format!("{}.{} ms", number(micros / 1000), micros / 100 % 10);
    let plots = [
        card("Requests", plot(traffic, &[("All", |of| of.requests)], &rate)),
        card(
            "Throughput",
            plot(traffic, &[("Received", |of| of.received_bytes), ("Sent", |of| of.sent_bytes)], &speed),
        ),
        card("Errors", plot(traffic, &[("Server errors", |of| of.errors)], &rate)),
        card("Latency", plot(traffic, &[("Median", |of| of.p50_us), ("p99", |of| of.p99_us)], &time)),
    ];
    html! { (view::missing(&traffic.missing_nodes)) div.columns { @for plot in plots { (plot) } } }
}
