//! `ashlar top`, `ashlar trace` and `ashlar explain request`, which merge the answers of all nodes.

use crate::Admin;
use ashlar_catalog::ask;
use ashlar_jobs::tenants::{Message, broadcast};
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_runtime::RngExt;
use ashlar_s3api::tenants::{
    activity::{ORDERS, TOP_ROWS, TOP_SECONDS, Tally, Top, busiest, merged},
    journal::{Lines, RECENT_MAX, SLOW},
};
use tonic::Status;

const STATUSES_MAX: usize = 16;

impl Admin {
    pub(crate) async fn top(&self, request: wire::TopRequest) -> Result<wire::TopReply, Status> {
        let order = ORDERS.iter().find(|(name, _)| request.sort.is_empty() || *name == request.sort);
        let (_, order) =
            order.ok_or_else(|| Status::invalid_argument("`sort` must be requests, bytes or errors"))?;
        let rows = if request.rows == 0 { 10 } else { TOP_ROWS.min(request.rows as usize) };
        let (tops, missing_nodes) = broadcast::<Top>(&self.running()?.jobs, &Message::Top).await;
        let [users, buckets, clients, operations] = merged(tops.iter().map(|(_, top)| top))
            .map(|table| busiest(&table, *order).into_iter().take(rows).map(row).collect());
        let slow_drives = self.running()?.health.avoided().into_iter().map(|drive| drive.0).collect();
        Ok(wire::TopReply {
            users,
            buckets,
            clients,
            operations,
            seconds: TOP_SECONDS,
            missing_nodes,
            slow_drives,
        })
    }

    pub(crate) async fn trace(&self, mut request: wire::TraceRequest) -> Result<wire::TraceReply, Status> {
        let is_status = |text: &String| {
            matches!(
                text.to_ascii_lowercase().as_bytes(),
                [b'1'..=b'5', b'x', b'x'] | [b'1'..=b'5', b'0'..=b'9', b'0'..=b'9']
            )
        };
        if let Some(wrong) = request.statuses.iter().find(|text| !is_status(text)) {
            return Err(Status::invalid_argument(format!("`{wrong}` is not a status such as 403 or 5xx")));
        }
        if request.statuses.len() > STATUSES_MAX {
            return Err(Status::invalid_argument(format!("give at most {STATUSES_MAX} statuses")));
        }
        let (running, is_first) = (self.running()?, request.id.is_empty());
        if is_first {
            // A trace must also start while group 0 is down.
            if !request.user.is_empty()
                && let Ok(None) = running.system_query(ask::User { id: request.user.clone() }).await
            {
                return Err(ChangeError::NoSuchUser.into());
            }
            request.id = format!("{:032x}", running.env.rng.u128());
        }
        let id = request.id.clone();
        let (nodes, missing_nodes) =
            broadcast::<Option<Lines>>(&running.jobs, &Message::Trace(request)).await;
        if nodes.is_empty() {
            return Err(Status::failed_precondition(missing_nodes.join("; ")));
        }
        let mut reply = wire::TraceReply { id, missing_nodes, ..Default::default() };
        for (node, lines) in nodes {
            if lines.is_none() && !is_first {
                reply.missing_nodes.push(format!("node {node} has only now resumed the trace"));
            }
            let Lines { requests, dropped } = lines.unwrap_or_default();
            reply
                .requests
                .extend(requests.into_iter().map(|request| wire::TracedRequest { node: node.0, ..request }));
            reply.dropped += dropped;
        }
        reply.requests.sort_by_key(|request| request.end_ms);
        Ok(reply)
    }

    pub(crate) async fn request_details(&self, id: &str) -> Result<wire::TracedRequest, Status> {
        let id = id.trim().to_ascii_lowercase();
        if id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Status::invalid_argument(
                "a request id has 16 hexadecimal digits; see the header x-amz-request-id",
            ));
        }
        let (nodes, missing) =
            broadcast::<Option<wire::TracedRequest>>(&self.running()?.jobs, &Message::Find(id.clone())).await;
        nodes.into_iter().find_map(|(node, found)| Some(wire::TracedRequest { node: node.0, ..found? })).ok_or_else(|| {
            let missing: String = missing.iter().flat_map(|why| ["; ", why]).collect();
            Status::not_found(format!(
                "request {id} was not found{missing}. Until it restarts, a node keeps the last {RECENT_MAX} denied, failed \
                 and slow (over {SLOW:?}) requests each; `ashlar trace` shows all new ones"
            ))
        })
    }
}

fn row((name, Tally { traffic, client_errors }): (&String, &Tally)) -> wire::TopRow {
    wire::TopRow {
        name: name.clone(),
        requests: traffic.requests(),
        received_bytes: traffic.received_bytes,
        sent_bytes: traffic.sent_bytes,
        client_errors: *client_errors,
        server_errors: traffic.errors,
        p50_us: traffic.percentile(50),
        p99_us: traffic.percentile(99),
    }
}
