//! What was recently deleted or overwritten, and the previews of an undelete and a rollback.

use super::buckets::framed;
use crate::{
    format::{counted, name, number, size, time, word},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::html;
use std::time::Duration;

const PAGE: u32 = 100;
const FILL_TIME_MAX: Duration = Duration::from_millis(200);
const PREVIEW_TIME_MAX: Duration = Duration::from_secs(5);
const EXAMPLES_MAX: usize = 10;

fn given(visit: &Visit, name: &'static str) -> Option<String> {
    visit.has(name).then(|| visit.get(name).to_owned())
}

async fn search(visit: &Visit) -> Result<wire::ShowChangesReply> {
    let mut request = wire::ShowChangesRequest {
        bucket: visit.typed("bucket"),
        prefix: visit.get("prefix").to_owned(),
        since: given(visit, "since"),
        after: given(visit, "after"),
        limit: Some(PAGE),
    };
    let end = visit.client.clock.monotonic() + FILL_TIME_MAX;
    loop {
        match visit.client.admin(request.clone()).await {
            Ok(page)
                if page.changes.is_empty()
                    && !page.next.is_empty()
                    && visit.client.clock.monotonic() < end =>
            {
                (request.since, request.after) = (page.since, Some(page.next));
            }
            found => return found,
        }
    }
}

async fn is_off(visit: &Visit) -> bool {
    let history = visit.client.admin(wire::ShowHistoryRequest { bucket: visit.typed("bucket") }).await;
    history.is_ok_and(|history| history.keep_ms == 0 && history.snapshots.is_empty())
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let found = match search(visit).await {
        Err(problem) if problem.is_denied() => return Err(problem),
        found => found,
    };
    let heading = html! { h2 { "Recently deleted or overwritten" } };
    if found.is_err() && is_off(visit).await {
        let text = "This bucket keeps no history, so its deletes and overwrites are not recorded. \
            Turn on history to be able to undo them from now on.";
        let content = html! {
            (heading)
            div.empty.stack {
                p { (text) }
                div.actions {
                    a.button.primary href=(visit.link("history", &["bucket"])) { "Set up history" }
                    a.button href=(visit.link("objects?deleted=on", &["bucket", "prefix"])) { "Look for older versions" }
                }
            }
        };
        return framed(visit, "History", &content);
    }
    let list = found.map(|found| {
        let rows = found.changes.iter().map(|change| html! {
            td.long { (name(&change.key)) " " (badge(&change.kind)) }
            td.extra data-value=(change.time_ms) { (time(change.time_ms)) }
            td.extra { (name(if change.user.is_empty() { &change.by } else { &change.user })) }
            td.number.extra data-value=(change.size) { (size(change.size)) }
            td.buttons {
                @let action = link(&visit.link("history-undelete", &["bucket"]), &[("key", &change.key), ("change", &change.id)]);
                (form::asking(&action, "Restore", "undo"))
            }
        });
        let empty = match found.next.is_empty() {
            true => "History has no such change. It records deletes and overwrites from when it is turned on.",
            false => "There are none so far. The search continues on the next page.",
        };
        let page = link(&visit.link("deleted", &["bucket", "prefix"]), &[("since", found.since())]);
        html! {
            (view::warnings(&found.warnings))
            (view::table("Changes", &["^Key", "^~Time", "^~By", "^#~Size", ""], empty, rows))
            (view::next_page(&page, &found.next))
        }
    });
    let fields = [
        form::optional("Key begins with", "prefix", visit.get("prefix"), "all keys"),
        form::optional("Since", "since", visit.get("since"), "such as 2h or yesterday"),
    ];
    let all =
        form::asking(&visit.link("history-undelete", &["bucket", "prefix", "since"]), "Undelete all", "undo");
    let content = html! {
        (view::toolbar(heading, html! { @if list.is_ok() { (all) } }))
        (form::filters(&visit.link("deleted", &["bucket"]), "Filter", fields))
        (view::or_problem(list))
    };
    framed(visit, "History", &content)
}

/// With `after`, a page of the preview. `moment` replaces the time in the request.
async fn call(
    visit: &Visit,
    verb: &str,
    moment: Option<String>,
    after: Option<String>,
) -> Result<wire::HistoryJobReply> {
    let (bucket, key, dry_run, after) =
        (visit.typed("bucket"), given(visit, "key"), after.is_some(), after.unwrap_or_default());
    let prefix = key.is_none().then(|| visit.get("prefix").to_owned());
    if verb == "rollback" {
        let to = moment.unwrap_or_else(|| visit.typed("to"));
        return visit.client.admin(wire::RollBackRequest { bucket, key, prefix, dry_run, after, to }).await;
    }
    let (since, change) = (moment.or_else(|| given(visit, "since")), given(visit, "change"));
    visit.client.admin(wire::UndeleteRequest { bucket, key, prefix, dry_run, after, since, change }).await
}

async fn preview(visit: &Visit, verb: &str) -> Result<wire::HistoryPreview> {
    let (mut all, end) = (wire::HistoryPreview::default(), visit.client.clock.monotonic() + PREVIEW_TIME_MAX);
    loop {
        let page = call(visit, verb, all.moment.clone(), Some(all.next)).await?.preview.unwrap_or_default();
        all.examples.extend(page.examples);
        all.examples.truncate(EXAMPLES_MAX);
        all = wire::HistoryPreview {
            restore: all.restore + page.restore,
            replace: all.replace + page.replace,
            remove: all.remove + page.remove,
            bytes: all.bytes + page.bytes,
            examples: all.examples,
            warnings: if all.warnings.is_empty() { page.warnings } else { all.warnings },
            ..page
        };
        if all.next.is_empty() || visit.client.clock.monotonic() > end {
            return Ok(all);
        }
    }
}

/// `verb` is `undelete` or `rollback`.
pub(super) async fn restore(visit: &Visit, verb: &str) -> Result<Reply> {
    if !visit.has("ask") {
        call(visit, verb, None, None).await?;
        return visit.done(
            &visit.link("history", &["bucket"]),
            "The job has started. It continues if you leave this page.",
        );
    }
    let found = preview(visit, verb).await?;
    if found.next.is_empty() && found.restore + found.replace + found.remove == 0 {
        let reasons = found.warnings.join(". Note: ");
        return Err(Problem::invalid(if reasons.is_empty() {
            "There is nothing to restore."
        } else {
            &reasons
        }));
    }
    let (button, command, field) = if verb == "rollback" {
        ("Roll back", "bucket rollback", "to")
    } else {
        ("Undelete", "undelete", "since")
    };
    let (scope, path) =
        if visit.has("key") { ("--exact", visit.get("key")) } else { ("--prefix", visit.get("prefix")) };
    let option = |name, value: &str| {
        if value.is_empty() { String::new() } else { format!(" --{name} {}", word(value)) }
    };
    let command = format!(
        "ashlar {command} {} {scope}{}{}",
        visit.uri(path),
        option(field, found.moment()),
        option("change", visit.get("change"))
    );
    let action = link(
        &visit.link(&format!("history-{verb}"), &["bucket", "prefix", "key", "change"]),
        &[(field, found.moment())],
    );
    let rows =
        found.examples.iter().map(|example| html! { td.long { (name(&example.key)) } td { (example.note) } });
    let summary = html! {
        p {
            "This restores " @if !found.next.is_empty() { "at least " } strong { (counted(found.restore, "object")) }
            ", replaces " strong { (number(found.replace)) } " and deletes " strong { (number(found.remove)) }
            ". It copies " (size(found.bytes)) ", and can be undone."
        }
        (view::warnings(&found.warnings))
        (view::table("Examples", &["Example", "Action"], "The first keys need no change.", rows))
    };
    Ok(reply::markup(Form::new(action, button, command).showing(summary).dialog([])))
}
