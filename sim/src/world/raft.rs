//! What the replicas of all hosts show of Raft, judged while it happens.

use crate::check::raft::{At, Ballot, Group, Observed};
use ashlar_metadata::node::{self, LogPosition, RaftStep, RaftWatch};
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, NodeId, ReplicaId};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

/// Beyond them a run tells nothing new.
const VIOLATIONS_MAX: usize = 20;

/// Cheap to clone; all clones are one judge.
#[derive(Clone, Default)]
pub struct RaftJudge(Arc<Mutex<Judged>>);

#[derive(Default)]
struct Judged {
    groups: BTreeMap<GroupId, Group>,
    /// Everyone that was ever seen.
    replicas: BTreeMap<GroupId, Vec<ReplicaId>>,
    /// The node that voted last, until `take_voter` clears it.
    voted: Option<NodeId>,
    violations: Vec<String>,
}

impl RaftJudge {
    /// What a host is given to tell its steps to.
    pub(crate) fn watch(&self) -> RaftWatch {
        let judge = self.clone();
        Arc::new(move |group, replica, step| judge.observe(group, replica, step))
    }

    fn judged(&self) -> MutexGuard<'_, Judged> {
        lock(&self.0)
    }

    fn observe(&self, group: GroupId, replica: ReplicaId, step: RaftStep) {
        let mut judged = self.judged();
        if matches!(step, RaftStep::Voted(_)) {
            judged.voted = Some(replica.node);
        }
        let replicas = judged.replicas.entry(group).or_default();
        if !replicas.contains(&replica) {
            replicas.push(replica);
        }
        let seen = judged.groups.entry(group).or_default().observe(replica.raft_id(), &observed(step));
        if let Err(violation) = seen
            && judged.violations.len() < VIOLATIONS_MAX
        {
            judged.violations.push(format!("group {group}: {violation}"));
        }
    }

    /// The node lost all state of its replicas: none of them may continue.
    pub(crate) fn wiped(&self, node: NodeId) {
        let judged = &mut *self.judged();
        for (group, replicas) in &judged.replicas {
            let Some(state) = judged.groups.get_mut(group) else { continue };
            let gone = replicas.iter().filter(|replica| replica.node == node);
            gone.for_each(|replica| state.lost(replica.raft_id()));
        }
    }

    /// A node that voted since somebody asked last.
    pub(crate) fn take_voter(&self) -> Option<NodeId> {
        self.judged().voted.take()
    }

    pub fn violations(&self) -> Vec<String> {
        self.judged().violations.clone()
    }

    pub fn observations(&self) -> u64 {
        self.judged().groups.values().map(Group::observations).sum()
    }

    /// Leaders that were elected, of all groups.
    pub fn elections(&self) -> usize {
        self.judged().groups.values().map(Group::leaders).sum()
    }
}

fn observed(step: RaftStep) -> Observed {
    match step {
        RaftStep::Opened { vote, last } => Observed::Opened { vote: vote.map(ballot), last: last.map(at) },
        RaftStep::Voted(vote) => Observed::Voted { ballot: ballot(vote) },
        RaftStep::Leads { ballot: by, last } => Observed::Leads { ballot: ballot(by), last: last.map(at) },
        RaftStep::Appended { at: position, digest } => Observed::Holds { at: at(position), digest },
        RaftStep::Flushed(position) => Observed::Flushed { at: at(position) },
        RaftStep::Truncated => Observed::Truncated,
        RaftStep::Committed(position) => Observed::Committed { at: at(position) },
        RaftStep::Applied { at: position, digest } => {
            Observed::Applied { at: at(position), digest: Some(digest) }
        }
    }
}

fn ballot(ballot: node::Ballot) -> Ballot {
    Ballot { term: ballot.term, candidate: ballot.candidate }
}

fn at(position: LogPosition) -> At {
    At { ballot: ballot(position.ballot), index: position.index }
}
