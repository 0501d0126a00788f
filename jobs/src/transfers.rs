//! Works off the transitions, restores and releases of the groups that this node leads. Transitions are shared out
//! to all nodes.

use crate::{
    backup_grace::BackupGrace,
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Record, Scope, Spec, Step, Urgency},
    sharing::{Rows, share, workers},
    transfer_work::label,
};
use ashlar_catalog::command::{Transfer, TransferKind};
use ashlar_member::member::Member;
use ashlar_placement::planted::{Plant, planted};
use ashlar_types::{GroupId, ObjectError};
use std::time::Duration;

/// Between two checks of an empty queue: a restore begins within this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// Releases wait for days, and no client waits for them.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// Rows of one step for each node.
const PAGE: u32 = 64;
const PAGE_MAX: u32 = 8192;

pub(crate) fn spec(kind: TransferKind) -> Spec<Context> {
    let (name, purpose) = match kind {
        TransferKind::Transition => {
            ("transitions", "rewrites objects for the storage class that a lifecycle rule gave them")
        }
        TransferKind::Restore => ("restores", "makes archived objects readable for RestoreObject"),
        TransferKind::Release => (
            "releases",
            "hands the old copies of transitioned and re-striped objects to garbage collection after the backup grace",
        ),
        TransferKind::Restripe => return crate::restripe::spec(),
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
    last_failure: Option<String>,
}

impl Transfers {
    async fn due(&self, member: &Member, limit: u32) -> Result<Vec<Transfer>, ObjectError> {
        // No row is written before there is a second class or profile, and nodes of older builds would not know the query.
        let map = member.map.borrow().clone();
        if map.classes.profiles.is_empty() && map.profiles.len() < 2 {
            return Ok(Vec::new());
        }
        let mut rows = member.store.transfers(self.group, self.kind, self.pass.after.clone(), limit).await?;
        if self.kind == TransferKind::Release {
            let (grace, now) = (BackupGrace::of(member), member.env.clock.wall());
            let is_over = |row: &Transfer| grace.as_ref().is_some_and(|grace| grace.is_over(row.due, now));
            rows.retain(|row| is_over(row) || planted(Plant::OldCopiesNotKept));
        }
        Ok(rows)
    }

    fn end_pass(&mut self) -> Result<Step, JobError> {
        let (Pass { done, bytes, failed, last_failure, .. }, kind) =
            (std::mem::take(&mut self.pass), label(self.kind));
        self.left = Backlog::exactly(failed);
        if bytes > 0 {
            tracing::info!(group = %self.group, kind, versions = done, bytes, "objects were rewritten with another profile");
        }
        if let Some(example) = last_failure {
            return Err(format!("the {kind} of {failed} objects failed, such as {example}").into());
        }
        Ok(Step::Passed {
            again: if self.kind == TransferKind::Release { RELEASE_INTERVAL } else { INTERVAL },
        })
    }
}

impl Job<Context> for Transfers {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let mut nodes = workers(&context.member);
        if self.kind != TransferKind::Transition {
            nodes.truncate(1);
        }
        let limit =
            u32::try_from(nodes.len()).map_or(PAGE_MAX, |nodes| PAGE_MAX.min(PAGE.saturating_mul(nodes)));
        let rows = self.due(&context.member, limit).await?;
        let Some(first) = rows.first() else { return self.end_pass() };
        let (oldest, count) = (Some(first.due), rows.len() as u64);
        let in_turn = nodes.into_iter().cycle().zip(rows.clone()).collect();
        let shared = share(context, self.group, in_turn, Rows::Transfers).await;
        let Pass { after, done, bytes, failed, last_failure } = &mut self.pass;
        *after = rows[..shared.first_left.unwrap_or(rows.len())].last().cloned().or(after.take());
        (*done, *bytes, *failed) =
            (*done + shared.done, *bytes + shared.written_bytes, *failed + shared.failed);
        (batch.done, *last_failure) = (shared.done, shared.failure.or(last_failure.take()));
        // The queue is not counted: a full page shows that there is probably more.
        let is_partial = count == u64::from(limit);
        self.left = Backlog {
            items: count.saturating_sub(batch.done).max(u64::from(is_partial)),
            is_partial,
            oldest,
        };
        let (store, map) = (&context.member.store, context.member.map.borrow().clone());
        let is_waiting = self.kind == TransferKind::Transition
            && shared.failed == u64::from(limit)
            && map.live_profiles().any(|(profile, _)| !store.has_safe_place(profile));
        // The runner backs off, which avoids useless reads of a long queue.
        match last_failure.as_ref().filter(|_| is_waiting) {
            Some(example) => Err(format!("transitions are waiting, such as {example}").into()),
            None => Ok(Step::More),
        }
    }

    fn urgency(&self, _: &Context) -> Urgency {
        if self.kind == TransferKind::Restore { Urgency::Prompt } else { Urgency::Routine }
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }
}
