//! One try to get an answer from one node.

use crate::{
    calls::{self, Answered, DAMAGED, Proposal, Question, Refused, Reply},
    node::MetadataNode,
    raft::{payload::Proposed, replica::Replica},
};
use ashlar_catalog::{
    command::{Command, Outcome},
    encoding::{decode, encode},
    query::{Answer, Query},
};
use ashlar_rpc::{Method, Target, never_sent};
use ashlar_runtime::{
    ClockExt,
    sync::{Mutex, lock},
};
use ashlar_types::{GroupId, NodeId, RequestId, WriteEpoch};
use async_trait::async_trait;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tonic::Code;

/// What came of a try.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Tried<T> {
    Done {
        value: T,
        write_epoch: WriteEpoch,
    },
    /// Surely nothing was done here.
    NotLeader(Option<NodeId>),
    /// Surely nothing was done.
    NotSent,
    /// Surely nothing was done: the node has enough to do.
    Busy,
    /// Surely nothing was done: the leader has no room for new objects.
    NoSpace,
    /// The replica cannot read a small object that the query needs.
    Damaged,
    /// No answer: a proposal may have been applied or may be yet.
    Unknown,
    /// The node answers with something else than was asked for.
    Malformed,
}

/// A question to a group, of which a replica here and a node elsewhere can be asked.
#[async_trait]
pub(super) trait Ask: Send + Sync + 'static {
    type Answer: DeserializeOwned + Send + 'static;
    /// Whether an attempt without an answer may have changed something.
    const CHANGES: bool;
    const METHOD: Method;

    async fn here(&self, replica: &Replica) -> Result<Self::Answer, Refused>;

    /// What a node elsewhere is sent.
    fn encoded(&self) -> Bytes;
}

pub(super) struct AskPropose {
    proposal: Proposal,
    /// What the bytes say, for the first replica here.
    read: Mutex<Option<Proposed>>,
}

impl AskPropose {
    pub(super) fn new(group: GroupId, request: Option<RequestId>, command: Command) -> Self {
        let read = Proposed { request, command };
        let proposal = Proposal { group, proposed: Bytes::from(encode(&read)) };
        Self { proposal, read: Mutex::new(Some(read)) }
    }
}

#[async_trait]
impl Ask for AskPropose {
    type Answer = Outcome;
    const CHANGES: bool = true;
    const METHOD: Method = calls::PROPOSE;

    async fn here(&self, replica: &Replica) -> Result<Outcome, Refused> {
        let proposed = self.proposal.proposed.clone();
        let read = lock(&self.read).take();
        let read = read.map_or_else(|| decode(&proposed), Ok);
        let read = read.map_err(|_| Refused::Unknown("a command could not be decoded"))?;
        replica.propose_encoded(proposed, read).await
    }

    fn encoded(&self) -> Bytes {
        Bytes::from(encode(&self.proposal))
    }
}

pub(super) struct AskQuery {
    question: Question,
}

impl AskQuery {
    pub(super) fn new(group: GroupId, query: Query) -> Self {
        Self { question: Question { group, query } }
    }
}

#[async_trait]
impl Ask for AskQuery {
    type Answer = Answer;
    const CHANGES: bool = false;
    const METHOD: Method = calls::QUERY;

    async fn here(&self, replica: &Replica) -> Result<Answer, Refused> {
        replica.query(self.question.query.clone()).await
    }

    /// Most queries are answered here and never encoded.
    fn encoded(&self) -> Bytes {
        Bytes::from(encode(&self.question))
    }
}

/// Asks one node, which may be this one.
pub(super) async fn attempt<A: Ask>(
    ask: &A,
    node: &MetadataNode,
    group: GroupId,
    target: NodeId,
    limit: Duration,
) -> Tried<A::Answer> {
    if node.node() == Some(target) {
        let Some(replica) = node.replica(group) else { return Tried::NotLeader(None) };
        return match node.env().clock.timeout(limit, ask.here(&replica)).await {
            Ok(Ok(value)) => Tried::Done { value, write_epoch: replica.state().group_state().write_epoch },
            Ok(Err(Refused::NotLeader(leader))) => Tried::NotLeader(leader),
            Ok(Err(Refused::Busy)) => Tried::Busy,
            Ok(Err(Refused::NoSpace)) => Tried::NoSpace,
            Ok(Err(Refused::Damaged)) => Tried::Damaged,
            Ok(Err(Refused::Unknown(_))) | Err(_) => Tried::Unknown,
        };
    }
    let address = node.watch_map().borrow().nodes.get(&target).map(|node| Target::node(target, &node.rpc));
    let Some(address) = address else { return Tried::NotSent };
    match node.peers().call(address, A::METHOD, ask.encoded(), limit).await {
        Ok(reply) => take_apart(&reply),
        Err(status) if status.code() == Code::ResourceExhausted && never_sent(&status) => Tried::Busy,
        Err(status) if never_sent(&status) => Tried::NotSent,
        Err(status) if status.code() == Code::DataLoss && status.message() == DAMAGED => Tried::Damaged,
        Err(_) => Tried::Unknown,
    }
}

fn take_apart<T: DeserializeOwned>(reply: &[u8]) -> Tried<T> {
    match decode(reply) {
        Ok(Answered { write_epoch, reply: Reply::Done(value) }) => Tried::Done { value, write_epoch },
        Ok(Answered { reply: Reply::NotLeader(leader), .. }) => Tried::NotLeader(leader),
        Ok(Answered { reply: Reply::Busy, .. }) => Tried::Busy,
        Ok(Answered { reply: Reply::NoSpace, .. }) => Tried::NoSpace,
        Ok(Answered { reply: Reply::Unknown, .. }) => Tried::Unknown,
        Err(_) => Tried::Malformed,
    }
}
