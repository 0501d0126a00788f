//! The messages between nodes about their clients: the busiest ones, single requests, usage and rates.

pub(crate) mod rates;
pub mod stored;
pub mod usage;

use crate::{
    bucket_history_totals::Totals,
    context::Context,
    history::{Question, ask_all},
};
use ashlar_catalog::encoding::{decode, encode};
use ashlar_gateway::buckets::Owners;
use ashlar_proto::{
    admin as wire,
    node::{HistoryReply, TenantsRequest},
};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_s3api::tenants::Demands;
use ashlar_types::NodeId;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};
use tonic::Status;

/// The buffers of one trace on all nodes together.
const TRACE_BYTES: usize = 2 << 20;
const STORE_TIME_MAX: Duration = Duration::from_millis(1800);

/// A message to all nodes. Each answers with its id and the type that is named here.
#[derive(Serialize, Deserialize)]
pub enum Message {
    /// `Top`.
    Top,
    /// `Option<Lines>`.
    Trace(wire::TraceRequest),
    /// `Option<TracedRequest>`.
    Find(String),
    /// `()`, once group 0 has the node's usage.
    StoreUsage,
    /// `()`.
    Demands(NodeId, Demands),
    /// `()`.
    History(Totals),
}

/// The answers of all nodes, and why each other node has given none.
pub async fn broadcast<T: DeserializeOwned>(
    context: &Context,
    message: &Message,
) -> (Vec<(NodeId, T)>, Vec<String>) {
    let request = TenantsRequest { message: encode(message).into() };
    ask_all(context, |_| Question::Tenants(request.clone(), |context, request| serve(context, request))).await
}

#[ashlar_runtime::boxed]
pub(crate) async fn serve(context: &Context, request: TenantsRequest) -> Result<HistoryReply, Status> {
    let tenants = || context.gateway.tenants.get().ok_or_else(|| Status::unavailable("it is starting"));
    let node = context.member.identity.node;
    let answer = match decode(&request.message).map_err(|error| Status::unimplemented(error.to_string()))? {
        Message::Top => encode(&(node, tenants()?.activity.top())),
        Message::Trace(filter) => {
            let bytes = TRACE_BYTES / context.member.map.borrow().nodes.len().max(1);
            let lines = tenants()?.journal.poll(filter, bytes, context.now());
            encode(&(node, lines.map_err(|error| Status::resource_exhausted(error.to_string()))?))
        }
        Message::Find(id) => encode(&(node, tenants()?.journal.find(&id))),
        Message::StoreUsage => {
            let stored = context.member.env.clock.timeout(STORE_TIME_MAX, usage::store(context)).await;
            stored
                .ok()
                .and_then(Result::ok)
                .ok_or_else(|| Status::unavailable("it has not stored its latest usage yet"))?;
            encode(&node)
        }
        Message::History(totals) => {
            context.gateway.buckets.set_owners(Owners {
                full: totals.full_owners.clone(),
                deleting: totals.deleting_owners.clone(),
            });
            *lock(&context.bucket_history) = Some(Arc::new(totals));
            encode(&node)
        }
        Message::Demands(sender, demands) => {
            lock(&context.tenants.demands)
                .extend((sender != node).then(|| (sender, (Arc::new(demands), context.now()))));
            encode(&node)
        }
    };
    Ok(HistoryReply { history: answer.into() })
}
