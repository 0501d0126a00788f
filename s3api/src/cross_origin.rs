//! Requests of pages from other origins (CORS, <https://fetch.spec.whatwg.org/#http-cors-protocol>).
//!
//! Owns the headers that tell a browser what the page may see. They go with refusals too: a page must be able to read why
//! it was refused.

use crate::{
    action::Level,
    answer::Answer,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::{list, plain, text},
    settings::cors::CorsRule,
    shared::Shared,
};
use ashlar_types::{BucketName, ObjectKey};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts};

/// A request that a browser sent for a page of some origin.
pub(crate) struct CrossOrigin {
    bucket: BucketName,
    origin: String,
    method: String,
}

impl CrossOrigin {
    /// `None`: nobody's page asks.
    pub(crate) fn of(parts: &Parts, bucket: Option<&BucketName>) -> Option<Self> {
        let value = |name| parts.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        let origin = value(header::ORIGIN)?.to_owned();
        let method = value(header::ACCESS_CONTROL_REQUEST_METHOD).unwrap_or(parts.method.as_str()).to_owned();
        (parts.method != Method::OPTIONS).then_some(Self { bucket: bucket?.clone(), origin, method })
    }

    /// Adds what the bucket's owner allows the page to see; nothing if the bucket cannot be asked for.
    pub(crate) async fn show(&self, shared: &Shared, headers: &mut HeaderMap) {
        let Ok(place) = shared.place(&self.bucket).await else { return };
        if let Some(rule) = place.settings.cors().and_then(|cors| cors.rule(&self.origin, &self.method, &[]))
        {
            show(rule, &self.origin, headers);
        }
    }
}

fn show(rule: &CorsRule, origin: &str, headers: &mut HeaderMap) {
    let (allowed, varies) = rule.allow_origin(origin);
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, plain(allowed));
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, plain(rule.allowed_methods.join(", ")));
    if !rule.expose_headers.is_empty() {
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, plain(rule.expose_headers.join(", ")));
    }
    if varies {
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        let asked = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
        headers.insert(header::VARY, HeaderValue::from_static(asked));
    }
}

/// Answers what a browser asks before it sends the page's request.
pub(crate) async fn preflight(
    shared: &Shared,
    bucket: &BucketName,
    key: Option<&ObjectKey>,
    headers: &HeaderMap,
) -> S3Result<Answer> {
    let insufficient = |message: &str| S3Error::new(ErrorCode::InvalidRequest).message(message);
    let origin = text(headers, "origin")?
        .ok_or_else(|| insufficient("Insufficient information. Origin request header needed."))?;
    let method = match text(headers, "access-control-request-method")? {
        Some(method) => method,
        None if shared.config.has(Difference::PreflightWithoutMethod) => {
            return Err(insufficient("Invalid Access-Control-Request-Method: null"));
        }
        None => "OPTIONS",
    };
    let asked = list(headers, "access-control-request-headers")?.unwrap_or_default();
    let asked: Vec<&str> = asked.split(',').map(str::trim_ascii).filter(|name| !name.is_empty()).collect();

    let forbidden = |message: &str, about: Level| {
        let error = S3Error::new(ErrorCode::AccessForbidden).message(message);
        error.element("Method", method).element("ResourceType", about.resource_type())
    };
    let place = shared.place(bucket).await?;
    let cors = place
        .settings
        .cors()
        .ok_or_else(|| forbidden("CORSResponse: CORS is not enabled for this bucket.", Level::Bucket))?;
    let rule = cors.rule(origin, method, &asked).ok_or_else(|| {
        forbidden(
            "CORSResponse: This CORS request is not allowed. This is usually because the evaluation of Origin, request \
             method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the \
             resource's CORS spec.",
            if key.is_some() { Level::Object } else { Level::Bucket },
        )
    })?;
    let mut answer = Answer::empty(StatusCode::OK);
    show(rule, origin, &mut answer.headers);
    if !asked.is_empty() {
        answer
            .headers
            .insert(header::ACCESS_CONTROL_ALLOW_HEADERS, plain(asked.join(", ").to_ascii_lowercase()));
    }
    if let Some(age) = rule.max_age_seconds {
        answer.headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from(age));
    }
    Ok(answer)
}
