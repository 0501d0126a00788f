//! One log line and one set of metrics for each request, written when its response ends. The line of a successful
//! request has level debug.
//!
//! Queries and headers are never logged: they carry signatures. Only a listing's prefix and a valid `traceparent` are.

mod line;
mod lines;

pub use line::AccessLogFormat;
pub use lines::{AccessLines, AccessLog};

use crate::{
    auth::Identity,
    bucket_log::{BucketLog, Ended, Logged},
    connection::ResponseError,
    incoming::Incoming,
    metrics,
    metrics::RequestMetrics,
    tenants::{
        journal::{Notable, SLOW},
        ticket::{Ticket, micros},
    },
};
use ashlar_proto::admin::TracedRequest;
use ashlar_types::Timestamp;
use http::{Method, StatusCode, Uri, Version, request::Parts};
use line::{Asked, Line};
use std::{sync::Arc, time::Duration};
use tracing::{Level, event, warn};

/// How a response ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The client or the server went away before the last byte.
    Cut,
    /// The object could not be read to its end.
    Failed,
    Whole,
}

/// Stands for the status of a request whose client went away before there was one.
const ABANDONED: u16 = 499;
/// The error of a response that began and did not end.
const INCOMPLETE: &str = "IncompleteResponse";

/// The sender of a request was verified.
pub(crate) fn signed_by(parts: &Parts, identity: &Identity) {
    parts.extensions.get::<Arc<Ticket>>().inspect(|ticket| ticket.signed_by(identity));
}

/// Records why a request is refused.
pub(crate) fn refused(parts: &Parts, error: &crate::error::S3Error) {
    parts.extensions.get::<Arc<Ticket>>().inspect(|ticket| ticket.refused(error));
}

/// Follows a request from its head to the end of its response; writes itself when dropped, whatever happened.
pub(crate) struct AccessRecord {
    pub(crate) ticket: Arc<Ticket>,
    metrics: Arc<RequestMetrics>,
    request_id: String,
    method: Method,
    /// Of the monotonic clock.
    started: Duration,
    status: u16,
    /// The request body, until the response begins: an earlier disconnect is logged with the bytes received.
    body: Option<Incoming>,
    received_bytes: u64,
    sent_bytes: u64,
    end: End,
    /// What the access log says besides; `None`: there is none.
    asked: Option<Box<(AccessLog, Asked)>>,
    for_owner: Option<Box<ForOwner>>,
}

/// What the log of the bucket says, if its owner wants one.
struct ForOwner {
    log: BucketLog,
    logged: Box<Logged>,
    uri: Uri,
    version: Version,
    error: Option<&'static str>,
    host_id: String,
}

impl AccessRecord {
    pub(crate) fn new(
        ticket: Arc<Ticket>,
        metrics: Arc<RequestMetrics>,
        request_id: String,
        parts: &mut Parts,
        body: Incoming,
    ) -> Self {
        parts.extensions.insert(Arc::clone(&ticket));
        body.attach(Arc::clone(&ticket));
        Self {
            started: ticket.request.clock.monotonic(),
            ticket,
            metrics,
            request_id,
            method: parts.method.clone(),
            status: ABANDONED,
            body: Some(body),
            received_bytes: 0,
            sent_bytes: 0,
            end: End::Cut,
            asked: None,
            for_owner: None,
        }
    }

    /// Also records the request in the access log, if there is one.
    pub(crate) fn write_to(&mut self, log: Option<&AccessLog>, parts: &Parts) {
        let Some(log) = log else { return };
        let asked = Asked {
            at: self.ticket.request.clock.wall(),
            client: self.ticket.client,
            path: parts.uri.path().to_owned(),
            version: parts.version,
            bucket: None,
        };
        self.asked = Some(Box::new((log.clone(), asked)));
    }

    /// Records the request in the bucket's log once it has ended.
    pub(crate) fn log_for_owner(
        &mut self,
        log: &BucketLog,
        logged: Box<Logged>,
        parts: &Parts,
        error: Option<&'static str>,
        host_id: &str,
    ) {
        let (uri, version, host_id) = (parts.uri.clone(), parts.version, host_id.to_owned());
        self.for_owner = Some(Box::new(ForOwner { log: log.clone(), logged, uri, version, error, host_id }));
    }

    pub(crate) fn request_id(&self) -> &str {
        &self.request_id
    }

    /// The response begins.
    pub(crate) fn answer(&mut self, status: StatusCode) {
        self.status = status.as_u16();
        self.end_of_body();
    }

    /// Bytes are counted as they came over the wire.
    fn end_of_body(&mut self) {
        if let Some(body) = self.body.take() {
            self.received_bytes = body.read_bytes();
            body.detach();
        }
    }

    pub(crate) fn sent(&mut self, len: usize) {
        self.sent_bytes += len as u64;
    }

    pub(crate) fn finish(&mut self) {
        self.end = End::Whole;
    }

    pub(crate) fn fail(&mut self, error: &ResponseError) {
        self.end = End::Failed;
        let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
        self.ticket.error.get_or_init(|| (INCOMPLETE, format!("{error}{cause}")));
        warn!(request_id = %self.request_id, ?error, "cannot complete a response; aborting the connection");
    }

    fn notable(&self, duration: Duration) -> Option<Notable> {
        match self.ticket.error.get().map(|(code, _)| *code) {
            Some("SlowDown") => Some(Notable::Throttled),
            _ if self.status >= 500 || self.end == End::Failed => Some(Notable::Failed),
            _ if self.status == 403 => Some(Notable::Denied),
            _ if duration >= SLOW => Some(Notable::Slow),
            error => (error.is_some() || self.status >= 400).then_some(Notable::Refused),
        }
    }
}

impl Drop for AccessRecord {
    fn drop(&mut self) {
        self.end_of_body();
        let (ticket, clock) = (&self.ticket, &self.ticket.request.clock);
        let duration = clock.monotonic().saturating_sub(self.started);
        let operation = metrics::name_of(ticket.operation);
        if self.end == End::Cut {
            ticket
                .error
                .get_or_init(|| (INCOMPLETE, "the connection ended before the response did".to_owned()));
        }
        let (error, reason) = ticket.error.get().map(|(code, reason)| (*code, reason.as_str())).unzip();
        ticket.ended(self.status, duration);
        ticket.tenants.journal.add(self.notable(duration), || TracedRequest {
            id: self.request_id.clone(),
            status: self.status.into(),
            received_bytes: self.received_bytes,
            sent_bytes: self.sent_bytes,
            duration_us: micros(duration),
            ..ticket.describe()
        });
        macro_rules! log_at {
            ($level:expr) => {
                event!(
                    target: "ashlar::access",
                    $level,
                    request_id = %self.request_id,
                    method = %self.method,
                    operation,
                    status = self.status,
                    received_bytes = self.received_bytes,
                    sent_bytes = self.sent_bytes,
                    end = ?self.end,
                    duration_us = duration.as_micros(),
                    user = ticket.signer.get().map(|(user, _)| user.as_str()),
                    client = ticket.client.map(tracing::field::display),
                    bucket = ticket.bucket.get().map(|bucket| bucket.as_str()),
                    key = ticket.shown_key(),
                    error,
                    reason,
                )
            };
        }
        // A line for every request would take a fifteenth of the CPU time of a small GET.
        if self.status < 400 && matches!(self.end, End::Whole) {
            log_at!(Level::DEBUG);
        } else {
            log_at!(Level::INFO);
        }
        let bytes = metrics::Bytes { received: self.received_bytes, sent: self.sent_bytes };
        self.metrics.record(ticket.operation, self.status, bytes, duration);
        if let Some(owner) = self.for_owner.take() {
            let took = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
            let records = owner.logged.records(&Ended {
                at: Timestamp(clock.wall().0.saturating_sub(took)),
                request_id: &self.request_id,
                host_id: &owner.host_id,
                method: &self.method,
                uri: &owner.uri,
                version: owner.version,
                status: self.status,
                error: owner.error,
                sent_bytes: self.sent_bytes,
                duration,
            });
            records.into_iter().for_each(|record| owner.log.write(record));
        }
        if let Some((log, asked)) = self.asked.as_deref_mut() {
            asked.bucket = ticket.bucket.get().cloned();
            log.write(&Line {
                asked,
                access_key: ticket.signer.get().map(|(_, key)| key.as_str()),
                error,
                received_bytes: self.received_bytes,
                traceparent: ticket.traceparent.as_deref(),
                method: self.method.as_str(),
                status: self.status,
                sent_bytes: self.sent_bytes,
                request_id: &self.request_id,
                operation,
                duration,
            });
        }
    }
}
