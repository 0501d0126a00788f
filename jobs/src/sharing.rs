//! Shares the rows of a group out to all nodes, from feature level 5 on.
//!
//! The group's leader reads a page and sends each node its rows. A node works on them in order for some seconds and
//! reports how far it came; the next page begins at the first row that was left. Nodes keep nothing between calls, and
//! every row may be processed twice, so a lost call only costs time.

use crate::{context::Context, transfer_work};
use ashlar_catalog::{
    command::Transfer,
    encoding::{decode, encode},
    import::Progress,
    query::{RepairReason, RepairRow},
};
use ashlar_datapath::Repaired;
use ashlar_gateway::{
    gateway::Gateway,
    import,
    replication::{Batch, Failure, Sent},
};
use ashlar_member::member::Member;
use ashlar_placement::NodeState;
use ashlar_proto::node::{WorkReply, WorkRequest, job_service_client::JobServiceClient, work_request};
use ashlar_rpc::{Class, Target};
use ashlar_types::{Feature, GroupId, NodeId};
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};
use tonic::Status;

/// A call ends when its node is down. This limit is for one that is up: a single object can have terabytes.
const TRANSFER_LIMIT: Duration = Duration::from_secs(24 * 3600);
const IMPORT_LIMIT: Duration = Duration::from_secs(30 * 24 * 3600);
/// A larger batch of an import may not fit a message, and stays with the leader.
const SENT_VERSIONS_MAX: usize = 1000;
const REPAIR_LIMIT: Duration = Duration::from_secs(600);
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) enum Rows {
    Repairs(Vec<(RepairReason, RepairRow)>),
    Transfers(Vec<Transfer>),
}

/// The result of one page, summed over all nodes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shared {
    pub(crate) done: u64,
    pub(crate) written_bytes: u64,
    pub(crate) failed: u64,
    pub(crate) failure: Option<String>,
    /// The index of the first row for which its node had no time.
    pub(crate) first_left: Option<usize>,
}

/// The nodes that take rows, this one first.
pub(crate) fn workers(member: &Member) -> Vec<NodeId> {
    let map = member.map.borrow().clone();
    let others = map.nodes.iter().filter(|(id, node)| {
        let is_other = **id != member.identity.node && map.has(Feature::SharedRepair);
        is_other && node.state == NodeState::Member && member.health.is_up(**id)
    });
    std::iter::once(member.identity.node).chain(others.map(|(id, _)| *id)).collect()
}

/// Has each row processed by its node.
pub(crate) async fn share<T>(
    context: &Context,
    group: GroupId,
    rows: Vec<(NodeId, T)>,
    kind: fn(Vec<T>) -> Rows,
) -> Shared {
    let mut by_node: BTreeMap<NodeId, (Vec<usize>, Vec<T>)> = BTreeMap::new();
    for (index, (node, row)) in rows.into_iter().enumerate() {
        by_node.entry(node).or_default().extend([(index, row)]);
    }
    let calls = by_node.into_iter().map(|(node, (indexes, rows))| {
        let rows = kind(rows);
        async move {
            let is_here = node == context.member.identity.node;
            let reply = if is_here {
                Ok(work(context, group, rows).await)
            } else {
                send(context, node, group, rows).await
            };
            (node, reply, indexes)
        }
    });
    let replies = join_all(Vec::from_iter(calls)).await.into_iter().map(|(node, reply, indexes)| {
        let rows = indexes.len() as u64;
        let reply = match reply {
            Ok(reply) => reply,
            // The next page gives them to the other nodes.
            Err(_) if !context.member.health.is_up(node) => WorkReply { left: rows, ..WorkReply::default() },
            Err(failure) => WorkReply { failed: rows, failure, ..WorkReply::default() },
        };
        (reply, indexes)
    });
    sum(replies.collect())
}

/// Each reply comes with the indexes of its rows.
fn sum(replies: Vec<(WorkReply, Vec<usize>)>) -> Shared {
    let mut shared = Shared::default();
    for (WorkReply { done, written_bytes, failed, failure, left, .. }, indexes) in replies {
        shared.done += done;
        shared.written_bytes += written_bytes;
        shared.failed += failed;
        shared.failure = shared.failure.or((failed > 0).then_some(failure));
        let first_left =
            indexes.get(indexes.len().saturating_sub(usize::try_from(left).unwrap_or(usize::MAX)));
        shared.first_left = shared.first_left.into_iter().chain(first_left.copied()).min();
    }
    shared
}

async fn work(context: &Context, group: GroupId, rows: Rows) -> WorkReply {
    match rows {
        Rows::Transfers(rows) => transfer_work::work(context, group, rows).await,
        Rows::Repairs(rows) => {
            let Repaired { repaired, failed, failure, left } =
                context.member.store.repair(group, rows, &|| context.at_once()).await;
            let failure = failure.map(|error| error.to_string()).unwrap_or_default();
            WorkReply {
                done: repaired as u64,
                failed: failed as u64,
                failure,
                left: left as u64,
                ..WorkReply::default()
            }
        }
    }
}

async fn send(context: &Context, node: NodeId, group: GroupId, rows: Rows) -> Result<WorkReply, String> {
    let (rows, limit) = match rows {
        Rows::Repairs(rows) => (work_request::Rows::Repairs(encode(&rows).into()), REPAIR_LIMIT),
        Rows::Transfers(rows) => (work_request::Rows::Transfers(encode(&rows).into()), TRANSFER_LIMIT),
    };
    call(&context.member, node, group, rows, limit).await
}

/// Has a node send a batch of pending versions.
pub(crate) async fn replicate(gateway: &Gateway, node: NodeId, batch: &Batch) -> WorkReply {
    if node == gateway.member.identity.node {
        return send_batch(gateway, batch).await;
    }
    let rows = work_request::Rows::Replication(encode(batch).into());
    let reply = call(&gateway.member, node, batch.group, rows, TRANSFER_LIMIT).await;
    reply.unwrap_or_else(|failure| WorkReply { failed: 1, failure, left: 1, ..WorkReply::default() })
}

/// Has a node process a batch of an import.
pub(crate) async fn import(
    gateway: &Gateway,
    node: NodeId,
    group: GroupId,
    batch: import::Batch,
) -> Result<Progress, Failure> {
    if node == gateway.member.identity.node || batch.versions() > SENT_VERSIONS_MAX {
        return batch.run(gateway).await;
    }
    let rows = work_request::Rows::Import(encode(&batch).into());
    let reply = call(&gateway.member, node, group, rows, IMPORT_LIMIT).await.map_err(Failure::outage)?;
    decode(&reply.progress).map_err(|error| Failure::outage(error.to_string()))?
}

/// `failed` and `left` are 1 if there are any.
async fn send_batch(gateway: &Gateway, batch: &Batch) -> WorkReply {
    let Sent { done, bytes, failure, has_left } = Box::pin(batch.send(gateway)).await;
    let (failed, left) = (failure.is_some().into(), has_left.into());
    WorkReply {
        done,
        written_bytes: bytes,
        failed,
        failure: failure.unwrap_or_default(),
        left,
        ..WorkReply::default()
    }
}

async fn call(
    member: &Member,
    node: NodeId,
    group: GroupId,
    rows: work_request::Rows,
    limit: Duration,
) -> Result<WorkReply, String> {
    let address = member.map.borrow().nodes.get(&node).map(|node| node.rpc.clone()).unwrap_or_default();
    let mut client = JobServiceClient::new(member.peers.service(Target::node(node, &address), Class::Small));
    let call = client.work(ashlar_rpc::request(WorkRequest { group: group.0, rows: Some(rows) }, limit));
    let end = member.env.clock.monotonic() + limit;
    let silent = async {
        while member.health.is_up(node) && member.env.clock.monotonic() < end {
            member.env.clock.sleep(LIVENESS_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        reply = call => reply.map(tonic::Response::into_inner).map_err(|status| format!("node {node}: {}", status.message())),
        () = silent => Err(format!("node {node} does not respond")),
    }
}

/// Answers the leader of a group.
pub(crate) async fn serve(context: &Context, request: WorkRequest) -> Result<WorkReply, Status> {
    let rows = match request.rows.ok_or_else(|| Status::unimplemented("unknown kind of rows"))? {
        work_request::Rows::Repairs(rows) => decode(&rows).map(Rows::Repairs),
        work_request::Rows::Transfers(rows) => decode(&rows).map(Rows::Transfers),
        work_request::Rows::Import(batch) => match decode::<import::Batch>(&batch) {
            Ok(batch) => {
                return Ok(WorkReply {
                    progress: encode(&batch.run(&context.gateway).await).into(),
                    ..WorkReply::default()
                });
            }
            Err(error) => Err(error),
        },
        work_request::Rows::Replication(batch) => match decode(&batch) {
            Ok(batch) => return Ok(send_batch(&context.gateway, &batch).await),
            Err(error) => Err(error),
        },
    };
    let rows = rows.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(work(context, GroupId(request.group), rows).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_begins_at_the_first_row_that_any_node_left() {
        let reply = |done, left| WorkReply { done, left, ..WorkReply::default() };
        let replies =
            vec![(reply(3, 0), vec![0, 3, 4]), (reply(2, 1), vec![1, 5, 8]), (reply(1, 2), vec![2, 6, 7])];
        assert_eq!(sum(replies), Shared { done: 6, first_left: Some(6), ..Shared::default() });
        assert_eq!(sum(vec![(reply(3, 0), vec![0, 1, 2])]).first_left, None);
    }
}
