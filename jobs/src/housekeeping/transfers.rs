//! Works off the transitions, restores and releases of the groups that this node leads.

use crate::{context::Context, housekeeping::backup_grace::BackupGrace};
use ashlar_catalog::command::{Transfer, TransferKind};
use ashlar_types::{GroupId, ObjectError};
use futures_util::{StreamExt, stream};
use metrics::counter;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks at queues that were empty: a restore begins within this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// Releases wait for days, and no client waits for them.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// A row that failed is left alone for so long.
const RETRY: Duration = Duration::from_secs(10);
/// Rows of a group before the next group has its turn.
const PAGE: u32 = 64;

/// A pass over the queue of one group.
#[derive(Default)]
struct Pass {
    after: Option<Transfer>,
    /// By the monotonic clock.
    not_before: Duration,
    done: u64,
    bytes: u64,
    failed: u64,
    last_failure: Option<(Transfer, ObjectError)>,
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>, kind: TransferKind) {
    let mut passes: BTreeMap<GroupId, Pass> = BTreeMap::new();
    while let Some(context) = node.upgrade() {
        let map = context.member.map.borrow().clone();
        // No row is written before a class has had a profile, and nodes of older builds would not know the question.
        let groups =
            map.groups.keys().filter(|group| **group != GroupId::SYSTEM && !map.classes.profiles.is_empty());
        for group in groups {
            if context.member.leads(*group) {
                passes.entry(*group).or_default().go_on(&context, *group, kind).await;
            } else {
                passes.remove(group);
            }
        }
        let clock = Arc::clone(&context.member.env.clock);
        drop(context);
        if passes.values().all(|pass| pass.after.is_none()) {
            clock.sleep(if kind == TransferKind::Release { RELEASE_INTERVAL } else { INTERVAL }).await;
        }
    }
}

fn name(kind: TransferKind) -> &'static str {
    match kind {
        TransferKind::Transition => "transition",
        TransferKind::Restore => "restore",
        TransferKind::Release => "release",
    }
}

impl Pass {
    /// One page of rows.
    async fn go_on(&mut self, context: &Context, group: GroupId, kind: TransferKind) {
        let now = context.member.env.clock.monotonic();
        if now < self.not_before {
            return;
        }
        let mut rows =
            context.member.store.transfers(group, kind, self.after.take(), PAGE).await.unwrap_or_else(
                |error| {
                    tracing::debug!(%error, %group, "transfers are looked for later");
                    Vec::new()
                },
            );
        if kind == TransferKind::Release {
            let (grace, now) = (BackupGrace::of(&context.member.upkeep), context.member.env.clock.wall());
            rows.retain(|row| grace.as_ref().is_some_and(|grace| grace.is_over(row.due, now)));
        }
        if rows.is_empty() {
            return self.end(group, kind, now);
        }
        self.after = rows.last().cloned();
        let at_once = context.member.upkeep.pace().repairs(context.member.store.background_share() == 100);
        let labels = [("node", context.member.identity.node.to_string()), ("kind", name(kind).to_owned())];
        let work = stream::iter(rows)
            .map(|row| async move { (context.member.store.transfer(group, &row).await, row) });
        let mut work = work.buffer_unordered(at_once);
        while let Some((result, row)) = work.next().await {
            match result {
                Ok(bytes) => {
                    (self.done, self.bytes) = (self.done + 1, self.bytes + bytes);
                    counter!("transfer_bytes_total", &labels).increment(bytes);
                }
                // A client, or another leader, was faster: the next pass sees what is left.
                Err(ObjectError::ConditionalConflict) => {}
                Err(error) => {
                    (self.failed, self.last_failure) = (self.failed + 1, Some((row, error)));
                    counter!("transfer_failures_total", &labels).increment(1);
                }
            }
        }
    }

    fn end(&mut self, group: GroupId, kind: TransferKind, now: Duration) {
        let (Self { done, bytes, failed, last_failure, .. }, kind) = (std::mem::take(self), name(kind));
        if bytes > 0 {
            tracing::info!(%group, kind, versions = done, bytes, "bytes were written with another profile");
        }
        if let Some((Transfer { bucket, key, .. }, error)) = last_failure {
            tracing::warn!(%group, kind, versions = failed, %bucket, %key, %error, "versions stay where they are; trying again");
            self.not_before = now + RETRY;
        }
    }
}
