//! Adds metadata groups until there are as many as the setting `metadata-groups` asks for. Runs on the leader of group 0.
//!
//! ```text
//! new (map) -> its voters elect a leader -> feature level and counters (group) -> reported by pings -> open (map)
//! ```
//! A new group holds nothing, so one that does not start is dropped rather than repaired. Every step may be repeated.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::command::{Command, PartitionCommand};
use ashlar_member::{
    cluster::{error::ChangeError, group_count},
    member::Member,
};
use ashlar_placement::{
    ClusterMap, Group,
    more_groups::open_group,
    planted::{Plant, planted},
};
use ashlar_types::GroupId;
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};

const INTERVAL: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(10);
/// The wait before a prepared group opens: one count and one round of pings. A node that knows no leader of an open
/// group fails its readiness check.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);
/// New groups are dropped when none of them has opened for so long.
const START_WITHIN: Duration = Duration::from_secs(60);
const GROUPS_AT_ONCE: usize = 64;

pub(crate) fn spec() -> Spec<Context> {
    let purpose =
        "adds metadata groups as the cluster grows, or up to the number in the setting `metadata-groups`";
    Spec {
        retry_max: DEADLINE,
        ..Spec::new(group_count::SETTING, purpose, "groups", Scope::SystemLeader, |_, _, _| {
            MoreGroups::default()
        })
    }
}

/// Times are by the monotonic clock.
#[derive(Default)]
struct MoreGroups {
    /// The number of missing groups, and since when it is the same.
    missing: (u32, Duration),
    /// When new groups were first seen, or one was last opened.
    progress: Option<Duration>,
    /// Since when each new group is ready to be opened.
    prepared: BTreeMap<GroupId, Duration>,
    /// Attempts in a row that ended with dropped groups, and when the next may begin.
    failures: (u32, Duration),
}

impl Job<Context> for MoreGroups {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, map, now) = (&context.member, context.member.map.borrow().clone(), context.now());
        let missing = member.missing_groups(&map);
        if missing != self.missing.0 {
            self.missing = (missing, now);
        }
        if !map.growth.new_groups.is_empty() {
            batch.done = self.advance(context, &map).await?;
            let stalled = member.stalled_group(&map).filter(|_| self.prepared.is_empty());
            return stalled.map_or(Ok(Step::Idle { again: INTERVAL }), |reason| Err(reason.into()));
        }
        self.progress = None;
        if missing == 0 {
            self.failures = Default::default();
            return Ok(Step::Passed { again: INTERVAL });
        }
        if now < self.failures.1 && !batch.is_requested {
            return Err(
                "new metadata groups did not start and will be tried again; check the logs of the nodes"
                    .into(),
            );
        }
        // Nodes join one after another, and all of them should get votes.
        if member.fixed_group_count().is_some() || now >= self.missing.1 + member.times.groups {
            start(member).await?;
        }
        Ok(Step::Idle { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, context: &Context) -> Backlog {
        let map = context.member.map.borrow().clone();
        Backlog::exactly(context.member.missing_groups(&map).into())
    }
}

impl MoreGroups {
    /// Takes the new groups one step further, and returns how many were opened.
    async fn advance(&mut self, context: &Context, map: &ClusterMap) -> Result<u64, JobError> {
        let (member, new) = (&context.member, &map.growth.new_groups);
        let is_overdue = context.now() >= *self.progress.get_or_insert(context.now()) + START_WITHIN;
        self.prepared.retain(|id, _| new.get(id).is_some_and(|group| is_running(member, *id, group)));
        let unprepared = new
            .iter()
            .filter(|(id, group)| !self.prepared.contains_key(id) && is_running(member, **id, group));
        let unprepared = unprepared.map(|(id, _)| *id).collect();
        for id in succeeded(unprepared, |id| prepare(member, id)).await {
            self.prepared.insert(id, context.now());
        }
        let reported = self.prepared.iter().filter(|(_, since)| context.now() >= **since + REPORTED_WITHIN);
        let reported = reported.map(|(id, _)| *id).collect();
        let mut ready = succeeded(reported, |id| context.gateway.record_for_listeners(id)).await;
        if planted(Plant::GroupOpenedEarly) {
            ready = new.keys().copied().collect();
        }
        if !ready.is_empty() || self.missing.0 == 0 {
            self.progress = None;
            return open(member, &ready).await;
        }
        if is_overdue {
            let drop_all = |next: &mut ClusterMap| {
                next.growth.new_groups.retain(|id, _| !new.contains_key(id));
                Ok::<_, ChangeError>(())
            };
            member.change_map(drop_all).await?;
            tracing::warn!(
                groups = new.len(),
                "new metadata groups did not start; replacing them with others"
            );
            // Each attempt uses up numbers and leaves files behind, so a lasting fault is tried about once an hour.
            let pause = START_WITHIN * ((1 << self.failures.0.min(6)) - 1);
            self.failures = (self.failures.0 + 1, context.now() + pause);
        }
        Ok(0)
    }
}

async fn start(member: &Member) -> Result<(), JobError> {
    let start = |map: &mut ClusterMap| {
        member
            .start_missing_groups(map)
            .map_err(|error| JobError::from(format!("cannot add metadata groups: {error}")))
    };
    member.change_map(start).await.map(drop)
}

/// Whether the group has a leader, and all its voters work.
fn is_running(member: &Member, id: GroupId, group: &Group) -> bool {
    let replicas = member.health.replicas(id);
    replicas.members(None).is_some()
        && group.voters.iter().all(|voter| replicas.0.get(&voter.node).is_some_and(|is| is.works_as(*voter)))
}

/// Runs a step for a batch of the groups, and returns those for which it succeeded.
async fn succeeded<E: std::fmt::Display, F: Future<Output = Result<(), E>>>(
    mut groups: Vec<GroupId>,
    step: impl Fn(GroupId) -> F,
) -> Vec<GroupId> {
    groups.truncate(GROUPS_AT_ONCE);
    let steps: Vec<F> = groups.iter().copied().map(step).collect();
    let mut done = Vec::new();
    for (result, group) in join_all(steps).await.into_iter().zip(groups) {
        match result {
            Ok(()) => done.push(group),
            Err(error) => tracing::warn!(%group, %error, "cannot prepare a new metadata group; retrying"),
        }
    }
    done
}

/// Raises the feature level and starts the counters while the group is empty, so that no rows need a scan later.
async fn prepare(member: &Member, group: GroupId) -> Result<(), JobError> {
    member.raise_level(group).await?;
    let count = Command::Partition(PartitionCommand::CountSizes);
    let outcome = member.metadata.propose(group, None, count, DEADLINE).await?;
    outcome.map(drop).map_err(|refusal| format!("it refused to count sizes: {refusal:?}").into())
}

/// Opens as many of the groups as are missing, and drops the new groups beyond that. Returns how many were opened.
async fn open(member: &Member, ready: &[GroupId]) -> Result<u64, JobError> {
    // Opening cannot be undone, and the operator may have lowered the number a moment ago.
    member.refresh_upkeep().await;
    let open = |map: &mut ClusterMap| {
        let missing = member.missing_groups(map) as usize;
        ready.iter().take(missing).for_each(|id| open_group(map, *id));
        if member.missing_groups(map) == 0 {
            map.growth.new_groups.clear();
        }
        Ok::<_, ChangeError>(())
    };
    let map = member.change_map(open).await?;
    let opened = ready.iter().filter(|id| map.groups.contains_key(id)).count();
    tracing::info!(opened, total = map.group_count(), "added metadata groups");
    Ok(opened as u64)
}
