//! Requests of pages from other origins (CORS, <https://fetch.spec.whatwg.org/#http-cors-protocol>).
//!
//! Owns the headers that tell a browser what the page may see. They go with refusals too: a page must be able to read why
//! it was refused. A bucket's rules alone decide about it; the setting `cors-origins` covers everything else but admin calls.

use crate::{
    action::Level,
    administration::minio::has_admin_path,
    answer::Answer,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::{list, plain, text},
    settings::{
        cors::{Cors, CorsRule},
        of_store::StoreSetting,
    },
    shared::Shared,
    table::Operation,
    target::Resource,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, request::Parts};

/// The headers that a response gets after those for CORS.
const LATER_HEADERS: [&str; 4] = ["content-length", "date", "x-amz-id-2", "x-amz-request-id"];

/// A request that a browser sent for a page of some origin.
pub(crate) struct CrossOrigin {
    resource: Resource,
    has_admin_path: bool,
    origin: String,
    method: String,
}

impl CrossOrigin {
    /// `None`: nobody's page asks.
    pub(crate) fn of(parts: &Parts, resource: Option<&Resource>) -> Option<Self> {
        let value = |name| parts.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        let origin = value(header::ORIGIN)?.to_owned();
        let method = value(header::ACCESS_CONTROL_REQUEST_METHOD).unwrap_or(parts.method.as_str()).to_owned();
        let (resource, has_admin_path) =
            (resource.cloned().unwrap_or(Resource::Service), has_admin_path(parts));
        (parts.method != Method::OPTIONS).then_some(Self { resource, has_admin_path, origin, method })
    }

    /// Adds what the page may see; nothing if the bucket's rules cannot be read.
    pub(crate) async fn show(&self, shared: &Shared, headers: &mut HeaderMap) {
        let exposed = headers.keys().map(HeaderName::as_str).chain(LATER_HEADERS);
        let of_store = of_store(shared, exposed).filter(|_| !self.has_admin_path);
        if let Ok(Some(cors)) = rules(shared, &self.resource, of_store).await
            && let Some(rule) = cors.rule(&self.origin, &self.method, &[])
        {
            show(rule, &self.origin, headers);
        }
    }
}

fn of_store<'a>(shared: &Shared, exposed: impl IntoIterator<Item = &'a str>) -> Option<Cors> {
    let origins = shared.backend.store_setting(StoreSetting::CorsOrigins)?;
    Some(Cors::for_origins(&origins, exposed.into_iter().map(str::to_owned).collect()))
}

/// The rules of a bucket, or else those of the store. A page may create a bucket, and learn that there is none.
async fn rules(shared: &Shared, resource: &Resource, of_store: Option<Cors>) -> S3Result<Option<Cors>> {
    let place = match resource {
        Resource::Service => return Ok(of_store),
        Resource::Bucket(name) | Resource::Object(name, _) => shared.place(name).await,
        Resource::Past(alias, _) => Box::pin(shared.place_of_alias(alias, Operation::PreflightBucket)).await,
    };
    match place {
        Ok(place) => Ok(place.settings.cors().cloned().or(of_store)),
        Err(error)
            if matches!(error.code, ErrorCode::NoSuchBucket | ErrorCode::InvalidMoment)
                && of_store.is_some() =>
        {
            Ok(of_store)
        }
        Err(error) => Err(error),
    }
}

/// Whether a browser asks about the root, and the store has rules for it.
pub(crate) fn is_preflight_of_store(shared: &Shared, parts: &Parts) -> bool {
    parts.method == Method::OPTIONS && parts.uri.path() == "/" && of_store(shared, []).is_some()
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
    parts: &Parts,
    resource: &Resource,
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
    let of_store = of_store(shared, []).filter(|_| !has_admin_path(parts));
    let cors = rules(shared, resource, of_store)
        .await?
        .ok_or_else(|| forbidden("CORSResponse: CORS is not enabled for this bucket. It needs rules, or the cluster setting `cors-origins`.", Level::Bucket))?;
    let rule = cors.rule(origin, method, &asked).ok_or_else(|| {
        forbidden(
            "CORSResponse: This CORS request is not allowed. This is usually because the evaluation of Origin, request \
             method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the \
             resource's CORS spec.",
            if resource.key().is_some() { Level::Object } else { Level::Bucket },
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
