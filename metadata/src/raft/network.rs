//! How Raft messages of one group reach its other replicas.
//!
//! Openraft asks for a link to a Raft id; the node behind it is looked up in the newest map known for every call,
//! so a changed address is used at once. Deadlines are ours: openraft waits for every call until it returns.

use super::{
    catch_up::CatchUp,
    machine::SnapshotData,
    sending::Sending,
    types::{RaftTypes, Vote, replica},
    wire,
};
use crate::calls::{self, Address};
use ashlar_catalog::encoding::{decode, encode};
use ashlar_placement::ClusterMap;
use ashlar_proto::metadata::{SnapshotPiece, metadata_service_client::MetadataServiceClient};
use ashlar_rpc::{MAX_MESSAGE_BYTES, Method, Peers, Target, request};
use ashlar_runtime::{
    ClockExt, Pool,
    sync::{Mutex, lock},
};
use ashlar_types::{GroupId, NodeId};
use bytes::Bytes;
use openraft::{
    EmptyNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2, Snapshot,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, future::Future, path::PathBuf, pin::pin, sync::Arc, time::Duration};
use tokio::sync::{mpsc, watch};
use tonic::{Code, Status};

/// Entries may wait for a slow flush on the other side; a heartbeat has a shorter limit.
const APPEND_LIMIT: Duration = Duration::from_secs(3);
/// A snapshot transfer that makes no step for so long is given up.
const SNAPSHOT_STALL: Duration = Duration::from_secs(30);
/// No snapshot takes longer: the caller's own limit is the stall.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(24 * 3600);
/// Pieces on their way: the next is read while one is sent.
const SNAPSHOT_PIECES: usize = 2;

/// Where nodes are, by the newest map known.
#[derive(Clone, Debug)]
pub(crate) struct AddressBook(pub(crate) watch::Receiver<Arc<ClusterMap>>);

impl AddressBook {
    pub(crate) fn address(&self, node: NodeId) -> Option<Target> {
        self.0.borrow().nodes.get(&node).map(|entry| Target::node(node, &entry.rpc))
    }
}

/// Makes links to the other replicas of one group.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) group: GroupId,
    pub(crate) raft_id: u64,
    pub(crate) peers: Peers,
    pub(crate) book: AddressBook,
    pub(crate) pool: Pool,
    /// The replica's directory, which holds outgoing snapshots.
    pub(crate) dir: PathBuf,
    /// Longer than the interval of heartbeats: on a busy link, late replies must still keep the leader's majority.
    pub(crate) heartbeat_limit: Duration,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) catch_up: Arc<CatchUp>,
}

/// To one other replica.
#[derive(Debug)]
pub(crate) struct Link {
    network: Network,
    target: u64,
}

/// The number of entries, from the first, that each replica has acknowledged to a leader. Under another vote
/// it may have had to truncate some.
pub(crate) type Acknowledged = Arc<Mutex<BTreeMap<u64, (Vote, u64)>>>;

impl RaftNetworkFactory<RaftTypes> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Link {
        Link { network: self.clone(), target }
    }
}

impl Link {
    fn address(&self) -> Result<Target, Unreachable<RaftTypes>> {
        let node = replica(self.target).node;
        let address = self.network.book.address(node);
        address.ok_or_else(|| Unreachable::from_string(format!("node {node} is not in the cluster map")))
    }

    /// Remembers that it has so many entries, and answers how many it has had under this vote.
    fn acknowledged(&self, vote: Vote, entries: u64) -> u64 {
        let mut known = lock(&self.network.acknowledged);
        let known = known.entry(self.target).or_insert((vote, 0));
        if known.0 != vote {
            *known = (vote, 0);
        }
        known.1 = known.1.max(entries);
        known.1
    }

    /// Tells the replica that it has forgotten what it promised.
    async fn give_up(&self) {
        let (group, target) = (self.network.group, replica(self.target));
        tracing::error!(
            %group,
            node = %target.node,
            "a replica lacks entries that it had acknowledged; telling it to stop voting"
        );
        let message = Address { group, raft_id: self.target }.with(&());
        let Ok(address) = self.address() else { return };
        // Asked again with the next message.
        let _ = self.network.peers.call(address, calls::GIVE_UP, message, APPEND_LIMIT).await;
    }

    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        action: RPCTypes,
        message: &Q,
        limit: Duration,
    ) -> Result<A, RPCError<RaftTypes>> {
        let payload = Address { group: self.network.group, raft_id: self.target }.with(message);
        match self.network.peers.call(self.address()?, method, payload, limit).await {
            Ok(reply) => decode(&reply).map_err(|error| RPCError::Network(NetworkError::new(&error))),
            Err(status) => Err(self.failure(action, limit, &status)),
        }
    }

    fn failure(&self, action: RPCTypes, timeout: Duration, status: &Status) -> RPCError<RaftTypes> {
        if matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) {
            return Timeout { action, id: self.network.raft_id, target: self.target, timeout }.into();
        }
        // Whatever else it is does not pass by asking again at once.
        Unreachable::new(status).into()
    }

    /// Feeds the pieces of a snapshot to a call, none of it cancelled half-way by a slow disk.
    async fn feed(
        &self,
        snapshot: SnapshotData,
        pieces: mpsc::Sender<SnapshotPiece>,
    ) -> Result<(), StreamingError<RaftTypes>> {
        let SnapshotData::Outgoing(snapshot) = snapshot else {
            return Err(NetworkError::from_string("a received snapshot cannot be forwarded").into());
        };
        let Network { peers, pool, dir, .. } = &self.network;
        let clock = Arc::clone(&peers.env().clock);
        let mut sending = Sending::begin(peers.env(), pool, dir, *snapshot).await;
        loop {
            let piece = sending.next().await.map_err(|error| NetworkError::new(&error))?;
            let last = piece.is_none();
            let data = Bytes::from(piece.unwrap_or_default());
            let piece = SnapshotPiece { group: 0, target: 0, head: Bytes::new(), data, last };
            match clock.timeout(SNAPSHOT_STALL, pieces.send(piece)).await {
                Ok(Ok(())) if last => return Ok(()),
                Ok(Ok(())) => {}
                // The call has ended; its own answer says why.
                Ok(Err(_)) => return Ok(()),
                Err(stalled) => return Err(NetworkError::new(&stalled).into()),
            }
        }
    }
}

impl RaftNetworkV2<RaftTypes> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, RPCError<RaftTypes>> {
        let limit = if rpc.entries.is_empty() { self.network.heartbeat_limit } else { APPEND_LIMIT };
        let request = wire::AppendRequest::from(&rpc);
        let reply: wire::AppendReply =
            self.call(calls::APPEND, RPCTypes::AppendEntries, &request, limit).await?;
        let senseless =
            || NetworkError::from_string("the replica reports a conflict with the start of the log");
        let answer = reply.result(&rpc).ok_or_else(senseless)?;
        let known = self.acknowledged(rpc.vote, 0);
        match &answer {
            Ok(accepted) => {
                self.acknowledged(rpc.vote, accepted.map_or(0, |id| id.index + 1));
            }
            // Openraft takes it for granted that this never is.
            Err(AppendError::Conflict { log_id, .. }) if log_id.index < known => {
                self.give_up().await;
                return Err(
                    Unreachable::from_string("the replica lacks entries that it had acknowledged").into()
                );
            }
            Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => {}
        }
        Ok(answer)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = wire::VoteRequest::from(rpc);
        self.call(calls::VOTE, RPCTypes::Vote, &request, option.hard_ttl()).await.map(wire::VoteReply::into)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = wire::VoteRequest::from(rpc);
        self.call(calls::PRE_VOTE, RPCTypes::PreVote, &request, option.hard_ttl())
            .await
            .map(wire::VoteReply::into)
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = wire::TransferRequest::from(rpc);
        let reply = self.call(calls::TRANSFER_LEADER, RPCTypes::TransferLeader, &request, option.hard_ttl());
        reply.await.map(wire::TransferReply::into)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<RaftTypes, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let peer = self.network.peers.bulk(self.address()?);
        let mut client = MetadataServiceClient::new(peer)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        // The call returns only after the member has installed the snapshot.
        let _transfer = self.network.catch_up.transfer(self.target);
        let Snapshot { meta, snapshot } = snapshot;
        let (pieces, waiting) = mpsc::channel(SNAPSHOT_PIECES);
        let first = SnapshotPiece {
            group: self.network.group.0,
            target: self.target,
            head: Bytes::from(encode(&wire::SnapshotHead::new(vote, &meta))),
            data: Bytes::new(),
            last: false,
        };
        // The channel is empty and open: there is room for the first.
        let _ = pieces.send(first).await;
        let stream = futures_util::stream::unfold(waiting, |mut waiting| async move {
            waiting.recv().await.map(|piece| (piece, waiting))
        });
        let mut call = pin!(client.install_snapshot(request(stream, SNAPSHOT_LIMIT)));
        let mut feed = pin!(self.feed(snapshot, pieces));
        let mut cancel = pin!(cancel);
        let mut fed = false;
        loop {
            tokio::select! {
                reply = &mut call => {
                    let reply = reply.map_err(|status| self.failure(RPCTypes::InstallSnapshot, SNAPSHOT_LIMIT, &status))?;
                    let reply = decode::<wire::SnapshotReply>(&reply.into_inner().payload);
                    return reply.map(Into::into).map_err(|error| NetworkError::new(&error).into());
                }
                // An error drops the call, so that the other side sees a stream that was cut.
                done = &mut feed, if !fed => { done?; fed = true; }
                closed = &mut cancel => return Err(closed.into()),
            }
        }
    }
}
