//! Reports to an observer the steps of a replica on which Raft's guarantees depend.
//!
//! A simulation checks them; a real node has no observer. A step is reported when others may start to rely on
//! it: a vote once it is durable and before the reply, an entry when the log accepts it, a commit before it
//! is applied.

use super::{
    stored::encode_entry,
    types::{LogId, RaftEntry, Vote},
};
use ashlar_types::{GroupId, ReplicaId};
use std::{fmt, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// Called synchronously for every step of every replica of a node; must not block.
pub type RaftWatch = Arc<dyn Fn(GroupId, ReplicaId, RaftStep) + Send + Sync>;

/// Under which somebody stands for election and leads. They are ordered by term, then by candidate: a term may see
/// several leaders, one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot {
    pub term: u64,
    /// The Raft id of a replica.
    pub candidate: u64,
}

/// Where an entry stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub index: u64,
    pub ballot: Ballot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftStep {
    /// It was opened with what its log says.
    Opened {
        vote: Option<Ballot>,
        last: Option<LogPosition>,
    },
    /// It promised not to follow any smaller ballot.
    Voted(Ballot),
    /// It was elected; `last` is the end of its log at that moment.
    Leads {
        ballot: Ballot,
        last: Option<LogPosition>,
    },
    /// Its log took an entry, with a digest of what is in it.
    Appended {
        at: LogPosition,
        digest: u64,
    },
    /// It reported that its log is durable up to this entry.
    Flushed(LogPosition),
    /// The end of its log was removed in favour of the leader's entries.
    Truncated,
    Committed(LogPosition),
    Applied {
        at: LogPosition,
        digest: u64,
    },
}

/// One replica's line to the one who watches.
#[derive(Clone, Default)]
pub(crate) struct Watched(Option<(GroupId, ReplicaId, RaftWatch)>);

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watched").field(&self.0.is_some()).finish()
    }
}

impl Watched {
    pub(crate) fn new(group: GroupId, replica: ReplicaId, watch: Option<&RaftWatch>) -> Self {
        Self(watch.map(|watch| (group, replica, Arc::clone(watch))))
    }

    fn tell(&self, step: impl FnOnce(ReplicaId) -> RaftStep) {
        if let Some((group, replica, watch)) = &self.0 {
            watch(*group, *replica, step(*replica));
        }
    }

    pub(crate) fn opened(&self, vote: Option<Vote>, last: Option<LogId>) {
        self.tell(|_| RaftStep::Opened { vote: vote.map(ballot), last: last.map(position) });
    }

    /// A candidate saves its own ballot once more when it has been elected.
    pub(crate) fn voted(&self, vote: Vote, last: impl FnOnce() -> Option<LogId>) {
        self.tell(|replica| match ballot(vote) {
            ballot if vote.committed && ballot.candidate == replica.raft_id() => {
                RaftStep::Leads { ballot, last: last().map(position) }
            }
            ballot => RaftStep::Voted(ballot),
        });
    }

    pub(crate) fn appended(&self, id: LogId, encoded: &[u8]) {
        self.tell(|_| RaftStep::Appended { at: position(id), digest: xxh3_64(encoded) });
    }

    pub(crate) fn flushed(&self, id: LogId) {
        self.tell(|_| RaftStep::Flushed(position(id)));
    }

    pub(crate) fn truncated(&self) {
        self.tell(|_| RaftStep::Truncated);
    }

    pub(crate) fn committed(&self, id: Option<LogId>) {
        if let Some(id) = id {
            self.tell(|_| RaftStep::Committed(position(id)));
        }
    }

    pub(crate) fn applied(&self, entry: &RaftEntry) {
        self.tell(|_| RaftStep::Applied {
            at: position(entry.log_id),
            digest: xxh3_64(&encode_entry(entry)),
        });
    }
}

fn ballot(vote: Vote) -> Ballot {
    Ballot { term: vote.leader_id.term, candidate: vote.leader_id.node_id }
}

fn position(id: LogId) -> LogPosition {
    let ballot = Ballot { term: id.leader_id.term, candidate: id.leader_id.node_id };
    LogPosition { index: id.index, ballot }
}
