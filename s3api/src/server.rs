//! Sockets of the S3 front end: accept loop, connections, graceful shutdown.
//!
//! Owns the bounds of what an unauthenticated client can hold: open connections, the time and size of a request's
//! head, the time that a response may stand still. HTTP/1.1 and HTTP/2, in the clear or over TLS; nothing is waited for
//! in the accept loop but a place and the next connection.

mod http1;
mod http2;
mod hyper_clock;
mod opening;
mod places;
mod proxy_header;
mod read_ahead;
mod stream;
mod tls;

pub use tls::{CertificateError, S3Tls, ServerCertificate};

use crate::{
    connection::{ClientAddress, Forwarded, Security},
    metrics::OpenConnection,
    service::S3Service,
};
use ashlar_runtime::{ClockExt, Connection, Listener, TaskSet};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use opening::{Opened, Version};
use places::{ConnectionPermit, ConnectionPermits};
use std::{
    future::Future,
    net::SocketAddr,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use stream::ClientStream;
use tokio::sync::watch;
use tracing::{debug, error, info, warn};

/// A request's line and headers; S3 itself allows 8 KiB, and signed URLs with long keys have been seen beyond that.
const HEAD_LEN_MAX: usize = 64 << 10;
/// The unsent bytes that the kernel buffers for a client. By default a stalled download would hold about 4 MiB.
const UNSENT_MAX: u32 = 256 << 10;
/// The longest frame of an object's bytes.
const UNIT_LEN_MAX: usize = 64 << 10;
/// How long to wait when the system has no file descriptors left.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// A client that has just connected when the server stops has so long to bring the request that it connected for.
const ARRIVING: Duration = Duration::from_millis(200);

/// What the server itself knows of a client.
#[derive(Clone, Copy, Debug)]
struct Client {
    address: ClientAddress,
    security: Security,
    /// Address and security are as a proxy reported them.
    is_forwarded: bool,
}

impl Client {
    fn new(peer: SocketAddr, security: Security) -> Self {
        Self {
            address: ClientAddress(SocketAddr::new(peer.ip().to_canonical(), peer.port())),
            security,
            is_forwarded: false,
        }
    }

    fn mark<B>(self, request: &mut http::Request<B>) {
        request.extensions_mut().insert(self.address);
        request.extensions_mut().insert(self.security);
        if self.is_forwarded {
            request.extensions_mut().insert(Forwarded);
        }
    }
}

impl S3Service {
    /// Accepts and serves connections until `shutdown` is ready. Then it accepts no more, lets requests in flight
    /// finish for a bounded time and aborts the rest. Not cancel-safe in spirit: dropping it aborts all requests.
    pub async fn serve(
        self: Arc<Self>,
        listener: Box<dyn Listener>,
        shutdown: impl Future<Output = ()> + Send,
    ) {
        self.serve_boxed(listener, Box::pin(shutdown)).await;
    }

    /// Neither generic nor `async`, so that the operations are compiled here and not in the caller's crate.
    fn serve_boxed(
        self: Arc<Self>,
        listener: Box<dyn Listener>,
        shutdown: BoxFuture<'_, ()>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(self.accept_until(listener, shutdown))
    }

    async fn accept_until(self: Arc<Self>, listener: Box<dyn Listener>, mut shutdown: BoxFuture<'_, ()>) {
        let limits = &self.shared.config.connections;
        let places = ConnectionPermits::new(
            limits,
            Arc::clone(&self.shared.config.node),
            Arc::clone(&self.shared.env.clock),
        );
        if let Err(error) = listener.limit_unsent(UNSENT_MAX) {
            warn!(%error, "cannot limit the kernel's send buffers; stalled downloads will use more memory");
        }
        let connections = TaskSet::new();
        let (stop, stopping) = watch::channel(false);
        let what = if self.shared.config.pages.is_some() {
            "the console"
        } else if self.shared.config.serves_websites {
            "websites"
        } else {
            "S3"
        };
        info!(address = ?listener.local_addr().ok(), "serving {what}");
        let begin = |(stream, peer): (Box<dyn Connection>, SocketAddr), place: ConnectionPermit| {
            let (service, stopping) = (Arc::clone(&self), stopping.clone());
            connections.push(self.shared.env.tasks.spawn("s3-connection", async move {
                let work = AssertUnwindSafe(service.connection(stream, peer, &place, stopping));
                if work.catch_unwind().await.is_err() {
                    error!(%peer, "a request panicked; its connection is closed");
                }
            }));
        };
        loop {
            // Accepted first: no connection is closed for a client that there is not.
            let accepted = async {
                let accepted = listener.accept().await?;
                std::io::Result::Ok((accepted, places.take().await))
            };
            let accepted = tokio::select! {
                biased;
                () = shutdown.as_mut() => break,
                accepted = accepted => accepted,
            };
            match accepted {
                Ok((accepted, place)) => begin(accepted, place),
                Err(error) => {
                    warn!(%error, "cannot accept an S3 connection; retrying");
                    // The process may have no file descriptor left.
                    places.call_one();
                    self.shared.env.clock.sleep(ACCEPT_RETRY).await;
                }
            }
        }
        // What waits in the listener's queue has connected to a server that served.
        while let Some(Ok(accepted)) = listener.accept().now_or_never() {
            let Some(place) = places.take().now_or_never() else { break };
            begin(accepted, place);
        }
        drop(listener);
        self.shared.stopping.store(true, Ordering::Relaxed);
        stop.send_replace(true);
        // Each connection bounds its own end.
        connections.join_all().await;
    }

    async fn connection(
        self: Arc<Self>,
        stream: Box<dyn Connection>,
        peer: SocketAddr,
        place: &ConnectionPermit,
        mut stopping: watch::Receiver<bool>,
    ) {
        let _counted = OpenConnection::new(Arc::clone(&self.shared.config.node));
        let limits = &self.shared.config.connections;
        let clock = &self.shared.env.clock;
        let unread = Arc::new(AtomicBool::new(false));
        let mut stream =
            ClientStream::new(stream, Arc::clone(clock), limits.write_idle_max, Arc::clone(&unread));
        let tls = self.shared.config.tls.as_ref();
        let resting = place.rest(clock.monotonic());
        let stopped = async {
            stopped(&mut stopping).await;
            clock.sleep(ARRIVING).await;
        };
        let mut proxied = None;
        let opening = async {
            if self.shared.config.proxies.sends_proxy_header(peer.ip()) {
                proxied = Some(proxy_header::read(&mut stream).await?);
            }
            opening::open(stream, tls).await
        };
        let opened = tokio::select! {
            // Received bytes take priority, so that their sender gets a response.
            biased;
            opened = clock.timeout(limits.head_time_max, opening) => opened,
            () = stopped => return,
            () = resting.called() => return,
        };
        drop(resting);
        let Opened { stream, version, security } = match opened {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => return debug!(%peer, %error, "a connection ended before its first request"),
            Err(_) => return debug!(%peer, "timed out waiting for the first request of a connection"),
        };
        let client = match proxied {
            None => Client::new(peer, security),
            Some(header) => {
                let security = if header.is_tls { Security::TlsAtProxy } else { security };
                Client { is_forwarded: true, ..Client::new(header.client.unwrap_or(peer), security) }
            }
        };
        let service = Arc::clone(&self);
        let ended = match version {
            Version::Http1 => http1::serve(service, stream, client, unread, place, &mut stopping).await,
            Version::Http2 => Box::pin(http2::serve(service, stream, client, place, &mut stopping)).await,
        };
        if let Err(error) = ended {
            debug!(%peer, %error, "a connection ended with an error");
        }
    }
}

/// A frame for a client that may stall. A unit of an object is copied, because it would keep its whole read buffer alive.
/// Longer frames are documents, which keep their memory reserved.
fn detached(data: Bytes) -> Bytes {
    if data.len() <= UNIT_LEN_MAX { Bytes::copy_from_slice(&data) } else { data }
}

/// Ready when the server stops.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    // An error means that the server is gone, which ends the wait as well.
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response_body::ResponseBody;

    /// Takes the first frame of a response that begins with one unit of a larger buffer.
    pub(super) async fn assert_keeps_no_read_buffer<B: http_body::Body<Data = Bytes> + Unpin>(
        respond: impl FnOnce(ResponseBody) -> B,
    ) {
        let buffer = Bytes::from(vec![7; 256 << 10]);
        let units = futures_util::stream::iter([Ok(buffer.slice(..64 << 10))]);
        let mut body = respond(ResponseBody::unrecorded_stream(Box::pin(units)));
        let frame = http_body_util::BodyExt::frame(&mut body).await;
        assert!(matches!(frame, Some(Ok(_))) && buffer.is_unique());
    }

    #[test]
    fn requests_carry_what_is_known_of_their_client() {
        let mut request = http::Request::new(());
        Client::new("[::ffff:10.0.0.1]:7".parse().unwrap(), Security::Tls13).mark(&mut request);
        let address = "10.0.0.1:7".parse().unwrap();
        assert_eq!(request.extensions().get(), Some(&ClientAddress(address)));
        assert_eq!(request.extensions().get(), Some(&Security::Tls13));
    }
}
