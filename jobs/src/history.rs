//! Collects the traffic and the audit logs of all nodes. A node that does not answer is named and left out.

use crate::{
    context::Context,
    samples::{INTERVAL_MS, INTERVALS},
};
use ashlar_catalog::encoding::{decode, encode};
use ashlar_member::member::Member;
use ashlar_placement::{DriveState, NodeState};
use ashlar_proto::{
    admin as wire,
    node::{HistoryReply, HistoryRequest, TenantsRequest, job_service_client::JobServiceClient},
};
use ashlar_rpc::{Class, Target};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_s3api::traffic::Traffic;
use ashlar_types::NodeId;
use futures_util::future::{BoxFuture, join_all};
use serde::de::DeserializeOwned;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Weak,
    time::Duration,
};
use tonic::{Code, Status};

const ANSWER_LIMIT: Duration = Duration::from_secs(2);
const AUDIT_PAGE: usize = 50;
/// A drive takes no new shards from here on.
const FULL_PERCENT: u64 = 95;

/// The used bytes and the capacity of each drive in service; `None` for one that does not report.
fn space(member: &Member) -> Vec<Option<(u64, u64)>> {
    let map = member.map.borrow().clone();
    let drives = map.drives.iter().filter(|(_, drive)| drive.state != DriveState::Out);
    drives
        .map(|(id, _)| {
            member
                .health
                .drive(*id)
                .filter(|_| member.health.answers(&map, *id))
                .map(|drive| (drive.used_bytes, drive.capacity_bytes))
        })
        .collect()
}

/// Called every second.
pub(crate) fn sample(context: &Context) {
    let Some(s3) = context.gateway.s3.get().and_then(Weak::upgrade) else { return };
    let mut samples = lock(&context.samples);
    samples.add_traffic(context.member.env.clock.wall(), &s3.take_traffic());
    samples.add_space(context.now(), || space(&context.member).into_iter().map(|drive| Some(drive?.0)).sum());
}

pub(crate) fn serve(context: &Context, request: HistoryRequest) -> Result<HistoryReply, Status> {
    let history = match request.audit_before {
        Some(before) => encode(&context.gateway.audit.entries(before, AUDIT_PAGE)?),
        None => {
            let samples = lock(&context.samples);
            encode(&(&samples.traffic, samples.growth()))
        }
    };
    Ok(HistoryReply { history: history.into() })
}

/// A request that every node can answer about itself.
pub(crate) enum Question {
    History(HistoryRequest),
    /// The second field answers it on this node.
    Tenants(TenantsRequest, fn(&Context, TenantsRequest) -> BoxFuture<'_, Result<HistoryReply, Status>>),
}

async fn ask(
    context: &Context,
    node: NodeId,
    address: &str,
    question: Question,
) -> Result<HistoryReply, String> {
    let member = &context.member;
    let reply = if node == member.identity.node {
        match question {
            Question::History(request) => serve(context, request),
            Question::Tenants(request, serve) => serve(context, request).await,
        }
    } else if member.health.is_up(node) {
        let mut client =
            JobServiceClient::new(member.peers.service(Target::node(node, address), Class::Small));
        let call = async {
            match question {
                Question::History(request) => {
                    client.history(ashlar_rpc::request(request, ANSWER_LIMIT)).await
                }
                Question::Tenants(request, _) => {
                    client.tenants(ashlar_rpc::request(request, ANSWER_LIMIT)).await
                }
            }
        };
        let reply = member.env.clock.timeout(ANSWER_LIMIT, call).await;
        reply.map_err(|_| format!("node {node} does not respond"))?.map(tonic::Response::into_inner)
    } else {
        return Err(format!("node {node} is down"));
    };
    reply.map_err(|status| {
        if status.code() == Code::Unimplemented {
            format!("node {node} runs an older build")
        } else {
            format!("node {node}: {}", status.message())
        }
    })
}

/// The answers, and why each other node has given none.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    context: &Context,
    request: impl Fn(NodeId) -> Question,
) -> (Vec<T>, Vec<String>) {
    let map = context.member.map.borrow().clone();
    let asking: Vec<_> = map
        .nodes
        .iter()
        .filter(|(_, node)| node.state != NodeState::Out)
        .map(|(id, node)| ask(context, *id, &node.rpc, request(*id)))
        .collect();
    let (mut answers, mut missing) = (Vec::new(), Vec::new());
    for reply in join_all(asking).await {
        match reply.and_then(|reply| decode(&reply.history).map_err(|error| error.to_string())) {
            Ok(answer) => answers.push(answer),
            Err(why) => missing.push(why),
        }
    }
    (answers, missing)
}

#[ashlar_runtime::boxed]
pub async fn traffic(context: &Context) -> wire::TrafficReply {
    let (nodes, missing_nodes) = ask_all::<(BTreeMap<u64, Traffic>, Option<(u64, i64)>)>(context, |_| {
        Question::History(HistoryRequest::default())
    })
    .await;
    let now = context.member.env.clock.wall().0 / INTERVAL_MS;
    let first = nodes.iter().filter_map(|(traffic, _)| traffic.keys().next().copied()).min().unwrap_or(now);
    let sample = |interval| {
        let mut all = Traffic::default();
        nodes.iter().filter_map(|(traffic, _)| traffic.get(&interval)).for_each(|traffic| all.add(traffic));
        let Traffic { errors, received_bytes, sent_bytes, .. } = all;
        wire::TrafficSample {
            start_ms: interval * INTERVAL_MS,
            requests: all.requests(),
            errors,
            received_bytes,
            sent_bytes,
            p50_us: all.percentile(50),
            p99_us: all.percentile(99),
        }
    };
    let growth = nodes.iter().filter_map(|(_, growth)| *growth).max().map(|(seconds, bytes)| {
        let left: u64 = space(&context.member)
            .into_iter()
            .flatten()
            .map(|(used, capacity)| (capacity / 100 * FULL_PERCENT).saturating_sub(used))
            .sum();
        let full_in = u128::try_from(bytes)
            .ok()
            .and_then(|bytes| (u128::from(left) * u128::from(seconds)).checked_div(bytes));
        wire::Growth { bytes, seconds, full_in_seconds: full_in.and_then(|seconds| seconds.try_into().ok()) }
    });
    wire::TrafficReply {
        samples: (first.max(now.saturating_sub(INTERVALS))..now).map(sample).collect(),
        interval_ms: INTERVAL_MS,
        missing_nodes,
        growth,
    }
}

/// `after` has an offset for each node, so that paging skips no entry whatever the nodes' clocks say.
#[ashlar_runtime::boxed]
pub async fn audit(context: &Context, after: &str) -> Result<wire::AuditEntriesReply, Status> {
    let offset = |text: &str| {
        text.split_once('-').and_then(|(node, offset)| node.parse().ok().zip(offset.parse().ok()))
    };
    let offsets: Option<BTreeMap<u32, u64>> = after.split_terminator('.').map(offset).collect();
    let mut offsets =
        offsets.ok_or_else(|| Status::invalid_argument("`after` is not the `next` of a reply"))?;
    let request = |node: NodeId| {
        Question::History(HistoryRequest {
            audit_before: Some(offsets.get(&node.0).copied().unwrap_or(u64::MAX)),
        })
    };
    let ((mut logs, missing_nodes), mut entries) =
        (ask_all::<VecDeque<(u64, wire::AuditEntry)>>(context, request).await, Vec::new());
    while entries.len() < AUDIT_PAGE
        && let Some((offset, entry)) = logs
            .iter_mut()
            .max_by_key(|log| log.front().map(|(_, entry)| entry.time.clone()))
            .and_then(VecDeque::pop_front)
    {
        offsets.insert(entry.node, offset);
        entries.push(entry);
    }
    let next = offsets
        .iter()
        .filter(|_| entries.len() == AUDIT_PAGE)
        .map(|(node, offset)| format!("{node}-{offset}."))
        .collect();
    Ok(wire::AuditEntriesReply { entries, next, missing_nodes })
}
