//! Finishes the changes of split buckets that another node or job has left halfway. It cannot be paused, because keys
//! are unavailable until then.

use super::{INTERVAL, buckets_of, slice_size::ROWS_MAX};
use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::ranges::Directory;
use ashlar_member::{
    cluster::hold::Hold,
    ranges::{Note, RangeError},
};
use ashlar_types::{BucketId, GroupId, WriteEpoch, service::BucketInfo};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The members get the home's floor once it is so many write epochs further: every two hours.
const FLOOR_STEP: u64 = 12;
/// A delete that has stopped writes for so long is cancelled.
const DELETE_TIME: Duration = Duration::from_secs(5);
/// Between two comparisons of all shares, unless a restore waits for its confirmation.
const COMPARE_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "finishes interrupted changes of split buckets, and checks their ranges after a restore";
    let make = |_: &Context, group, _: &Record| Upkeep { home: GroupId(group), ..Upkeep::default() };
    Spec {
        pausing: Pausing::Never,
        is_parallel: true,
        retry_max: INTERVAL,
        ..Spec::new("range-upkeep", purpose, "buckets", Scope::LedGroup, make)
    }
}

/// Times are by the monotonic clock.
#[derive(Default)]
struct Upkeep {
    home: GroupId,
    /// Each directory, and since when its generation and revision are the same.
    seen: BTreeMap<BucketId, (Arc<Directory>, Duration)>,
    next_compare: Duration,
}

impl Job<Context> for Upkeep {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, now) = (&context.member, context.now());
        let compares = now >= self.next_compare || member.restore_hold() != Hold::No;
        let (mut seen, mut lost, mut failure) = (BTreeMap::new(), BTreeMap::new(), None);
        for bucket in buckets_of(context, self.home)? {
            let Some(directory) = member.ranges_of(&bucket).directory().await?.filter(|is| !is.is_deleted)
            else {
                continue;
            };
            let since = match self.seen.get(&bucket.id) {
                Some((before, since))
                    if (before.generation, before.revision) == (directory.generation, directory.revision) =>
                {
                    *since
                }
                Some(_) => now,
                // The last leader's slice must not wait for a second look.
                None => now.saturating_sub(INTERVAL),
            };
            let floor = member.store.group_state(self.home).await?.floor;
            match Box::pin(finish(context, &bucket, &directory, (now - since, floor), compares)).await {
                Ok(has_worked) => batch.done += u64::from(has_worked),
                Err(error) if error.is_contention() => {}
                Err(error) => failure = Some(format!("bucket {}: {error}", bucket.name)),
            }
            lost.extend(directory.owners.has(None).then(|| (bucket.id, bucket.name.to_string())));
            seen.insert(bucket.id, (directory, since));
        }
        self.seen = seen;
        if compares {
            self.next_compare = now + COMPARE_INTERVAL;
        }
        member.replace_range_notes(Note::Lost, self.home, &lost).await?;
        failure.map_or(Ok(Step::Passed { again: INTERVAL }), |failure| Err(failure.into()))
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

/// Takes the most urgent step for a directory of this age. Returns whether there was one.
async fn finish(
    context: &Context,
    bucket: &BucketInfo,
    directory: &Directory,
    (age, floor): (Duration, WriteEpoch),
    compares: bool,
) -> Result<bool, RangeError> {
    let member = &context.member;
    let is_doubtful =
        directory.is_checking || compares && member.ranges_of(bucket).needs_check(directory).await?;
    let ranges = member.ranges_of(bucket);
    if is_doubtful {
        ranges.check(&[]).await?;
        tracing::info!(bucket = %bucket.name, "checked the ranges of a split bucket after a restore or recovery");
    } else if directory.is_closing && age >= DELETE_TIME {
        ranges.cancel_delete(directory.revision).await?;
    } else if let Some(slice) = directory.slice.as_ref().filter(|_| age >= INTERVAL) {
        ranges.resume_slice(directory.generation, slice, ROWS_MAX).await?;
    } else if directory.synced_revision < directory.revision
        || floor.0 >= directory.floor.0 + FLOOR_STEP
        || compares && ranges.is_former_member_behind(directory).await
    {
        ranges.update_members().await?;
    } else if directory.owners.has(None) && !member.is_held().await {
        ranges.check(&Vec::from_iter(directory.owners.spans_of(None))).await?;
        tracing::warn!(bucket = %bucket.name, "the ranges that a recovery has lost continue empty");
    } else {
        if compares || age < 2 * INTERVAL {
            // A failure costs nothing yet: the write that needs an allowance asks for it.
            drop(member.router.bucket(bucket.group, bucket.id, 2 * INTERVAL).prepare_allowances().await);
        }
        return Ok(false);
    }
    Ok(true)
}
