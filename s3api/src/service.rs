//! The S3 service: one request in, one response out.
//!
//! Owns the order of things: authenticate, route, admit (see `admit`), and only then read a byte of the body and run the
//! operation; and the headers that every answer has. Knows nothing of sockets (see `server`).

use crate::{
    access_log::{self, AccessRecord},
    administration,
    admit::Asked,
    answer::{Answer, AnswerBody, SERVER},
    auth::{self, Verified},
    backend::Backend,
    bucket_log::Logged,
    config::S3Config,
    conformance::Difference,
    connection::Connection,
    cross_origin::{self, CrossOrigin},
    error::{ErrorCode, S3Error, S3Result, s5cmd},
    front_page,
    headers::{condition, plain, version},
    health::Probe,
    http_date,
    incoming::{BoxError, Drained, Incoming},
    late_document::LateDocument,
    metrics::RequestMetrics,
    operation,
    response_body::ResponseBody,
    routed::Routed,
    shared::Shared,
    sts,
    table::Operation,
    target::{Resource, Target, bucket_of_host, plus},
    tenants::ticket::Ticket,
    website::{self, Visit},
    xml::XmlWriter,
};
use ashlar_runtime::{ClockExt, Env, RngExt, request};
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body::Body;
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// Of a long upload over a slow line, in the longest time that a request may take otherwise.
const PROGRESS_BYTES: u64 = 1 << 20;
/// However slow the line is.
const UPLOAD_TIME_MAX: Duration = Duration::from_hours(24);

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// The S3 protocol over an object service.
pub struct S3Service {
    pub(crate) shared: Arc<Shared>,
    metrics: Arc<RequestMetrics>,
    /// The next request's. They begin anywhere, and each is far from those beside it.
    next_request_id: AtomicU64,
}

impl std::fmt::Debug for S3Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Service").field("config", &self.shared.config).finish_non_exhaustive()
    }
}

/// Odd, so that all numbers come before one comes again: the golden ratio of 2^64.
const REQUEST_ID_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

impl S3Service {
    pub fn new(backend: Arc<dyn Backend>, env: Env, config: S3Config) -> Self {
        let next_request_id = AtomicU64::new(env.rng.u64());
        let metrics = Arc::new(RequestMetrics::new(Arc::clone(&config.node)));
        Self { shared: Shared::new(backend, env, config), metrics, next_request_id }
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// The requests that have ended since the last call.
    pub fn take_traffic(&self) -> crate::traffic::Traffic {
        self.metrics.traffic.take()
    }

    /// Answers one request. Dropping the future abandons it.
    pub async fn handle<B>(&self, request: Request<B>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
    {
        let (mut parts, body) = request.into_parts();
        let body = Incoming::new(body);
        self.shared.config.proxies.resolve(&mut parts);
        if let Some(pages) = &self.shared.config.pages {
            let is_private = crate::connection::is_private(&parts);
            let mut response =
                pages.answer(Request::from_parts(parts, Box::pin(body.clone())), is_private).await;
            if body.drain(&*self.shared.env.clock, false).await == Drained::Rest {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            return response;
        }
        let serves_websites = self.shared.config.serves_websites;
        if !serves_websites && let Some(response) = self.own_page(&parts, &body).await {
            return response;
        }
        let domains = &self.shared.config.auth.domains;
        let routed =
            if serves_websites { Routed::of_website(&parts, domains) } else { Routed::of(&parts, domains) };
        let context = request::Request::new(Arc::clone(&self.shared.env.clock));
        let mut record = AccessRecord::new(
            Ticket::new(
                Arc::clone(&self.shared.config.tenants),
                Arc::clone(&context),
                &parts,
                routed.as_ref().ok().map(|routed| (routed.operation, &routed.target)),
            ),
            Arc::clone(&self.metrics),
            format!("{:016x}", self.next_request_id.fetch_add(REQUEST_ID_STEP, Ordering::Relaxed)),
            &mut parts,
            body.clone(),
        );
        let resource = routed.as_ref().ok().map(|routed| &routed.target.resource);
        let cross_origin = CrossOrigin::of(&parts, resource);
        let may_be_s5cmd = s5cmd::may_list_past(&parts, resource);
        record.write_to(self.shared.config.access_log.as_ref(), &parts);

        let expects_continue = parts.headers.contains_key(header::EXPECT);
        let logged = OnceLock::new();
        // With the allocation first, the 11 KiB of this future are not copied from the stack.
        let mut work = Box::into_pin(Box::write(
            Box::new_uninit(),
            self.answer(&mut parts, routed, body.clone(), &logged, record.request_id()),
        ));
        let began = self.shared.env.clock.monotonic();
        let mut received_bytes = 0;
        let outcome = loop {
            if let Ok(outcome) = self
                .shared
                .env
                .clock
                .timeout(
                    self.shared.config.request_time_max,
                    request::scope(Some(Arc::clone(&context)), &mut work),
                )
                .await
            {
                break outcome;
            }
            let has_taken = self.shared.env.clock.monotonic().saturating_sub(began);
            if body.read_bytes() < received_bytes + PROGRESS_BYTES || has_taken >= UPLOAD_TIME_MAX {
                break Err(S3Error::new(ErrorCode::RequestTimeout).closing());
            }
            received_bytes = body.read_bytes();
        };
        drop(work);
        let outcome = outcome.map_err(|error| if may_be_s5cmd { s5cmd::stopping(error) } else { error });
        let close = outcome.as_ref().is_err_and(|error| error.close);
        if let (Some(log), Some(mut logged)) = (&self.shared.config.bucket_log, logged.into_inner()) {
            let error = outcome.as_ref().err().map(|error| error.code.name());
            logged.answered(outcome.as_ref().ok());
            record.log_for_owner(log, logged, &parts, error, &self.shared.config.host_id);
        }
        let mut answer = outcome.unwrap_or_else(|error| {
            record.ticket.refused(&error);
            self.refusal(&error, &parts, record.request_id())
        });
        if let Some(cross_origin) = cross_origin {
            cross_origin.show(&self.shared, &mut answer.headers).await;
        }
        if close || body.drain(&*self.shared.env.clock, expects_continue).await == Drained::Rest {
            answer.headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        record.answer(answer.status);
        self.finish(answer, &parts, record)
    }

    /// Answers a request of the console. Not generic, so that the operations are compiled only in this crate.
    pub fn handle_for_page(
        &self,
        request: Request<crate::pages::PageBody>,
    ) -> futures_util::future::BoxFuture<'_, Response<ResponseBody>> {
        Box::pin(self.handle(request))
    }

    /// Health checks, admin calls and the front page. `None`: it is an S3 request.
    async fn own_page(&self, parts: &Parts, body: &Incoming) -> Option<Response<ResponseBody>> {
        let domains = &self.shared.config.auth.domains;
        if let Some(probe) = Probe::of(parts, domains)
            && let Some(response) = self.shared.probed(probe, &parts.method, body).await
        {
            return Some(response);
        }
        if let Some(administration) = &self.shared.config.administration
            && let Some(method) = administration::method_of(parts, domains)
        {
            return Some(self.shared.administered(&**administration, method, parts, body.clone()).await);
        }
        if let Some(administration) = &self.shared.config.administration
            && let Some(route) = self.shared.minio_route(parts).await
        {
            return Some(
                Box::pin(self.shared.minio_admin(&**administration, route, parts, body.clone())).await,
            );
        }
        // In virtual-host style the root is a bucket.
        let is_front = front_page::is_for(parts)
            && matches!(bucket_of_host(&parts.uri, &parts.headers, domains), Ok(None));
        is_front.then(|| self.shared.front_page())
    }

    async fn answer(
        &self,
        parts: &mut Parts,
        routed: S3Result<Routed>,
        body: Incoming,
        logged: &OnceLock<Box<Logged>>,
        request_id: &str,
    ) -> S3Result<Answer> {
        if let Some(refusal) = self.shared.backend.refusal() {
            return Err(S3Error::new(ErrorCode::ServiceUnavailable).message(refusal));
        }
        if self.shared.config.serves_websites {
            let bucket = routed?.target.resource.bucket().cloned().ok_or(ErrorCode::NoSuchBucket)?;
            return Box::pin(
                Visit { shared: &self.shared, parts, bucket, body, logged, request_id }.answer(),
            )
            .await;
        }
        if let Ok(Routed { operation, target, headers }) = &routed
            && operation.is_preflight()
        {
            let headers = headers.as_ref().unwrap_or(&parts.headers);
            return cross_origin::preflight(&self.shared, parts, &target.resource, headers).await;
        }
        // ListBuckets and STS have no bucket, and so no rules of their own.
        if cross_origin::is_preflight_of_store(&self.shared, parts) && routed.is_err() {
            return cross_origin::preflight(&self.shared, parts, &Resource::Service, &parts.headers).await;
        }
        // Requests for credentials are no operations of the table: they touch no bucket and need no permission.
        if let (Err(_), Some(tokens)) = (&routed, &self.shared.config.tokens) {
            let domains = &self.shared.config.auth.domains;
            if sts::is_for(parts, domains) {
                return Ok(Box::pin(self.shared.sts(&**tokens, parts, body, request_id)).await);
            }
            if let Some(bucket) = sts::session_bucket(parts, domains) {
                return Box::pin(self.shared.create_session(&**tokens, parts, &bucket)).await;
            }
        }
        let connection = Connection::of(parts);
        let routed = match routed {
            // A form for an alias is refused like any other write to one, without being read.
            Ok(routed)
                if routed.operation == Operation::PostObject && routed.target.resource.alias().is_none() =>
            {
                let bucket = routed.target.resource.bucket().cloned().ok_or(ErrorCode::MethodNotAllowed)?;
                // Rare, and larger: other requests need not carry it.
                return Box::pin(self.shared.post_object(
                    parts,
                    routed,
                    &bucket,
                    connection,
                    body,
                    (logged, request_id),
                ))
                .await;
            }
            routed => routed,
        };
        // Authenticate first: an invalid request gets its error only once the caller is known.
        let verified = self.verified(parts, routed).await?;
        access_log::signed_by(parts, verified.identity());
        let (routed, identity, payload) = verified.into_parts();
        let mut routed = routed?;
        let headers = routed.take_headers(parts);
        let condition = condition::only(&headers);
        let method = parts.method.clone();
        let Routed { operation, target: Target { resource, query }, .. } = routed;
        let asked = Asked {
            operation,
            resource,
            query,
            headers,
            identity,
            payload,
            connection,
            body,
            logged,
            request_id,
        };
        let answer = match self.shared.authorize(asked).await {
            Ok(call) => operation::dispatch(call).await,
            Err(error) => Err(error),
        };
        answer.map_err(|error| match condition {
            _ if error.code == ErrorCode::MethodNotAllowed => error.element("Method", method.as_str()),
            Some(name)
                if matches!(
                    error.code,
                    ErrorCode::PreconditionFailed | ErrorCode::ConditionalRequestConflict
                ) =>
            {
                error.element("Condition", name)
            }
            _ => error,
        })
    }

    /// The request with what its signature covers. A `+` in the query is what the sender signed it as, a space or a plus, and
    /// a space where nothing is signed.
    async fn verified(
        &self,
        parts: &mut Parts,
        routed: S3Result<Routed>,
    ) -> S3Result<Verified<S3Result<Routed>>> {
        let Shared { backend, env, config, .. } = &*self.shared;
        let _timer = request::timer(request::Wait::Metadata);
        let verified = auth::verify(parts, routed, &**backend, &*env.clock, &config.auth).await;
        let Some(with_spaces) = plus::as_spaces(&parts.uri) else { return verified };
        match verified {
            Ok(verified) if !verified.identity().is_anonymous() => return Ok(verified),
            Err(error) if error.code != ErrorCode::SignatureDoesNotMatch => return Err(error),
            Ok(_) | Err(_) => {}
        }
        parts.uri = with_spaces;
        let routed = Routed::of(parts, &config.auth.domains);
        auth::verify(parts, routed, &**backend, &*env.clock, &config.auth).await
    }

    fn refusal(&self, error: &S3Error, parts: &Parts, request_id: &str) -> Answer {
        let config = &self.shared.config;
        if config.serves_websites {
            return website::error_page(error, None, request_id, &config.host_id);
        }
        let mut answer = Answer::document(error.to_xml(parts.uri.path(), request_id, &config.host_id));
        answer.status = error.status();
        answer.headers.extend(error.headers.iter().cloned());
        if self.shared.config.has(Difference::DeleteMarkerFalse) && error.code == ErrorCode::NoSuchKey {
            answer.headers.entry(version::DELETE_MARKER).or_insert(HeaderValue::from_static("false"));
        }
        if parts.method == Method::HEAD {
            // What the body would have said is lost: RFC 9110 allows no body here, and S3 has no other place for it.
            answer.headers.remove(header::CONTENT_TYPE);
            answer.body = AnswerBody::Bytes(Bytes::new());
        }
        answer
    }

    fn finish(&self, answer: Answer, parts: &Parts, record: AccessRecord) -> Response<ResponseBody> {
        let Answer { status, mut headers, mut body } = answer;
        // The error pages of websites are made without regard to the method.
        if let (&Method::HEAD, AnswerBody::Bytes(bytes)) = (&parts.method, &mut body) {
            bytes.clear();
        }
        let len = match &body {
            AnswerBody::Bytes(bytes) => Some(bytes.len() as u64),
            AnswerBody::Stream { len, .. } | AnswerBody::Withheld { len } => Some(*len),
            AnswerBody::Late(_) | AnswerBody::Open(_) => None,
        };
        // RFC 9110 section 8.6: these two have no body, and say nothing of its length. Refused HEADs have none either.
        let bodiless = matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
            || (parts.method == Method::HEAD && !matches!(body, AnswerBody::Withheld { .. }));
        if let Some(len) = len.filter(|_| !bodiless) {
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(len));
        }
        headers.insert(header::DATE, plain(http_date::format_http(self.shared.env.clock.wall())));
        headers.insert(header::SERVER, SERVER);
        headers.insert(REQUEST_ID, plain(record.request_id()));
        headers.insert(HOST_ID, plain(&self.shared.config.host_id));
        let body = match body {
            AnswerBody::Late(work) => {
                let clock = Arc::clone(&self.shared.env.clock);
                let (path, id) = (parts.uri.path().to_owned(), record.request_id().to_owned());
                let (host_id, ticket) = (self.shared.config.host_id.clone(), Arc::clone(&record.ticket));
                let document = async move {
                    let outcome = request::scope(Some(Arc::clone(&ticket.request)), work).await;
                    outcome
                        .inspect_err(|error| ticket.refused(error))
                        .map_or_else(|error| error.to_xml(&path, &id, &host_id), XmlWriter::finish)
                };
                ResponseBody::late(LateDocument::new(Box::pin(document), clock), record)
            }
            body @ (AnswerBody::Bytes(_)
            | AnswerBody::Stream { .. }
            | AnswerBody::Withheld { .. }
            | AnswerBody::Open(_)) => ResponseBody::new(body, record),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}
