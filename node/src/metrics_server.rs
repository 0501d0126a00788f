//! `GET /metrics` in the Prometheus text format, and the node's health at `/health/...`.
//!
//! The recorder is the only process-wide state. S3 clients do not use this port, so it still answers when
//! they have exhausted the S3 port.

use ashlar_admin::running::Running;
use ashlar_runtime::{Env, Listener, TaskSet};
use ashlar_s3api::{backend::Health, health::Question};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    time::Duration,
};

static RECORDER: OnceLock<crate::metrics::Handle> = OnceLock::new();

/// Prometheus 3 refuses an answer that does not name its format.
const TEXT_FORMAT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
/// Histogram samples are buffered until they are aggregated.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Installs the process's metrics recorder; a second call does nothing.
pub fn install() {
    if RECORDER.get().is_some() {
        return;
    }
    match crate::metrics::keep() {
        Some(handle) => drop(RECORDER.set(handle)),
        None => tracing::warn!("another metrics recorder is installed; /metrics stays empty"),
    }
}

/// Aggregates samples periodically, even without scrapes. Each node of a process may run this.
pub async fn run_upkeep(env: Env, stopped: impl Future<Output = ()> + Send) {
    let mut stopped = std::pin::pin!(stopped);
    loop {
        tokio::select! {
            () = &mut stopped => return,
            () = env.clock.sleep(UPKEEP_INTERVAL) => {}
        }
        if let Some(recorder) = RECORDER.get() {
            recorder.aggregate(env.clock.monotonic());
        }
    }
}

pub async fn serve(
    env: Env,
    listener: Box<dyn Listener>,
    health: Arc<dyn Health>,
    running: Arc<OnceLock<Arc<Running>>>,
    stopped: impl Future<Output = ()> + Send,
) {
    let connections = TaskSet::new();
    let mut stopped = std::pin::pin!(stopped);
    loop {
        let accepted = tokio::select! {
            () = &mut stopped => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((connection, _)) = accepted else { continue };
        let (health, running, clock) = (Arc::clone(&health), Arc::clone(&running), Arc::clone(&env.clock));
        connections.push(env.tasks.spawn("metrics-connection", async move {
            let answers = service_fn(|request| {
                std::future::ready(Ok::<_, Infallible>(answer(
                    &request,
                    &*health,
                    running.get(),
                    clock.monotonic(),
                )))
            });
            let serving = http1::Builder::new().serve_connection(TokioIo::new(connection), answers);
            // A client that disconnects during the response is not worth logging.
            let _ = serving.await;
        }));
    }
}

fn answer(
    request: &Request<Incoming>,
    health: &dyn Health,
    running: Option<&Arc<Running>>,
    now: Duration,
) -> Response<Full<Bytes>> {
    let (path, query) = (request.uri().path(), request.uri().query());
    if let Some(question) = path.strip_prefix("/health/").and_then(|name| Question::parse(name, query)) {
        let check = question.ask(health);
        let text = if *request.method() == Method::HEAD { String::new() } else { check.to_json() };
        let mut response = Response::new(Full::new(Bytes::from(text)));
        *response.status_mut() = check.status();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        return response;
    }
    let known = path == "/metrics";
    let text = match RECORDER.get() {
        Some(recorder) if known => {
            crate::metrics::process::record();
            recorder.render(now)
                + &running.map(|running| crate::metrics::tenants::render(running)).unwrap_or_default()
        }
        _ => String::new(),
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    if known {
        response.headers_mut().insert(header::CONTENT_TYPE, TEXT_FORMAT);
    } else {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    response
}
