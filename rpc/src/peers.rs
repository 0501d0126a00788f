//! Channels to other nodes, made when first asked for and kept.
//!
//! A channel connects when it is first used and again after its connection broke; calls on it fail meanwhile with
//! `UNAVAILABLE`, they do not queue.

mod link;

use crate::{
    MAX_MESSAGE_BYTES, Method, RpcIdentity,
    call::NotBegun,
    connector::Connector,
    epochs::{EPOCH_HEADER, MapEpochs},
    payload_connection::{PayloadConnection, Pool},
    refusals::Refusals,
    routes::REFUSED_HEADER,
    target::Target,
    tuning::{
        BULK_CONNECTIONS, FETCH_WINDOWS, FRAME_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, WINDOWS,
        Windows,
    },
    window::SendWindow,
};
use ashlar_runtime::{Env, Opaque, Tasks, sync::ReadMostly};
use ashlar_types::{DriveId, NodeId};
use bytes::Bytes;
use hyper::rt::Executor;
use link::{Ended, Link};
use std::{
    collections::BTreeMap,
    future::Future,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU8, AtomicU32, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tonic::{
    Request, Status,
    body::Body,
    metadata::MetadataMap,
    service::Interceptor,
    transport::{Channel, Endpoint},
};
use tower_service::Service;

/// So many consecutive small calls with object data take the same connection, so that they can share a system call.
const CALLS_PER_TURN: u32 = 64;

/// Which connection of a peer a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Raft, metadata and admin: never behind bulk bodies.
    Small,
    /// Shards being written, and snapshots. The number is taken modulo the connections there are; [`Peers::bulk`] counts
    /// it up.
    Bulk(u8),
    /// Reads of shards, numbered likewise. They never queue behind bulk bodies, and an answer that is not read stops no
    /// other. The caller must have memory for what it requests: up to 2 MiB of each answer arrive without being read.
    Fetch(u8),
}

/// What generated clients are made from: a channel that says who calls, and that tells of refusals.
#[derive(Clone, Debug)]
pub struct PeerService {
    channel: Channel,
    stamp: Stamp,
    target: Target,
}

impl PeerService {
    /// An idle payload connection to the same peer. If there is none, one is opened for later calls.
    pub fn payload_connection(&self) -> Option<PayloadConnection> {
        self.stamp.0.payloads.get()?.take(&self.target.address)
    }

    /// A [`Self::payload_connection`] for writing a shard, unless writes hold their whole share.
    pub fn write_connection(&self) -> Option<PayloadConnection> {
        self.stamp.0.payloads.get()?.take_for_write(&self.target.address)
    }

    /// Makes a call over `connection`, or else over HTTP/2.
    pub(crate) async fn send(
        mut self,
        connection: Option<PayloadConnection>,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Status> {
        if let Some(connection) = connection {
            return self.stamped(request, |_, request| connection.call(request)).await;
        }
        let failed = |error: tonic::transport::Error| Status::from_error(error.into());
        std::future::poll_fn(|context| self.poll_ready(context)).await.map_err(failed)?;
        self.call(request).await.map_err(failed)
    }

    /// Adds the caller and the target to a request, sends it, and logs a refusal.
    fn stamped<E, F: Future<Output = Result<http::Response<Body>, E>> + Send + 'static>(
        &mut self,
        mut request: http::Request<Body>,
        send: impl FnOnce(&mut Channel, http::Request<Body>) -> F,
    ) -> Pin<Box<dyn Future<Output = F::Output> + Send>> {
        self.stamp.stamp(request.headers_mut());
        self.target.stamp(request.headers_mut());
        let call = send(&mut self.channel, request);
        let (refusals, address) = (Arc::clone(&self.stamp.0.refusals), Arc::clone(&self.target.address));
        Box::pin(async move {
            let response = call.await?;
            if response.headers().contains_key(REFUSED_HEADER) {
                let status = Status::from_header_map(response.headers());
                let reason = status.as_ref().map_or("no reason given", Status::message);
                refusals.told_by(&address, reason);
            }
            Ok(response)
        })
    }
}

impl Service<http::Request<Body>> for PeerService {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.stamped(request, Channel::call)
    }
}

/// Adds this node's identity to calls.
#[derive(Clone, Debug)]
pub struct Stamp(Opaque<Shared>);

impl Stamp {
    fn stamp(&self, headers: &mut http::HeaderMap) {
        self.0.identity.stamp(headers);
        if let Some(epochs) = self.0.epochs.get() {
            headers.insert(EPOCH_HEADER, http::HeaderValue::from(epochs.current().0));
        }
    }
}

impl Interceptor for Stamp {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let mut headers = std::mem::take(request.metadata_mut()).into_headers();
        self.stamp(&mut headers);
        *request.metadata_mut() = MetadataMap::from_headers(headers);
        Ok(request)
    }
}

/// Cheap to clone; clones share the channels.
#[derive(Clone, Debug)]
pub struct Peers(Opaque<Shared>);

#[derive(Debug)]
struct Shared {
    env: Env,
    identity: RpcIdentity,
    refusals: Arc<Refusals>,
    epochs: OnceLock<MapEpochs>,
    payloads: OnceLock<Arc<Pool>>,
    channels: ReadMostly<BTreeMap<(String, Class), Channel>>,
    links: ReadMostly<BTreeMap<(Target, Class), Arc<Link>>>,
    /// Nodes that are somewhere else than they are asked for.
    moved: ReadMostly<BTreeMap<Target, Arc<str>>>,
    windows: ReadMostly<BTreeMap<DriveId, Arc<SendWindow>>>,
    bulk_connections: AtomicU8,
    next_bulk: AtomicU8,
    next_fetch: AtomicU8,
    calls: AtomicU32,
}

impl Peers {
    pub fn new(env: Env, identity: RpcIdentity) -> Self {
        Self(Opaque::new(Shared {
            refusals: Arc::new(Refusals::new(Arc::clone(&env.clock))),
            env,
            identity,
            epochs: OnceLock::new(),
            payloads: OnceLock::new(),
            channels: ReadMostly::default(),
            links: ReadMostly::default(),
            moved: ReadMostly::default(),
            windows: ReadMostly::default(),
            bulk_connections: AtomicU8::new(BULK_CONNECTIONS),
            next_bulk: AtomicU8::new(0),
            next_fetch: AtomicU8::new(0),
            calls: AtomicU32::new(0),
        }))
    }

    /// The number of connections to each peer for bulk bodies, and for fetches.
    pub fn set_bulk_connections(&self, connections: u8) {
        self.0.bulk_connections.store(connections.max(1), Ordering::Relaxed);
    }

    /// Allows this many payload connections to all peers together. The first limit stays.
    pub fn set_payload_connections(&self, connections: usize) {
        self.0.payloads.get_or_init(|| Pool::start(self.connector(), connections));
    }

    pub fn env(&self) -> &Env {
        &self.0.env
    }

    pub fn identity(&self) -> &RpcIdentity {
        &self.0.identity
    }

    /// Which map this node knows: calls say so from now on, and the peer waits until it knows that one too. The first
    /// one set stays.
    pub fn map_epoch(&self, epochs: MapEpochs) {
        // A second one would tell the same.
        let _ = self.0.epochs.set(epochs);
    }

    /// The channel to a node at `host:port`. Calls on it carry no identity: see [`Self::service`].
    pub fn channel(&self, address: &str, class: Class) -> Channel {
        let connections = self.0.bulk_connections.load(Ordering::Relaxed);
        let (class, windows) = match class {
            Class::Small => (Class::Small, WINDOWS),
            Class::Bulk(number) => (Class::Bulk(number % connections), WINDOWS),
            Class::Fetch(number) => (Class::Fetch(number % connections), FETCH_WINDOWS),
        };
        let key = (address.to_owned(), class);
        if let Some(channel) = self.0.channels.read().get(&key) {
            return channel.clone();
        }
        self.0.channels.write().entry(key).or_insert_with(|| self.open(address, windows)).clone()
    }

    /// For generated clients: `MetadataServiceClient::new(peers.service(target, Class::Small))`.
    pub fn service(&self, target: impl Into<Target>, class: Class) -> PeerService {
        let mut target = target.into();
        if let Some(address) = self.0.moved.read().get(&target) {
            target.address = Arc::clone(address);
        }
        PeerService { channel: self.channel(&target.address, class), stamp: self.stamp(), target }
    }

    /// A node was found elsewhere: whatever is for it at the address that it is known by goes there from now on.
    pub fn found(&self, target: Target, address: &str) {
        self.0.moved.write().insert(target.clone(), address.into());
        self.0.links.write().retain(|(known, _), _| *known != target);
    }

    /// Forgets where nodes were found that are known by another address since.
    pub fn keep_found(&self, is_known: impl Fn(NodeId, &str) -> bool) {
        let mut moved = self.0.moved.write();
        moved.retain(|target, _| target.node.is_some_and(|node| is_known(node, &target.address)));
    }

    /// A small call, over the peer's stream. [`never_sent`](crate::never_sent) says of a failed
    /// one whether it surely was not carried out. Cancel-safe: dropped, the call is withdrawn, though it may have been
    /// carried out.
    pub async fn call(
        &self,
        target: impl Into<Target>,
        method: Method,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Status> {
        self.call_on((target.into(), Class::Small), method, payload, limit).await
    }

    /// The same on a connection for fetches, so that a reply with object data delays no metadata.
    pub async fn call_fetch(
        &self,
        target: Target,
        method: Method,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Status> {
        self.call_on((target, Class::Fetch(self.call_connection())), method, payload, limit).await
    }

    /// The same on a bulk connection, for a call with object data.
    pub async fn call_bulk(
        &self,
        target: Target,
        method: Method,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Status> {
        self.call_on((target, Class::Bulk(self.call_connection())), method, payload, limit).await
    }

    fn call_connection(&self) -> u8 {
        let turn = self.0.calls.fetch_add(1, Ordering::Relaxed) / CALLS_PER_TURN;
        u8::try_from(turn % u32::from(self.0.bulk_connections.load(Ordering::Relaxed))).unwrap_or_default()
    }

    async fn call_on(
        &self,
        route: (Target, Class),
        method: Method,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Status> {
        if payload.len() > MAX_MESSAGE_BYTES {
            let long = Status::out_of_range(format!("a call of {} bytes is too long", payload.len()));
            return Err(NotBegun::NotSent.mark(long));
        }
        let mut payload = payload;
        loop {
            let link = self.link(&route);
            let epoch = self.0.epochs.get().map_or(0, |epochs| epochs.current().0);
            match link.call(method, payload, epoch, limit).await {
                Ok(result) => return result,
                // It ended between the two lines; the next one is a new one.
                Err(Ended(back)) => payload = back,
            }
        }
    }

    fn link(&self, route: &(Target, Class)) -> Arc<Link> {
        let live =
            |links: &BTreeMap<_, Arc<Link>>| links.get(route).filter(|link| !link.has_ended()).cloned();
        if let Some(link) = live(&self.0.links.read()) {
            return link;
        }
        let mut links = self.0.links.write();
        if let Some(link) = live(&links) {
            return link;
        }
        let (target, class) = route;
        let service = self.service(target, *class);
        let refusals = Arc::clone(&self.0.refusals);
        let link = Arc::new(Link::open(&self.0.env, service, &target.address, refusals));
        links.insert(route.clone(), Arc::clone(&link));
        link
    }

    /// The next bulk connection in turn.
    pub fn bulk(&self, target: impl Into<Target>) -> PeerService {
        self.service(target, Class::Bulk(self.0.next_bulk.fetch_add(1, Ordering::Relaxed)))
    }

    /// The next connection for fetches in turn.
    pub fn fetch(&self, target: impl Into<Target>) -> PeerService {
        self.service(target, Class::Fetch(self.0.next_fetch.fetch_add(1, Ordering::Relaxed)))
    }

    /// The window that all streams of this node to a drive of another node share.
    pub fn send_window(&self, drive: DriveId) -> Arc<SendWindow> {
        if let Some(window) = self.0.windows.read().get(&drive) {
            return Arc::clone(window);
        }
        Arc::clone(self.0.windows.write().entry(drive).or_default())
    }

    /// For clients made from a channel: `XClient::with_interceptor(peers.channel(..), peers.stamp())`.
    pub fn stamp(&self) -> Stamp {
        Stamp(self.0.clone())
    }

    /// Later calls to this address use new connections. Calls in flight continue.
    pub fn forget(&self, address: &str) {
        if let Some(pool) = self.0.payloads.get() {
            pool.forget(address);
        }
        self.0.channels.write().retain(|(known, _), _| known != address);
        self.0.links.write().retain(|(known, _), _| *known.address != *address);
    }

    fn open(&self, address: &str, windows: Windows) -> Channel {
        // An address that makes no URI makes a channel to nowhere: calls on it fail as those to any dead peer do.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .unwrap_or_else(|_| Endpoint::from_static("http://invalid.invalid:1"));
        endpoint
            .max_frame_size(FRAME_BYTES)
            .initial_stream_window_size(windows.stream_bytes)
            .initial_connection_window_size(windows.connection_bytes)
            // Frames that arrive for a call that was cancelled a while ago count as errors, and h2 would close the
            // connection after 1024 of them in its lifetime.
            .http2_max_local_error_reset_streams(None)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .executor(TaskExecutor(self.0.env.tasks.clone()))
            .connect_with_connector_lazy(self.connector())
    }

    fn connector(&self) -> Connector {
        Connector {
            env: self.0.env.clone(),
            identity: self.0.identity.clone(),
            refusals: Arc::clone(&self.0.refusals),
        }
    }
}

/// Lets hyper start its connection tasks through the environment. They end with their connection.
#[derive(Clone, Debug)]
pub(crate) struct TaskExecutor(pub(crate) Tasks);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for TaskExecutor {
    fn execute(&self, task: F) {
        self.0.spawn("rpc-connection", task).detach();
    }
}
