//! The job `undelete`: runs the undeletes, rollbacks and purges of a group's buckets, a step of each in turn.
//!
//! The home group has their progress, so a new leader continues where the last report ended. `page` writes the keys.

use super::{
    page::Page,
    scan::{INTERVAL, Retry, end_pass, led_summaries, pause},
};
use crate::{
    context::Context,
    pauses,
    runner::{self, Backlog, Batch, JobError, Pacing, Pause, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::history::{HistoryCommand, HistoryDone, Job, JobEnd, NewSnapshot, Progress, Task};
use ashlar_member::cluster::hold::UNTIL_CONFIRMED;
use ashlar_types::{
    GroupId, ObjectError,
    history::{BucketRef, HistoryError},
    service::BucketInfo,
};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// How soon a long copy notices that its job was cancelled.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "carries out `ashlar undelete`, `ashlar bucket rollback` and `ashlar purge`";
    let make = |_: &Context, group, _: &Record| Turns { home: GroupId(group), ..Turns::default() };
    Spec {
        pacing: Pacing::Share,
        is_parallel: true,
        retry_max: INTERVAL,
        // One object can have terabytes.
        step_max: Duration::from_hours(24),
        ..Spec::new("undelete", purpose, "objects", Scope::LedGroup, make)
    }
}

/// Why no undelete, rollback or purge advances, if their job is paused.
pub fn pause_reason(context: &Context) -> Option<String> {
    match pauses::of(context, &spec()) {
        Pause::Held => Some(format!("it waits {UNTIL_CONFIRMED}")),
        Pause::Until(_) => Some("it is paused: run `ashlar jobs resume undelete`".to_owned()),
        Pause::No | Pause::Unknown => None,
    }
}

#[derive(Default)]
struct Turns {
    home: GroupId,
    buckets: VecDeque<(BucketInfo, Retry)>,
    /// By the monotonic clock.
    next_scan: Duration,
}

impl runner::Job<Context> for Turns {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if batch.is_requested || context.now() >= self.next_scan {
            let mut found = led_summaries(context, self.home).await?;
            self.next_scan = context.now() + pause(found.len());
            found.retain(|summary| summary.has_job && summary.info.group == self.home);
            let mut new = BTreeSet::from_iter(found.iter().map(|summary| summary.info.id));
            self.buckets.retain(|(bucket, _)| new.remove(&bucket.id));
            found.retain(|summary| new.contains(&summary.info.id));
            self.buckets.extend(found.into_iter().map(|summary| (summary.info, Retry::default())));
        }
        let next = self
            .buckets
            .iter()
            .position(|(_, retry)| batch.is_requested || context.now() >= retry.not_before);
        let Some((bucket, mut retry)) = next.and_then(|index| self.buckets.remove(index)) else {
            return end_pass(self.buckets.iter().map(|(_, retry)| retry));
        };
        let result = take_turn(context, &bucket, retry.failures, batch).await;
        if result.is_ok() || batch.done > 0 {
            retry = Retry::default();
        }
        match result {
            // The job has ended, or another leader has reported. The next scan finds what is left.
            Err(ObjectError::History(HistoryError::NoSuchJob) | ObjectError::ConditionalConflict) => {
                return Ok(Step::More);
            }
            Err(error) => retry.failed(&bucket, &error, context.now()),
            Ok(()) => {}
        }
        self.buckets.push_back((bucket, retry));
        Ok(Step::More)
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::at_least(self.buckets.len() as u64)
    }
}

async fn running(context: &Context, bucket: &BucketInfo) -> Result<Option<(Job, Progress)>, ObjectError> {
    let status = context.gateway.buckets.home_history(bucket).await?;
    Ok(status.and_then(|status| status.settings.job.zip(status.job.map(|(_, progress)| progress))))
}

/// Works for some seconds, and reports how far it got. `failures`: of the turns since the last progress.
async fn take_turn(
    context: &Context,
    bucket: &BucketInfo,
    failures: u32,
    batch: &mut Batch,
) -> Result<(), ObjectError> {
    let (job, before) = running(context, bucket).await?.ok_or(HistoryError::NoSuchJob)?;
    let mut progress = before.clone();
    let result = tokio::select! {
        biased;
        result = Box::pin(work(context, bucket, &job, failures, &mut progress)) => result,
        () = taken_away(context, bucket, job.id) => Err(HistoryError::NoSuchJob.into()),
    };
    match &result {
        Err(ObjectError::History(HistoryError::NoSuchJob)) => return result,
        Err(ObjectError::History(HistoryError::Future | HistoryError::SnapshotFailed)) => {}
        Err(ObjectError::History(_)) => progress.end = Some(JobEnd::Failed),
        Err(_) | Ok(()) => {}
    }
    progress.problem = result.as_ref().err().map(ToString::to_string);
    if progress != before {
        let count = |progress: &Progress| progress.restored + progress.removed + progress.skipped;
        let (done, Progress { end, restored, removed, skipped, failed, .. }) =
            (count(&progress).saturating_sub(count(&before)), &progress);
        let report =
            HistoryCommand::Report { job: job.id, from: before.next, progress: Box::new(progress.clone()) };
        context.gateway.buckets.tell_home(bucket, report).await?;
        batch.done = done;
        if let Some(end) = end {
            tracing::info!(bucket = %bucket.name, job = job.id, ?end, restored, removed, skipped, failed, "an undelete, rollback or purge has ended");
        }
    }
    result
}

/// Returns when the job was cancelled, or belongs to another leader.
async fn taken_away(context: &Context, bucket: &BucketInfo, id: u64) {
    loop {
        context.member.env.clock.sleep(WATCH_INTERVAL).await;
        let has_ended =
            running(context, bucket).await.is_ok_and(|job| job.is_none_or(|(job, _)| job.id != id));
        if has_ended || !context.member.leads(bucket.group) {
            return;
        }
    }
}

async fn work(
    context: &Context,
    bucket: &BucketInfo,
    job: &Job,
    failures: u32,
    progress: &mut Progress,
) -> Result<(), ObjectError> {
    let buckets = &context.gateway.buckets;
    let next = if let Task::Purge { .. } = job.task {
        let erase =
            HistoryCommand::Erase { job: job.id, keys: job.keys.clone(), from: progress.next.clone() };
        let HistoryDone::Erased { freed, next } = buckets.tell_home(bucket, erase).await? else {
            return Err(ObjectError::Internal("metadata returned an outcome of the wrong type"));
        };
        progress.removed += freed.changes;
        progress.bytes += freed.bytes();
        next
    } else if job.began.is_none() {
        buckets.tell_home(bucket, HistoryCommand::Snapshot(NewSnapshot::BeforeJob(job.id))).await?;
        // Another node may be taking it.
        let is_pending = running(context, bucket).await?.is_some_and(|(job, _)| job.began.is_none());
        return if is_pending {
            Err(ObjectError::Unavailable("the job's snapshot is being taken"))
        } else {
            Ok(())
        };
    } else {
        // Only group 0 has the present owner and settings.
        let row = buckets.find(&BucketRef::Id(bucket.id)).await?;
        if row.deletion().is_some() {
            return Err(HistoryError::BucketDeleted.into());
        }
        Page { context, bucket: &row.info, job, failures }.write(progress).await?
    };
    match next {
        Some(next) => progress.next = next,
        None if needs_second_pass(job, progress) => {
            *progress = Progress { is_second_pass: true, ..Progress::default() };
        }
        None => progress.end = Some(JobEnd::Finished),
    }
    Ok(())
}

/// A key that exceeded a quota may fit once the rollback has deleted or shrunk the keys after it. The second pass finds the
/// other keys done, and counts them again.
fn needs_second_pass(job: &Job, progress: &Progress) -> bool {
    let has_changed = progress.restored + progress.removed > 0;
    matches!(job.task, Task::Rollback { .. })
        && progress.failed > 0
        && has_changed
        && !progress.is_second_pass
}
