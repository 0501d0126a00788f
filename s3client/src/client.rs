//! Signs and sends requests.

use crate::{Body, Endpoint, Error, Reply, between, endpoint::split_bucket};
use ashlar_outbound::{Http, Outbound};
use ashlar_runtime::{Clock, ClockExt, sync::lock};
use ashlar_types::Timestamp;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

/// The most bytes that are read of an error document.
const ERROR_LEN_MAX: usize = 64 << 10;
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];

/// The region of a bucket, as its store has named it. A request has it as an extension for the [`Signer`].
#[derive(Clone, PartialEq, Eq)]
pub struct Region(pub String);

/// Signs a request whose body is not hashed.
pub trait Signer: Send + Sync {
    fn sign(&self, request: &mut Request<()>, now: Timestamp) -> Result<(), String>;
}

/// Clones share their connections.
#[derive(Clone)]
pub struct Client {
    http: Http,
    clock: Arc<dyn Clock>,
    endpoint: Endpoint,
    regions: Arc<Mutex<BTreeMap<String, Region>>>,
    signer: Arc<dyn Signer>,
    silence_max: Duration,
}

impl Client {
    /// A request fails if no byte of its body or its response moves for `silence_max`.
    pub fn new(
        outbound: &Outbound,
        endpoint: Endpoint,
        signer: Arc<dyn Signer>,
        silence_max: Duration,
    ) -> Self {
        let (http, clock) =
            (outbound.http(endpoint.tls.clone().unwrap_or_default()), Arc::clone(&outbound.env.clock));
        Self { http, clock, endpoint, regions: Arc::default(), signer, silence_max }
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
        let (clock, bucket) = (&self.clock, split_bucket(target).0);
        let request = self.signed(method, target, headers, body.len)?;
        let (region, (sending, progress)) = (request.extensions().get::<Region>().cloned(), body.begin());
        let (mut response, mut seen) = (self.http.send(request.map(|()| sending.boxed_unsync())), 0);
        let response = loop {
            if let Ok(response) = clock.timeout(self.silence_max, &mut response).await {
                break response;
            }
            let sent = progress.sent.load(Ordering::Relaxed);
            if std::mem::replace(&mut seen, sent) == sent {
                return Err(Error::Timeout);
            }
        };
        let (head, body) = match response {
            Ok(response) => response.into_parts(),
            Err(ashlar_outbound::Error::Broken(_)) => {
                return Err(progress.failure.get().cloned().map_or(Error::Broken, Error::Source));
            }
            Err(ashlar_outbound::Error::Timeout) => return Err(Error::Timeout),
            Err(error) => return Err(Error::Connect(error)),
        };
        let mut reply = Reply {
            headers: head.headers,
            body,
            _request: progress,
            clock: Arc::clone(clock),
            silence_max: self.silence_max,
        };
        if head.status.is_success() {
            return Ok(reply);
        }
        let document = reply.bytes(ERROR_LEN_MAX).await.unwrap_or_default();
        let error = Error::refused(head.status, reply.header("server").unwrap_or_default(), &document);
        // The answer to a HEAD has no document.
        let is_misdirected = head.status.is_redirection() && head.status != StatusCode::NOT_MODIFIED;
        let is_about_region = is_misdirected
            || head.status == StatusCode::BAD_REQUEST
                && ["AuthorizationHeaderMalformed", "InvalidRegion", ""]
                    .iter()
                    .any(|code| error.has_code(code));
        Err(match named_region(&reply, &document).filter(|_| is_about_region) {
            Some(named) if Some(&named) != region.as_ref() => {
                lock(&self.regions).insert(bucket.to_owned(), named.clone());
                Error::Region(named.0)
            }
            Some(Region(name)) if is_misdirected => Error::Invalid(format!(
                "the store redirects it to another host, which is not followed: use the URL of the region {name}"
            )),
            Some(_) | None => error,
        })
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
                    self.clock.sleep(pause).await;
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
        let request = Request::builder().method(method).uri(self.endpoint.url(target)).body(());
        let mut request = request.map_err(|error| Error::Invalid(error.to_string()))?;
        request.headers_mut().extend(headers);
        // It is signed, so the HTTP client must not leave a default port out.
        let host = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
        request.headers_mut().extend(host.map(|host| (header::HOST, host)));
        if let Some(region) = lock(&self.regions).get(split_bucket(target).0) {
            request.extensions_mut().insert(region.clone());
        }
        self.signer.sign(&mut request, self.clock.wall()).map_err(Error::Invalid)?;
        if has_body {
            request.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from(len));
        }
        Ok(request)
    }
}

fn named_region(reply: &Reply, document: &[u8]) -> Option<Region> {
    let name = reply
        .header("x-amz-bucket-region")
        .map(str::to_owned)
        .or_else(|| between(document, "<Region>", "</Region>"))?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    (is_plain && (1..=64).contains(&name.len())).then_some(Region(name))
}
