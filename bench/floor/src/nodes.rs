//! Units over Ashlar's own connections, as a long read requests them. Each node has a runtime of its own.

#[path = "../../../rpc/tests/calls/authority.rs"]
#[allow(dead_code, clippy::unwrap_used, reason = "it is written for tests")]
mod authority;

use crate::cpu::{STEP_BYTES, STEPS, UNIT_BYTES, per_gib, seconds};
use anyhow::{Result, ensure};
use ashlar_hashing::crc64nvme;
use ashlar_proto::shard::Unit;
use ashlar_rpc::{
    Peers, Routes,
    payload::{Parts, answer, exchange},
};
use ashlar_runtime::Env;
use ashlar_types::ClusterId;
use authority::Authority;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use rustix::time::ClockId;
use std::{
    convert::Infallible,
    future::{Ready, pending, ready},
    task::{Context, Poll},
    time::Duration,
};
use tokio::runtime::Runtime;
use tonic::{body::Body, server::NamedService};

const UNITS_PER_CALL: usize = 16;
const CALLS: usize = STEPS * STEP_BYTES / UNIT_BYTES / UNITS_PER_CALL;

/// Answers every call with the same units.
#[derive(Clone)]
struct Units(Parts);

impl NamedService for Units {
    const NAME: &'static str = "Units";
}

impl tower_service::Service<http::Request<Body>> for Units {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        ready(Ok(answer(stream::repeat(Ok(self.0.clone())).take(UNITS_PER_CALL))))
    }
}

/// The CPU seconds per GiB of both nodes. Without payload connections they use HTTP/2.
pub(crate) fn read(payload_connections: usize) -> Result<f64> {
    let (env, authority) = (Env::real(), Authority::of(ClusterId(1)));
    let (server, client) = (Runtime::new()?, Runtime::new()?);
    let mut head = Bytes::from(Unit { bytes: vec![7; UNIT_BYTES].into(), ..Unit::default() }.encode_to_vec());
    let payload = head.split_off(head.len() - UNIT_BYTES);
    let crc64 = crc64nvme(&payload);
    let routes = Routes::new().add(Units(Parts { head, payload })).payload_connections(payload_connections);
    let listener = server.block_on(ashlar_rpc::bind(&env, "127.0.0.1:0"))?;
    let address = listener.local_addr()?.to_string();
    let (peers, identity) = (Peers::new(env.clone(), authority.node(&env, 1)), authority.node(&env, 2));
    server.spawn(async move { ashlar_rpc::serve(&env, listener, routes, identity, pending()).await });
    client.block_on(client.spawn(async move {
        peers.set_payload_connections(payload_connections);
        // These calls open the connections.
        fetch(&peers, &address, CALLS / 4, crc64).await?;
        let before = seconds(ClockId::ProcessCPUTime);
        fetch(&peers, &address, CALLS, crc64).await?;
        Ok(per_gib(seconds(ClockId::ProcessCPUTime) - before, STEPS * STEP_BYTES))
    }))?
}

/// Makes each call while the previous one is still being read.
async fn fetch(peers: &Peers, address: &str, calls: usize, crc64: u64) -> Result<()> {
    let call = |_| {
        let service = peers.fetch(address);
        let connection = service.payload_connection();
        exchange::<Unit, _>(service, connection, "/Units/Get", Duration::from_secs(10), stream::empty())
    };
    let mut units = stream::iter(0..calls).map(call).buffered(2).try_flatten();
    while let Some(unit) = units.try_next().await? {
        ensure!(crc64nvme(&unit.bytes) == crc64, "a unit has changed");
    }
    Ok(())
}
