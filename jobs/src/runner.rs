//! The runner: one engine for all background jobs of a node.
//!
//! Owns sleeping, leadership, pacing, the order of urgency, back-off, panics, and the stored time and position
//! of each pass. A job only carries out bounded steps.
//!
//! ```text
//! supervisor, every tick:  one task for each instance of each job (a group, a drive or the node)
//! task:                    wait until due -> wait for a turn -> step -> pace, store the record -> ...
//! ```
//! Invariants:
//!  - an instance has at most one task, and a step is cancelled only when the node stops;
//!  - an error or a panic never ends a job: it is retried after a back-off, and reported in the table.

mod host;
mod instance;
mod job;
mod record;
#[cfg(test)]
mod simulation;
mod table;
mod turns;

pub use host::{Host, Pause};
pub use job::{Backlog, Batch, DynJob, Job, JobError, Pacing, Pausing, Schedule, Scope, Spec, Step, Urgency};
pub use record::Record;
pub use table::{State, merge};

use ashlar_proto::admin as wire;
use ashlar_runtime::{
    TaskHandle, TaskSet,
    sync::{Mutex, lock},
};
use instance::Instance;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use table::{Id, Table};

/// Dropping it aborts all jobs.
pub struct Runner<H: Host> {
    shared: Arc<Shared<H>>,
    supervisor: TaskSet,
}

struct Shared<H: Host> {
    host: Arc<H>,
    specs: Vec<Spec<H>>,
    /// How soon changes of leadership, pauses and triggers are noticed.
    tick: Duration,
    /// By the monotonic clock.
    started: Duration,
    table: Mutex<Table>,
}

impl<H: Host> Runner<H> {
    pub fn start(host: Arc<H>, specs: Vec<Spec<H>>, tick: Duration) -> Self {
        let env = host.env().clone();
        let table = Mutex::new(Table::new(specs.iter().map(Spec::lanes)));
        let shared = Arc::new(Shared { host, specs, tick, started: env.clock.monotonic(), table });
        let supervisor = TaskSet::new();
        supervisor.push(env.tasks.spawn("jobs", Arc::clone(&shared).supervise()));
        Self { shared, supervisor }
    }

    pub fn host(&self) -> &H {
        &self.shared.host
    }

    pub fn specs(&self) -> &[Spec<H>] {
        &self.shared.specs
    }

    /// This node's part of every job, in the order of the specs.
    pub fn rows(&self) -> Vec<wire::Job> {
        self.shared.rows()
    }

    /// Has all instances of the job on this node start a pass, or continue one, without waiting.
    pub fn request(&self, name: &str) {
        if let Some(job) = self.shared.specs.iter().position(|spec| spec.name == name) {
            lock(&self.shared.table).request(job);
        }
    }

    /// Aborts all jobs.
    pub fn stop(&self) {
        self.supervisor.abort_all();
    }
}

impl<H: Host> Shared<H> {
    async fn supervise(self: Arc<Self>) {
        let env = self.host.env();
        let mut tasks: BTreeMap<Id, TaskHandle> = BTreeMap::new();
        loop {
            // A task ends by itself when its instance is gone, after the step in progress.
            tasks.retain(|_, task| !task.is_finished());
            let scopes = Scope::ALL.map(|scope| (scope, self.host.instances(scope)));
            for (job, spec) in self.specs.iter().enumerate() {
                let instances = scopes.iter().filter(|(scope, _)| *scope == spec.scope);
                for id in instances.flat_map(|(_, instances)| instances).map(|&number| Id { job, number }) {
                    tasks.entry(id).or_insert_with(|| {
                        env.tasks.spawn("job", Instance::new(Arc::clone(&self), id).run())
                    });
                }
            }
            lock(&self.table).tick(env.clock.monotonic());
            self.host.publish(&self.rows());
            env.clock.sleep(self.tick).await;
        }
    }

    fn rows(&self) -> Vec<wire::Job> {
        let now = self.host.env().clock.monotonic();
        let pauses: Vec<Pause> = self.specs.iter().map(|spec| self.host.pause(spec)).collect();
        let table = lock(&self.table);
        self.specs
            .iter()
            .zip(pauses)
            .enumerate()
            .map(|(job, (spec, pause))| table.row(job, spec, pause, now))
            .collect()
    }
}
