//! The progress and the result of an undelete, rollback or purge.

use super::{count, time};
use crate::cli::{Admin, escape, print_json, status::size};
use anyhow::{Context, bail, ensure};
use ashlar_proto::admin::{self as wire, HistoryJob, HistoryPreview};
use ashlar_runtime::{Clock, RealClock};
use ashlar_types::Timestamp;
use std::time::Duration;

const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(1);
const LINE_INTERVAL: Duration = Duration::from_secs(3);

/// Prints a line of progress every few seconds.
pub(super) struct Ticker {
    clock: RealClock,
    last: Timestamp,
}

impl Ticker {
    pub(super) fn new() -> Self {
        let clock = RealClock::new();
        Self { last: clock.wall(), clock }
    }

    pub(super) fn show(&mut self, line: &str) {
        if self.clock.wall() >= self.last.plus(LINE_INTERVAL) {
            self.last = self.clock.wall();
            eprintln!("{}", escape::line(line));
        }
    }
}

pub(super) fn is_running(job: &HistoryJob) -> bool {
    job.state == "running"
}

/// The keys or changes that the preview has counted.
pub(super) fn total(preview: &HistoryPreview) -> u64 {
    preview.restore + preview.replace + preview.remove
}

/// Fails with the reason. With `--json`, it first prints a reply without a job.
pub(super) fn nothing_to_do(
    admin: &Admin,
    preview: Option<HistoryPreview>,
    reason: &str,
) -> anyhow::Result<()> {
    if admin.json {
        print_json(&wire::HistoryJobReply { preview, ..Default::default() })?;
    }
    bail!("{reason}")
}

/// Fails unless the job finishes, changes something and has no failed key.
pub(super) async fn until_end(
    admin: &Admin,
    bucket: &str,
    preview: Option<HistoryPreview>,
    mut job: HistoryJob,
) -> anyhow::Result<()> {
    let (mut client, mut ticker, mut pause) = (admin.open().await?, Ticker::new(), POLL_MIN);
    while is_running(&job) {
        ticker.show(&progress(&job, preview.as_ref()));
        ticker.clock.sleep(pause).await;
        pause = POLL_MAX.min(pause + POLL_MIN);
        let history = client.call(wire::ShowHistoryRequest { bucket: bucket.into() }).await;
        let latest = history.context("the job continues, but its progress cannot be read")?.job;
        job = latest
            .filter(|latest| latest.id == job.id)
            .context("the job has ended and another has begun; `ashlar audit show` has its result")?;
    }
    report(admin, bucket, preview, &job)?;
    let kind = &job.kind;
    ensure!(job.state == "finished", "the {kind} is incomplete ({}); run it again to do the rest", job.state);
    ensure!(
        job.failed == 0,
        "the {kind} failed for {}; fix the cause and run it again",
        count(job.failed, "key")
    );
    ensure!(job.restored + job.removed > 0, "the {kind} changed nothing");
    Ok(())
}

pub(super) fn report(
    admin: &Admin,
    bucket: &str,
    preview: Option<HistoryPreview>,
    job: &HistoryJob,
) -> anyhow::Result<()> {
    if admin.json {
        return print_json(&wire::HistoryJobReply { preview, job: Some(job.clone()), delayed: None });
    }
    job.skipped_keys.iter().for_each(|key| println!("skipped {key}: it was written after the job began"));
    job.failed_keys.iter().for_each(|failed| println!("failed  {}: {}", failed.key, failed.note));
    if let more @ 1.. =
        (job.skipped + job.failed).saturating_sub((job.skipped_keys.len() + job.failed_keys.len()) as u64)
    {
        println!("and {more} more");
    }
    println!("{}", progress(job, preview.as_ref()));
    if let Some(undo) = &job.undo {
        let until = undo.expires_ms.map(|end| format!(" (until {})", time(end))).unwrap_or_default();
        println!("to undo it{until}: ashlar bucket rollback {} --to {}", target(bucket, job), undo.name);
    }
    Ok(())
}

pub(super) fn progress(job: &HistoryJob, preview: Option<&HistoryPreview>) -> String {
    let mut parts = Vec::new();
    if let Some(preview) = preview.filter(|_| is_running(job)) {
        let done = job.restored + job.removed + job.skipped + job.failed;
        let bound = if preview.next.is_empty() { "" } else { "at least " };
        parts.push(format!("{done} of {bound}{} done", total(preview).max(done)));
    }
    if job.kind == "purge" {
        parts.push(format!("{} removed, {} freed", count(job.removed, "change"), size(job.bytes)));
    } else {
        parts.push(format!("{} restored ({})", count(job.restored, "object"), size(job.bytes)));
        let others = [(job.removed, "deleted"), (job.skipped, "skipped"), (job.failed, "failed")];
        parts.extend(
            others.iter().filter(|(number, _)| *number > 0).map(|(number, what)| format!("{number} {what}")),
        );
    }
    let separator = if job.problem.is_empty() { "" } else { "; " };
    format!("{} {}: {}{separator}{}", job.kind, job.state, parts.join(", "), job.problem)
}

/// The arguments that select the job's keys.
pub(super) fn target(bucket: &str, job: &HistoryJob) -> String {
    let uri = format!("s3://{bucket}/{}{}", job.key(), job.prefix());
    let flag = match (job.key.is_some(), uri.ends_with('/')) {
        (true, true) => " --exact",
        (false, false) => " --prefix",
        _ => "",
    };
    shell_word(&uri) + flag
}

/// Any S3 user chooses keys, and an operator pastes this into a shell.
fn shell_word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/:._-".contains(&byte);
    if text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if escape::line(text) == text && !text.contains(['\'', '\\']) {
        return format!("'{text}'");
    }
    let bytes = text
        .bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).into() } else { format!("\\{byte:03o}") });
    format!("$'{}'", bytes.collect::<String>())
}
