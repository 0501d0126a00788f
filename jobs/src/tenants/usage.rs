//! Adds this node's requests and traffic to the usage rows of group 0. Nothing is added twice; a crash loses what waits.

use super::stored;
use crate::{
    context::Context,
    records::{read_json, write_json},
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
    tenant_state::Unstored,
};
use ashlar_catalog::{
    command::{Command, SystemCommand},
    tenants::{USAGE_PAGE, Used, UsedBy},
};
use ashlar_runtime::ClockExt;
use ashlar_types::{Feature, GroupId};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_mins(1);
const DEADLINE: Duration = Duration::from_secs(10);
/// Keeps the unstored usage from a shutdown to the next start. The last nodes that stop have no quorum.
const FILE: &str = "usage.json";

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "stores the requests, traffic and sizes that `ashlar usage` reports";
    Spec { pausing: Pausing::Never, ..Spec::new("usage", purpose, "rows", Scope::Node, |_, _, _| Usage) }
}

impl Unstored {
    /// Takes over the file of the last shutdown, which must be gone before its rows are proposed.
    fn load(&mut self, context: &Context) -> std::io::Result<()> {
        let (disk, dir) = (&*context.member.env.disk, &context.member.data_dir);
        if !self.is_loaded
            && let Some(saved) = read_json(disk, &dir.join(FILE))
        {
            disk.unlink(&dir.join(FILE))?;
            disk.sync_dir(dir)?;
            *self = saved;
        }
        self.is_loaded = true;
        Ok(())
    }

    /// Takes the node's new counts. Below the feature level they are discarded.
    fn collect(&mut self, context: &Context) {
        if self.rows.is_empty() {
            self.collected = context.member.env.clock.wall();
        }
        let new = context.gateway.tenants.get().map(|tenants| tenants.activity.take_usage());
        for ((user, bucket), [requests, received_bytes, sent_bytes]) in
            new.filter(|_| context.has(Feature::Tenants)).into_iter().flatten()
        {
            self.rows.push((
                UsedBy::new(&user, &bucket),
                Used { requests, received_bytes, sent_bytes, ..Used::default() },
            ));
        }
    }

    /// Proposes all rows, and returns their number. Cancel-safe.
    async fn propose(&mut self, context: &Context) -> Result<usize, JobError> {
        let (metadata, count) = (&context.member.metadata, self.rows.len());
        while !self.rows.is_empty() {
            let (request, len) = match self.proposed {
                Some((request, len)) => (request, len.min(self.rows.len())),
                None => {
                    // Without a quorum no id is taken, because it could expire before the outage ends.
                    context.member.system_query(ashlar_catalog::ask::GroupState).await?;
                    *self
                        .proposed
                        .insert((metadata.begin(GroupId::SYSTEM).await?, self.rows.len().min(USAGE_PAGE)))
                }
            };
            let command = Command::System(SystemCommand::AddUsage(self.collected, self.rows[..len].to_vec()));
            if let Err(refusal) = metadata.propose(GroupId::SYSTEM, Some(request), command, DEADLINE).await? {
                tracing::warn!(
                    ?refusal,
                    rows = len,
                    "dropped usage from before a long outage, which may be stored already"
                );
            }
            self.rows.drain(..len);
            self.proposed = None;
        }
        Ok(count)
    }
}

/// Stores all usage so far, and returns the number of rows. Cancel-safe.
pub(super) async fn store(context: &Context) -> Result<usize, JobError> {
    let mut unstored = context.tenants.unstored.lock().await;
    unstored.load(context)?;
    // During an outage new counts stay where they are merged and bounded.
    let older = unstored.propose(context).await?;
    unstored.collect(context);
    Ok(older + unstored.propose(context).await?)
}

/// Stores the usage of a node that stops, or keeps it in a file.
#[ashlar_runtime::boxed]
pub async fn save(context: &Context) {
    let _ = context.member.env.clock.timeout(Duration::from_millis(300), store(context)).await;
    let mut unstored = context.tenants.unstored.lock().await;
    let saved = unstored.load(context).and_then(|()| {
        unstored.collect(context);
        let left = std::mem::replace(&mut *unstored, Unstored { is_loaded: true, ..Unstored::default() });
        if left.rows.is_empty() {
            Ok(())
        } else {
            write_json(&*context.member.env.disk, &context.member.data_dir.join(FILE), &left)
        }
    });
    if let Err(error) = saved {
        tracing::warn!(%error, "cannot save the usage of the last minute");
    }
}

struct Usage;

impl Job<Context> for Usage {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        batch.done = store(context).await? as u64;
        stored::sample_if_due(context, batch.is_requested).await?;
        // The last pass of a day begins a second before midnight.
        let day_left = 86_400 - (context.member.env.clock.wall().seconds() + 1) % 86_400;
        Ok(Step::Passed { again: INTERVAL.min(Duration::from_secs(day_left)) })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}
