//! The idle payload connections of a node to its peers.
//!
//! A call never waits for a connection. If none is idle, it uses HTTP/2, and one is opened for later calls. A call that is
//! cancelled closes its connection.

use super::{
    Capacity, IDLE_MAX,
    message::{self, Incoming, broken},
    socket::Socket,
};
use crate::{connector::Connector, metrics::PayloadMetrics, tuning::HANDSHAKE_TIMEOUT};
use ashlar_runtime::{
    ClockExt, TaskHandle, TaskSet,
    sync::{Mutex, lock},
};
use http::{Request, Response};
use std::{
    borrow::Borrow,
    collections::BTreeMap,
    future::poll_fn,
    sync::{Arc, Weak},
    task::Poll,
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Status, body::Body};

/// Handshakes with one peer at a time. Under load each takes long, and calls use HTTP/2 meanwhile.
const OPENING_MAX: usize = 4;
/// The time after a handshake before the next one begins, which bounds their cost when many calls are cancelled.
const OPEN_PAUSE: Duration = Duration::from_millis(20);
/// The time before another attempt after the peer was full or unreachable.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Pool {
    connector: Connector,
    capacity: Capacity,
    /// A write lasts as long as its client wants, so a third of the connections is kept for reads.
    writes: Arc<Semaphore>,
    peers: Mutex<BTreeMap<Arc<str>, Peer>>,
    metrics: PayloadMetrics,
    tasks: TaskSet,
}

#[derive(Debug, Default)]
struct Peer {
    /// Idle connections, each with the start of its last call. The server's idle time cannot have begun earlier.
    idle: Vec<(Duration, Arc<Socket>)>,
    /// The earliest time for another connection.
    next_open: Duration,
    opening: usize,
    /// Connections whose call began before this time do not return.
    forgotten: Duration,
}

impl Pool {
    pub(crate) fn start(connector: Connector, connections: usize) -> Arc<Self> {
        let (env, capacity) = (connector.env.clone(), Capacity::new(connections));
        let metrics = PayloadMetrics::new(connector.identity.node());
        let writes = Arc::new(Semaphore::new(connections - connections / 3));
        let pool = Arc::new(Self {
            connector,
            capacity,
            writes,
            peers: Mutex::default(),
            metrics,
            tasks: TaskSet::new(),
        });
        let weak = Arc::downgrade(&pool);
        pool.tasks.push(env.tasks.spawn("rpc-payload-idle", async move {
            while weak.upgrade().map(|pool| pool.close_idle()).is_some() {
                env.clock.sleep(IDLE_MAX / 2).await;
            }
        }));
        pool
    }

    fn now(&self) -> Duration {
        self.connector.env.clock.monotonic()
    }

    fn close_idle(&self) {
        let now = self.now();
        lock(&self.peers).retain(|_, peer| {
            peer.idle.retain(|(used, _)| now < *used + IDLE_MAX);
            !peer.idle.is_empty() || peer.opening > 0 || now < peer.next_open.max(peer.forgotten + IDLE_MAX)
        });
    }

    pub(crate) fn forget(&self, address: &str) {
        let now = self.now();
        self.with_peer(&address.into(), |peer| {
            peer.idle.clear();
            peer.forgotten = now;
        });
    }

    fn with_peer<T>(&self, address: &Arc<str>, change: impl FnOnce(&mut Peer) -> T) -> T {
        change(lock(&self.peers).entry(Arc::clone(address)).or_default())
    }

    pub(crate) fn take_for_write(self: &Arc<Self>, address: &Arc<str>) -> Option<PayloadConnection> {
        let Ok(place) = Arc::clone(&self.writes).try_acquire_owned() else {
            self.metrics.fallbacks.increment(1);
            return None;
        };
        let mut connection = self.take(address)?;
        connection._write_place = Some(place);
        Some(connection)
    }

    pub(crate) fn take(self: &Arc<Self>, address: &Arc<str>) -> Option<PayloadConnection> {
        let (now, pool, address) = (self.now(), Arc::downgrade(self), Arc::clone(address));
        while let Some((used, socket)) = self.with_peer(&address, |peer| peer.idle.pop()) {
            if now < used + IDLE_MAX && socket.is_open() {
                self.metrics.calls.increment(1);
                return Some(PayloadConnection {
                    pool: Arc::clone(self),
                    address,
                    socket,
                    began: now,
                    _sending: None,
                    _write_place: None,
                });
            }
        }
        self.metrics.fallbacks.increment(1);
        let place = Arc::clone(&self.capacity.places).try_acquire_owned().ok()?;
        self.with_peer(&address, |peer| {
            (peer.next_open <= now && peer.opening < OPENING_MAX).then(|| peer.opening += 1)
        })?;
        let opening = open(pool, self.connector.clone(), address, place);
        self.tasks.push(self.connector.env.tasks.spawn("rpc-payload-open", opening));
        None
    }
}

/// Adds a connection to the pool. Failures are not reported: calls over HTTP/2 meet the same ones.
#[ashlar_runtime::boxed]
async fn open(pool: Weak<Pool>, connector: Connector, address: Arc<str>, place: OwnedSemaphorePermit) {
    let opening = async {
        let buffers = pool.upgrade()?.capacity.buffers.clone();
        let socket =
            Socket::open(connector.connect_for_payloads(&address).await?, buffers, place).await.ok()?;
        // The peer's first frame shows that it has accepted this node's certificate, and has room.
        poll_fn(|context| socket.poll_frame(context)).await.ok()?;
        Some(Arc::new(socket))
    };
    let socket = connector.env.clock.timeout(HANDSHAKE_TIMEOUT, opening).await.ok().flatten();
    let Some(pool) = pool.upgrade() else { return };
    let now = pool.now();
    pool.with_peer(&address, |peer| {
        peer.opening -= 1;
        peer.next_open = peer.next_open.max(now + if socket.is_some() { OPEN_PAUSE } else { REFUSED_PAUSE });
        peer.idle.extend(socket.map(|socket| (now, socket)));
    });
}

/// A connection for one call. It returns to its pool if that call is completed.
#[derive(Debug)]
pub struct PayloadConnection {
    pool: Arc<Pool>,
    address: Arc<str>,
    socket: Arc<Socket>,
    began: Duration,
    _sending: Option<TaskHandle>,
    _write_place: Option<OwnedSemaphorePermit>,
}

impl PayloadConnection {
    /// Dropping the future or the response cancels the call. The caller sets the deadline.
    pub(crate) async fn call(mut self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (request, body) = request.into_parts();
        let head = message::head(request.uri.path(), &request.headers);
        let clock = Arc::clone(&self.pool.connector.env.clock);
        let (socket, sending_clock) = (Arc::clone(&self.socket), Arc::clone(&clock));
        let mut sending = Box::pin(async move {
            // The response reports a broken connection.
            let _ = message::send(&socket, &*sending_clock, head, body).await;
        });
        // A request that is complete already needs no task.
        if poll_fn(|context| Poll::Ready(sending.as_mut().poll(context))).await.is_pending() {
            self._sending = Some(self.pool.connector.env.tasks.spawn("rpc-payload-send", sending));
        }
        let (_, headers) = message::next_head(&self.socket).await.map_err(|error| {
            // The peer has probably restarted, so the other connections to it are broken too.
            self.pool.with_peer(&self.address, |peer| peer.idle.clear());
            broken(&error)
        })?;
        let mut response = Response::new(Body::new(Incoming::response(self, &clock)));
        *response.headers_mut() = headers;
        Ok(response)
    }
}

impl Borrow<Socket> for PayloadConnection {
    fn borrow(&self) -> &Socket {
        &self.socket
    }
}

impl Drop for PayloadConnection {
    fn drop(&mut self) {
        if self.socket.finish_call() {
            let idle = (self.began, Arc::clone(&self.socket));
            self.pool.with_peer(&self.address, |peer| {
                peer.idle.extend((self.began >= peer.forgotten).then_some(idle));
            });
        }
    }
}
