//! Background jobs, and the objects that lack shards.

use crate::{
    format::{counted, name, number, sentence, size, span},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{self, badge, form::Form},
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};
use std::time::Duration;

const OBJECTS_MIN: usize = 100;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);

fn framed(visit: &Visit, title: &str, content: &Markup) -> Result<Reply> {
    let tabs =
        [("Jobs", "jobs"), ("Degraded objects", "damaged?degraded=on"), ("Unreadable objects", "damaged")];
    view::section(visit, ("Jobs", &tabs), title, content)
}

fn amount(count: u64, unit: &str) -> String {
    if unit == "bytes" { size(count) } else { format!("{} {unit}", number(count)) }
}

/// Empty for a job that makes no progress.
#[expect(clippy::cast_possible_truncation, reason = "the fraction of a large rate is not shown")]
fn rate(per_second: f64, unit: &str) -> String {
    match per_second {
        ..=0.0 => String::new(),
        ..10.0 => format!("{per_second:.1} {unit}/s"),
        _ => format!("{}/s", amount(per_second as u64, unit)),
    }
}

fn row(job: &wire::Job, now: u64) -> Markup {
    let ago = |time: u64| format!("{} ago", span(now.saturating_sub(time) / 1000));
    let button = |title: &'static str| {
        let verb = title.to_lowercase();
        Form::new(
            link(&format!("job-{verb}"), &[("job", &job.name)]),
            title,
            format!("ashlar jobs {verb} {}", job.name),
        )
        .about(format!("{title} the job {} on all nodes?", job.name))
    };
    html! {
        td.long {
            strong { (job.name) } br; small { (sentence(&job.purpose)) }
            @if let Some(time) = job.last_error_ms { br; small { "Last error, " (ago(time)) ": " (job.last_error) } }
        }
        td { (badge(&job.state)) }
        td.number.extra { @if job.backlog_is_partial { "≥ " } (amount(job.backlog, &job.unit)) }
        td.number.extra { (rate(job.per_second, &job.unit)) }
        td.extra { (job.ends_in_seconds.map(span).unwrap_or_default()) }
        td.extra { (job.last_pass_ms.map(ago).unwrap_or_default()) }
        td.buttons {
            (view::more(html! {
                @if job.paused { (button("Resume")) } @else { (button("Run")) @if job.can_pause { (button("Pause")) } }
            }))
        }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let found = visit.client.admin(wire::JobsRequest {}).await?;
    let headings = ["Job", "State", "#~Backlog", "#~Rate", "~Ends in", "~Last pass", ""];
    let (idle, mut busy): (Vec<_>, Vec<_>) = found.jobs.iter().partition(|job| job.state == "idle");
    busy.sort_by_key(|job| view::tone(&job.state) != "bad");
    let table = |label, empty, jobs: &[&wire::Job]| {
        view::table(label, &headings, empty, jobs.iter().map(|job| row(job, found.now_ms)))
    };
    let content = html! {
        (view::missing(&found.missing_nodes))
        (table("Jobs", "No job is working or failing. Jobs start automatically when there is work.", &busy))
        details { summary { (counted(idle.len(), "idle job")) } (table("Idle jobs", "No job is idle.", &idle)) }
    };
    framed(visit, "Jobs", &view::live("jobs", content))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let name = visit.typed("job");
    let (changed, words) = match verb {
        "pause" => (
            visit.client.admin(wire::PauseJobRequest { name, for_ms: 0 }).await?,
            "The job is paused until you resume it.",
        ),
        "resume" => (visit.client.admin(wire::ResumeJobRequest { name }).await?, "The job was resumed."),
        "run" => (visit.client.admin(wire::RunJobRequest { name }).await?, "A pass of the job was started."),
        _ => return Err(Problem::no_such("change")),
    };
    visit.updated("jobs", words, wire::Updated { changed: true, warnings: changed.missing_nodes })
}

pub(super) async fn damaged(visit: &Visit) -> Result<Reply> {
    let (degraded, end) = (visit.has("degraded"), visit.client.clock.monotonic() + SEARCH_TIME_MAX);
    let (mut objects, mut after) = (Vec::new(), visit.get("after").to_owned());
    let mut more_small_objects = false;
    let incomplete = loop {
        let page = visit
            .client
            .admin(wire::DamagedObjectsRequest { bucket: String::new(), degraded, after })
            .await?;
        objects.extend(page.objects.into_iter().map(|object| (object, false)));
        objects.extend(page.hidden.into_iter().map(|object| (object, true)));
        more_small_objects |= page.more_small_objects;
        after = page.next;
        if after.is_empty() || objects.len() >= OBJECTS_MIN || visit.client.clock.monotonic() > end {
            break page.incomplete;
        }
    };
    objects.dedup();
    let rows = objects.iter().map(|(object, is_hidden)| {
        let link = link(
            "object",
            &[("bucket", &object.bucket), ("key", &object.key), ("version", &object.version_id)],
        );
        html! {
            td.long {
                @if *is_hidden { (object.bucket) "/" (name(&object.key)) " (only in the bucket's history)" }
                @else { a href=(link) { (object.bucket) "/" (name(&object.key)) } }
            }
            td { (badge(if object.readable { "degraded" } else { "unreadable" })) }
            td.number { (object.available_shards) " of " (object.total_shards) }
            td.number.extra { (object.needed_shards) }
        }
    });
    let empty = match (after.is_empty(), visit.has("after")) {
        _ if incomplete || more_small_objects => "None were found.",
        (true, false) => "There are none.",
        (true, true) => "There are no more.",
        (false, _) => "None so far. The search continues on the next page.",
    };
    let title = if degraded { "Degraded objects" } else { "Unreadable objects" };
    let table = view::table(title, &["Object", "State", "#Shards", "#~Needed"], empty, rows);
    let body = html! {
        (table)
        @if incomplete {
            p { "Objects can be missing from this list, because keys may have moved between metadata groups meanwhile." }
        }
        @if more_small_objects {
            p { "Objects can be missing from this list, because the search for damaged small objects, or for their copies in the metadata archive, has not ended." }
        }
        (view::next_page(&visit.link("damaged", &["degraded"]), &after))
    };
    framed(visit, title, &body)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_rate_has_its_unit() {
        let rates = [(0.0, "keys"), (0.5, "keys"), (1234.5, "shards"), (2048.0, "bytes")];
        assert_eq!(
            rates.map(|(rate, unit)| super::rate(rate, unit)),
            ["", "0.5 keys/s", "1,234 shards/s", "2.0 KiB/s"]
        );
    }
}
