//! Works off the transitions, restores and releases of the groups that this node leads.

use crate::{
    backup_grace::BackupGrace,
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::command::{Transfer, TransferKind};
use ashlar_member::member::Member;
use ashlar_types::{GroupId, ObjectError};
use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use metrics::counter;
use std::time::Duration;

/// Between two checks of an empty queue: a restore begins within this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// Releases wait for days, and no client waits for them.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// Rows of one step, of which no further one is begun after the time.
const PAGE: u32 = 64;
const PAGE_TIME: Duration = Duration::from_secs(5);

pub(crate) fn spec(kind: TransferKind) -> Spec<Context> {
    let (name, purpose) = match kind {
        TransferKind::Transition => {
            ("transitions", "rewrites objects for the storage class that a lifecycle rule gave them")
        }
        TransferKind::Restore => ("restores", "makes archived objects readable for RestoreObject"),
        TransferKind::Release => (
            "releases",
            "hands the old copies of transitioned objects to garbage collection after the backup grace",
        ),
    };
    let make = move |_: &Context, group, _: &Record| Transfers {
        group: GroupId(group),
        kind,
        pass: Pass::default(),
        left: Backlog::default(),
    };
    Spec {
        retry_max: Duration::from_secs(10),
        // One object can have terabytes.
        step_max: Duration::from_secs(24 * 3600),
        ..Spec::new(name, purpose, "objects", Scope::LedGroup, make)
    }
}

fn label(kind: TransferKind) -> &'static str {
    match kind {
        TransferKind::Transition => "transition",
        TransferKind::Restore => "restore",
        TransferKind::Release => "release",
    }
}

struct Transfers {
    group: GroupId,
    kind: TransferKind,
    pass: Pass,
    left: Backlog,
}

/// A pass over the queue.
#[derive(Default)]
struct Pass {
    after: Option<Transfer>,
    done: u64,
    bytes: u64,
    failed: u64,
    last_failure: Option<(Transfer, ObjectError)>,
}

impl Transfers {
    async fn due(&self, member: &Member) -> Result<Vec<Transfer>, ObjectError> {
        // No row is written before a class has had a profile, and nodes of older builds would not know the query.
        if member.map.borrow().classes.profiles.is_empty() {
            return Ok(Vec::new());
        }
        let mut rows = member.store.transfers(self.group, self.kind, self.pass.after.clone(), PAGE).await?;
        if self.kind == TransferKind::Release {
            let (grace, now) = (BackupGrace::of(&member.upkeep), member.env.clock.wall());
            rows.retain(|row| grace.as_ref().is_some_and(|grace| grace.is_over(row.due, now)));
        }
        Ok(rows)
    }

    async fn transfer(&mut self, context: &Context, rows: Vec<Transfer>, batch: &mut Batch) {
        let (member, group, end) = (&context.member, self.group, context.now() + PAGE_TIME);
        let Pass { after, done, bytes, failed, last_failure } = &mut self.pass;
        let labels = [("node", member.identity.node.to_string()), ("kind", label(self.kind).to_owned())];
        let in_time =
            rows.into_iter().take_while(|_| context.now() < end).inspect(|row| *after = Some(row.clone()));
        let work =
            stream::iter(in_time).map(|row| async move { (member.store.transfer(group, &row).await, row) });
        let mut work = work.buffer_unordered(context.at_once());
        while let Some((result, row)) = work.next().await {
            match result {
                Ok(written) => {
                    (batch.done, *done, *bytes) = (batch.done + 1, *done + 1, *bytes + written);
                    counter!("transfer_bytes_total", &labels).increment(written);
                }
                // A client or another leader was faster; the next pass sees what is left.
                Err(ObjectError::ConditionalConflict) => {}
                Err(error) => {
                    (*failed, *last_failure) = (*failed + 1, Some((row, error)));
                    counter!("transfer_failures_total", &labels).increment(1);
                }
            }
        }
    }

    fn end_pass(&mut self) -> Result<Step, JobError> {
        let (Pass { done, bytes, failed, last_failure, .. }, kind) =
            (std::mem::take(&mut self.pass), label(self.kind));
        self.left = Backlog::exactly(failed);
        if bytes > 0 {
            tracing::info!(group = %self.group, kind, versions = done, bytes, "objects were rewritten with another profile");
        }
        if let Some((Transfer { bucket, key, .. }, error)) = last_failure {
            return Err(format!(
                "the {kind} of {failed} objects failed, such as {key} in bucket number {bucket}: {error}"
            )
            .into());
        }
        Ok(Step::Passed {
            again: if self.kind == TransferKind::Release { RELEASE_INTERVAL } else { INTERVAL },
        })
    }
}

#[async_trait]
impl Job<Context> for Transfers {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let rows = self.due(&context.member).await?;
        let Some(first) = rows.first() else { return self.end_pass() };
        let (oldest, count) = (Some(first.due), rows.len() as u64);
        self.transfer(context, rows, batch).await;
        // The queue is not counted: a full page shows that there is probably more.
        let is_partial = count == u64::from(PAGE);
        self.left = Backlog { items: (count - batch.done).max(u64::from(is_partial)), is_partial, oldest };
        Ok(Step::More)
    }

    fn urgency(&self, _: &Context) -> Urgency {
        if self.kind == TransferKind::Restore { Urgency::Prompt } else { Urgency::Routine }
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }
}
