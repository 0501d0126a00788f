//! Nodes and drives: their state, whether a node may stop, and maintenance.

use super::retire;
use crate::{
    format::{ago, counted, latency, name, number, sentence, size, span, time},
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge, card, figure,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use futures_util::future::join;
use maud::{Markup, html};

pub(super) const SECTION: &str = "Nodes and drives";

fn state(node: &wire::Node) -> &str {
    match (node.state.as_str(), node.up) {
        ("out", _) => "out",
        (_, false) => "down",
        ("member", true) => "up",
        (state, true) => state,
    }
}

/// Since when a node is down, and when its data is rebuilt.
pub(super) fn absence(visit: &Visit, status: &wire::StatusReply, node: &wire::Node) -> Markup {
    let now = visit.client.clock.wall();
    let is_lost = status.drives.iter().any(|drive| drive.node == node.id && drive.condition == "lost");
    html! {
        @match node.last_answer_ms {
            Some(last) => { "It last answered at " (time(last)) ", " (ago(last, now)) ". " }
            None => { "It has not answered since node " (status.node) " started. " }
        }
        @match node.rebuild_ms {
            Some(start) if start > now.0 => { "The rebuild of its data starts in about " (span((start - now.0) / 1000)) "." }
            Some(_) => "The rebuild of its data is about to start.",
            None if is_lost => "Its data is rebuilt on other drives, as far as they can take it.",
            None => "Its data is not rebuilt automatically while so much of the cluster is down.",
        }
    }
}

/// A row for each node, those that are down first.
pub(super) fn summary(visit: &Visit, status: &wire::StatusReply) -> Markup {
    let mut nodes: Vec<_> = status.nodes.iter().filter(|node| node.state != "out").collect();
    nodes.sort_by_key(|node| node.up);
    let rows = nodes.into_iter().map(|node| {
        html! {
            td { "Node " (node.id) }
            td { (badge(state(node))) }
            td.extra { (node.rpc) }
            td { (node.last_answer_ms.map(|last| ago(last, visit.client.clock.wall())).unwrap_or_default()) }
        }
    });
    view::table("Nodes", &["Node", "State", "~Address", "Last answer"], "", rows)
}

fn process(node: &wire::Node) -> Markup {
    let unknown = || "Not known".to_owned();
    let (version, details) = node.build.split_once(' ').unwrap_or((&node.build, ""));
    let processors = node.processors.map(|count| format!("100 % is one of {}", counted(count, "processor")));
    html! {
        div.figures {
            (figure("Version", if version.is_empty() { unknown() } else { version.to_owned() }, details))
            (figure("CPU", node.cpu_percent.map_or_else(unknown, |percent| format!("{percent} %")), processors.unwrap_or_default()))
            (figure("Memory", node.memory_bytes.map_or_else(unknown, size), "resident"))
        }
    }
}

fn picture(visit: &Visit, status: &wire::StatusReply, node: &wire::Node) -> Markup {
    let drives = status.drives.iter().filter(|drive| drive.node == node.id && !drive.emptied);
    html! {
        section.card {
            div.actions {
                h2 { a href={ "node?node=" (node.id) } { "Node " (node.id) } }
                (badge(state(node)))
                small { (node.s3) " " (name(&node.rack)) " " (name(&node.zone)) }
            }
            @if state(node) == "down" { p { (absence(visit, status, node)) } }
            div.tiles {
                @for drive in drives {
                    a.tile.(view::tone(&drive.condition)) href={ "drive?drive=" (drive.id) } {
                        span { strong { "Drive " (drive.id) } " " (drive.condition) }
                        (view::fill("Used", drive.used_bytes, drive.capacity_bytes))
                        small {
                            (size(drive.used_bytes)) " of " (size(drive.capacity_bytes))
                            @if let Some(micros) = drive.latency_us { ", " (latency(micros)) }
                        }
                        small { (name(&drive.device)) " " (name(&drive.serial)) }
                    }
                }
            }
        }
    }
}

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let status = visit.status().await?;
    let mut nodes: Vec<_> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| (state(node) == "out", state(node) == "up"));
    let is_in = |domain: &wire::Domain, node: &wire::Node| domain.nodes.contains(&node.id);
    let pictures = html! {
        @for domain in &status.domains {
            h2 { (sentence(&domain.level)) " " (name(&domain.name)) }
            div.columns { @for node in nodes.iter().filter(|node| is_in(domain, node)) { (picture(visit, &status, node)) } }
        }
        div.columns {
            @for node in nodes.iter().filter(|node| !status.domains.iter().any(|domain| is_in(domain, node))) {
                (picture(visit, &status, node))
            }
        }
    };
    view::page(visit, SECTION, SECTION, view::live("nodes", pictures))
}

pub(super) async fn node(visit: &Visit) -> Result<Reply> {
    let id: u32 = visit.number("node")?;
    let (status, windows) =
        join(visit.status(), visit.client.admin(wire::MaintenanceRequest::default())).await;
    let status = status?;
    let node = status.nodes.iter().find(|node| node.id == id).ok_or_else(|| Problem::no_such("node"))?;
    let drives: Vec<_> = status.drives.iter().filter(|drive| drive.node == id).collect();
    let progress = html! { @if node.state != "member" { (retire::progress(&status, &drives)) } };
    let content = html! {
        (view::live("node", html! { (process(node)) (picture(visit, &status, node)) (progress) }))
        @if node.state != "out" {
            (card("May I stop this node?", view::later(&visit.link("may-stop", &["node"]))))
            (card("Maintenance", view::or_problem(windows.map(|windows| maintenance_form(id, &windows)))))
        }
        (retire::steps(visit, node.state == "draining"))
    };
    view::page(visit, SECTION, &format!("Node {id}"), content)
}

fn maintenance_form(id: u32, windows: &wire::MaintenanceReply) -> Markup {
    let command = html! { "ashlar maintenance start " (id) " --for " (form::typed("time")) };
    let start = Form::new(format!("maintenance-start?node={id}"), "Start maintenance", command).about(
        format!("While node {id} is down in this time, its data is not rebuilt and has less redundancy."),
    );
    let is_maintained = windows.maintained.iter().any(|window| window.node == id);
    let start = if is_maintained { start.opener("Change the duration", "") } else { start };
    let end = Form::new(
        format!("maintenance-end?node={id}"),
        "End maintenance",
        format!("ashlar maintenance end {id}"),
    );
    html! {
        p { "During maintenance, the data of a stopped node is not rebuilt on other nodes." }
        @for window in windows.maintained.iter().filter(|window| [0, id].contains(&window.node)) {
            p.notice.warn { "In maintenance until " (time(window.until_ms)) }
        }
        div.actions {
            (start.fields([form::required("Duration", "time", "1h")]))
            @if is_maintained { (end) }
        }
    }
}

pub(super) async fn maintenance(visit: &Visit, step: &str) -> Result<Reply> {
    visit
        .client
        .admin(wire::MaintenanceRequest {
            step: step.to_owned(),
            node: visit.number("node")?,
            for_ms: visit.duration("time")?,
        })
        .await?;
    visit.done(
        &visit.link("node", &["node"]),
        if step == "start" { "Maintenance has started." } else { "Maintenance has ended." },
    )
}

pub(super) async fn may_stop(visit: &Visit) -> Result<Reply> {
    let answer =
        visit.client.admin(wire::MayStopRequest { node: visit.number("node")?, domain: None }).await?;
    let (tone, word) = match (answer.may_stop, answer.unknown) {
        (true, _) => ("good", "Yes."),
        (false, true) => ("warn", "Not known yet."),
        (false, false) => ("bad", "No."),
    };
    Ok(reply::markup(html! {
        p.notice.(tone) data-repeat { strong { (word) } " " (sentence(&answer.reason)) }
        (form::command(format!("ashlar upgrade check --node {}", answer.node)))
    }))
}

pub(super) async fn drive(visit: &Visit) -> Result<Reply> {
    let id: u32 = visit.number("drive")?;
    let status = visit.status().await?;
    let drive = status.drives.iter().find(|drive| drive.id == id).ok_or_else(|| Problem::no_such("drive"))?;
    let node = html! { "in " a href={ "node?node=" (drive.node) } { "node " (drive.node) } };
    let facts = [
        ("Directory", &drive.path),
        ("Device", &drive.device),
        ("Model", &drive.model),
        ("Serial number", &drive.serial),
        ("Label", &drive.label),
    ];
    let state = html! {
        div.figures {
            (figure("State", badge(&drive.condition), node))
            (figure("Used", size(drive.used_bytes), format!("of {}", size(drive.capacity_bytes))))
            (figure("Shards", number(drive.shards), format!("in {}", counted(drive.slots, "slot"))))
            (figure("Latency", drive.latency_us.map_or("Not known".to_owned(), latency), "of its latest probe"))
        }
        @if ["draining", "out"].contains(&drive.condition.as_str()) { (retire::progress(&status, &[drive])) }
    };
    let content = html! {
        (view::live("drive", state))
        (card("Hardware", view::facts(facts.map(|(title, text)| (title, text.as_str())))))
        (retire::steps(visit, drive.condition == "draining"))
    };
    view::page(visit, SECTION, &format!("Drive {id}"), content)
}
