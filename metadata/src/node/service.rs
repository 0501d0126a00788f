//! Metadata RPC service: dispatches incoming calls to the replicas of this node.
//!
//! Snapshots arrive as a separate stream; everything else is a small call. [`crate::calls`] describes the
//! payloads.

use super::{MetadataNode, copying::BACKUP};
use crate::{
    calls::{self, Address, Answered, DAMAGED, Probed, Proposal, Question, Refused, understand},
    raft::{machine::SnapshotData, replica::Replica, status::Condition, types, wire::SnapshotHead},
};
use ashlar_catalog::{encoding::encode, query::Query};
use ashlar_proto::metadata::{
    FetchRequest, SnapshotPiece, SnapshotReply, metadata_service_server::MetadataService,
};
use ashlar_rpc::{CallHandler, Caller, Method};
use ashlar_types::{GroupId, WriteEpoch};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::Stream;
use serde::Serialize;
use std::{
    pin::Pin,
    sync::{Arc, Weak},
    time::Duration,
};
use tonic::{Request, Response, Status, Streaming};

/// Weak: connections outlive the node they serve.
#[derive(Clone, Debug)]
pub(crate) struct Service(pub(crate) Weak<MetadataNode>);

impl Service {
    fn node(&self) -> Result<Arc<MetadataNode>, Status> {
        self.0.upgrade().ok_or_else(|| Status::unavailable("the node is shutting down"))
    }

    fn replica(&self, group: GroupId) -> Result<Option<Arc<Replica>>, Status> {
        Ok(self.node()?.replica(group))
    }

    /// The addressed replica, if its incarnation matches.
    fn target(&self, address: Address) -> Result<Arc<Replica>, Status> {
        let Address { group, raft_id } = address;
        let found = self.replica(group)?.filter(|replica| replica.id.raft_id() == raft_id);
        found.ok_or_else(|| {
            Status::not_found(format!("this node has no replica {raft_id:x} of group {group}"))
        })
    }

    async fn raft(&self, method: Method, payload: Bytes) -> Result<Bytes, Status> {
        let (address, message) = Address::take(payload)?;
        let answer = self.target(address)?.message(method, &message).await;
        answer.map(Bytes::from).ok_or_else(|| Status::unavailable("the replica is unavailable"))
    }

    async fn read_index(&self, payload: Bytes) -> Result<Bytes, Status> {
        let (address, request) = Address::take(payload)?;
        let replica = self.target(address)?;
        let index = replica.read_index(&request).await;
        answered(Some(&replica), index)
    }

    async fn propose(&self, payload: Bytes) -> Result<Bytes, Status> {
        let Proposal { group, proposed } = understand(&payload)?;
        let read = understand(&proposed)?;
        let replica = self.replica(group)?;
        let outcome = match &replica {
            Some(replica) => replica.propose_encoded(proposed, read).await,
            None => Err(Refused::NotLeader(None)),
        };
        answered(replica.as_deref(), outcome)
    }

    async fn query(&self, payload: Bytes) -> Result<Bytes, Status> {
        let Question { group, query } = understand(&payload)?;
        let replica = self.replica(group)?;
        let answer = match &replica {
            Some(replica) => replica.query(query).await,
            None => Err(Refused::NotLeader(None)),
        };
        answered(replica.as_deref(), answer)
    }

    async fn probe(&self, payload: Bytes) -> Result<Bytes, Status> {
        let (address, asker) = Address::take(payload)?;
        let (replica, asker) = (self.target(address)?, understand::<u64>(&asker)?);
        let asker_votes = replica.status().voters.iter().any(|voter| voter.raft_id() == asker);
        let probed = Probed { initialized: replica.is_initialized().await, asker_votes };
        Ok(Bytes::from(encode(&probed)))
    }
}

fn answered<T: Serialize>(replica: Option<&Replica>, result: Result<T, Refused>) -> Result<Bytes, Status> {
    if matches!(result, Err(Refused::Damaged)) {
        return Err(Status::data_loss(DAMAGED));
    }
    let write_epoch = replica.map_or(WriteEpoch(0), |replica| replica.state().group_state().write_epoch);
    Ok(Bytes::from(encode(&Answered { write_epoch, reply: result.into() })))
}

#[async_trait]
impl CallHandler for Service {
    async fn call(
        &self,
        _caller: Option<Caller>,
        method: Method,
        payload: Bytes,
        _limit: Duration,
    ) -> Result<Bytes, Status> {
        match method {
            calls::APPEND | calls::VOTE | calls::PRE_VOTE | calls::TRANSFER_LEADER => {
                self.raft(method, payload).await
            }
            calls::READ_INDEX => self.read_index(payload).await,
            calls::PROPOSE => self.propose(payload).await,
            calls::QUERY => self.query(payload).await,
            calls::PROBE => self.probe(payload).await,
            calls::GIVE_UP => {
                let replica = self.target(Address::take(payload)?.0)?;
                self.node()?.give_up(&replica).await;
                Ok(Bytes::new())
            }
            calls::CLOCK => Ok(Bytes::from(encode(&self.node()?.env().clock.wall()))),
            Method(_) => Err(Status::unimplemented("no such method")),
        }
    }
}

#[async_trait]
impl MetadataService for Service {
    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<SnapshotReply>, Status> {
        let mut pieces = request.into_inner();
        let first = pieces
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let replica = self.target(Address { group: GroupId(first.group), raft_id: first.target })?;
        let head: SnapshotHead = understand(&first.head)?;
        let full = |error: std::io::Error| Status::resource_exhausted(error.to_string());
        // A leader that needs this replica for its majority cancels the call during a long install, and sends again.
        let snapshot = if replica.has_committed(&head) {
            SnapshotData::Skipped
        } else {
            let mut spool = replica.spool().await.map_err(full)?;
            loop {
                let Some(SnapshotPiece { data, last, .. }) = pieces.message().await? else {
                    return Err(Status::aborted("the snapshot stream was truncated"));
                };
                if last {
                    break SnapshotData::Incoming(spool);
                }
                spool = replica.spool_piece(spool, data).await.map_err(full)?;
            }
        };
        match replica.install(head, snapshot).await {
            Some(reply) => Ok(Response::new(SnapshotReply { payload: Bytes::from(reply) })),
            None => Err(Status::unavailable("the replica is unavailable")),
        }
    }

    type FetchSnapshotStream = Pin<Box<dyn Stream<Item = Result<SnapshotPiece, Status>> + Send>>;

    async fn fetch_snapshot(
        &self,
        request: Request<FetchRequest>,
    ) -> Result<Response<Self::FetchSnapshotStream>, Status> {
        let FetchRequest { group, asker } = request.into_inner();
        let node = self.node()?;
        let replica = node.replica(GroupId(group)).filter(|replica| replica.id.raft_id() != asker);
        let sound = replica.filter(|replica| replica.status().condition == Condition::Sound);
        let replica =
            sound.ok_or_else(|| Status::not_found("this node has no healthy replica of the group"))?;
        // A voter of the map may be new, cut off or behind. A replica that reinstalls may itself be needed for a quorum.
        let is_backup = types::replica(asker).node == BACKUP;
        if replica.status().last_applied.is_none()
            || is_backup && replica.query(Query::GroupState).await.is_err()
        {
            return Err(Status::unavailable("the replica is not up to date, or its group has no leader"));
        }
        let sending = replica.dump().await.map_err(|error| Status::aborted(error.to_string()))?;
        tracing::info!(
            group,
            asker = format_args!("{asker:x}"),
            "sending metadata tables to another replica"
        );
        // Each piece is read when the one before it was taken.
        let pieces = futures_util::stream::unfold(Some(sending), |left| async move {
            let mut sending = left?;
            let piece = |data: Vec<u8>, last| {
                Ok(SnapshotPiece { group: 0, target: 0, head: Bytes::new(), data: Bytes::from(data), last })
            };
            Some(match sending.next().await {
                Ok(Some(data)) => (piece(data, false), Some(sending)),
                Ok(None) => (piece(Vec::new(), true), None),
                Err(error) => (Err(Status::aborted(error.to_string())), None),
            })
        });
        Ok(Response::new(Box::pin(pieces)))
    }
}
