//! Draining, removing and replacing: the preview, the change and its progress.

use super::{hardware::SECTION, overview};
use crate::{
    format::{counted, number, size, span},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card, figure,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

const SUBJECT: &[&str] = &["node", "drive"];

fn kind(visit: &Visit) -> &'static str {
    if visit.has("drive") { "drive" } else { "node" }
}

/// Accepting a loss of data is left to the command line.
async fn retire(visit: &Visit, step: &str, preview: bool) -> Result<wire::RetireReply> {
    let (node, drive) = (visit.number("node")?, visit.number("drive")?);
    visit
        .client
        .admin(wire::RetireRequest { node, drive, step: step.to_owned(), preview, accept_loss: false })
        .await
}

/// The step that takes the old drive of a replacement out of service.
async fn replacing_step(visit: &Visit) -> Result<&'static str> {
    let id: u32 = visit.number("drive")?;
    let status = visit.status().await?;
    let drive = status.drives.iter().find(|drive| drive.id == id).ok_or_else(|| Problem::no_such("drive"))?;
    if drive.node != status.node {
        return Err(Problem::invalid(format!(
            "A drive is replaced on its own node. Open the console of node {}, or run `ashlar drive replace {id}` there.",
            drive.node
        )));
    }
    Ok(if matches!(&*drive.condition, "ok" | "full" | "draining") { "drain" } else { "remove" })
}

pub(super) fn steps(visit: &Visit, is_draining: bool) -> Markup {
    let to = |step| link(&visit.link("retire", SUBJECT), &[("step", step)]);
    let content = html! {
        p { "Each step shows its cost first, and changes nothing until you confirm." }
        div.actions {
            @if is_draining { a.button href=(to("keep")) { "Cancel the drain…" } }
            @else { a.button href=(to("drain")) { "Drain…" } }
            @if visit.has("drive") { a.button href=(to("replace")) { "Replace…" } }
            a.button href=(to("remove")) { "Remove…" }
        }
    };
    card("Take out of service", content)
}

fn cost(cost: &wire::RetireReply) -> Markup {
    html! {
        div.figures {
            (figure("Data to move or rebuild", size(cost.bytes), counted(cost.drives.len(), "drive")))
            (figure("Time", span(cost.seconds), "estimated at 100 MiB/s"))
            (figure("Objects at risk", number(cost.objects_at_risk), &cost.risk_unknown))
            @if !cost.domain.is_empty() {
                (figure("Margin", counted(cost.margin, &cost.domain), "can be lost meanwhile"))
            }
        }
        @if cost.old_copies_at_risk > 0 {
            (view::notice("bad", "Old copies that earlier metadata backups need would be lost. That needs the command with `--accept-loss`."))
        }
        @for warning in &cost.warnings { (view::notice("warn", warning)) }
        @if cost.objects_at_risk > 0 {
            (view::notice("bad", "Objects would become unreadable. Only the command with `--accept-loss` does that."))
        } @else if !cost.risk_unknown.is_empty() {
            (view::notice("bad", &format!("This needs the command with `--accept-loss`, because {}.", cost.risk_unknown)))
        }
    }
}

pub(super) async fn preview(visit: &Visit) -> Result<Reply> {
    let (kind, step) = (kind(visit), visit.get("step"));
    let id: u32 = visit.number(kind)?;
    let (verb, effect) = match step {
        "drain" => ("Drain", "Its data moves to other drives. Keep it connected until that has ended."),
        "remove" => ("Remove", "Its data is rebuilt on other drives. The removal is permanent."),
        "replace" => ("Replace", "A new drive is added, and the data of the old one is moved or rebuilt."),
        "keep" => ("Keep", "It stays in service, and receives data again."),
        _ => return Err(Problem::no_such("step")),
    };
    let replaces = step == "replace";
    let found = retire(visit, if replaces { replacing_step(visit).await? } else { step }, true).await;
    let fields = [
        form::optional("Directory of the new drive", "path", "", "that of the old drive"),
        form::tick("It shares its device", "shared"),
    ];
    let command = html! {
        "ashlar " (kind) " " (step) " " (id)
        @if replaces { (form::flag("", "path")) (form::flag("--same-device", "shared")) }
    };
    let title = format!("{verb} {kind} {id}");
    let form = Form::new(visit.link(&format!("retire-{step}"), SUBJECT), verb, command)
        .title(&title)
        .about(effect)
        .permanent(step == "remove");
    // Without the new drive, the others may have no place for the shards. The change itself is checked again.
    let is_possible = found.as_ref().map_or(replaces, |cost| !cost.risks_loss());
    let nodes = visit.status().await?.nodes;
    let others = nodes.iter().filter(|node| node.state == "member" && node.id != id).count();
    let content = html! {
        p { (effect) " " a href=(visit.link(kind, SUBJECT)) { "Back to " (kind) " " (id) } }
        (view::or_problem(found.map(|found| cost(&found))))
        @if kind == "node" && step != "keep" && others < 3 {
            (view::notice("warn", "Afterwards, fewer than three nodes remain, so the loss of one could stop the cluster."))
        }
        @if is_possible { div.actions { (form.fields(fields.into_iter().filter(|_| replaces))) } }
    };
    view::page(visit, SECTION, &title, content)
}

pub(super) async fn change(visit: &Visit, step: &str) -> Result<Reply> {
    let page = visit.link(kind(visit), SUBJECT);
    if step != "replace" {
        retire(visit, step, false).await?;
        return visit
            .done(&page, if step == "keep" { "It stays in service." } else { "The change has started." });
    }
    let request = wire::AddDriveRequest {
        path: visit.typed("path"),
        same_device: visit.has("shared"),
        replaces: visit.number("drive")?,
        ..Default::default()
    };
    let new = visit.client.admin(request).await?.drive;
    // Adding a drive in its directory may have shown that the old one is gone.
    let retired = async { retire(visit, replacing_step(visit).await?, false).await }.await;
    retired.map_err(|problem| {
        Problem::new(
            problem.status,
            format!(
                "Drive {new} was added, but the old drive must still be drained or removed: {}",
                problem.message
            ),
        )
    })?;
    visit.done(&page, format!("Drive {new} replaces this drive."))
}

pub(super) fn progress(status: &wire::StatusReply, drives: &[&wire::Drive]) -> Markup {
    let left = drives.iter().filter(|drive| !drive.emptied).count();
    let slots: u32 = drives.iter().map(|drive| drive.slots).sum();
    let content = html! {
        @if left == 0 {
            (view::notice("good", "Done: no object depends on it any more."))
        } @else {
            progress aria-label="In progress" {}
            p { (counted(left, "drive")) " and " (counted(slots, "slot")) " left. " a href="jobs" { "Show the jobs" } }
            (overview::repairs(status))
        }
        @if status.verdict.as_ref().is_some_and(|verdict| verdict.lost_chunks > 0) {
            p.notice.bad { "The cluster has " a href="damaged" { "unreadable objects" } "." }
        }
    };
    card("Progress", content)
}
