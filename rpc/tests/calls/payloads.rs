//! Calls over payload connections with TLS.

use crate::{
    authority::Authority,
    loopback::{LIMIT, OURS, Server, start, start_at},
};
use ashlar_proto::shard::Unit;
use ashlar_rpc::{
    Caller, PayloadConnection, Peers, Routes, RpcIdentity, Target,
    payload::{Messages, Parts, answer, exchange},
};
use ashlar_runtime::Env;
use ashlar_types::{ClusterId, NodeId};
use futures_util::{Stream, StreamExt, TryStreamExt, future::BoxFuture, stream};
use std::{
    convert::Infallible,
    future::pending,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::timeout;
use tonic::{Code, Status, body::Body, server::NamedService};

/// Long enough for a handshake that succeeds.
const NEVER: Duration = Duration::from_millis(300);

/// A method that reads an empty request and never answers.
const STALL: &str = "/Echo/Stall";

/// Returns each unit, with the caller's number as its checksum.
#[derive(Clone)]
struct Echo;

impl NamedService for Echo {
    const NAME: &'static str = "Echo";
}

impl tower_service::Service<http::Request<Body>> for Echo {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let crc64 = request.extensions().get::<Caller>().unwrap().0.0.into();
        let stalls = request.uri().path() == STALL;
        let mut units = Messages::<Unit>::of_request(request.into_body());
        Box::pin(async move {
            if stalls && units.next().await.is_none() {
                pending::<()>().await;
            }
            Ok(answer(units.map_ok(move |unit| Parts::whole(&Unit { crc64, ..unit }))))
        })
    }
}

/// Node 2 calls node 1, which accepts one connection.
struct Pair {
    env: Env,
    authority: Authority,
    peers: Peers,
    address: String,
}

fn routes() -> Routes {
    Routes::new().add(Echo).payload_connections(1)
}

fn peers(env: &Env, identity: RpcIdentity) -> Peers {
    let peers = Peers::new(env.clone(), identity);
    peers.set_payload_connections(4);
    peers
}

async fn pair() -> (Pair, Server) {
    let (env, authority) = (Env::real(), Authority::of(OURS));
    let server = start(&env, routes(), authority.node(&env, 1)).await;
    (
        Pair { peers: peers(&env, authority.node(&env, 2)), address: server.address.clone(), env, authority },
        server,
    )
}

fn units(lens: &[usize], crc64: u64) -> Vec<Unit> {
    lens.iter()
        .map(|len| Unit { bytes: (0..=250).cycle().take(*len).collect(), crc64, ..Unit::default() })
        .collect()
}

impl Pair {
    fn idle(&self) -> Option<PayloadConnection> {
        self.peers.fetch(&self.address).payload_connection()
    }

    async fn connect(&self, limit: Duration) -> Option<PayloadConnection> {
        let connecting = async {
            loop {
                match self.idle() {
                    Some(connection) => break connection,
                    None => tokio::task::yield_now().await,
                }
            }
        };
        timeout(limit, connecting).await.ok()
    }

    async fn call(
        &self,
        node: u32,
        connection: PayloadConnection,
        units: impl Stream<Item = Unit> + Unpin + Send + 'static,
    ) -> Result<Messages<Unit>, Status> {
        let service = self.peers.fetch(Target::node(NodeId(node), &self.address));
        exchange(service, Some(connection), "/Echo/Units", LIMIT, units.map(|unit| Ok(Parts::whole(&unit))))
            .await
    }

    async fn echo(&self, connection: PayloadConnection, lens: &[usize]) {
        let replies = self.call(1, connection, stream::iter(units(lens, 0))).await.unwrap();
        assert!(replies.try_collect::<Vec<_>>().await.unwrap() == units(lens, 2), "{lens:?}");
    }

    /// A call that has had one reply, and whose request never ends.
    async fn unfinished(&self) -> Messages<Unit> {
        let endless = stream::iter(units(&[1, 2], 0)).chain(stream::pending());
        let mut replies = self.call(1, self.connect(LIMIT).await.unwrap(), endless).await.unwrap();
        assert_eq!(replies.next().await.unwrap().unwrap().bytes.len(), 1);
        replies
    }
}

#[tokio::test]
async fn one_connection_carries_calls_of_any_size_in_turn() {
    let (pair, _server) = pair().await;
    pair.echo(pair.connect(LIMIT).await.unwrap(), &[]).await;
    for lens in [&[0, 1, 4095, 4096][..], &[16_383, 16_384, 81_920, 1 << 20], &[65_536; 200], &[7]] {
        pair.echo(pair.idle().expect("the connection is reused"), lens).await;
    }
}

#[tokio::test]
async fn a_call_for_another_node_is_refused_and_its_unread_request_disturbs_no_later_call() {
    let (pair, _server) = pair().await;
    let call = pair.call(3, pair.connect(LIMIT).await.unwrap(), stream::iter(units(&[100], 0)));
    let status = call.await.unwrap_err();
    assert_eq!(status.message(), "the call is for node 3, but this is node 1");
    pair.echo(pair.idle().unwrap(), &[5]).await;
}

#[tokio::test]
async fn only_members_get_a_connection_and_only_while_the_server_has_room() {
    let (mut pair, _server) = pair().await;
    let foreign = Authority::of(ClusterId(1)).node(&pair.env, 2);
    for identity in [RpcIdentity::joining(&pair.env, pair.authority.fingerprint()), foreign] {
        pair.peers = peers(&pair.env, identity);
        assert!(pair.connect(NEVER).await.is_none());
    }
    pair.peers = peers(&pair.env, pair.authority.node(&pair.env, 2));
    let _only = pair.connect(LIMIT).await.unwrap();
    assert!(pair.connect(NEVER).await.is_none());
}

#[tokio::test]
async fn writes_leave_a_connection_for_reads() {
    let (mut pair, _) = pair().await;
    let server = start(&pair.env, routes().payload_connections(4), pair.authority.node(&pair.env, 1)).await;
    pair.address = server.address.clone();
    let mut all = Vec::new();
    for _ in 0..4 {
        all.push(pair.connect(LIMIT).await.unwrap());
    }
    for connection in all {
        pair.echo(connection, &[1]).await;
    }
    let service = pair.peers.fetch(&pair.address);
    let mut writes: Vec<_> = std::iter::from_fn(|| service.write_connection()).collect();
    assert_eq!(writes.len(), 3);
    pair.echo(pair.idle().unwrap(), &[1]).await;
    writes.pop();
    assert!(service.write_connection().is_some());
}

#[tokio::test]
async fn a_cancelled_call_frees_its_place_and_its_replies_reach_no_other_call() {
    let (pair, _server) = pair().await;
    drop(pair.unfinished().await);
    pair.echo(pair.connect(LIMIT).await.unwrap(), &[9]).await;
}

#[tokio::test]
async fn a_call_that_is_cancelled_before_its_answer_ends_on_the_server() {
    let (pair, _server) = pair().await;
    let (service, connection) = (pair.peers.fetch(&pair.address), pair.connect(LIMIT).await);
    let call = exchange::<Unit, _>(service, connection, STALL, 10 * LIMIT, stream::empty());
    assert!(timeout(NEVER, call).await.is_err());
    assert!(pair.connect(LIMIT).await.is_some(), "the only place is free");
}

#[tokio::test]
async fn a_server_that_stops_fails_its_call_and_is_reached_again_after_a_restart() {
    let (pair, server) = pair().await;
    let replies = pair.unfinished().await;
    server.shut_down().await;
    assert_eq!(replies.try_collect::<Vec<_>>().await.unwrap_err().code(), Code::Unavailable);
    let _server = start_at(&pair.env, &pair.address, routes(), pair.authority.node(&pair.env, 1)).await;
    pair.echo(pair.connect(LIMIT).await.unwrap(), &[9]).await;
}

#[tokio::test]
async fn a_call_without_messages_stays_open_while_both_nodes_are_alive() {
    let (pair, _server) = pair().await;
    let mut replies = pair.unfinished().await.skip(1);
    tokio::time::pause();
    assert!(timeout(Duration::from_secs(300), replies.next()).await.is_err());
}

#[tokio::test]
async fn a_call_breaks_when_either_end_locks_out_the_ca_of_the_other() {
    for node in [1, 2] {
        let (env, authority) = (Env::real(), Authority::of(OURS));
        let ends = [1, 2].map(|node| authority.node(&env, node));
        let server = start(&env, routes(), ends[0].clone()).await;
        let (peers, address) = (peers(&env, ends[1].clone()), server.address.clone());
        let pair = Pair { env, authority, peers, address };
        let mut replies = pair.unfinished().await;
        ends[node as usize - 1].install(&Authority::of(OURS).issue(NodeId(node))).unwrap();
        let rest = async { while replies.next().await.unwrap().is_ok() {} };
        timeout(LIMIT, rest).await.unwrap();
        assert!(pair.connect(NEVER).await.is_none());
    }
}
