//! Raft's messages as they travel between nodes, and their translation from and to openraft's types.
//!
//! Nodes of different releases exchange them, in postcard: the order of fields and variants is fixed
//! (`docs/formats/raft-log.md`). Every translation names all fields, so a field that openraft adds does not compile until
//! somebody has decided what it means for a node that does not send it.

use super::{
    stored::{Entry, LogId, Position},
    types::{self, RaftTypes},
};
use openraft::raft;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    term: u64,
    /// A Raft id.
    candidate: u64,
    is_elected: bool,
}

/// Entries from the leader, or none as a heartbeat.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppendRequest {
    vote: Vote,
    previous: Option<LogId>,
    entries: Vec<Entry>,
    committed: Option<LogId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    /// The log is durable up to the end of the request.
    Accepted,
    /// The log is durable up to this entry of the request.
    AcceptedUpTo(Option<LogId>),
    /// The log does not have the request's previous entry.
    Conflict,
    HigherVote(Vote),
}

/// Asks for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: Vote,
    last: Option<LogId>,
    /// The leader has asked the candidate to take over, so its lease does not count.
    is_transfer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteReply {
    vote: Vote,
    is_granted: bool,
    last: Option<LogId>,
}

/// With a request for a read index: the vote that a follower held after its readers had arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Witness {
    /// A Raft id.
    pub(crate) follower: u64,
    pub(crate) vote: Vote,
}

/// The leader tells all voters who is to take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferRequest {
    from: Vote,
    /// A Raft id.
    to: u64,
    last: Option<LogId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransferReply {
    Accepted,
    Refused(TransferRefusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransferRefusal {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

/// Precedes the pieces of a snapshot.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(super) vote: Vote,
    pub(super) position: Position,
    /// Sent empty, and ignored.
    reserved: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotReply {
    vote: Vote,
}

impl From<types::Vote> for Vote {
    fn from(types::Vote { leader_id, committed }: types::Vote) -> Self {
        Self { term: leader_id.term, candidate: leader_id.node_id, is_elected: committed }
    }
}

impl From<Vote> for types::Vote {
    fn from(Vote { term, candidate, is_elected }: Vote) -> Self {
        Self { committed: is_elected, ..Self::new(term, candidate) }
    }
}

impl From<&raft::AppendEntriesRequest<RaftTypes>> for AppendRequest {
    fn from(request: &raft::AppendEntriesRequest<RaftTypes>) -> Self {
        let raft::AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
        Self {
            vote: (*vote).into(),
            previous: prev_log_id.map(Into::into),
            entries: entries.iter().map(Into::into).collect(),
            committed: leader_commit.map(Into::into),
        }
    }
}

impl From<AppendRequest> for raft::AppendEntriesRequest<RaftTypes> {
    fn from(AppendRequest { vote, previous, entries, committed }: AppendRequest) -> Self {
        Self {
            vote: vote.into(),
            prev_log_id: previous.map(Into::into),
            entries: entries.into_iter().map(Into::into).collect(),
            leader_commit: committed.map(Into::into),
        }
    }
}

impl AppendReply {
    /// The reply to a request that ends with the entry `last`.
    pub(super) fn new(result: raft::AppendResult<RaftTypes>, last: Option<types::LogId>) -> Self {
        match result {
            Ok(accepted) if accepted == last => Self::Accepted,
            Ok(accepted) => Self::AcceptedUpTo(accepted.map(Into::into)),
            // Without a hint, the leader finds the last common entry by bisection.
            Err(raft::AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(raft::AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }

    /// The result of `request` for openraft. `None`: the reply is a conflict, but the request names no previous entry.
    pub(super) fn result(
        self,
        request: &raft::AppendEntriesRequest<RaftTypes>,
    ) -> Option<raft::AppendResult<RaftTypes>> {
        Some(match self {
            Self::Accepted => Ok(request.last_log_id()),
            Self::AcceptedUpTo(accepted) => Ok(accepted.map(Into::into)),
            Self::Conflict => Err(raft::AppendError::Conflict { log_id: request.prev_log_id?, hint: None }),
            Self::HigherVote(vote) => Err(raft::AppendError::HigherVote(vote.into())),
        })
    }
}

impl From<raft::VoteRequest<RaftTypes>> for VoteRequest {
    fn from(request: raft::VoteRequest<RaftTypes>) -> Self {
        let raft::VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        let is_transfer = leadership_transfer_from.is_some();
        Self { vote: vote.into(), last: last_log_id.map(Into::into), is_transfer }
    }
}

impl VoteRequest {
    /// The request for openraft, at a replica whose own vote is `own`.
    ///
    /// Openraft wants to know which leader asked for a transfer, so that a delayed one cannot override the lease of a later
    /// leader. The message does not name it, but its successor always stands in the next term.
    pub(super) fn received(self, own: types::Vote) -> raft::VoteRequest<RaftTypes> {
        let Self { vote, last, is_transfer } = self;
        let succeeds_own = own.committed && own.leader_id.term.checked_add(1) == Some(vote.term);
        raft::VoteRequest {
            vote: vote.into(),
            last_log_id: last.map(Into::into),
            leadership_transfer_from: (is_transfer && succeeds_own).then_some(own),
        }
    }
}

impl From<raft::VoteResponse<RaftTypes>> for VoteReply {
    fn from(raft::VoteResponse { vote, vote_granted, last_log_id }: raft::VoteResponse<RaftTypes>) -> Self {
        Self { vote: vote.into(), is_granted: vote_granted, last: last_log_id.map(Into::into) }
    }
}

impl From<VoteReply> for raft::VoteResponse<RaftTypes> {
    fn from(VoteReply { vote, is_granted, last }: VoteReply) -> Self {
        Self { vote: vote.into(), vote_granted: is_granted, last_log_id: last.map(Into::into) }
    }
}

impl From<raft::TransferLeaderRequest<RaftTypes>> for TransferRequest {
    fn from(request: raft::TransferLeaderRequest<RaftTypes>) -> Self {
        let last = request.last_log_id().copied().map(Into::into);
        Self { from: (*request.from_leader()).into(), to: *request.to_node_id(), last }
    }
}

impl From<TransferRequest> for raft::TransferLeaderRequest<RaftTypes> {
    fn from(TransferRequest { from, to, last }: TransferRequest) -> Self {
        Self::new(from.into(), to, last.map(Into::into))
    }
}

impl From<raft::TransferLeaderResponse<RaftTypes>> for TransferReply {
    fn from(reply: raft::TransferLeaderResponse<RaftTypes>) -> Self {
        Self::Refused(match reply {
            Ok(()) => return Self::Accepted,
            Err(raft::TransferLeaderError::VoteChanged { expected, actual }) => {
                TransferRefusal::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            Err(raft::TransferLeaderError::LogNotFlushed { expected, actual }) => {
                let (expected, actual) = (expected.map(Into::into), actual.map(Into::into));
                TransferRefusal::LogNotFlushed { expected, actual }
            }
        })
    }
}

impl From<TransferReply> for raft::TransferLeaderResponse<RaftTypes> {
    fn from(reply: TransferReply) -> Self {
        Err(match reply {
            TransferReply::Accepted => return Ok(()),
            TransferReply::Refused(TransferRefusal::VoteChanged { expected, actual }) => {
                raft::TransferLeaderError::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferReply::Refused(TransferRefusal::LogNotFlushed { expected, actual }) => {
                let (expected, actual) = (expected.map(Into::into), actual.map(Into::into));
                raft::TransferLeaderError::LogNotFlushed { expected, actual }
            }
        })
    }
}

impl SnapshotHead {
    pub(super) fn new(vote: types::Vote, meta: &types::SnapshotMeta) -> Self {
        Self { vote: vote.into(), position: meta.into(), reserved: String::new() }
    }
}

impl From<raft::SnapshotResponse<RaftTypes>> for SnapshotReply {
    fn from(raft::SnapshotResponse { vote }: raft::SnapshotResponse<RaftTypes>) -> Self {
        Self { vote: vote.into() }
    }
}

impl From<SnapshotReply> for raft::SnapshotResponse<RaftTypes> {
    fn from(SnapshotReply { vote }: SnapshotReply) -> Self {
        Self { vote: vote.into() }
    }
}
