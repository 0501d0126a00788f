//! `ashlar bucket history`.

use super::{count, duration, follow, print_delayed, recoverable, schedule, time};
use crate::cli::{
    Admin, connection::is_denied, print_json, print_warnings, retire::ask, s3_uri, status::size,
};
use ashlar_proto::admin as wire;
use clap::Args;
use serde_json::json;

#[derive(Args)]
#[command(group = clap::ArgGroup::new("action").conflicts_with_all(["keep", "limit", "lock"]))]
pub(in crate::cli) struct History {
    /// Bucket name, or sthree-ID for a deleted bucket.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// Keep deleted and overwritten objects for this long, for example 7d, or `off`.
    #[arg(long, value_name = "DURATION")]
    keep: Option<String>,
    /// Refuse uploads when the history has this size. `quota`, the default, is the size of the bucket's or its owner's
    /// quota. `none` removes the limit.
    #[arg(long, value_name = "SIZE")]
    limit: Option<String>,
    /// Delay everything that destroys history, and `--lock off`, by the time of --keep. Nobody can override that.
    #[arg(long, value_parser = ["on", "off"], num_args = 0..=1, default_missing_value = "on")]
    lock: Option<String>,
    /// Cancel a request that the lock delays.
    #[arg(long, value_name = "ID", group = "action")]
    cancel: Option<u64>,
    /// Follow the running undelete, rollback or purge, or show the result of the last one.
    #[arg(long, group = "action")]
    wait: bool,
    /// Stop the running undelete, rollback or purge. What it has done stays.
    #[arg(long, group = "action")]
    cancel_job: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

impl History {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let Self { bucket, keep, limit, lock, cancel, wait, cancel_job, yes, admin } = self;
        if keep.is_some() || limit.is_some() || lock.is_some() {
            let lock = lock.map(|lock| lock == "on");
            return change(
                &admin,
                wire::KeepHistoryRequest { bucket, keep, limit, lock, ..Default::default() },
                yes,
            )
            .await;
        }
        if let Some(request) = cancel {
            let cancelled = admin.change(wire::CancelHistoryEditRequest { bucket, request }).await?;
            eprintln!("cancelled the request to {}", cancelled.what);
            return if admin.json { print_json(&cancelled) } else { Ok(()) };
        }
        let history = admin.ask(wire::ShowHistoryRequest { bucket: bucket.clone() }).await?;
        if wait {
            let Some(job) = history.job else {
                let reason = format!("{bucket} has had no undelete, rollback or purge");
                return follow::nothing_to_do(&admin, None, &reason);
            };
            return follow::until_end(&admin, &bucket, None, job).await;
        }
        if cancel_job {
            let Some(job) = history.job.filter(follow::is_running).map(|job| job.id) else {
                let reason = format!("no undelete, rollback or purge of {bucket} is running");
                return follow::nothing_to_do(&admin, None, &reason);
            };
            let job = admin.change(wire::CancelHistoryJobRequest { bucket: bucket.clone(), job }).await?;
            return follow::report(&admin, &bucket, None, &job);
        }
        if admin.json {
            return print_json(&history);
        }
        print(&history);
        Ok(())
    }
}

/// Uses the method with the lesser right if that is enough.
pub(super) async fn change(
    admin: &Admin,
    request: wire::KeepHistoryRequest,
    yes: bool,
) -> anyhow::Result<()> {
    let shortening = |dry_run| {
        let wire::KeepHistoryRequest { bucket, keep, limit, lock, snapshot_every, snapshot_keep, .. } =
            request.clone();
        wire::ShortenHistoryRequest { bucket, keep, limit, lock, snapshot_every, snapshot_keep, dry_run }
    };
    let mut client = admin.open_to_change().await?;
    let (plan, may_keep) =
        match client.call(wire::KeepHistoryRequest { dry_run: true, ..request.clone() }).await {
            Err(denied) if is_denied(&denied) => {
                let plan = client.call(shortening(true)).await;
                (plan.map_err(|error| if is_denied(&error) { denied } else { error })?, false)
            }
            plan => (plan?, true),
        };
    confirm(&request.bucket, &plan, yes)?;
    let edited = match may_keep && !plan.weakens {
        true => client.call(request.clone()).await?,
        false => client.call(shortening(false)).await?,
    };
    report(admin, &request.bucket, &edited)?;
    edited.history.iter().filter(|_| !admin.json).for_each(print);
    Ok(())
}

pub(super) fn confirm(bucket: &str, plan: &wire::HistoryEdited, yes: bool) -> anyhow::Result<()> {
    print_warnings(&plan.warnings);
    if yes || plan.warnings.is_empty() {
        return Ok(());
    }
    ask(&format!("For {bucket}, this will {}.", plan.changes.join(", and ")))
}

pub(super) fn report(admin: &Admin, bucket: &str, edited: &wire::HistoryEdited) -> anyhow::Result<()> {
    edited.changes.iter().for_each(|change| eprintln!("done: {change}"));
    edited.delayed.iter().for_each(|request| print_delayed(bucket, request));
    if edited.changes.is_empty() && edited.delayed.is_empty() {
        let is_waiting = edited.history.as_ref().is_some_and(|history| !history.requests.is_empty());
        eprintln!(
            "nothing changed: that is {} already",
            if is_waiting { "set or waiting for the lock" } else { "set" }
        );
    }
    let mut document = json!(edited.history);
    (document["changed"], document["delayed"]) = (json!(!edited.changes.is_empty()), json!(edited.delayed));
    if admin.json { print_json(&document) } else { Ok(()) }
}

fn print(history: &wire::BucketHistory) {
    println!("bucket     {}", history.bucket);
    if let Some(deleted) = history.deleted_ms {
        println!("deleted    {}, recoverable {}", time(deleted), recoverable(history.recoverable_until_ms));
    }
    println!("keep       {}", if history.keep_ms == 0 { "off".into() } else { duration(history.keep_ms) });
    if let Some(oldest) = history.oldest_ms {
        println!("readable   from {}", time(oldest.next_multiple_of(1000)));
    }
    for gap in &history.gaps {
        println!(
            "gap        {} to {}, lost in a restore",
            time(gap.from_ms),
            time(gap.until_ms.next_multiple_of(1000))
        );
    }
    if !history.example_alias.is_empty() {
        println!("example    aws s3 ls s3://{}", history.example_alias);
    }
    println!("size       {} in {}", size(history.bytes), count(history.changes, "change"));
    let source = if history.limit == "quota" { " (follows the quota)" } else { "" };
    let full = if history.full { "; REACHED: uploads are refused" } else { "" };
    println!("limit      {}{source}{full}", history.limit_bytes.map_or("none".into(), size));
    println!("lock       {}", if history.locked { "on" } else { "off" });
    match history.snapshots.iter().filter(|snapshot| snapshot.broken).count() {
        0 => println!("snapshots  {}", history.snapshots.len()),
        broken => println!("snapshots  {}, of which {broken} BROKEN", history.snapshots.len()),
    }
    println!("schedule   {}", schedule(history));
    for wire::DelayedEdit { id, what, user, due_ms, .. } in &history.requests {
        println!("waiting    request {id} by {user}, due {}: {what}", time(*due_ms));
    }
    if let Some(job) = &history.job {
        println!("job        {}", follow::progress(job, None));
        println!(
            "           {}, started {} by {}",
            follow::target(&history.bucket, job),
            time(job.started_ms),
            job.user
        );
    }
}
