//! HTTP/1.1 on one connection: a request after the other, each response before the next head is read.
//!
//! Lifecycle: busy, while hyper has the stream -> resting, when nothing was asked for a moment: hyper and its buffers are
//! gone, and the connection may be closed for a new client -> busy again with the first byte of a request.

mod room;

use super::{
    Client, HEAD_LEN_MAX,
    hyper_clock::HyperClock,
    places::{ConnectionPermit, REST_MIN},
    read_ahead::ReadAhead,
    stopped,
};
use crate::service::S3Service;
use ashlar_runtime::{ClockExt, Connection};
use hyper::{
    StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use room::{BudgetedStream, BufferBudget};
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{io::AsyncWriteExt, sync::watch};
use tracing::warn;

/// Read and write buffer of one connection: large enough that a body moves in few system calls.
const BUFFER_LEN_MAX: usize = 256 << 10;
/// Under TLS, which has buffers of its own and hands out 16 KiB at a time.
const SECURE_BUFFER_LEN_MAX: usize = 128 << 10;
/// User metadata of 2 KiB may come as hundreds of short headers.
const HEADERS_MAX: usize = 512;
/// A client that was answered before it had sent its request is left so long to read the answer before its connection
/// may be closed for another client. This does not apply after 503: clients retry a reset connection just the same.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// Serves until the client is done, or the server stops and the request in flight had its time. `unread` is raised when
/// a request was answered before it was read to its end.
pub(super) async fn serve(
    service: Arc<S3Service>,
    mut stream: ReadAhead<Box<dyn Connection>>,
    client: Client,
    unread: Arc<AtomicBool>,
    place: &ConnectionPermit,
    stopping: &mut watch::Receiver<bool>,
) -> Result<(), hyper::Error> {
    let is_shed = AtomicBool::new(false);
    loop {
        let (left, quiet_since) = busy(&service, stream, client, &unread, &is_shed, place, stopping).await?;
        stream = left;
        let goes_on = match quiet_since {
            Some(since) => rests(&service, &mut stream, since, place, stopping).await,
            None => false,
        };
        if !goes_on {
            let answer_time = if is_shed.into_inner() { Duration::ZERO } else { ANSWER_TIME };
            close(&service, stream, answer_time, place, stopping).await;
            return Ok(());
        }
    }
}

/// Ends with the stream when nothing was asked for a moment, and says since when; or, without that, after the last response.
async fn busy(
    service: &Arc<S3Service>,
    stream: ReadAhead<Box<dyn Connection>>,
    client: Client,
    unread: &Arc<AtomicBool>,
    is_shed: &AtomicBool,
    place: &ConnectionPermit,
    stopping: &mut watch::Receiver<bool>,
) -> Result<(ReadAhead<Box<dyn Connection>>, Option<Duration>), hyper::Error> {
    let limits = &service.shared.config.connections;
    let clock = &service.shared.env.clock;
    let room = BufferBudget::new(Arc::clone(&place.places), Arc::clone(clock));
    let requests = service_fn(|mut request: hyper::Request<Incoming>| {
        let (service, unread, running) = (Arc::clone(service), Arc::clone(unread), room.begin());
        async move {
            client.mark(&mut request);
            let mut response = service.handle(request).await;
            // The service closes a connection for this reason only.
            unread.fetch_or(response.headers().contains_key(header::CONNECTION), Ordering::Relaxed);
            is_shed.store(response.status() == StatusCode::SERVICE_UNAVAILABLE, Ordering::Relaxed);
            if place.is_wanted() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response.map(|body| running.respond(body)))
        }
    });
    let mut connection = http1::Builder::new()
        .timer(HyperClock::new(Arc::clone(clock)))
        .header_read_timeout(limits.head_time_max)
        .max_headers(HEADERS_MAX)
        .max_header_size(HEAD_LEN_MAX)
        .max_buf_size(if client.security.is_tls() { SECURE_BUFFER_LEN_MAX } else { BUFFER_LEN_MAX })
        .half_close(false)
        .serve_connection(TokioIo::new(BudgetedStream::new(stream, Arc::clone(&room))), requests);
    let quiet_since = loop {
        tokio::select! {
            biased;
            ended = &mut connection => {
                ended?;
                break None;
            }
            () = stopped(stopping) => {
                std::pin::Pin::new(&mut connection).graceful_shutdown();
                match clock.timeout(limits.shutdown_time_max, &mut connection).await {
                    Ok(ended) => ended?,
                    Err(_) => {
                        let peer = client.address.0;
                        warn!(%peer, "a request was still running at the end of the shutdown and was aborted");
                    }
                }
                break None;
            }
            () = clock.sleep(REST_MIN) => {
                let quiet_since = room.quiet_since();
                if quiet_since.is_some_and(|since| since + REST_MIN <= clock.monotonic()) {
                    break quiet_since;
                }
            }
        }
    };
    let parts = connection.into_parts();
    let mut stream = parts.io.into_inner().into_inner();
    stream.put_back(&parts.read_buf);
    Ok((stream, quiet_since))
}

/// Waits for the first byte of the next request. `false`: none came, and the connection shall be closed.
async fn rests(
    service: &S3Service,
    stream: &mut ReadAhead<Box<dyn Connection>>,
    since: Duration,
    place: &ConnectionPermit,
    stopping: &mut watch::Receiver<bool>,
) -> bool {
    let clock = &service.shared.env.clock;
    let end = since + service.shared.config.connections.head_time_max;
    let resting = place.rest(since);
    tokio::select! {
        // Received bytes take priority, so that their sender gets a response.
        biased;
        first = stream.fill() => first.is_ok_and(|bytes| !bytes.is_empty()),
        () = stopped(stopping) => false,
        () = resting.called() => false,
        () = clock.sleep(end.saturating_sub(clock.monotonic())) => false,
    }
}

/// Ends the connection so that the last response arrives.
async fn close(
    service: &S3Service,
    mut stream: ReadAhead<Box<dyn Connection>>,
    answer_time: Duration,
    place: &ConnectionPermit,
    stopping: &mut watch::Receiver<bool>,
) {
    let clock = &service.shared.env.clock;
    let resting = place.rest(clock.monotonic() + answer_time);
    let time_is_over = async {
        stopped(stopping).await;
        clock.sleep(service.shared.config.connections.shutdown_time_max).await;
    };
    tokio::select! {
        biased;
        // A client that is gone already is no event.
        _ = stream.shutdown() => {}
        () = resting.called() => {}
        () = time_is_over => {}
    }
}
