//! The past of a bucket: its settings, snapshots and job, and the way to a moment.

use super::buckets::{framed, real_name};
use crate::{
    format::{counted, exact_size, name, number, sentence, size, span, time, word},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge, card_with, figure,
        form::{self, Form, flag},
        icon,
    },
    visit::Visit,
};
use ashlar_member::cluster::settings::duration::show_duration;
use ashlar_proto::admin as wire;
use ashlar_types::{
    BucketId, Timestamp,
    history::{Alias, BucketRef, Moment},
};
use maud::{Markup, html};
use std::time::Duration;

const SETTINGS: [&str; 5] = ["keep", "limit", "lock", "every", "count"];
/// The newest are shown. `ashlar bucket snapshot list` has all.
const SNAPSHOTS_SHOWN: usize = 100;

/// The button that opens the bucket, or the present folder, as it was.
pub(super) fn time_travel(visit: &Visit) -> Markup {
    let shown = match visit.past().map(|alias| alias.moment) {
        Some(Moment::Time(time)) => time,
        _ => Timestamp(visit.client.clock.wall().0.saturating_sub(1000)),
    };
    Form::new(
        link("history-view", &[("bucket", &real_name(visit)), ("prefix", visit.get("prefix"))]),
        "Show",
        "",
    )
    .title("View as of")
    .opener("View as of", "clock")
    .about("The bucket must have kept history at that time.")
    .fields([form::time("Time (UTC)", "time", &shown.rfc3339())])
}

/// Nothing in the present.
pub(super) fn banner(visit: &Visit) -> Markup {
    let Some(Alias { bucket, moment }) = visit.past() else { return html! {} };
    let (name, prefix) = (bucket.to_string(), visit.get("prefix"));
    let text = html! {
        (icon("clock")) " This is the bucket "
        @match &moment { Moment::Time(at) => { "as of " strong { (time(at.0)) } } Moment::Snapshot(name) => { "in the snapshot " strong { (name) } } }
        ". It is read-only."
    };
    let rollback =
        link("history-rollback", &[("bucket", &name), ("prefix", prefix), ("to", &moment.to_string())]);
    let present = if matches!(bucket, BucketRef::Id(_)) { "history" } else { "objects" };
    let buttons = html! {
        (time_travel(visit))
        @if !visit.session.hidden.contains(&"deleted") && !visit.has("key") { (form::asking(&rollback, "Roll back to this", "undo")) }
        a.button href=(link(present, &[("bucket", &name), ("prefix", prefix)])) { "Back to the present" }
    };
    html! { div.notice.warn { (view::toolbar(text, buttons)) } }
}

/// The texts of [`SETTINGS`].
fn present(history: &wire::BucketHistory) -> [String; 5] {
    let period =
        |millis| if millis == 0 { "off".to_owned() } else { show_duration(Duration::from_millis(millis)) };
    let limit = history
        .limit_bytes
        .filter(|_| history.limit == "fixed")
        .map_or_else(|| history.limit.clone(), exact_size);
    let (every_ms, count) = history
        .schedule
        .map_or((0, String::new()), |schedule| (schedule.every_ms, schedule.keep.to_string()));
    [
        period(history.keep_ms),
        limit,
        if history.locked { "on" } else { "off" }.to_owned(),
        period(every_ms),
        count,
    ]
}

fn settings(visit: &Visit, history: &wire::BucketHistory) -> Markup {
    let [keep, limit, lock, every, count] = present(history);
    let command = html! {
        "ashlar bucket snapshot schedule " (history.bucket) (flag("--every", "every")) (flag("--keep", "count"))
        "\nashlar bucket history " (history.bucket) (flag("--keep", "keep")) (flag("--limit", "limit")) (flag("--lock", "lock"))
    };
    let form = Form::new(visit.link("history-set", &["bucket"]), "Save settings", command)
        .title("History")
        .about("History keeps every version that is deleted or overwritten. The lock delays all that would destroy it, by the same time.");
    let is_off = history.keep_ms == 0;
    let form = if is_off {
        form.opener("Turn on history", "").primary()
    } else {
        form.opener("Edit settings", "edit")
    };
    form.fields([
        form::required("Keep for, such as 7d, or off", "keep", if is_off { "7d" } else { &keep }),
        form::required("Limit: a size, quota or none", "limit", &limit),
        form::required("Snapshots: hourly, daily or off", "every", &every),
        form::optional("Scheduled snapshots to keep", "count", &count, "such as 24"),
        form::choice("Lock", "lock", ["off", "on"], &lock),
    ])
}

fn figures(history: &wire::BucketHistory) -> Markup {
    let kept = if history.keep_ms == 0 { "Off".to_owned() } else { span(history.keep_ms / 1000) };
    let limit = html! { @match history.limit_bytes { Some(limit) => { "of " (size(limit)) (view::fill("Limit", history.bytes, limit)) } None => "no limit", } };
    html! {
        @if history.full { p.notice.bad { "History has reached its limit, so uploads are refused. Raise the limit, or purge." } }
        @if let Some(deleted) = history.deleted_ms { p.notice.warn { "This bucket was deleted at " (time(deleted)) ". " a href="recoverable" { "Recover it" } } }
        @for gap in &history.gaps { p.notice.warn { "A restore has lost the time from " (time(gap.from_ms)) " to " (time(gap.until_ms)) "." } }
        div.figures {
            (figure("Kept for", kept, html! { @if let Some(oldest) = history.oldest_ms { "readable from " (time(oldest)) } }))
            (figure("Size", size(history.bytes), limit))
            (figure("Changes", number(history.changes), "deletes and overwrites"))
            (figure("Lock", if history.locked { "On" } else { "Off" }, ""))
        }
    }
}

fn rollback(visit: &Visit, to: &str, prefix: &str, words: &str) -> Markup {
    form::asking(
        &link(&visit.link("history-rollback", &["bucket"]), &[("to", to), ("prefix", prefix)]),
        words,
        "undo",
    )
}

fn job(visit: &Visit, job: &wire::HistoryJob) -> Markup {
    let action = link(&visit.link("history-stop", &["bucket"]), &[("id", &job.id.to_string())]);
    let cancel = Form::new(
        action,
        "Stop the job",
        format!("ashlar bucket history {} --cancel-job", word(visit.get("bucket"))),
    )
    .about("What it has done so far stays.");
    let keys = job.key.as_deref().or(job.prefix.as_deref()).unwrap_or_default();
    let undo = job.undo.as_ref().map(|undo| {
        let scope = [("to", &*undo.name), (if job.key.is_some() { "key" } else { "prefix" }, keys)];
        form::asking(&link(&visit.link("history-rollback", &["bucket"]), &scope), "Undo", "undo")
    });
    let is_running = job.state == "running";
    let content = html! {
        p {
            (badge(if job.failed > 0 && !is_running { "failed" } else { &job.state })) " The " (job.kind) " of "
            @if keys.is_empty() { "the whole bucket" } @else { strong { (name(keys)) } }
            " by " (name(&job.user)) ", started at " (time(job.started_ms)) "."
        }
        @if is_running { progress aria-label="In progress" {} }
        p { "Restored " (number(job.restored)) ", removed " (number(job.removed)) ", skipped " (number(job.skipped)) ", failed " (number(job.failed)) "." }
        @if !job.problem.is_empty() { p.notice.warn { (sentence(&job.problem)) } }
        ul.failures {
            @for failed in &job.failed_keys { li { strong { (name(&failed.key)) } ": " (failed.note) } }
            @for key in &job.skipped_keys { li { strong { (name(key)) } ": it was written after the job began" } }
        }
    };
    card_with(
        "Latest job",
        html! { @if is_running { (cancel) } @else if let Some(undo) = undo { (undo) } },
        content,
    )
}

fn requests(visit: &Visit, history: &wire::BucketHistory) -> Markup {
    let rows = history.requests.iter().map(|request| {
        let command = format!("ashlar bucket history {} --cancel {}", history.bucket, request.id);
        let action = link(&visit.link("history-withdraw", &["bucket"]), &[("id", &request.id.to_string())]);
        html! {
            td.long { (name(&request.what)) br; small { "requested by " (name(&request.user)) } }
            td.wraps { (time(request.due_ms)) }
            td.buttons { (Form::new(action, "Withdraw", command).about("The request is cancelled, and changes nothing.")) }
        }
    });
    html! { @if !history.requests.is_empty() { (view::card("Waiting for the lock", view::table("Requests", &["Request", "Due", ""], "", rows))) } }
}

fn snapshots(visit: &Visit, history: &wire::BucketHistory) -> Markup {
    let rows = history.snapshots.iter().rev().take(SNAPSHOTS_SHOWN).map(|snapshot| html! {
        td.long {
            a.entry href=(link("objects", &[("bucket", &snapshot.alias)])) { (icon("camera")) (snapshot.name) }
            @if snapshot.broken { " " (badge("unreadable")) } @else if snapshot.purged { " " (badge("purged in part")) }
        }
        td.wraps { (time(snapshot.time_ms)) }
        td.extra { (snapshot.kind) @if let Some(end) = snapshot.expires_ms { ", until " (time(end)) } }
        td.buttons {
            (view::more(html! {
                (rollback(visit, &snapshot.name, "", "Roll back to this"))
                div.bad { (form::asking(&link(&visit.link("history-drop", &["bucket"]), &[("name", &snapshot.name)]), "Delete", "delete")) }
            }))
        }
    });
    let command = html! { "ashlar bucket snapshot create " (history.bucket) (flag("", "name")) };
    let take = Form::new(visit.link("history-snapshot", &["bucket"]), "Take snapshot", command)
        .opener("Take snapshot", "camera")
        .about("A snapshot copies nothing. It keeps the present objects readable until you delete it.")
        .fields([form::optional("Name: lower-case letters and digits", "name", "", "one with the time")]);
    let content = html! {
        @if let Some(schedule) = history.schedule { p { "One is taken every " (span(schedule.every_ms / 1000)) ", and the newest " (schedule.keep) " are kept." } }
        (view::table("Snapshots", &["Name", "Time", "~Kind", ""], "There are no snapshots. Take one before a risky change.", rows))
        @if history.snapshots.len() > SNAPSHOTS_SHOWN {
            small { "These are the newest of " (counted(history.snapshots.len(), "snapshot")) ". " code { "ashlar bucket snapshot list" } " shows all." }
        }
    };
    card_with("Snapshots", take, content)
}

async fn read(visit: &Visit) -> Result<wire::BucketHistory> {
    visit.client.admin(wire::ShowHistoryRequest { bucket: visit.typed("bucket") }).await
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let content = match read(visit).await {
        Ok(history) => {
            let buttons = html! {
                a.button href=(visit.link("deleted", &["bucket"])) { (icon("delete")) "Recently deleted" }
                (time_travel(visit))
                (settings(visit, &history))
            };
            let state = html! {
                (figures(&history))
                @if let Some(last) = &history.job { (job(visit, last)) }
                (requests(visit, &history))
                (snapshots(visit, &history))
            };
            html! { (view::toolbar("", buttons)) (view::live("history", state)) }
        }
        Err(problem) if problem.is_denied() && !problem.is_of_keys() => html! {
            (view::toolbar("", time_travel(visit)))
            (view::empty("An administrator can turn on history and take snapshots. You can then view the bucket as of a time, and restore from there."))
        },
        Err(problem) if problem.is_of_keys() => return Err(problem),
        Err(problem) => html! { (problem) },
    };
    framed(visit, "History", &content)
}

async fn view_moment(visit: &Visit) -> Result<Reply> {
    let moment = Moment::Time(visit.time("time")?.ok_or_else(|| Problem::invalid("Give a time."))?);
    let bucket = BucketRef::parse(&visit.typed("bucket")).ok_or_else(|| Problem::no_such("bucket"))?;
    let mut alias = Alias { bucket, moment };
    if alias.to_string().len() > ashlar_types::limits::BUCKET_NAME_MAX_LEN {
        alias.bucket = BucketRef::Id(BucketId(read(visit).await?.id));
    }
    // The dialog stays open for another time if this one cannot be read.
    visit
        .client
        .get(link(&format!("/{alias}?list-type=2&max-keys=1"), &[("prefix", visit.get("prefix"))]))
        .await?;
    Ok(reply::navigate(&link("objects", &[("bucket", &alias.to_string()), ("prefix", visit.get("prefix"))])))
}

fn edited(visit: &Visit, done: &wire::HistoryEdited) -> Result<Reply> {
    let delayed = done.delayed.iter().map(|request| {
        format!("the lock delays this until {}: {}", Timestamp(request.due_ms).rfc3339(), request.what)
    });
    let message = match (done.changes.is_empty(), done.delayed.is_empty()) {
        (true, true) => "Nothing changed: it was already so.",
        (true, false) => "The request was saved.",
        (false, _) => "The change was made.",
    };
    visit.done_with(&visit.link("history", &["bucket"]), message, &Vec::from_iter(delayed))
}

fn consequences(form: Form, plan: &wire::HistoryEdited) -> Form {
    form.showing(html! { ul { @for change in &plan.changes { li { (sentence(change)) } } } (view::warnings(&plan.warnings)) }).permanent(true)
}

/// Sends only the settings that differ, because naming one cancels its waiting request. One that destroys history needs a second dialog.
async fn set(visit: &Visit) -> Result<Reply> {
    let (present, bucket) = (present(&read(visit).await?), visit.typed("bucket"));
    let [keep, limit, lock, snapshot_every, count] = std::array::from_fn(|index| {
        Some(visit.typed(SETTINGS[index])).filter(|text| !text.is_empty() && *text != present[index])
    });
    let has_count = count.is_some() && visit.typed("every") != "off";
    let (lock, snapshot_keep) =
        (lock.map(|lock| lock == "on"), has_count.then(|| visit.number("count")).transpose()?);
    let mut request =
        wire::KeepHistoryRequest { bucket, keep, limit, lock, snapshot_every, snapshot_keep, dry_run: false };
    if request == (wire::KeepHistoryRequest { bucket: request.bucket.clone(), ..Default::default() }) {
        return edited(visit, &wire::HistoryEdited::default());
    }
    request.dry_run = true;
    let plan = visit.client.admin(request.clone()).await?;
    let wire::KeepHistoryRequest { bucket, keep, limit, snapshot_every, .. } = request.clone();
    if !plan.weakens && plan.warnings.is_empty() || visit.has("confirmed") {
        let shorten = wire::ShortenHistoryRequest {
            bucket,
            keep,
            limit,
            lock,
            snapshot_every,
            snapshot_keep,
            dry_run: false,
        };
        return match plan.weakens {
            true => edited(visit, &visit.client.admin(shorten).await?),
            false => edited(
                visit,
                &visit.client.admin(wire::KeepHistoryRequest { dry_run: false, ..request }).await?,
            ),
        };
    }
    let form = Form::new(visit.link("history-set?confirmed=on", &["bucket"]), "Confirm", "")
        .title("Change the history settings?");
    Ok(reply::markup(
        consequences(form, &plan)
            .permanent(plan.weakens)
            .dialog(SETTINGS.map(|name| form::hidden(name, &visit.typed(name)))),
    ))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, bucket, name) = (&visit.client, visit.typed("bucket"), visit.typed("name"));
    let page = visit.link("history", &["bucket"]);
    match verb {
        "view" => view_moment(visit).await,
        "set" => set(visit).await,
        "snapshot" => {
            let taken = client.admin(wire::TakeSnapshotRequest { bucket, name }).await?;
            visit.done(&page, format!("The snapshot {} was taken.", taken.name))
        }
        "drop" => {
            let command = format!("ashlar bucket snapshot delete {} {}", word(&bucket), word(&name));
            let form = Form::new(visit.link("history-drop", &["bucket", "name"]), "Delete", command)
                .about("That is permanent for the versions that only this snapshot keeps.");
            let done =
                client.admin(wire::DropSnapshotRequest { bucket, name, dry_run: visit.has("ask") }).await?;
            if visit.has("ask") {
                Ok(reply::markup(consequences(form, &done).dialog([])))
            } else {
                edited(visit, &done)
            }
        }
        "stop" => {
            client.admin(wire::CancelHistoryJobRequest { bucket, job: visit.number("id")? }).await?;
            visit.done(&page, "The job was stopped.")
        }
        "withdraw" => {
            client.admin(wire::CancelHistoryEditRequest { bucket, request: visit.number("id")? }).await?;
            visit.done(&page, "The request was withdrawn.")
        }
        _ => Err(Problem::no_such("change")),
    }
}
