//! Delivers the event notifications of the groups that this node leads.
//!
//! Unlike other jobs, its steps only supervise. Each target has a task of its own, with its own cursor and back-off, so
//! that a target that is down delays no other. A task works only while steps renew its lease, so pausing the job stops it.

mod delivery;

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{
    Ask,
    ask::{self, Question},
    command::Done,
    notify::{LISTENERS, NotifyCommand, Queue, Queues},
    query::Query,
};
use ashlar_member::member::Member;
use ashlar_types::{Feature, GroupId, ObjectError};
use delivery::Delivery;
use metrics::counter;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// A new rule's first event waits so long at most.
const INTERVAL: Duration = Duration::from_millis(250);
/// Between two reads of the targets. A new queue causes one at once.
const TARGETS_INTERVAL: Duration = Duration::from_secs(2);
/// Listeners can read an event for so long.
const LISTENED_FOR: Duration = Duration::from_secs(60);
/// The job shows a loss as its error for so long.
const LOSS_SHOWN: Duration = Duration::from_secs(60);
/// What the queues may always take on a metadata disk that is filling up, and on one that is full.
const FILLING_BYTES: u64 = 64 << 20;
const FULL_BYTES: u64 = 16 << 20;

pub(crate) fn spec() -> Spec<Context> {
    let make = |_: &Context, group, _: &Record| Events { group: GroupId(group), ..Events::default() };
    Spec {
        is_parallel: true,
        retry_max: Duration::from_secs(1),
        ..Spec::new(
            "events",
            "delivers event notifications to their targets",
            "events",
            Scope::LedGroup,
            make,
        )
    }
}

#[derive(Default)]
struct Events {
    group: GroupId,
    /// By queue. `None`: its target is not registered.
    deliveries: BTreeMap<String, Option<Delivery>>,
    /// By queue: the lost events that the metric has counted.
    counted: BTreeMap<String, u64>,
    /// By the monotonic clock, like the following.
    next_targets: Duration,
    /// The newest event of listeners at recent steps, the oldest first.
    listened: VecDeque<(Duration, u64)>,
    waiting: u64,
}

/// From this node's replica, which has only committed events.
fn queues(member: &Member, group: GroupId) -> Result<Queues, JobError> {
    let tables = member.metadata_node.tables(group).ok_or("this node has no replica of the group")?;
    Ok(ask::Queues::unpack(tables.query(&Query::Queues)?)?)
}

/// The limit for a group whose queues have `held` bytes. On a disk that is filling up they stop growing.
fn limit(configured: u64, (present, held): (u64, u64), is_filling: bool, is_full: bool) -> u64 {
    match (is_full, is_filling) {
        (true, _) => configured.min(FULL_BYTES),
        // In steps, so that a queue that drains causes few commands.
        (false, true) => {
            configured.min(present.max(FILLING_BYTES)).min(held.max(1).next_multiple_of(FILLING_BYTES))
        }
        (false, false) => configured,
    }
}

impl Job<Context> for Events {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let queues = if context.has(Feature::Events) {
            queues(&context.member, self.group)?
        } else {
            Queues::default()
        };
        let targets = || queues.by_name.iter().filter(|(name, _)| *name != LISTENERS);
        self.waiting = targets().map(|(_, queue)| queue.events).sum();
        let mut problems = Vec::new();
        for (name, delivery) in
            self.deliveries.iter().filter_map(|(name, delivery)| Some((name, delivery.as_ref()?)))
        {
            let (delivered, error) = delivery.renew(context.now());
            batch.done += delivered;
            problems.extend(error.map(|error| format!("target {name}: {error}")));
        }
        self.deliveries.retain(|name, _| queues.by_name.contains_key(name));
        self.counted.retain(|name, _| queues.by_name.contains_key(name));
        self.release_barriers(context, &queues).await?;
        if queues.by_name.is_empty() {
            return Ok(Step::Passed { again: INTERVAL });
        }
        let has_new = targets().any(|(name, _)| !self.deliveries.contains_key(name));
        if targets().next().is_some() && (has_new || context.now() >= self.next_targets) {
            self.follow_targets(context, &queues).await?;
        }
        problems.extend(targets().filter_map(|(name, queue)| self.count_lost(context, name, queue)));
        self.trim_listeners(context, &queues).await?;
        self.set_limit(context, &queues).await?;
        if problems.is_empty() {
            Ok(Step::Passed { again: INTERVAL })
        } else {
            Err(problems.join("; ").into())
        }
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }

    fn backlog(&self, _: &Context) -> Backlog {
        let oldest = self.deliveries.values().flatten().filter_map(Delivery::oldest).min();
        Backlog { oldest, ..Backlog::exactly(self.waiting) }
    }
}

impl Events {
    /// Starts a delivery for each queue, restarts those whose target has changed, and discards the events of targets
    /// that were removed. `queues` must have been read before, so that no new target is taken for a removed one.
    async fn follow_targets(&mut self, context: &Context, queues: &Queues) -> Result<(), ObjectError> {
        let registered = context.gateway.targets.list().await?;
        self.next_targets = context.now() + TARGETS_INTERVAL;
        for (name, queue) in queues.by_name.iter().filter(|(name, _)| *name != LISTENERS) {
            let delivery = self.deliveries.entry(name.clone()).or_default();
            match registered.iter().find(|target| target.info.name == *name) {
                Some(target) if delivery.as_ref().is_some_and(|delivery| delivery.serves(target)) => {}
                Some(target) => *delivery = Some(Delivery::start(context, self.group, target)),
                None => {
                    *delivery = None;
                    if queue.events > 0 && self.remove(context, name, queue.last, true).await? {
                        self.next_targets = Duration::ZERO;
                    }
                }
            }
        }
        Ok(())
    }

    /// Lets the events of moved keys go once their old groups have delivered the earlier ones.
    async fn release_barriers(&self, context: &Context, queues: &Queues) -> Result<(), ObjectError> {
        let mut passed = Vec::new();
        for group in BTreeSet::from_iter(queues.barriers.iter().map(|barrier| barrier.group)) {
            // A group that does not respond delays only its own barriers.
            let Ok(there) = context.member.metadata.ask(group, ask::Queues, INTERVAL * 4).await else {
                continue;
            };
            passed.extend(
                queues.barriers.iter().filter(|is| is.group == group && is.is_passed(&there)).cloned(),
            );
        }
        if !passed.is_empty() {
            context.gateway.notify(self.group, NotifyCommand::Release(passed)).await?;
        }
        Ok(())
    }

    /// Returns whether more are left.
    async fn remove(
        &self,
        context: &Context,
        queue: &str,
        through: u64,
        are_lost: bool,
    ) -> Result<bool, ObjectError> {
        let remove = NotifyCommand::Remove { queue: queue.to_owned(), through, are_lost };
        Ok(context.gateway.notify(self.group, remove).await? == Done::Purged { more: true })
    }

    /// Returns the message for a recent loss.
    fn count_lost(&mut self, context: &Context, name: &str, queue: &Queue) -> Option<String> {
        let is_recent =
            queue.last_loss.is_some_and(|time| context.member.env.clock.wall() < time.plus(LOSS_SHOWN));
        // A new leader counts a recent loss again, rather than miss it.
        let counted = self.counted.insert(name.to_owned(), queue.lost).unwrap_or(if is_recent {
            0
        } else {
            queue.lost
        });
        counter!("events_lost_total", "node" => context.member.identity.node.to_string(), "target" => name.to_owned())
            .increment(queue.lost.saturating_sub(counted));
        let why = match self.deliveries.get(name) {
            Some(None) => "it was removed, but buckets still have rules for it",
            Some(Some(_)) | None => {
                "its queue is full (see the setting event-queue), an event was skipped, or it was removed for a time"
            }
        };
        is_recent.then(|| {
            format!("target {name} has lost {} events in all, some in the last minute: {why}", queue.lost)
        })
    }

    async fn trim_listeners(&mut self, context: &Context, queues: &Queues) -> Result<(), ObjectError> {
        let Some(queue) = queues.by_name.get(LISTENERS).filter(|queue| queue.events > 0) else {
            return Ok(());
        };
        if self.listened.back().is_none_or(|(_, last)| *last < queue.last) {
            self.listened.push_back((context.now(), queue.last));
        }
        let old = self.listened.partition_point(|(seen, _)| *seen + LISTENED_FOR <= context.now());
        if let Some((_, through)) = old.checked_sub(1).and_then(|newest| self.listened.get(newest).copied()) {
            while self.remove(context, LISTENERS, through, false).await? {}
            self.listened.drain(..old);
        }
        Ok(())
    }

    /// Apply never reads free space, so the leader does and proposes the limit.
    async fn set_limit(&self, context: &Context, queues: &Queues) -> Result<(), ObjectError> {
        let member = &context.member;
        let has_replica_on = |nodes: BTreeSet<_>| {
            let map = member.map.borrow();
            map.groups
                .get(&self.group)
                .is_some_and(|group| group.voters.iter().any(|voter| nodes.contains(&voter.node)))
        };
        let (is_filling, is_full) =
            (has_replica_on(member.health.filling()), has_replica_on(member.health.short()));
        let configured = member.upkeep.event_queue_bytes();
        let bytes = limit(configured, (queues.limit_bytes, queues.bytes()), is_filling, is_full);
        if member.upkeep.is_known() && (bytes != queues.limit_bytes || queues.bytes() > bytes) {
            if bytes < configured.min(queues.limit_bytes) {
                tracing::warn!(
                    group = self.group.0,
                    bytes,
                    "a metadata disk is filling up; lowering the limit of event queues"
                );
            }
            context.gateway.notify(self.group, NotifyCommand::SetLimit { bytes }).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_stop_growing_on_a_disk_that_fills_up_and_shrink_on_a_full_one() {
        let of = |present: u64, held: u64, is_filling, is_full| {
            limit(1 << 30, (present << 20, held << 20), is_filling, is_full) >> 20
        };
        assert_eq!(
            [of(1024, 300, true, false), of(320, 321, true, false), of(320, 0, true, false)],
            [320, 320, 64]
        );
        assert_eq!(
            [of(320, 300, true, true), of(16, 16, true, false), of(16, 0, false, false)],
            [16, 64, 1024]
        );
    }
}
