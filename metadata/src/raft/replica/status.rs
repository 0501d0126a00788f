//! The status of a replica, from the metrics of its Raft member.

use super::{Replica, entries};
use crate::raft::{
    status::{Condition, GroupStatus, Role},
    types::{RaftTypes, replica},
};
use ashlar_kv::Failure;
use ashlar_runtime::sync::lock;
use ashlar_types::NodeId;
use openraft::{
    RaftMetrics, ServerState,
    async_runtime::{instant::Instant as _, watch::WatchReceiver as _},
};
use std::time::Duration;

/// A leader that no majority has answered for so long counts as none: several heartbeats, and less than people wait.
const LEADS_ALONE: Duration = Duration::from_secs(3);

/// When something was first seen, by the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The term that this replica leads.
    pub(super) leading: Option<(u64, Duration)>,
    /// The index of the last snapshot.
    pub(super) snapshot: Option<(u64, Duration)>,
    /// Entries covered when the replica was opened.
    pub(super) opened: u64,
}

impl Replica {
    /// The leader that [`Self::status`] reports, without its cost: every job needs it at every step.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        leader(&self.raft.metrics().borrow_watched())
    }

    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let role = role(&metrics);
        let condition = match role {
            Role::Stopped => Condition::Failed,
            // Raft stops only at the next write.
            _ if self.state.failure() == Some(Failure::Damaged) => Condition::Failed,
            Role::Learner | Role::Follower | Role::Candidate | Role::Leader if self.is_frozen() => {
                Condition::Frozen
            }
            Role::Learner | Role::Follower | Role::Candidate | Role::Leader => Condition::Sound,
        };
        let committed = metrics.local_committed.map(|id| id.index);
        let last_applied = metrics.last_applied.map(|id| id.index);
        let lag = match &metrics.replication {
            Some(members) => {
                let slowest = members.values().map(|matched| entries(matched.map(|id| id.index))).min();
                entries(metrics.last_log_index).saturating_sub(slowest.unwrap_or(u64::MAX))
            }
            None => entries(committed).saturating_sub(entries(last_applied)),
        };
        let changing = members.get_joint_config().len() > 1
            || metrics.membership_config.log_id() != metrics.committed_membership_config.log_id();
        let status = GroupStatus {
            role,
            leader: leader(&metrics),
            term: metrics.current_term,
            last_log: metrics.last_log_index,
            committed,
            last_applied,
            voters: members.voter_ids().map(replica).collect(),
            learners: members.non_write_voter_ids().map(replica).collect(),
            changing,
            purged: metrics.purged.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            lag,
            ..GroupStatus::closed(self.group, self.id, condition)
        };
        self.metrics.complete(self.since(status))
    }

    /// Adds the ages of the leadership and the snapshot, the size of the log, and the count of applied entries.
    fn since(&self, status: GroupStatus) -> GroupStatus {
        let now = self.shared.env.clock.monotonic();
        let mut seen = lock(&self.seen);
        let follow = |known: Option<(u64, Duration)>, value: Option<u64>| {
            value.map(|value| known.filter(|(known, _)| *known == value).unwrap_or((value, now)))
        };
        seen.leading = follow(seen.leading, (status.role == Role::Leader).then_some(status.term));
        seen.snapshot = follow(seen.snapshot, status.snapshot);
        let age = |since: Option<(u64, Duration)>| {
            since.and_then(|(_, since)| u64::try_from(now.saturating_sub(since).as_millis()).ok())
        };
        GroupStatus {
            leading_ms: age(seen.leading),
            snapshot_age_ms: age(seen.snapshot),
            log_bytes: self.shared.log.get().replica_stats(self.group).map(|stats| stats.bytes),
            applied_entries: entries(status.last_applied).saturating_sub(seen.opened),
            ..status
        }
    }
}

fn role(metrics: &RaftMetrics<RaftTypes>) -> Role {
    match (&metrics.running_state, metrics.state) {
        (Err(_), _) | (Ok(()), ServerState::Shutdown) => Role::Stopped,
        (Ok(()), ServerState::Learner) => Role::Learner,
        (Ok(()), ServerState::Follower) => Role::Follower,
        (Ok(()), ServerState::Candidate) => Role::Candidate,
        (Ok(()), ServerState::Leader) => Role::Leader,
    }
}

fn leader(metrics: &RaftMetrics<RaftTypes>) -> Option<NodeId> {
    let role = role(metrics);
    // A leader that is cut off from most voters cannot know whether they have elected another. A single voter needs no replies.
    let is_alone = role == Role::Leader
        && metrics.last_quorum_acked.is_some_and(|acked| acked.elapsed() > LEADS_ALONE)
        && metrics.membership_config.membership().voter_ids().count() > 1;
    // The last leader that a stopped replica knew may be out of date.
    metrics.current_leader.filter(|_| role != Role::Stopped && !is_alone).map(|leader| replica(leader).node)
}
