//! Splits and merges the buckets whose home this node leads, and moves their keys a slice at a time.

mod policy;
mod relief;
mod slice_size;
pub(crate) mod upkeep;
mod watch;

use crate::{
    context::Context,
    drive_reconcile, pauses, reconcile,
    runner::{Backlog, Batch, Job, JobError, Pacing, Pause, Record, Scope, Spec, Step},
};
use ashlar_catalog::{MetadataError, ranges::Directory};
use ashlar_member::{
    cluster::hold::UNTIL_CONFIRMED,
    ranges::{Note, Progress, RangeError},
};
use ashlar_types::{BucketId, Feature, GroupId, ObjectError, service::BucketInfo};
use slice_size::SliceSize;
use std::{collections::BTreeMap, time::Duration};
use watch::Watch;

const NAME: &str = "bucket-split";
const INTERVAL: Duration = Duration::from_secs(1);
/// A shorter wait is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(3);
const RETRY_MAX: Duration = Duration::from_secs(10);
const DRIVE_DOWN: &str = "a drive is down or being rebuilt; see `ashlar status`";

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "splits large and busy buckets over several metadata groups, and merges small ranges";
    let make = |_: &Context, group, _: &Record| Splits { home: GroupId(group), ..Splits::default() };
    Spec {
        pacing: Pacing::Share,
        retry_max: RETRY_MAX,
        ..Spec::new(NAME, purpose, "versions", Scope::LedGroup, make)
    }
}

/// The reason why no bucket's keys move, if there is one.
pub fn pause_reason(context: &Context) -> Option<String> {
    let pause = pauses::of(context, &spec());
    if pause == Pause::Held {
        return Some(format!("no keys are moved {UNTIL_CONFIRMED}"));
    }
    (!matches!(pause, Pause::No | Pause::Unknown))
        .then(|| format!("the job is paused: run `ashlar jobs resume {NAME}`"))
        .or_else(|| (context.conditions().dead_slots > 0).then(|| DRIVE_DOWN.to_owned()))
}

/// The split buckets with this home.
fn buckets_of(context: &Context, home: GroupId) -> Result<Vec<BucketInfo>, ObjectError> {
    Ok(context.split_buckets(home)?.into_iter().filter(|bucket| bucket.group == home).collect())
}

#[derive(Default)]
struct Splits {
    home: GroupId,
    watch: Watch,
    size: SliceSize,
    waiting: BTreeMap<BucketId, Waiting>,
    left: Backlog,
}

/// Times are by the monotonic clock.
struct Waiting {
    reason: String,
    since: Duration,
    retry_at: Duration,
}

impl Job<Context> for Splits {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if !context.has(Feature::SplitBuckets) {
            return Ok(Step::Idle { again: INTERVAL });
        }
        let (member, buckets) = (&context.member, buckets_of(context, self.home)?);
        let names = buckets.iter().map(|bucket| (bucket.id, bucket.name.to_string())).collect();
        member.replace_range_notes(Note::Split, self.home, &names).await?;
        let (mut waiting, mut has_more, mut left) = (BTreeMap::new(), false, 0);
        for bucket in &buckets {
            let directory = member.ranges_of(bucket).directory().await?;
            let Some(directory) = directory.filter(|is| !is.moves.is_empty() && !is.is_deleted) else {
                continue;
            };
            left += directory.moves.iter().map(|planned| planned.versions.unwrap_or(1)).sum::<u64>();
            let since = match self.waiting.remove(&bucket.id) {
                Some(known) if context.now() < known.retry_at && !batch.is_requested => {
                    waiting.insert(bucket.id, known);
                    continue;
                }
                known => known.map_or(context.now(), |known| known.since),
            };
            let began = context.now();
            match Box::pin(advance(context, bucket, &directory, self.size.rows())).await {
                Ok(versions) => {
                    self.size.adjust(context.now() - began, member.store.is_background_throttled());
                    (batch.done, has_more) = (batch.done + versions, true);
                }
                Err(reason) => {
                    let retry_at = context.now() + RETRY_MAX.min((context.now() - since) / 4);
                    waiting.insert(bucket.id, Waiting { reason: reason.to_string(), since, retry_at });
                }
            }
        }
        (self.waiting, self.left) = (waiting, Backlog::at_least(left));
        let lasting =
            self.waiting.iter().filter(|(_, waiting)| context.now() >= waiting.since + REPORTED_AFTER);
        let reasons = lasting.map(|(bucket, waiting)| (*bucket, waiting.reason.clone())).collect();
        member.replace_range_notes(Note::Waiting, self.home, &reasons).await?;
        Box::pin(self.watch.look(context, self.home, buckets, batch.is_requested)).await?;
        Ok(match (has_more, self.waiting.is_empty()) {
            (true, _) => Step::More,
            (false, true) => Step::Passed { again: INTERVAL },
            (false, false) => Step::Idle { again: INTERVAL / 4 },
        })
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }
}

/// Moves one slice, and returns its versions. An error is the reason why the bucket waits.
async fn advance(
    context: &Context,
    bucket: &BucketInfo,
    directory: &Directory,
    rows: u32,
) -> Result<u64, JobError> {
    if let Some(first) = directory.moves.front().filter(|_| directory.slice.is_none())
        && let Some(source) = directory.owners.get(&first.span.start).filter(|source| *source != first.to)
    {
        check_conditions(context, source, first.to).await?;
    }
    let reason = match context.member.ranges_of(bucket).move_slice(directory, rows).await {
        Ok(Progress::Moved(versions)) => return Ok(versions),
        Ok(Progress::Declined(group, obstacle)) => {
            format!("keys cannot leave metadata group {group}: {obstacle}")
        }
        Ok(Progress::EventsWaiting) => {
            "earlier events of moved keys are not delivered yet; see `ashlar target list`".into()
        }
        Ok(Progress::TooManyLargeKeys) => {
            "too many keys are too large to move; delete old versions, or run `ashlar bucket split --stop`"
                .into()
        }
        Ok(Progress::RangeLost) => "a range was lost in a recovery; see `ashlar status`".into(),
        Err(error) if error.is_contention() => "a metadata backup or a scan of all groups is running".into(),
        Err(RangeError::Metadata(MetadataError::Unavailable {
            reason: reason @ MetadataError::VALUE_LOST,
            ..
        })) => {
            format!("{reason}; see `ashlar objects --unreadable`")
        }
        Err(error) => error.to_string(),
    };
    Err(reason.into())
}

/// A scan of the source would miss the keys that leave before it reaches them.
async fn check_conditions(context: &Context, source: GroupId, target: GroupId) -> Result<(), JobError> {
    let member = &context.member;
    let reason = if context.conditions().dead_slots > 0 {
        DRIVE_DOWN.to_owned()
    } else if member.leader_with_space(target).is_none() {
        format!("metadata group {target} has no leader or no space")
    } else if member.archive_window().is_some() && !member.archive_of(target).await?.is_current() {
        format!("the metadata archive of group {target} is being written or behind; see `ashlar status`")
    } else if drive_reconcile::is_pending(context, source) {
        format!("the job `drive-reconcile` is checking metadata group {source}")
    } else if !reconcile::is_current(context, source, &member.store.group_state(source).await?) {
        format!(
            "metadata group {source} was not reconciled since its restore: run `ashlar jobs run reconcile`"
        )
    } else {
        return Ok(());
    };
    Err(reason.into())
}
