//! Garbage collection: deletes the shards of deleted and replaced objects after the read grace, and earlier while
//! the store is short of space.
//!
//! Early collection leaves out what a reader holds (`datapath/src/upkeep/garbage/early.rs` has the argument) and what
//! a backup of the metadata needs:
//!  - the metadata archive: garbage goes only once a head has the change that made it, unless the archive is stalled;
//!  - the copy that a single node keeps on its drives: garbage goes only after a copy that does not reference it, and
//!    a new copy is requested. While copies fail, the full grace holds;
//!  - the newest backup that an operator made: for one read grace, everything that was deleted after it began;
//!  - blobs that transitions replaced are not garbage until the backup grace is over.
//!
//! One instance makes both kinds of pass over its group, so they never overlap.

use crate::{
    backup_grace::BackupGrace,
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_datapath::{
    EARLY_GRACE, GarbagePass, HoldsTaken,
    planted::{Plant, planted},
};
use ashlar_runtime::TaskHandle;
use ashlar_types::{Feature, GroupId, ObjectError};
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

const PASSES_PER_GRACE: u32 = 4;
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Between two checks of the space and of the grace; drives are reported as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Space counts as short for so long after the monitor last found it so. A refused write is seen only once, and one wait for
/// running reads covers only the deletions before it, so this allows several waits.
const SHORT_FOR: Duration = EARLY_GRACE.saturating_mul(6);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "frees the space of deleted and replaced objects after the read grace";
    let make = |_: &Context, group, _: &Record| Garbage {
        group: GroupId(group),
        pass: None,
        passed: None,
        holds: None,
    };
    Spec {
        pacing: Pacing::Share,
        retry_max: Duration::from_secs(5),
        ..Spec::new("garbage-collection", purpose, "entries", Scope::LedGroup, make)
    }
}

type Holds = Result<Option<HoldsTaken>, ObjectError>;

struct Garbage {
    group: GroupId,
    pass: Option<Pass>,
    /// When the last regular pass that found nothing ended, by the monotonic clock.
    passed: Option<Duration>,
    /// The wait for running reads takes ten seconds, so it runs beside the steps.
    holds: Option<(oneshot::Receiver<Holds>, TaskHandle)>,
}

struct Pass {
    rows: GarbagePass,
    is_early: bool,
    done: usize,
}

fn read_grace(context: &Context) -> Duration {
    Duration::from_millis(context.member.map.borrow().read_grace_ms)
}

fn is_short(context: &Context) -> bool {
    context.conditions().short_of_space.is_some_and(|at| context.now() < at + SHORT_FOR)
}

impl Garbage {
    /// The pass that is due, if any.
    async fn begin(&mut self, context: &Context, interval: Duration) -> Result<Option<Pass>, ObjectError> {
        let (store, grace) = (&context.member.store, read_grace(context));
        if let Some(taken) = self.holds_taken(context)?
            && let Some(taken) = without_backups(context, taken, grace).await
        {
            return Ok(Some(Pass { rows: store.early_garbage_pass(taken), is_early: true, done: 0 }));
        }
        if self.passed.is_some_and(|passed| context.now() < passed + interval) {
            return Ok(None);
        }
        // A copy of the metadata that is restored must not reference what is gone.
        let Some(grace) = context.copies.grace(grace, context.now()) else { return Ok(None) };
        let rows = store.garbage_pass(self.group, grace).await?;
        if rows.is_none() {
            self.passed = Some(context.now());
        }
        Ok(rows.map(|rows| Pass { rows, is_early: false, done: 0 }))
    }

    /// Starts the wait for running reads if space is short, and gives its result once it has ended.
    fn holds_taken(&mut self, context: &Context) -> Holds {
        if let Some((mut result, task)) = self.holds.take() {
            return match result.try_recv() {
                Ok(taken) => taken,
                Err(TryRecvError::Empty) => {
                    self.holds = Some((result, task));
                    Ok(None)
                }
                Err(TryRecvError::Closed) => {
                    Err(ObjectError::Internal("the wait for running reads was interrupted"))
                }
            };
        }
        let (member, group) = (&context.member, self.group);
        let has_garbage = member.health.work(group).is_some_and(|work| work.oldest_garbage.is_some());
        if has_garbage
            && is_short(context)
            && read_grace(context) > EARLY_GRACE
            && context.has(Feature::EarlyGarbage)
        {
            context.copies.ask_for_one();
            let ((sender, result), store) = (oneshot::channel(), member.store.clone());
            let task = member.env.tasks.spawn("garbage-holds", async move {
                // The instance may have ended.
                let _ = sender.send(store.wait_for_holds(group).await);
            });
            self.holds = Some((result, task));
        }
        Ok(None)
    }
}

/// Leaves out what a backup of the metadata needs; `None`: that is not known.
async fn without_backups(context: &Context, taken: HoldsTaken, grace: Duration) -> Option<HoldsTaken> {
    let member = &context.member;
    // Another node may just have made a backup.
    member.refresh_upkeep().await;
    let backups = BackupGrace::of(member)?;
    let taken = taken.older_than(context.copies.needed_for(context.now())?);
    Some(
        backups.needs_garbage_from(grace, member.env.clock.wall()).map_or(taken, |began| taken.before(began)),
    )
}

impl Job<Context> for Garbage {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let interval = (read_grace(context) / PASSES_PER_GRACE).clamp(INTERVAL_MIN, INTERVAL_MAX);
        let again = interval.min(CHECK_INTERVAL);
        if batch.is_requested {
            self.passed = None;
        }
        let pass = match self.pass.take() {
            Some(pass) => Some(pass),
            None => self.begin(context, interval).await?,
        };
        let Some(mut pass) = pass else { return Ok(Step::Idle { again }) };
        let limit = context.archive_ages.garbage_limit(context, self.group);
        let Some(limit) = planted(Plant::GarbageBeforeArchive).then_some(u64::MAX).or(limit) else {
            return Ok(Step::Idle { again });
        };
        pass.rows.limit_to(limit);
        let rows = context.member.store.collect_page(&mut pass.rows).await?;
        (batch.done, pass.done) = (rows as u64, pass.done + rows);
        if !pass.rows.is_done() {
            self.pass = Some(pass);
            return Ok(Step::More);
        }
        match (pass.is_early, pass.done) {
            (true, 0) => {}
            (true, rows) => tracing::info!(
                group = self.group.0,
                rows,
                "space is short: garbage was collected before its read grace"
            ),
            (false, 0) => self.passed = Some(context.now()),
            // More may have become due meanwhile.
            (false, _) => return Ok(Step::Passed { again: Duration::ZERO }),
        }
        Ok(Step::Passed { again })
    }

    fn urgency(&self, context: &Context) -> Urgency {
        if is_short(context) { Urgency::Prompt } else { Urgency::Routine }
    }

    fn backlog(&self, context: &Context) -> Backlog {
        let work = context.member.health.work(self.group).unwrap_or_default();
        Backlog {
            items: work.garbage_rows,
            is_partial: work.garbage_rows > 0 && !work.exact,
            oldest: work.oldest_garbage,
        }
    }
}
