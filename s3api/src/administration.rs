//! The operators' door in the S3 port: `POST /-/admin/METHOD` with a JSON document, signed as any request of S3.
//!
//! Owns who may come in. Does not know what methods do: that is the node's. `-` can be no bucket, so no object is hidden.
//! Answers hold secrets, and requests may. So both travel over TLS or do not leave the machine.

mod denies;
mod methods;
pub(crate) mod minio;
mod session;

pub use denies::Work;
pub use methods::{Administration, Caller, MinioCall, MinioReply, Refusal, Session, Signer};

use crate::{
    access::Sender,
    actor::acting,
    admin_action,
    answer::SERVER,
    auth::PayloadMode,
    body,
    connection::is_private,
    document_memory::Charge,
    error::{ErrorCode, S3Error, S3Result, denied},
    headers::plain,
    http_date,
    incoming::Incoming,
    policy::{Known, Policy, Principal, Question, Verdict},
    response_body::ResponseBody,
    shared::Shared,
    target::bucket_of_host,
};
use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header, request::Parts};
use std::sync::Arc;

const PATH: &str = "/-/admin/";
/// Policies are the longest that is sent.
const DOCUMENT_LEN_MAX: usize = 256 << 10;
/// Of the most service accounts of a user, with the longest policies.
const LIST_LEN: usize = 5 << 20;

/// The method that a request names, if it is one for operators.
pub(crate) fn method_of<'a>(parts: &'a Parts, domains: &[String]) -> Option<&'a str> {
    let method = parts.uri.path().strip_prefix(PATH)?;
    // In virtual-host style the path is a key.
    matches!(bucket_of_host(&parts.uri, &parts.headers, domains), Ok(None)).then_some(method)
}

impl Shared {
    pub(crate) async fn administered(
        &self,
        administration: &dyn Administration,
        method: &str,
        parts: &Parts,
        body: Incoming,
    ) -> Response<ResponseBody> {
        let outcome = self.administer(administration, method, parts, body.clone()).await;
        let (status, text) = match outcome {
            Ok(answer) => (StatusCode::OK, answer),
            Err(Refusal { status, code, message }) => {
                let document = serde_json::json!({ "code": code, "message": message });
                (status, document.to_string().into())
            }
        };
        self.admin_response(status, ResponseBody::unrecorded(text), &body)
    }

    fn admin_response(
        &self,
        status: StatusCode,
        reply: ResponseBody,
        body: &Incoming,
    ) -> Response<ResponseBody> {
        let len = http_body::Body::size_hint(&reply).exact().filter(|_| status != StatusCode::NO_CONTENT);
        let mut response = Response::new(reply);
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.extend(len.map(|len| (header::CONTENT_LENGTH, HeaderValue::from(len))));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(header::SERVER, SERVER);
        headers.insert(header::DATE, plain(http_date::format_http(self.env.clock.wall())));
        if !http_body::Body::is_end_stream(body) {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn administer(
        &self,
        administration: &dyn Administration,
        method: &str,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Bytes, Refusal> {
        if parts.method != Method::POST {
            return Err(S3Error::new(ErrorCode::MethodNotAllowed)
                .message("Methods of administration are asked for with POST.")
                .into());
        }
        if !is_private(parts) {
            return Err(denied()
                .message("Administration is answered over TLS or on the node's own machine only, at localhost and without a proxy: it deals with secrets. A proxy that ends TLS must be in `s3.trusted_proxies`.")
                .into());
        }
        let (session, payload) = self.admin_session(administration, parts).await?;
        let ((caller, signer), identity) = (session.admit(method)?, &session.identity);
        let mut charge = self.documents.charge(&identity.user.id);
        let document = self.admin_document(parts, payload, body, &mut charge).await?;
        let is_list = admin_action::find(method).is_some_and(|rule| rule.is_list);
        let mut of_list = self.lists.charge(&identity.user.id);
        if is_list {
            of_list.begin_list(LIST_LEN).await?;
        }
        let answer =
            acting(&identity.user.id, administration.administer(caller, signer, method, document)).await;
        let outcome = answer.as_ref().map_or_else(|refusal| refusal.code.as_str(), |_| "done");
        // Pages and the paired site call every few seconds.
        if parts.extensions.get::<crate::pages::ForPage>().is_none() && method != "AskSite" {
            tracing::info!(user = identity.user.id, method, outcome, "admin call over the S3 port");
        }
        let reply = Bytes::from(answer?);
        Ok(if is_list { of_list.end_list(reply).await? } else { charge.reply(reply) })
    }

    async fn admin_document(
        &self,
        parts: &Parts,
        payload: PayloadMode,
        body: Incoming,
        charge: &mut Charge,
    ) -> S3Result<Bytes> {
        let idle = self.config.body_idle_max;
        let clock = Arc::clone(&self.env.clock);
        let mut headers = parts.headers.clone();
        // MinIO's clients send no length with a call that has no body.
        if http_body::Body::is_end_stream(&body) {
            headers.entry(http::header::CONTENT_LENGTH).or_insert(0.into());
        }
        let (stream, _) = body::decode(body, &headers, payload, self.lanes.clone(), clock, idle)?;
        Ok(body::collect_with_trailers(stream, DOCUMENT_LEN_MAX, Some(charge)).await?.0)
    }
}

/// What policies say about a method. Root has `None` for its own, which are not consulted.
pub(crate) fn verdict(
    sender: Sender<'_>,
    policies: Option<&[Arc<Policy>]>,
    limits: &[Arc<Policy>],
    method: &str,
) -> Verdict {
    let verdict = |method: &str| {
        let question = Question {
            principal: Principal::User(&sender.identity.user.id),
            action: &admin_action::named(method),
            resource: admin_action::RESOURCE,
            context: &sender,
        };
        let of_limits = Verdict::of_limits(limits, &question);
        policies.map_or(of_limits, |policies| {
            let of_user = Verdict::of_any(policies, &question);
            Verdict { allowed: of_user.allowed.min(of_limits.allowed), ..of_user.and(of_limits) }
        })
    };
    let with = |other: Option<&str>| other.map_or(Verdict::SILENT, verdict).and(verdict(method));
    let (covered_by, denied_with) =
        admin_action::find(method).map_or((None, None), |rule| (rule.covered_by, rule.denied_with));
    with(covered_by).and(Verdict { allowed: Known::No, ..with(denied_with) })
}
