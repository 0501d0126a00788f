//! Runs the imports of the groups that this node leads, for each group and remote one bucket at a time.
//!
//! Its steps only supervise. A run's task hands out work only while steps renew its lease, so pausing the job stops it.

mod run;

use crate::{
    context::Context,
    replication::read,
    runner::{Backlog, Batch, Job, JobError, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{
    import::{ImportAnswer, ImportCommand, Phase},
    replication::{ReplicationAnswer, ReplicationQuery},
};
use ashlar_types::{Feature, GroupId};
use run::RunTask;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const INTERVAL: Duration = Duration::from_millis(250);

pub(crate) fn spec() -> Spec<Context> {
    let make = |_: &Context, group, _: &Record| Imports { group: GroupId(group), ..Imports::default() };
    Spec {
        is_parallel: true,
        retry_max: Duration::from_secs(1),
        ..Spec::new("import", "copies buckets from other stores", "buckets", Scope::LedGroup, make)
    }
}

#[derive(Default)]
struct Imports {
    group: GroupId,
    /// By run.
    tasks: BTreeMap<u64, RunTask>,
    running: u64,
}

impl Job<Context> for Imports {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let mut records = Vec::new();
        if context.has(Feature::Import)
            && let ReplicationAnswer::Import(ImportAnswer::Records(found)) =
                read(&context.member, self.group, ReplicationQuery::Imports)?
        {
            records = found;
        }
        records.sort_by_key(|(_, import)| import.run);
        let (mut before, mut remotes, mut problem) = (std::mem::take(&mut self.tasks), BTreeSet::new(), None);
        self.running = 0;
        for (bucket, import) in &records {
            let known = before.remove(&import.run);
            batch.done += u64::from(known.is_some() && import.position.phase == Phase::Done);
            self.running += u64::from(import.is_running());
            if import.is_running() && remotes.insert(&import.options.remote) {
                let task = known
                    .filter(RunTask::runs)
                    .unwrap_or_else(|| RunTask::start(context, bucket, import.run));
                task.renew(context.now());
                self.tasks.insert(import.run, task);
                problem = problem.or(import.error.as_ref().map(|error| format!("{}: {error}", bucket.name)));
            }
        }
        if let Some((bucket, _)) = records.iter().find(|(_, import)| import.position.phase == Phase::Finished)
        {
            context.gateway.import_command(bucket, ImportCommand::Purge).await?;
            return Ok(Step::More);
        }
        problem.map_or(Ok(Step::Passed { again: INTERVAL }), |problem| Err(problem.into()))
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::exactly(self.running)
    }
}
