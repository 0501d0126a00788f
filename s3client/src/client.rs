//! Signs and sends requests.

use crate::{
    Body, Endpoint, Error, Reply,
    body::{Progress, Sending},
    connect::Pool,
};
use ashlar_runtime::{ClockExt, Env};
use ashlar_types::Timestamp;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, header};
use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const ERROR_LEN_MAX: usize = 64 << 10;
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];

/// Signs a request whose body is not hashed.
pub trait Signer: Send + Sync {
    fn sign(&self, request: &mut Request<()>, now: Timestamp) -> Result<(), String>;
}

/// Clones share their connections.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
    signer: Arc<dyn Signer>,
    silence_max: Duration,
}

impl Client {
    /// A request fails if no byte of its body or its response moves for `silence_max`.
    pub fn new(env: &Env, endpoint: Endpoint, signer: Arc<dyn Signer>, silence_max: Duration) -> Self {
        Self { pool: Arc::new(Pool::new(env.clone(), endpoint)), signer, silence_max }
    }

    /// A client with the same connections.
    #[must_use]
    pub fn with_signer(&self, signer: Arc<dyn Signer>) -> Self {
        Self { signer, ..self.clone() }
    }

    /// Sends a request once. `target` is the encoded path and query. Any status but 2xx is an error.
    #[ashlar_runtime::boxed]
    pub async fn send(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
        body: Body,
    ) -> Result<Reply, Error> {
        let clock = &self.pool.env.clock;
        let request = self.signed(method, target, headers, body.len)?;
        let open = clock.timeout(CONNECT_TIME_MAX, Box::pin(self.pool.take())).await;
        let mut open = open.map_err(|_| Error::Timeout)?.map_err(Error::Connect)?;
        let progress = Arc::new(Progress::default());
        let request = request.map(|()| Sending { body, progress: Arc::clone(&progress) });
        let (mut response, mut seen) = (pin!(open.sender.send_request(request)), 0);
        let response = loop {
            if let Ok(response) = clock.timeout(self.silence_max, &mut response).await {
                break response;
            }
            let sent = progress.sent.load(Ordering::Relaxed);
            if std::mem::replace(&mut seen, sent) == sent {
                return Err(Error::Timeout);
            }
        };
        let broken = |_| progress.failure.get().cloned().map_or(Error::Broken, Error::Source);
        let (head, body) = response.map_err(broken)?.into_parts();
        let open = Some((open, Arc::clone(&self.pool)));
        let mut reply = Reply { headers: head.headers, body, open, silence_max: self.silence_max };
        if head.status.is_success() {
            return Ok(reply);
        }
        let document = reply.bytes(ERROR_LEN_MAX).await.unwrap_or_default();
        Err(Error::refused(head.status, reply.header("server").unwrap_or_default(), &document))
    }

    /// Sends a request that may be repeated, and repeats it twice after an [outage](Error::is_outage).
    pub async fn retrying(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Reply, Error> {
        for pause in RETRY_PAUSES {
            match self.send(method.clone(), target, headers.clone(), body.clone().into()).await {
                Err(error) if error.is_outage() && !matches!(error, Error::Timeout) => {
                    self.pool.env.clock.sleep(pause).await;
                }
                result => return result,
            }
        }
        self.send(method, target, headers, body.into()).await
    }

    fn signed(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
        len: u64,
    ) -> Result<Request<()>, Error> {
        let has_body = len > 0 || matches!(method, Method::PUT | Method::POST);
        let request = Request::builder().method(method).uri(target);
        let request = request.header(header::HOST, self.pool.endpoint.host.as_str()).body(());
        let mut request = request.map_err(|error| Error::Invalid(error.to_string()))?;
        request.headers_mut().extend(headers);
        self.signer.sign(&mut request, self.pool.env.clock.wall()).map_err(Error::Invalid)?;
        if has_body {
            request.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from(len));
        }
        Ok(request)
    }
}
