//! What a small call between two nodes costs: over the stream that all small calls of a pair share, against a unary call of
//! its own.
//!
//! `cargo bench -p ashlar-rpc --bench ratios [-- --quick]`. One line `ratio small_call_cpu VALUE goal <=X met` (or `missed`); `#`
//! begins what is said besides. Both ends are in this process, over loopback and TLS as in a cluster, so a call's cost is
//! that of both. The two take turns; the median of the rounds' ratios counts.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "the rows are what this program is for")]

#[path = "../tests/calls/authority.rs"]
#[allow(dead_code, reason = "tests need more of it")]
mod authority;
#[path = "../tests/calls/loopback.rs"]
#[allow(dead_code, reason = "tests need more of it")]
mod loopback;

use anyhow::{Context, Result};
use ashlar_proto::node::{
    PingReply, PingRequest,
    node_service_client::NodeServiceClient,
    node_service_server::{NodeService, NodeServiceServer},
};
use ashlar_rpc::{CallHandler, Caller, Class, Method, Peers, Routes, request};
use ashlar_runtime::Env;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::try_join_all;
use loopback::{LIMIT, OURS};
use std::{sync::Arc, time::Duration};
use tonic::{Request, Response, Status};

/// As the server does.
#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const ECHO: Method = Method(1);
const CALLERS: usize = 64;
/// At most this much of a unary call's cost.
const GOAL: f64 = 0.5;

/// Answers with nothing to do.
struct Echo;

#[tonic::async_trait]
impl NodeService for Echo {
    async fn ping(&self, _: Request<PingRequest>) -> Result<Response<PingReply>, Status> {
        Ok(Response::new(PingReply { node: 1, map_epoch: 7, ..PingReply::default() }))
    }
}

#[async_trait]
impl CallHandler for Echo {
    async fn call(&self, _: Option<Caller>, _: Method, payload: Bytes, _: Duration) -> Result<Bytes, Status> {
        Ok(payload)
    }
}

fn main() -> Result<()> {
    let quick = std::env::args().any(|argument| argument == "--quick");
    if !quick && !std::env::args().any(|argument| argument == "--bench") {
        println!("# nothing is measured by a test run: cargo bench -p ashlar-rpc --bench ratios");
        return Ok(());
    }
    let (rounds, calls) = if quick { (3, 300) } else { (9, 2_000) };
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(measure(rounds, calls))
}

async fn measure(rounds: usize, calls: usize) -> Result<()> {
    let env = Env::real();
    let authority = authority::Authority::of(OURS);
    let routes = Routes::new().add(NodeServiceServer::new(Echo)).calls(1..=1, Arc::new(Echo));
    let server = loopback::start(&env, routes, authority.node(&env, 1)).await;
    let peers = Peers::new(env.clone(), authority.node(&env, 2));
    let (mut small, mut unary, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..=rounds {
        let over_stream = micros_of_one(calls, async || {
            peers.call(&server.address, ECHO, Bytes::from_static(b"12345678"), LIMIT).await.map(drop)
        });
        let over_stream = over_stream.await?;
        let on_its_own = micros_of_one(calls, async || {
            let mut client = NodeServiceClient::new(peers.service(&server.address, Class::Small));
            client.ping(request(PingRequest::default(), LIMIT)).await.map(drop)
        });
        let on_its_own = on_its_own.await?;
        // The first connects.
        if round > 0 {
            small.push(over_stream);
            unary.push(on_its_own);
            ratios.push(over_stream / on_its_own);
        }
    }
    println!(
        "# small_call_cpu: {:.1} us of CPU over the stream, {:.1} us unary, both ends together; {CALLERS} callers, {rounds} rounds \
         of {} calls a side",
        median(&mut small),
        median(&mut unary),
        CALLERS * calls,
    );
    let ratio = median(&mut ratios);
    let met = if ratio <= GOAL { "met" } else { "missed" };
    println!("ratio small_call_cpu {ratio:.3} goal <={GOAL} {met}");
    server.shut_down().await;
    Ok(())
}

/// CPU of one call in microseconds, with [`CALLERS`] that each make so many one after another.
async fn micros_of_one(calls: usize, call: impl AsyncFn() -> Result<(), Status>) -> Result<f64> {
    let before = cpu_time()?;
    try_join_all((0..CALLERS).map(|_| async {
        for _ in 0..calls {
            call().await?;
        }
        Ok::<_, Status>(())
    }))
    .await?;
    Ok((cpu_time()? - before).as_secs_f64() * 1e6 / (CALLERS * calls) as f64)
}

/// What this process has used of all processors, in user code and in the kernel.
fn cpu_time() -> Result<Duration> {
    /// Of the times in /proc, on every machine that Linux calls x86-64 or aarch64.
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // The second field is the program's name in brackets and may hold anything.
    let (_, fields) = stat.rsplit_once(')').context("no name in /proc/self/stat")?;
    let mut times = fields.split_ascii_whitespace().skip(11);
    let mut ticks = || -> Result<u32> { Ok(times.next().context("no times in /proc/self/stat")?.parse()?) };
    Ok(TICK * (ticks()? + ticks()?))
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}
