//! Payload connections: TLS connections that carry one gRPC call at a time, without HTTP/2.
//!
//! The task that needs a message reads it from the socket itself. There is no connection task to wake, and data is
//! decrypted right before it is used, while it is in the CPU cache. TCP does the flow control, so a stalled call delays
//! no other. Requests and responses are those of HTTP/2, and pass the same admission.
//!
//! `socket` has the frames, `message` sends and receives a request or response, `pool` is the caller's end, and this file
//! is the server's. `docs/formats/payload-connection.md` describes the wire.

mod message;
mod pool;
mod socket;
mod stream;

pub use pool::PayloadConnection;
pub(crate) use pool::Pool;

use crate::tls::stream::{Accepted, Established};
use ashlar_runtime::{ClockExt, Connection, Env, buf::BufPool};

use http::{Request, Response};
use socket::{Kind, Socket};
use std::{future::poll_fn, io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::{Semaphore, watch},
};
use tonic::body::Body;

/// The memory of a connection whose peer does not read: one encrypted burst, the buffers of TLS, and its part of the pool.
pub const PAYLOAD_CONNECTION_BYTES: u64 = (288 << 10) + POOLED_BYTES as u64;
/// A caller closes a connection that it has not used for so long, which frees its place for other nodes.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Receive buffers that are kept for reuse, for each connection.
const POOLED_BYTES: usize = 96 << 10;

/// The limit and the buffers of a node's incoming connections, or of its outgoing ones.
#[derive(Clone, Debug)]
pub(crate) struct Capacity {
    places: Arc<Semaphore>,
    buffers: BufPool,
}

impl Capacity {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            places: Arc::new(Semaphore::new(connections)),
            buffers: BufPool::new(connections * POOLED_BYTES),
        }
    }
}

/// Without TLS there is no negotiation, so the first byte shows the protocol.
pub(crate) async fn accept_plain(connection: Box<dyn Connection>) -> io::Result<Accepted> {
    let mut tcp = BufReader::new(connection);
    Ok(if tcp.fill_buf().await?.starts_with(&[Kind::Ping as u8]) {
        Accepted::Payloads(Box::new(Established { tcp, tls: None }))
    } else {
        Accepted::Http2(Box::new(tcp))
    })
}

/// Answers calls until the caller leaves or the server closes. A connection beyond the capacity is closed unused.
pub(crate) async fn serve<F: Future<Output = Response<Body>>>(
    env: &Env,
    capacity: &Capacity,
    connection: Established,
    mut closing: watch::Receiver<bool>,
    answer: impl Fn(Request<Body>) -> F,
) -> io::Result<()> {
    let Ok(place) = Arc::clone(&capacity.places).try_acquire_owned() else { return Ok(()) };
    let socket = Arc::new(Socket::open(connection, capacity.buffers.clone(), place).await?);
    // A handler that still has the previous request's body would read the frames of the next.
    while Arc::strong_count(&socket) == 1 {
        let (path, headers) = tokio::select! {
            biased;
            head = env.clock.timeout(2 * IDLE_MAX, message::next_head(&socket)) => {
                head.map_err(|_| io::ErrorKind::TimedOut)??
            }
            _ = closing.wait_for(|closing| *closing) => break,
        };
        let mut request =
            Request::new(Body::new(message::Incoming::request(Arc::clone(&socket), &env.clock)));
        *request.uri_mut() = path.parse().map_err(|_| io::ErrorKind::InvalidData)?;
        *request.headers_mut() = headers;
        let (response, body) = tokio::select! {
            biased;
            response = answer(request) => response.into_parts(),
            () = poll_fn(|context| socket.poll_cancelled(context)) => break,
        };
        message::send(&socket, &*env.clock, message::head("", &response.headers), body).await?;
    }
    Ok(())
}
