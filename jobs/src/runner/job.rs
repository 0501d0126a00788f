//! The contract between a job and the runner.

use super::Record;
use ashlar_types::Timestamp;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Shown to operators with its causes, so it says what failed.
pub type JobError = Box<dyn std::error::Error + Send + Sync>;

/// One instance of a background job. It never sleeps between batches and never retries.
pub trait Job<H: Sync>: Send {
    /// One bounded batch. It may run twice, and on two nodes.
    fn step(&mut self, host: &H, batch: &mut Batch) -> impl Future<Output = Result<Step, JobError>> + Send
    where
        Self: Sized;

    /// Of the next step.
    fn urgency(&self, _host: &H) -> Urgency {
        Urgency::Routine
    }

    fn backlog(&self, _host: &H) -> Backlog {
        Backlog::default()
    }

    /// Whether a pass should start before its [`Schedule`] says. Asked at every tick.
    fn is_triggered(&mut self, _host: &H) -> bool {
        false
    }

    /// What an instance needs to continue on another node or after a restart. See [`Record::position`].
    fn position(&self) -> serde_json::Value {
        serde_json::Value::Null
    }
}

/// A job as a trait object. With `#[async_trait]` instead, rustc proves `Send` for the whole node again in every job
/// (rust-lang/rust#157595), which takes minutes.
pub trait DynJob<H: Sync>: Job<H> {
    fn boxed_step<'a>(
        &'a mut self,
        host: &'a H,
        batch: &'a mut Batch,
    ) -> BoxFuture<'a, Result<Step, JobError>>;
}

impl<H: Sync, J: Job<H>> DynJob<H> for J {
    fn boxed_step<'a>(
        &'a mut self,
        host: &'a H,
        batch: &'a mut Batch,
    ) -> BoxFuture<'a, Result<Step, JobError>> {
        Box::pin(self.step(host, batch))
    }
}

/// What the runner and a step exchange besides the result.
#[derive(Clone, Copy, Debug, Default)]
pub struct Batch {
    /// Set by the step, also one that fails: items completed, in the job's unit.
    pub done: u64,
    /// An operator has asked for a pass since the last step.
    pub is_requested: bool,
    /// When the present pass began, and the complete one before it.
    pub began: Option<Timestamp>,
    pub before: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The pass continues as soon as pacing and more urgent work allow.
    More,
    /// The pass cannot start or continue yet.
    Idle { again: Duration },
    /// The pass is complete.
    Passed { again: Duration },
}

/// From least to most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Gets about a fifth of its time while anything is being rebuilt.
    Routine,
    /// Rebuilds chunks that lack so many shards.
    Rebuild { lacking: usize },
    /// Other work depends on it. It is paced, but neither yields to other jobs nor makes them yield.
    Steady,
    /// The same without pacing: clients or the node itself wait for it.
    Prompt,
}

/// Work that waits, in the job's unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub items: u64,
    /// There may be more.
    pub is_partial: bool,
    /// `None`: the runner counts from when it first saw the backlog.
    pub oldest: Option<Timestamp>,
}

impl Backlog {
    pub fn exactly(items: u64) -> Self {
        Self { items, ..Self::default() }
    }

    pub fn at_least(items: u64) -> Self {
        Self { items, is_partial: items > 0, oldest: None }
    }
}

/// What a job has one instance for. The runner starts and ends instances as leadership and drives change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Each group of buckets that this node leads.
    LedGroup,
    /// Group 0, if this node leads it.
    SystemLeader,
    LocalDrive,
    Node,
}

impl Scope {
    pub(super) const ALL: [Self; 4] = [Self::LedGroup, Self::SystemLeader, Self::LocalDrive, Self::Node];
}

/// When a pass starts. The records of all but `Continuous` jobs are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// When the job's last step said.
    Continuous,
    /// So long after the last one began.
    Every(Duration),
    /// Only when it is triggered or requested.
    OnRequest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pacing {
    /// The steps are cheap, or the data path paces each shard.
    None,
    /// After each step, clients get their share.
    Share,
    /// The same, and a short pause even without clients: a scan is never urgent enough to occupy a core.
    Scan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pausing {
    /// The cluster depends on the job.
    Never,
    /// Data is at risk meanwhile, so a pause ends automatically.
    Limited,
    Allowed,
}

type Make<H> = Box<dyn Fn(&H, u32, &Record) -> Box<dyn DynJob<H>> + Send + Sync>;

/// A job as the runner and operators know it.
pub struct Spec<H> {
    pub name: &'static str,
    pub purpose: &'static str,
    /// Plural.
    pub unit: &'static str,
    pub scope: Scope,
    pub schedule: Schedule,
    pub pacing: Pacing,
    pub pausing: Pausing,
    /// Otherwise one instance of the job takes a step at a time, the most urgent first.
    pub is_parallel: bool,
    /// From the start of the node, unless a pass is requested or overdue.
    pub start_delay: Duration,
    /// The back-off doubles from a second up to this.
    pub retry_max: Duration,
    /// A step that takes longer is reported as stuck.
    pub step_max: Duration,
    /// A restart repeats at most so much of a pass.
    pub store_every: Duration,
    /// Creates the instance with this number, continuing from the record.
    pub make: Make<H>,
}

impl<H: Sync> Spec<H> {
    /// A continuous job that is not paced and can be paused.
    pub fn new<J: Job<H> + 'static>(
        name: &'static str,
        purpose: &'static str,
        unit: &'static str,
        scope: Scope,
        make: impl Fn(&H, u32, &Record) -> J + Send + Sync + 'static,
    ) -> Self {
        Self {
            name,
            purpose,
            unit,
            scope,
            schedule: Schedule::Continuous,
            pacing: Pacing::None,
            pausing: Pausing::Allowed,
            is_parallel: false,
            start_delay: Duration::ZERO,
            retry_max: Duration::from_secs(30),
            step_max: Duration::from_secs(3600),
            store_every: Duration::from_secs(30),
            make: Box::new(move |host, number, record| Box::new(make(host, number, record))),
        }
    }

    /// How many instances may take a step at a time.
    pub(super) fn lanes(&self) -> usize {
        if self.is_parallel { usize::MAX } else { 1 }
    }
}
