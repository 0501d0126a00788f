//! The operators' door in the S3 port: `POST /-/admin/METHOD` with a JSON document, signed as any request of S3.
//!
//! Owns who may come in. Does not know what methods do: that is the node's. `-` can be no bucket, so no object is hidden.
//! Answers hold secrets, and requests may. So both travel over TLS or do not leave the machine.

mod denies;
mod methods;

pub use denies::Work;
pub use methods::{Administration, Caller, Refusal, Signer};

use crate::{
    access::Sender,
    actor::acting,
    admin_action,
    answer::SERVER,
    auth::{self, AuthMode, Identity, PayloadMode},
    body,
    connection::{Connection, is_private},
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
use ashlar_proto::admin::Right;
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
        let len = text.len();
        let mut response = Response::new(ResponseBody::unrecorded(text));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(len));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(header::SERVER, SERVER);
        headers.insert(header::DATE, plain(http_date::format_http(self.env.clock.wall())));
        if !http_body::Body::is_end_stream(&body) {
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
        let connection = Connection::of(parts);
        if !is_private(parts) {
            return Err(denied()
                .message("Administration is answered over TLS or on the node's own machine only, at localhost and without a proxy: it deals with secrets. A proxy that ends TLS must be in `s3.trusted_proxies`.")
                .into());
        }
        if let Some(refusal) = self.backend.refusal() {
            return Err(S3Error::new(ErrorCode::ServiceUnavailable).message(refusal).into());
        }
        let verified = auth::verify(parts, (), &*self.backend, &*self.env.clock, &self.config.auth).await?;
        let ((), identity, payload) = verified.into_parts();
        let covers_body = matches!(payload, PayloadMode::Signed(_));
        if identity.mode != AuthMode::Header || !covers_body {
            return Err(denied()
                .message("Sign it with Signature Version 4 in the Authorization header, the body included.")
                .into());
        }
        let caller =
            self.admit_user(&identity, administration.is_root(&identity.user.id), method, connection)?;
        let mut denies = None;
        if caller != Caller::Root {
            let (policies, now) =
                ([self.policies(&identity)?, self.limits(&identity)?].concat(), self.env.clock.wall());
            denies = Some(Box::new(denies::Denies { identity: identity.clone(), policies, connection, now }));
        }
        let signer = Signer { user: identity.user.id.clone(), scope: identity.scope.clone(), denies };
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

    fn admit_user(
        &self,
        identity: &Identity,
        is_root: bool,
        method: &str,
        connection: Connection,
    ) -> S3Result<Caller> {
        if is_root && identity.scope.limits.is_empty() {
            return Ok(Caller::Root);
        }
        let right = admin_action::find(method).map(|rule| rule.right);
        if right == Some(Right::Root) {
            return Err(denied().message(format!("Only root may call {method}.")));
        }
        let (policies, limits) = (self.policies(identity)?, self.limits(identity)?);
        let Connection { client, security } = connection;
        let sender = Sender { identity, client, security, now: self.env.clock.wall() };
        let verdict = |method| verdict(sender, (!is_root).then_some(&policies[..]), &limits, method);
        let of_method = verdict(method);
        if of_method.permits() == Known::Yes {
            return Ok(if verdict("AddAccessKey").permits() == Known::Yes {
                Caller::KeyIssuer
            } else {
                Caller::User
            });
        }
        if right == Some(Right::SelfService) && of_method.denied == Known::No {
            return Ok(Caller::SelfService);
        }
        let user = &identity.user.id;
        let also = if limits.is_empty() {
            ""
        } else {
            " The policy of the session or service account must allow it too."
        };
        Err(denied().message(format!(
            "{user} needs a policy that allows admin:{method}, and none that denies it.{also}"
        )))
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
        let (stream, _) = body::decode(body, &parts.headers, payload, self.lanes.clone(), clock, idle)?;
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
