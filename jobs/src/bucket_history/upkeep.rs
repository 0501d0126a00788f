//! The job `history`: expiry, scheduled snapshots, delayed requests and deleted buckets.
//!
//! This node's clock only says when to propose. The group's clock decides what is due.

use super::scan::{INTERVAL, Retry, end_pass, led_summaries, pause};
use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::history::{HistoryCommand, HistoryDone, NewSnapshot};
use ashlar_types::{BucketId, GroupId, ObjectError, Timestamp, service::BucketInfo};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

const AT_ONCE: usize = 16;

pub(crate) fn spec() -> Spec<Context> {
    let purpose =
        "expires the history of buckets, takes scheduled snapshots, and carries out delayed requests";
    let make = |_: &Context, group, _: &Record| Upkeep { group: GroupId(group), ..Upkeep::default() };
    Spec {
        pacing: Pacing::Share,
        is_parallel: true,
        retry_max: INTERVAL,
        ..Spec::new("history", purpose, "changes", Scope::LedGroup, make)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    Snapshot,
    Advance,
    Expire,
    Deletion,
}

/// Times are by the monotonic clock.
#[derive(Default)]
struct Upkeep {
    group: GroupId,
    queue: VecDeque<(BucketInfo, Chore)>,
    retries: BTreeMap<(BucketId, Chore), Retry>,
    next_scan: Duration,
    /// When all deleted buckets are compared with group 0, to find interrupted deletes and recoveries.
    next_comparison: Duration,
}

impl Job<Context> for Upkeep {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if batch.is_requested {
            (self.next_scan, self.next_comparison, self.retries) = Default::default();
        }
        if context.now() >= self.next_scan {
            self.scan(context).await?;
        }
        let taken = Vec::from_iter(self.queue.drain(..self.queue.len().min(AT_ONCE)));
        let working =
            Vec::from_iter(taken.iter().map(|(bucket, chore)| work(context, self.group, bucket, *chore)));
        for (result, (bucket, chore)) in join_all(working).await.into_iter().zip(taken) {
            let mut retry = self.retries.remove(&(bucket.id, chore)).unwrap_or_default();
            match result {
                Ok((done, has_more)) => {
                    batch.done += done;
                    self.queue.extend(has_more.then_some((bucket, chore)));
                }
                Err(ObjectError::NoSuchBucket) => {}
                Err(error) => {
                    retry.failed(&bucket, &error, context.now());
                    self.retries.insert((bucket.id, chore), retry);
                }
            }
        }
        if self.queue.is_empty() { end_pass(self.retries.values()) } else { Ok(Step::More) }
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::at_least((self.queue.len() + self.retries.len()) as u64)
    }
}

impl Upkeep {
    /// Appends the chores that are due and not queued yet.
    async fn scan(&mut self, context: &Context) -> Result<(), JobError> {
        let summaries = led_summaries(context, self.group).await?;
        let (now, wall) = (context.now(), context.member.env.clock.wall());
        let (compares, has_passed) =
            (now >= self.next_comparison, |time: Option<Timestamp>| time.is_some_and(|time| time <= wall));
        self.next_scan = now + pause(summaries.len());
        if compares {
            self.next_comparison =
                now + context.member.times.groups.max(30 * (pause(summaries.len()) - INTERVAL));
        }
        let queued = BTreeSet::from_iter(self.queue.iter().map(|(bucket, chore)| (bucket.id, *chore)));
        let mut retries = std::mem::take(&mut self.retries);
        for summary in summaries {
            let (id, is_home) = (summary.info.id, summary.info.group == self.group);
            let is_unsettled = compares
                || has_passed(summary.recoverable_until)
                || retries.contains_key(&(id, Chore::Deletion));
            let chores = [
                (Chore::Snapshot, is_home && has_passed(summary.next_snapshot)),
                (Chore::Advance, is_home && has_passed(summary.next_advance)),
                (Chore::Expire, has_passed(summary.next_expiry)),
                (Chore::Deletion, is_home && summary.deleted.is_some() && is_unsettled),
            ];
            for (chore, _) in chores.into_iter().filter(|(_, is_due)| *is_due) {
                let retry = retries.remove_entry(&(id, chore));
                if !queued.contains(&(id, chore))
                    && retry.as_ref().is_none_or(|(_, retry)| now >= retry.not_before)
                {
                    self.queue.push_back((summary.info.clone(), chore));
                }
                self.retries.extend(retry);
            }
        }
        Ok(())
    }
}

/// Returns the number of changes, and whether more are due.
async fn work(
    context: &Context,
    group: GroupId,
    bucket: &BucketInfo,
    chore: Chore,
) -> Result<(u64, bool), ObjectError> {
    let (store, buckets) = (&context.member.store, &context.gateway.buckets);
    let done = match chore {
        Chore::Snapshot => {
            buckets.tell_home(bucket, HistoryCommand::Snapshot(NewSnapshot::Scheduled)).await?
        }
        Chore::Advance => buckets.tell_home(bucket, HistoryCommand::Advance).await?,
        Chore::Expire => store.history_command(group, bucket.id, HistoryCommand::Expire).await?,
        Chore::Deletion => return Ok((buckets.finish_deleted(bucket).await?.into(), false)),
    };
    let HistoryDone::Expired { changes, more } = done else {
        return Ok(((done != HistoryDone::Unchanged).into(), false));
    };
    Ok((changes, more))
}
