//! The task of one job instance: waits until a step is due and has its turn, takes it, and records the result.

use super::{
    Batch, DynJob, Host, JobError, Pacing, Pause, Pausing, Record, Schedule, Scope, Shared, Spec, Step,
    Urgency,
    table::{Entry, Failing, Id, Table},
};
use ashlar_member::text::with_causes;
use ashlar_runtime::{
    Clock, ClockExt,
    sync::{MutexGuard, lock},
};
use ashlar_types::Timestamp;
use futures_util::FutureExt;
use std::{any::Any, panic::AssertUnwindSafe, sync::Arc, time::Duration};
use tokio::sync::Notify;

const RETRY_MIN: Duration = Duration::from_secs(1);
/// A panic is a bug and likely to recur, and each one prints a message.
const PANIC_RETRY_MAX: Duration = Duration::from_secs(60);
/// After each step of a scan.
const SCAN_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Instance<H: Host> {
    shared: Arc<Shared<H>>,
    id: Id,
    wake: Arc<Notify>,
}

/// What a panic discards. Durations are times of the monotonic clock.
struct Work<H: Host> {
    job: Box<dyn DynJob<H>>,
    record: Record,
    created: Timestamp,
    not_before: Duration,
    is_delayed_by_start: bool,
    last_step: Duration,
    /// When storing the record was tried last.
    stored: Option<Duration>,
    is_unstored: bool,
}

impl<H: Host> Instance<H> {
    pub(super) fn new(shared: Arc<Shared<H>>, id: Id) -> Self {
        let wake = Arc::clone(&lock(&shared.table).entry(id).wake);
        Self { shared, id, wake }
    }

    /// Until the node no longer has the instance.
    pub(super) async fn run(self) {
        while self.is_wanted() {
            // A job is rebuilt from its stored record after a panic, so no broken state of its own is used again.
            let delay = match AssertUnwindSafe(self.serve()).catch_unwind().await {
                Ok(Ok(())) => break,
                Ok(Err(error)) => self.failed(&with_causes(&*error), self.spec().retry_max),
                Err(panic) => self.failed(&format!("panicked: {}", message(&*panic)), PANIC_RETRY_MAX),
            };
            self.table().leave(self.id, self.now());
            self.clock().sleep(delay).await;
        }
        self.table().remove(self.id, self.now());
    }

    /// Fails only if the record cannot be loaded.
    async fn serve(&self) -> Result<(), JobError> {
        let (host, spec) = (self.host(), self.spec());
        let stored = if self.is_stored() { host.load(spec, self.id.number).await? } else { None };
        let record = stored.unwrap_or_default();
        let mut work = Work {
            job: (spec.make)(host, self.id.number, &record),
            record,
            created: self.clock().wall(),
            not_before: Duration::ZERO,
            is_delayed_by_start: true,
            last_step: Duration::ZERO,
            stored: None,
            is_unstored: false,
        };
        while self.is_wanted() {
            if !self.is_due(&mut work) {
                self.table().leave(self.id, self.now());
                self.store_if_due(&mut work).await;
                let left = work.not_before.saturating_sub(self.now());
                self.wait(if left.is_zero() { self.shared.tick } else { left.min(self.shared.tick) }).await;
            } else if self.take_turn(&mut work).await {
                self.step(&mut work).await;
            }
        }
        Ok(())
    }

    /// Also brings the instance's entry in the table up to date.
    fn is_due(&self, work: &mut Work<H>) -> bool {
        let (host, spec, wall) = (self.host(), self.spec(), self.clock().wall());
        work.record.clamp(wall);
        let (backlog, is_triggered, is_paused) =
            (work.job.backlog(host), work.job.is_triggered(host), self.is_paused());
        let is_overdue = work.record.is_overdue(spec.schedule, wall);
        // Without stored records, a new leader does not know when the last pass was. It counts from its election.
        let unknown_since = (spec.scope == Scope::LedGroup && !host.stores(spec)).then_some(work.created);
        let has_work = is_triggered || work.record.is_due(spec.schedule, wall, unknown_since);
        let is_requested = self.entry(|entry| {
            entry.set_backlog(backlog, wall);
            (entry.last_pass, entry.is_overdue) = (work.record.last_pass(), is_overdue);
            // An instance that does not try is not failing.
            entry.failing = entry.failing.filter(|_| has_work && !is_paused);
            entry.is_requested
        });
        let now = self.now();
        work.is_delayed_by_start &=
            !is_requested && !is_overdue && now < self.shared.started + spec.start_delay;
        !is_paused && !work.is_delayed_by_start && (is_requested || (has_work && now >= work.not_before))
    }

    /// `false`: the job was paused or the instance is gone meanwhile.
    async fn take_turn(&self, work: &mut Work<H>) -> bool {
        let mut urgency = work.job.urgency(self.host());
        {
            // The last turn is given up only now, so that less urgent work cannot slip in between two steps.
            let (mut table, now) = (self.table(), self.now());
            table.turns.ask(self.id, urgency, work.last_step, now);
            table.grant(now);
        }
        while !self.table().turns.poll(self.id, urgency) {
            self.wait(self.shared.tick).await;
            if self.is_paused() || !self.is_wanted() {
                return false;
            }
            let backlog = work.job.backlog(self.host());
            self.entry(|entry| entry.set_backlog(backlog, self.clock().wall()));
            urgency = work.job.urgency(self.host());
        }
        true
    }

    async fn step(&self, work: &mut Work<H>) {
        let (spec, began) = (self.spec(), self.now());
        let earlier = (!work.record.is_in_pass()).then(|| work.record.clone());
        if earlier.is_some() {
            work.record.begin(self.clock().wall());
        }
        let is_requested = self.entry(|entry| {
            entry.stepping_since = Some(began);
            std::mem::take(&mut entry.is_requested)
        });
        let mut batch = Batch { done: 0, is_requested, began: work.record.began, before: work.record.before };
        let result = work.job.boxed_step(self.host(), &mut batch).await;
        work.last_step = self.now().saturating_sub(began);
        self.table().jobs[self.id.job].done += batch.done;
        self.entry(|entry| entry.has_progressed = batch.done > 0);
        let has_more = matches!(result, Ok(Step::More));
        let is_idle = matches!(result, Ok(Step::Idle { .. }));
        let delay = match result {
            Ok(Step::More) => Duration::ZERO,
            Ok(Step::Idle { again }) => again,
            Ok(Step::Passed { again }) => {
                // The end of a pass is stored at once.
                (work.record.is_done, work.stored) = (true, None);
                again
            }
            Err(error) => {
                work.not_before = self.now() + self.failed(&with_causes(&*error), spec.retry_max);
                work.is_unstored = true;
                return;
            }
        };
        // A scan that fails at the same place in every attempt has not recovered by getting there.
        self.succeeded(has_more, !has_more || batch.done > 0);
        match earlier.filter(|_| is_idle) {
            Some(earlier) => work.record = earlier,
            None => work.is_unstored = true,
        }
        work.not_before = self.now() + delay;
        self.store_if_due(work).await;
        if (has_more || batch.done > 0) && work.job.urgency(self.host()) != Urgency::Prompt {
            self.pace(work.last_step).await;
        }
        // Steps that find everything in memory must not keep the thread.
        tokio::task::yield_now().await;
    }

    async fn pace(&self, took: Duration) {
        let pacing = self.spec().pacing;
        if pacing != Pacing::None {
            self.host().rest(took).await;
        }
        if pacing == Pacing::Scan {
            self.clock().sleep(SCAN_PAUSE).await;
        }
    }

    /// A failure to store the record only repeats work after a restart, so the job continues.
    async fn store_if_due(&self, work: &mut Work<H>) {
        let spec = self.spec();
        let is_due = work.stored.is_none_or(|stored| self.now() >= stored + spec.store_every);
        if !(work.is_unstored && is_due && self.is_stored()) {
            return;
        }
        work.record.position = work.job.position();
        let stored = self.host().store(spec, self.id.number, &work.record).await;
        (work.stored, work.is_unstored) = (Some(self.now()), stored.is_err());
        if let Err(error) = stored {
            self.report(&format!("cannot store its position: {}", with_causes(&*error)), spec.store_every);
        }
    }

    fn succeeded(&self, is_working: bool, has_recovered: bool) {
        let failed = self.entry(|entry| {
            (entry.stepping_since, entry.is_working) = (None, is_working);
            entry.failing.take_if(|_| has_recovered)
        });
        if let Some(Failing { count: failures @ 2.., .. }) = failed {
            tracing::info!(
                job = self.spec().name,
                instance = self.id.number,
                failures,
                "background job has recovered"
            );
        }
    }

    /// Returns the back-off.
    fn failed(&self, error: &str, retry_max: Duration) -> Duration {
        let now = self.now();
        let failures = self.entry(|entry| {
            let (first, failures) = entry.failing.map_or((now, 0), |failing| (failing.first, failing.count));
            entry.failing = Some(Failing { first, last: now, count: failures.saturating_add(1) });
            (entry.stepping_since, entry.is_working) = (None, false);
            failures
        });
        let delay = RETRY_MIN.saturating_mul(2_u32.saturating_pow(failures)).min(retry_max);
        self.report(error, delay);
        delay
    }

    fn report(&self, error: &str, retry_in: Duration) {
        let (job, number) = (self.spec().name, self.id.number);
        let error = match self.spec().scope {
            Scope::LedGroup => format!("group {number}: {error}"),
            Scope::LocalDrive => format!("drive {number}: {error}"),
            Scope::SystemLeader | Scope::Node => error.to_owned(),
        };
        let is_warned = self.table().jobs[self.id.job].failed(error.clone(), self.clock().wall(), self.now());
        if is_warned {
            tracing::warn!(
                job,
                error,
                ?retry_in,
                "background job failed; retrying. `ashlar jobs` shows its state"
            );
        } else {
            tracing::debug!(job, error, ?retry_in, "background job failed again; retrying");
        }
    }

    /// Ends early for a turn or a request.
    async fn wait(&self, time: Duration) {
        // Either way the caller checks again.
        let _ = self.clock().timeout(time, self.wake.notified()).await;
    }

    fn is_paused(&self) -> bool {
        match self.host().pause(self.spec()) {
            Pause::No => false,
            // A paused lifecycle job must not delete after a restart. Repair must not depend on group 0.
            Pause::Unknown => self.spec().pausing == Pausing::Allowed,
            Pause::Until(_) | Pause::Held => true,
        }
    }

    fn is_wanted(&self) -> bool {
        self.host().has_instance(self.spec().scope, self.id.number)
    }

    fn is_stored(&self) -> bool {
        self.spec().schedule != Schedule::Continuous && self.host().stores(self.spec())
    }

    fn entry<T>(&self, change: impl FnOnce(&mut Entry) -> T) -> T {
        change(self.table().entry(self.id))
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.shared.table)
    }

    fn spec(&self) -> &Spec<H> {
        &self.shared.specs[self.id.job]
    }

    fn host(&self) -> &H {
        &self.shared.host
    }

    fn clock(&self) -> &dyn Clock {
        &*self.host().env().clock
    }

    fn now(&self) -> Duration {
        self.clock().monotonic()
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
