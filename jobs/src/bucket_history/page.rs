//! Writes one page of the keys of an undelete or rollback.
//!
//! A key is counted when the cursor passes it. One that was written beyond the cursor is found as done in the next
//! attempt, so none is written or counted twice.

use crate::context::{Context, TRANSFER_PERMITS};
use ashlar_catalog::{
    MetadataError,
    history::{Action, Cursor, Difference, HistoryCommand, Job, Keys, NAMED_MAX, Progress},
};
use ashlar_datapath::undelete::Terms;
use ashlar_runtime::{RngExt, cause::with_cause};
use ashlar_s3api::{
    bucket_log::VersionLine,
    settings::{blocks_public_acls, default_lock},
};
use ashlar_types::{
    ObjectError, VersionId, event::Cause, history::HistoryError, limits::MIB, service::BucketInfo,
};
use futures_util::{StreamExt, stream};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const PAGE: u32 = 500;
const KEYS_AT_ONCE: usize = 32;
/// No further key is begun after this time.
const PAGE_TIME: Duration = Duration::from_secs(2);
/// Larger objects share the node's limit of copies.
const SMALL_MAX: u64 = MIB;
/// The failed turns after which an unreadable version counts as lost. By then a drive that is down is known to be.
const FAILURES_MAX: u32 = 4;

pub(super) struct Page<'a> {
    pub(super) context: &'a Context,
    pub(super) bucket: &'a BucketInfo,
    pub(super) job: &'a Job,
    pub(super) failures: u32,
}

enum Outcome {
    Done,
    Skipped,
    Failed(String),
}

impl Page<'_> {
    /// Returns where the job continues. After an error, `progress` covers the keys before the one that has to be retried.
    pub(super) async fn write(&self, progress: &mut Progress) -> Result<Option<Cursor>, ObjectError> {
        let Self { context, bucket, job, .. } = *self;
        let (store, from) = (&context.member.store, progress.next.clone());
        let page = store.differences(bucket, job.keys.clone(), (job.task, job.began), from, PAGE).await?;
        let (entries, terms) = (&page.entries, self.terms().await?);
        let (end, has_failed) = (context.now() + PAGE_TIME, &AtomicBool::new(false));
        let begun = stream::unfold(0, |index: usize| async move {
            let is_large =
                matches!(entries.get(index)?.action, Action::Restore { size, .. } if size > SMALL_MAX);
            let permits = u32::try_from(TRANSFER_PERMITS / context.at_once()).unwrap_or(1).max(1);
            let turn = if is_large { context.undeletes.acquire_many(permits).await.ok() } else { None };
            let begins = index == 0 || context.now() < end && !has_failed.load(Ordering::Relaxed);
            begins.then_some(((index, turn), index + 1))
        });
        let writes = begun.map(|(index, turn)| async move {
            let (_turn, outcome) = (turn, self.settle(&entries[index], terms).await);
            has_failed.fetch_or(outcome.is_err(), Ordering::Relaxed);
            (index, outcome)
        });
        let cause = Cause { user: job.user.clone(), bucket_owner: bucket.owner.clone(), ..Cause::default() };
        let writes = writes.buffer_unordered(KEYS_AT_ONCE).boxed();
        let mut outcomes: Vec<_> = with_cause(Some(Arc::new(cause)), writes.collect()).await;
        outcomes.sort_by_key(|(index, _)| *index);
        let at = |entry: &Difference| Cursor { key: entry.key.as_str().to_owned(), within: Vec::new() };
        let next = entries.get(outcomes.len()).map(at).or(page.next);
        for (index, outcome) in outcomes {
            progress.next = at(&entries[index]);
            count(progress, &entries[index], outcome?);
        }
        Ok(next)
    }

    async fn terms(&self) -> Result<Terms, ObjectError> {
        if self.bucket.settings.0 == 0 {
            return Ok(Terms::default());
        }
        let settings = self.context.gateway.buckets.settings(self.bucket.id).await?;
        let lock = default_lock(&settings.documents, self.context.member.env.clock.wall())
            .ok_or(ObjectError::Internal("the bucket's object lock configuration is unreadable"))?;
        Ok(Terms { lock, blocks_public_acls: blocks_public_acls(&settings.documents) })
    }

    /// An error is temporary, or concerns the whole job.
    async fn settle(&self, entry: &Difference, terms: Terms) -> Result<Outcome, ObjectError> {
        if entry.is_done {
            return Ok(Outcome::Done);
        }
        match self.change(entry, terms).await {
            // The writer may be an earlier attempt, whose commit was still under way when the page was read.
            Err(ObjectError::History(HistoryError::KeyChanged)) => {
                let (key, task) = (Keys::One(entry.key.clone()), (self.job.task, self.job.began));
                let now = self
                    .context
                    .member
                    .store
                    .differences(self.bucket, key, task, Cursor::default(), 1)
                    .await?;
                Ok(if now.entries.iter().any(|entry| entry.is_done) {
                    Outcome::Done
                } else {
                    Outcome::Skipped
                })
            }
            Err(ObjectError::EntityTooLarge) => Ok(Outcome::Failed(
                "it is too large for one write; copy it from the past with an S3 client".to_owned(),
            )),
            Err(error) if self.is_permanent(&error) => Ok(Outcome::Failed(error.to_string())),
            result => result,
        }
    }

    async fn change(&self, entry: &Difference, terms: Terms) -> Result<Outcome, ObjectError> {
        let (Self { context, bucket, job, .. }, key) = (self, entry.key.clone());
        let store = &context.member.store;
        let (operation, version, size) = match entry.action {
            Action::Skip => return Ok(Outcome::Skipped),
            Action::Restore { change, .. } => {
                let written = store.undelete(bucket, job.id, key, change, terms).await?;
                ("UNDELETE.PUT.OBJECT", written.version_id, written.size)
            }
            Action::Remove => {
                let (owner, salt) = (bucket.owner.clone(), context.member.env.rng.u128());
                let remove = HistoryCommand::Remove { job: job.id, key, owner, salt };
                store.history_command(bucket.group, bucket.id, remove).await?;
                ("UNDELETE.DELETE.OBJECT", None, 0)
            }
        };
        let line =
            VersionLine { operation, key: &entry.key, version: version.unwrap_or(VersionId::Null), size };
        context.gateway.log_version(bucket, &job.user, line).await;
        Ok(Outcome::Done)
    }

    #[allow(
        clippy::wildcard_enum_match_arm,
        reason = "an error that is not known to pass must not block the other keys"
    )]
    fn is_permanent(&self, error: &ObjectError) -> bool {
        match error {
            ObjectError::Unavailable(MetadataError::VALUE_LOST) => self.failures >= FAILURES_MAX,
            ObjectError::SlowDown(_)
            | ObjectError::Unavailable(_)
            | ObjectError::Ambiguous(_)
            | ObjectError::StoreFull
            | ObjectError::TooFewDrives
            | ObjectError::KeysLocked
            | ObjectError::BucketBusy
            | ObjectError::NoSuchBucket => false,
            ObjectError::History(error) => {
                matches!(error, HistoryError::NoSuchChange | HistoryError::PublicAcl)
            }
            ObjectError::Unreadable | ObjectError::Body(_) => {
                self.failures >= FAILURES_MAX && self.context.conditions().dead_slots == 0
            }
            _ => true,
        }
    }
}

fn count(progress: &mut Progress, entry: &Difference, outcome: Outcome) {
    match (outcome, entry.action) {
        (Outcome::Done, Action::Restore { size, .. }) => {
            progress.restored += 1;
            progress.bytes += size;
        }
        (Outcome::Done, Action::Remove) => progress.removed += 1,
        (Outcome::Done, Action::Skip) | (Outcome::Skipped, _) => {
            progress.skipped += 1;
            progress.skipped_keys.push(entry.key.clone());
            progress.skipped_keys.truncate(NAMED_MAX);
        }
        (Outcome::Failed(reason), _) => {
            progress.failed += 1;
            progress.failed_keys.push((entry.key.clone(), reason));
            progress.failed_keys.truncate(NAMED_MAX);
        }
    }
}
