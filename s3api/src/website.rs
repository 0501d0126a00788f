//! The website port: serves buckets that have a website configuration to browsers.
//!
//! Every object is read by an anonymous GetObject that passes the usual checks, so only what anybody may read is served.
//! No signature, parameter or `x-amz-` header of the request has any effect.

mod page;

pub(crate) use page::error_page;

use crate::{
    admit::Asked,
    answer::Answer,
    auth::{Identity, PayloadMode},
    bucket_log::Logged,
    connection::Connection,
    cross_origin,
    error::{ErrorCode, S3Error, S3Result},
    headers::plain,
    incoming::Incoming,
    operation,
    settings::website::{Redirect, RoutingRule, Website},
    shared::Shared,
    table::Operation,
    target::{Query, Resource, bucket_of_host, decode, host, parse_key},
};
use ashlar_types::{BucketName, ObjectKey, history::ALIAS_SUFFIX};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, request::Parts, uri::Authority};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use std::sync::OnceLock;

const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
/// What browsers drop from a URL, or read as a slash.
const IN_URL: &AsciiSet = &CONTROLS.add(b' ').add(b'\\');
const REDIRECT_LOCATION: &str = "x-amz-website-redirect-location";
/// For policies and logs.
const OF_CLIENT: [HeaderName; 3] = [header::HOST, header::REFERER, header::USER_AGENT];
const OF_CONDITIONS: [HeaderName; 6] = [
    header::IF_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_NONE_MATCH,
    header::IF_RANGE,
    header::IF_UNMODIFIED_SINCE,
    header::RANGE,
];

fn authority(parts: &Parts) -> S3Result<Authority> {
    let authority = Authority::try_from(host(&parts.uri, &parts.headers)?).ok();
    let authority = authority.filter(|authority| !authority.as_str().contains('@'));
    authority.ok_or_else(|| S3Error::new(ErrorCode::InvalidRequest).message("The Host header is not valid."))
}

/// `BUCKET.domain`, or else the whole host name.
pub(crate) fn bucket_of(parts: &Parts, domains: &[String]) -> S3Result<BucketName> {
    let whole = authority(parts)?.host().trim_end_matches('.').to_ascii_lowercase();
    let name = bucket_of_host(&parts.uri, &parts.headers, domains)?.unwrap_or(whole);
    if name.ends_with(ALIAS_SUFFIX) {
        let error = S3Error::new(ErrorCode::InvalidBucketName).element("BucketName", name);
        return Err(error.message("The past of a bucket is not served as a website. Use the S3 endpoint."));
    }
    BucketName::parse(&name).map_err(|_| S3Error::new(ErrorCode::NoSuchBucket).element("BucketName", name))
}

/// One request to the website port.
pub(crate) struct Visit<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) parts: &'a Parts,
    pub(crate) bucket: BucketName,
    pub(crate) body: Incoming,
    pub(crate) logged: &'a OnceLock<Box<Logged>>,
    pub(crate) request_id: &'a str,
}

impl Visit<'_> {
    pub(crate) async fn answer(self) -> S3Result<Answer> {
        let Self { shared, parts, bucket, .. } = &self;
        match parts.method {
            Method::GET | Method::HEAD => {}
            Method::OPTIONS => {
                let resource = Resource::Bucket(bucket.clone());
                return cross_origin::preflight(shared, parts, &resource, &parts.headers).await;
            }
            _ => {
                let error =
                    S3Error::new(ErrorCode::MethodNotAllowed).element("Method", parts.method.as_str());
                return Err(error
                    .element("ResourceType", "OBJECT")
                    .header(header::ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS")));
            }
        }
        let place = shared.place(bucket).await?;
        let absent =
            || S3Error::new(ErrorCode::NoSuchWebsiteConfiguration).element("BucketName", bucket.as_str());
        let path = decode(parts.uri.path().strip_prefix('/').ok_or(ErrorCode::InvalidURI)?)?;
        match place.settings.website().ok_or_else(absent)? {
            Website::RedirectAll(redirect) => self.redirect(redirect, &path),
            Website::Pages { index, error, rules } => self.page(&path, index, error.as_ref(), rules).await,
        }
    }

    async fn page(
        &self,
        path: &str,
        index: &str,
        error_key: Option<&ObjectKey>,
        rules: &[RoutingRule],
    ) -> S3Result<Answer> {
        let rule = |error| rules.iter().find_map(|rule| Some((&rule.redirect, rule.apply(path, error)?)));
        let mut found = match rule(None) {
            Some((redirect, key)) => self.follow(redirect, &key, index).await,
            None => self.object_or_directory(path, index).await,
        };
        if let Some((redirect, key)) = found.as_ref().err().and_then(|error| rule(Some(error.status()))) {
            found = self.follow(redirect, &key, index).await;
        }
        // Failed conditions and ranges are answers about an object that exists.
        let has_document = |error: &S3Error| matches!(error.status().as_u16(), 400 | 403 | 404);
        let (Some(error), Some(key)) = (found.as_ref().err().filter(|error| has_document(error)), error_key)
        else {
            return found;
        };
        match self.object(key.clone(), Some(error.status())).await {
            Ok(document) => Ok(document),
            Err(also) => Ok(error_page(error, Some(&also), self.request_id, &self.shared.config.host_id)),
        }
    }

    async fn object_or_directory(&self, path: &str, index: &str) -> S3Result<Answer> {
        let found = self.object(with_index(path, index)?, None).await;
        let is_missing = found
            .as_ref()
            .is_err_and(|error| matches!(error.code, ErrorCode::NoSuchKey | ErrorCode::AccessDenied));
        if is_missing
            && !is_directory(path)
            && let Ok(key) = parse_key(&format!("{path}/{index}"))
            && self.read(Operation::HeadObject, key, &[]).await.is_ok()
        {
            let location = format!("/{}/{}", utf8_percent_encode(path, IN_PATH), self.query());
            return Ok(moved(StatusCode::FOUND, &location));
        }
        found
    }

    async fn follow(&self, redirect: &Redirect, key: &str, index: &str) -> S3Result<Answer> {
        if !redirect.serves_in_place() {
            return self.redirect(redirect, key);
        }
        self.object(with_index(key, index)?, redirect.code.filter(|code| *code != StatusCode::OK)).await
    }

    fn redirect(&self, redirect: &Redirect, key: &str) -> S3Result<Answer> {
        let own = if Connection::of(self.parts).security.is_tls() { "https" } else { "http" };
        let protocol = redirect.protocol.as_deref().unwrap_or(own);
        let host = match &redirect.host {
            Some(host) => host.trim_end_matches('/').to_owned(),
            None => authority(self.parts)?.to_string(),
        };
        // `#` stays, because rules for single-page applications write `#!/` before the key.
        let fragment =
            redirect.prefix.as_ref().or(redirect.key.as_ref()).and_then(|written| written.find('#'));
        let (path, fragment) = fragment.map_or((key, None), |at| (&key[..at], key.get(at + 1..)));
        let mut location =
            format!("{protocol}://{host}/{}{}", utf8_percent_encode(path, IN_PATH), self.query());
        location.extend(fragment.map(|fragment| format!("#{fragment}")));
        Ok(moved(redirect.code.unwrap_or(StatusCode::MOVED_PERMANENTLY), &location))
    }

    fn query(&self) -> String {
        self.parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default()
    }

    /// With `status` the whole object is served, whatever the request's conditions and range.
    async fn object(&self, key: ObjectKey, status: Option<StatusCode>) -> S3Result<Answer> {
        let operation =
            if self.parts.method == Method::HEAD { Operation::HeadObject } else { Operation::GetObject };
        let mut answer =
            self.read(operation, key, if status.is_none() { &OF_CONDITIONS } else { &[] }).await?;
        if let Some(location) = answer.headers.get(REDIRECT_LOCATION) {
            return Ok(moved(StatusCode::MOVED_PERMANENTLY, &String::from_utf8_lossy(location.as_bytes())));
        }
        answer.status = status.unwrap_or(answer.status);
        Ok(answer)
    }

    async fn read(
        &self,
        operation: Operation,
        key: ObjectKey,
        conditions: &[HeaderName],
    ) -> S3Result<Answer> {
        let passed = self
            .parts
            .headers
            .iter()
            .filter(|(name, _)| OF_CLIENT.contains(name) || conditions.contains(name));
        let asked = Asked {
            operation,
            resource: Resource::Object(self.bucket.clone(), key.clone()),
            query: Query::default(),
            headers: passed.map(|(name, value)| (name.clone(), value.clone())).collect::<HeaderMap>(),
            identity: Identity::anonymous(),
            payload: PayloadMode::Unsigned,
            connection: Connection::of(self.parts),
            body: self.body.clone(),
            logged: self.logged,
            request_id: self.request_id,
        };
        let read = operation::get_object(self.shared.authorize(asked).await?).await;
        // The S3 port hides a missing key from those who may not list. A visitor who could read it learns that anyway.
        let missing = || S3Error::new(ErrorCode::NoSuchKey).element("Key", key.as_str());
        read.map_err(|error| if error.code == ErrorCode::AccessDenied { missing() } else { error })
    }
}

fn is_directory(path: &str) -> bool {
    path.is_empty() || path.ends_with('/')
}

fn with_index(path: &str, index: &str) -> S3Result<ObjectKey> {
    parse_key(&format!("{path}{}", if is_directory(path) { index } else { "" }))
}

/// A location that begins with a slash stays on the site: browsers would read `//host` and `/\host` as another one.
fn moved(status: StatusCode, location: &str) -> Answer {
    let location = utf8_percent_encode(location, IN_URL).to_string();
    let location = location.strip_prefix("//").map(|rest| format!("/%2F{rest}")).unwrap_or(location);
    let mut answer = Answer::empty(status);
    answer.headers.insert(header::LOCATION, plain(location));
    answer
}
