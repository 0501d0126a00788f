//! HTTP/2 on one connection: many requests side by side, each a task of its own.
//!
//! Owns what HTTP/1.1 gets from its one request at a time: that the client cannot make the server hold much, and that
//! a response which is not taken, or a connection on which nothing happens, comes to an end.

mod streams;

use super::{
    Client, HEAD_LEN_MAX,
    hyper_clock::HyperClock,
    places::{ConnectionPermit, REST_MIN, Resting},
    read_ahead::ReadAhead,
    stopped,
};
use crate::{service::S3Service, tenants::ticket::SharedPlaces};
use ashlar_runtime::{ClockExt, Connection, TaskSet, Tasks};
use futures_util::FutureExt;
use hyper::{body::Incoming, header, rt::Executor, server::conn::http2, service::service_fn};
use hyper_util::rt::TokioIo;
use std::{
    convert::Infallible,
    future::Future,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use streams::Streams;
use tokio::sync::watch;
use tracing::{error, warn};

/// What a connection may hold.
#[derive(Clone, Copy, Debug)]
struct Share {
    /// Wide places that it takes.
    wide: u32,
    /// Open places that it takes besides its own.
    further: usize,
    /// Bytes of request bodies that the client may send ahead of their readers, for one request and for all of them.
    stream_window: u32,
    connection_window: u32,
    /// Bytes of one response that wait for the connection.
    send_len_max: usize,
    /// Of the requests that are allowed at a time, one in so many.
    streams_part: u32,
}

/// The first for which there is room. With the first, uploads run at full speed over any network within a site and most
/// beyond. The last is the least that HTTP/2 allows.
const SHARES: [Share; 3] = [
    Share {
        wide: 9,
        further: 0,
        stream_window: 1 << 20,
        connection_window: 4 << 20,
        send_len_max: 64 << 10,
        streams_part: 1,
    },
    Share {
        wide: 1,
        further: 0,
        stream_window: 128 << 10,
        connection_window: 256 << 10,
        send_len_max: 16 << 10,
        streams_part: 8,
    },
    Share {
        wide: 0,
        further: 2,
        stream_window: 32 << 10,
        connection_window: 65_535,
        send_len_max: 16 << 10,
        streams_part: 32,
    },
];
/// Between two pings, and for the answer to one: a client that vanished is noticed after both.
const PING: Duration = Duration::from_secs(20);

/// Serves until the client is done, nothing was asked for too long, or the server stops and requests in flight had their
/// time.
pub(super) async fn serve(
    service: Arc<S3Service>,
    stream: ReadAhead<Box<dyn Connection>>,
    client: Client,
    place: &ConnectionPermit,
    stopping: &mut watch::Receiver<bool>,
) -> Result<(), hyper::Error> {
    let limits = &service.shared.config.connections;
    let clock = &service.shared.env.clock;
    let [best, fair, least] = SHARES;
    let wide = |share: Share| place.places.widen(share.wide).map(|permit| (share, Some(permit)));
    let (share, _wide) = wide(best).or_else(|| wide(fair)).unwrap_or((least, None));
    let count = u32::try_from(1 + place.grow(share.further)).expect("a share has few places");
    let places = SharedPlaces { count, held: Arc::default() };
    let streams = Streams::new(Arc::clone(clock));
    let has_served = Arc::new(AtomicBool::new(false));
    let requests = service_fn(|mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(places.clone());
        let (service, stream, has_served) = (Arc::clone(&service), streams.begin(), Arc::clone(&has_served));
        async move {
            client.mark(&mut request);
            let mut response = service.handle(request).await;
            has_served.fetch_or(response.status().is_success(), Ordering::Relaxed);
            // Means nothing here: what was refused ends its own stream only.
            response.headers_mut().remove(header::CONNECTION);
            Ok::<_, Infallible>(response.map(|body| stream.respond(body)))
        }
    });
    let tasks = StreamTasks { tasks: service.shared.env.tasks.clone(), running: Arc::default(), client };
    let _ended_with_this = AbortAll(Arc::clone(&tasks.running));
    let connection = http2::Builder::new(tasks)
        .timer(HyperClock::new(Arc::clone(clock)))
        .auto_date_header(false)
        .max_concurrent_streams((limits.http2_streams_max / share.streams_part).max(1))
        .max_header_list_size(u32::try_from(HEAD_LEN_MAX).expect("64 KiB"))
        .initial_stream_window_size(share.stream_window)
        .initial_connection_window_size(share.connection_window)
        .max_send_buf_size(share.send_len_max)
        .keep_alive_interval(PING)
        .keep_alive_timeout(PING)
        .serve_connection(TokioIo::new(stream), requests);
    let (mut connection, mut stop) = (pin!(connection), pin!(stopped(stopping)));
    let mut resting: Option<Resting<'_>> = None;
    let stopped = loop {
        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = stop.as_mut() => break true,
            () = clock.sleep(REST_MIN) => {
                streams.give_up(limits.write_idle_max);
                let idle = streams.idle();
                if idle >= limits.head_time_max {
                    break false;
                }
                resting = (idle >= REST_MIN).then(|| place.rest(clock.monotonic().saturating_sub(idle)));
            }
            // A request that begins at this moment is served to its end all the same.
            () = async {
                match &resting {
                    Some(resting) => resting.called().await,
                    None => std::future::pending().await,
                }
            } => break false,
        }
    };
    connection.as_mut().graceful_shutdown();
    let patience = async {
        // A client that was only refused need not acknowledge the shutdown: others may be waiting for its place.
        if !stopped && !has_served.load(Ordering::Relaxed) {
            clock.sleep(REST_MIN).await;
            if !has_served.load(Ordering::Relaxed) && !streams.idle().is_zero() {
                return;
            }
        }
        // The end of a last response may still be on its way, and a request that came just now is served to its end.
        while !stopped && clock.timeout(limits.write_idle_max, stop.as_mut()).await.is_err() {
            streams.give_up(limits.write_idle_max);
            if !streams.idle().is_zero() {
                break;
            }
        }
        clock.sleep(limits.shutdown_time_max).await;
    };
    tokio::select! {
        ended = connection => ended,
        () = patience => {
            if stopped {
                warn!(peer = %client.address.0, "requests were still running at the end of the shutdown and were aborted");
            }
            Ok(())
        }
    }
}

/// Runs the requests of one connection.
#[derive(Clone)]
struct StreamTasks {
    tasks: Tasks,
    running: Arc<TaskSet>,
    client: Client,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamTasks {
    fn execute(&self, stream: F) {
        let peer = self.client.address.0;
        self.running.push(self.tasks.spawn("s3-stream", async move {
            if AssertUnwindSafe(stream).catch_unwind().await.is_err() {
                error!(%peer, "a request panicked; its stream is reset");
            }
        }));
    }
}

/// Requests end with their connection. They hold the set that holds them, so somebody else has to empty it.
struct AbortAll(Arc<TaskSet>);

impl Drop for AbortAll {
    fn drop(&mut self) {
        self.0.abort_all();
    }
}
