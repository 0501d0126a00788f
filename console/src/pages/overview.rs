//! The verdict, the capacity and the traffic of the last hour.

use super::{hardware, plot};
use crate::{
    format::{counted, sentence, size, span},
    params::link,
    problem::Result,
    reply::Reply,
    view::{self, figure, icon},
    visit::Visit,
};
use ashlar_proto::admin as wire;
use futures_util::future::join;
use maud::{Markup, html};

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let (status, traffic) = join(visit.status(), visit.client.admin(wire::TrafficRequest {})).await;
    let status = status?;
    let figures = figures(&status, traffic.as_ref().ok().and_then(|traffic| traffic.growth.as_ref()));
    let content = html! {
        (view::live("overview", html! { (verdict(visit, &status, true)) (figures) }))
        (view::live("plots", view::or_problem(traffic.map(|found| plot::all(visit, &found)))))
    };
    view::page(visit, "Overview", "Overview", content)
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

/// Warnings about single groups are shown as one, because they have one cause.
pub(super) fn verdict(visit: &Visit, status: &wire::StatusReply, has_links: bool) -> Markup {
    let Some(verdict) = &status.verdict else {
        return view::notice(
            "warn",
            "The cluster is not formed yet. Run `ashlar status` to see the next step.",
        );
    };
    let (leaderless, others): (Vec<_>, Vec<_>) =
        verdict.warnings.iter().partition(|warning| warning.code == "group-without-leader");
    let down = |warning: &wire::Warning| {
        let id = warning.fields.get("node").filter(|_| warning.code == "node-down")?;
        status.nodes.iter().find(|node| node.id.to_string() == *id)
    };
    let tone = view::tone(&verdict.level);
    html! {
        section.card.verdict.(tone) {
            h2 { (icon(tone)) (sentence(&verdict.line)) }
            @if verdict.warnings.is_empty() && verdict.level == "safe" { p { "Nothing needs your attention." } }
            @for warning in others {
                p {
                    strong { (sentence(&warning.what)) } br;
                    @if let Some(node) = down(warning) { (hardware::absence(visit, status, node)) " " }
                    (sentence(warning.to_do.trim_end_matches('.'))) ". "
                    @if let Some((link, words)) = place(warning).filter(|_| has_links) { a href=(link) { (words) } }
                }
            }
            @if let Some(first) = leaderless.first() {
                p {
                    strong { "No leader is known for " (counted(leaderless.len(), "metadata group")) } br;
                    "For each group: " (crate::format::prose(&first.to_do)) "."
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
