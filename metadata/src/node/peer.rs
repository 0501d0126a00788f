//! Questions that nodes ask each other to keep groups in order, and how they are answered.
//!
//! They travel in our own encoding: both sides are nodes of one cluster. A question that is not understood is
//! answered like one to a replica that is not here.

use super::{MetadataNode, controller::views::NodeReport, reinstall, values};
use crate::raft::{
    replica::Membership,
    status::{Condition, LastEntry},
};
use ashlar_catalog::{
    encoding::{decode, encode},
    planted::{Plant, planted},
    state::{DamagedVersions, Marked},
};
use ashlar_placement::ClusterMap;
use ashlar_rpc::{CallHandler, Caller, Method, Peers, Target};
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, MapEpoch, NodeId, ReplicaId};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tonic::Status;

const LAST_ENTRY_LIMIT: Duration = Duration::from_secs(2);
/// The small call that carries a question.
pub(super) const ASK: Method = Method(0x200);

/// Whether a removed node may still make this call. It asks for the map to learn of its removal, and Raft decides by its
/// own membership, which may lag behind the map.
pub fn is_open_to_removed(method: Method) -> bool {
    use crate::calls::{APPEND, PRE_VOTE, TRANSFER_LEADER, VOTE};
    [ASK, APPEND, VOTE, PRE_VOTE, TRANSFER_LEADER].contains(&method)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// How the node and its replicas are.
    View,
    /// The map, if the node knows a newer one.
    Map { known: MapEpoch },
    /// Of a leader: whether the replica is a member.
    Member { group: GroupId, replica: ReplicaId },
    /// Of a leader: to let a voter take over.
    HandOver { group: GroupId, to: ReplicaId },
    /// The digests at the last mark.
    Mark { group: GroupId },
    /// The tables are to be replaced by those of another node's replica.
    Reinstall { group: GroupId, replica: ReplicaId, from: NodeId },
    /// Nothing is to be answered any more.
    Freeze { group: GroupId, replica: ReplicaId },
    /// The last entry in the log of a replica.
    LastEntry { group: GroupId },
    /// Rows of `Inline`, for a replica whose own are damaged.
    Values { group: GroupId, keys: Vec<Bytes> },
    /// The versions whose row of `Inline` is damaged.
    Damaged { group: GroupId },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    View(NodeReport),
    Map(Option<Box<ClusterMap>>),
    Member(Membership),
    /// Whether it was done or begun.
    Done(bool),
    Mark(MarkView),
    /// The tables of the replica are being replaced.
    Reinstalling,
    /// No such replica here, or not one that can tell.
    NotHere,
    LastEntry(LastEntry),
    /// Keys with their values.
    Values(Vec<(Bytes, Bytes)>),
    Damaged(DamagedVersions),
}

/// What a replica has at the last mark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MarkView {
    pub(crate) replica: ReplicaId,
    pub(crate) marked: Option<Marked>,
    /// Its rows are known not to be what it applied.
    pub(crate) suspect: bool,
}

/// Asks a node, which may be this one. `None`: no answer.
pub(crate) async fn ask(
    node: &Arc<MetadataNode>,
    map: &ClusterMap,
    target: NodeId,
    question: &Question,
    limit: Duration,
) -> Option<Answer> {
    if node.node() == Some(target) {
        return Some(answer(node, question.clone()).await);
    }
    ask_other(node, map, target, question, limit).await
}

pub(super) async fn ask_other(
    node: &MetadataNode,
    map: &ClusterMap,
    target: NodeId,
    question: &Question,
    limit: Duration,
) -> Option<Answer> {
    let address = &map.nodes.get(&target)?.rpc;
    let address =
        if planted(Plant::AddressIsNode) { Target::from(address) } else { Target::node(target, address) };
    let question = Bytes::from(encode(question));
    let answer = node.shared.peers.call(address, ASK, question, limit).await.ok()?;
    decode(&answer).ok()
}

impl MetadataNode {
    /// What the log of a node's replica ends with. `None`: it does not say.
    pub async fn last_entry(self: &Arc<Self>, node: NodeId, group: GroupId) -> Option<LastEntry> {
        let map = Arc::clone(&self.map.borrow());
        let answer = ask(self, &map, node, &Question::LastEntry { group }, LAST_ENTRY_LIMIT).await?;
        if let Answer::LastEntry(entry) = answer { Some(entry) } else { None }
    }
}

/// The newest map that any node of `known` has. All are asked at once, and none is waited for longer than `limit`.
#[ashlar_runtime::boxed]
pub async fn newest_map(peers: &Peers, known: ClusterMap, me: NodeId, limit: Duration) -> ClusterMap {
    let question = Bytes::from(encode(&Question::Map { known: known.epoch }));
    let asked = known.nodes.iter().filter(|(id, _)| **id != me).map(|(id, node)| {
        let target = Target::node(*id, &node.rpc);
        peers.call(target, ASK, question.clone(), limit)
    });
    let answers = join_all(asked).await.into_iter().filter_map(|answer| decode(&answer.ok()?).ok());
    let newer = answers.filter_map(|answer| {
        let Answer::Map(Some(map)) = answer else { return None };
        (map.cluster == known.cluster).then_some(*map)
    });
    let newest = newer.max_by_key(|map| map.epoch);
    newest.unwrap_or(known)
}

/// Weak: connections outlive the node they serve.
pub(super) struct Asked(pub(super) Weak<MetadataNode>);

#[async_trait]
impl CallHandler for Asked {
    async fn call(
        &self,
        _caller: Option<Caller>,
        _method: Method,
        payload: Bytes,
        _limit: Duration,
    ) -> Result<Bytes, Status> {
        let node = self.0.upgrade().ok_or_else(|| Status::unavailable("the node is shutting down"))?;
        let answer = match decode(&payload) {
            Ok(question) => answer(&node, question).await,
            Err(_) => Answer::NotHere,
        };
        Ok(Bytes::from(encode(&answer)))
    }
}

/// Boxed, so that reinstalling a replica is not compiled into every crate that asks a peer.
fn answer(node: &Arc<MetadataNode>, question: Question) -> BoxFuture<'_, Answer> {
    Box::pin(answer_to(node, question))
}

async fn answer_to(node: &Arc<MetadataNode>, question: Question) -> Answer {
    match question {
        Question::View => Answer::View(node.report()),
        Question::Map { known } => {
            let map = Arc::clone(&node.map.borrow());
            Answer::Map((map.epoch > known).then(|| Box::new(ClusterMap::clone(&map))))
        }
        Question::Member { group, replica } => match node.replica(group) {
            Some(leader) => leader.membership_of(replica).await.map_or(Answer::NotHere, Answer::Member),
            None => Answer::NotHere,
        },
        Question::HandOver { group, to } => match node.replica(group) {
            Some(leader) => Answer::Done(leader.hand_over(to).await),
            None => Answer::NotHere,
        },
        Question::Mark { group } => match node.replica(group) {
            Some(replica) => Answer::Mark(MarkView {
                replica: replica.id,
                marked: replica.state().digest_mark(),
                suspect: replica.is_suspect(),
            }),
            None => {
                let closed = lock(&node.closed).get(&group).copied();
                let reinstalling = closed.is_some_and(|closed| closed.condition == Condition::Reinstalling);
                if reinstalling { Answer::Reinstalling } else { Answer::NotHere }
            }
        },
        Question::Reinstall { group, replica, from } => {
            Answer::Done(reinstall::begin(node, group, replica, Some(from)).await)
        }
        Question::Freeze { group, replica } => Answer::Done(node.freeze(group, replica).await),
        Question::LastEntry { group } => match node.replica(group) {
            Some(replica) => replica.last_entry().await.map_or(Answer::NotHere, Answer::LastEntry),
            None => Answer::NotHere,
        },
        Question::Values { group, keys } => values::read(node, group, keys).await,
        Question::Damaged { group } => values::damaged(node, group).await,
    }
}
