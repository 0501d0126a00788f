//! A request as a line of a bucket's log. Of its headers only those named here are logged; URLs go through `redact`.

use super::LogRecord;
use crate::{
    access::Bucket,
    action::Level,
    auth::Identity,
    connection::Connection,
    headers::text,
    http_date::format_log,
    redact,
    table::{Operation, Selector},
    target::{Query, Resource},
};
use ashlar_types::{BucketId, BucketName, Timestamp};
use http::{HeaderMap, Method, Uri, Version, header, uri::PathAndQuery};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::{net::IpAddr, time::Duration};

const KEPT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
const TEXT_LEN_MAX: usize = 4 << 10;

/// A request to such a bucket, once it is known who sent it.
pub(crate) struct Request<'a> {
    pub(crate) operation: Operation,
    pub(crate) resource: &'a Resource,
    pub(crate) query: &'a Query,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) identity: &'a Identity,
    pub(crate) connection: Connection,
}

/// What the head of a request to such a bucket says.
#[derive(Debug)]
pub(crate) struct Logged {
    bucket: BucketName,
    id: BucketId,
    owner: String,
    client: Option<IpAddr>,
    requester: Option<String>,
    operation: Operation,
    key: Option<String>,
    version_id: Option<String>,
    referer: Option<String>,
    user_agent: Option<String>,
    host: Option<String>,
    signature: Option<&'static str>,
    authentication: Option<&'static str>,
    tls: Option<&'static str>,
    /// Of a body.
    len: Option<u64>,
}

/// How the request ended.
pub(crate) struct Ended<'a> {
    pub(crate) at: Timestamp,
    pub(crate) request_id: &'a str,
    pub(crate) host_id: &'a str,
    pub(crate) method: &'a Method,
    pub(crate) uri: &'a Uri,
    pub(crate) version: Version,
    pub(crate) status: u16,
    pub(crate) error: Option<&'static str>,
    pub(crate) sent_bytes: u64,
    pub(crate) duration: Duration,
}

impl Logged {
    pub(crate) fn new(asked: &Request<'_>, bucket: &Bucket) -> Self {
        let header = |name| text(asked.headers, name).ok().flatten().map(str::to_owned);
        let length = |name| text(asked.headers, name).ok().flatten().and_then(|len| len.parse().ok());
        let is_signed = !asked.identity.is_anonymous();
        let in_query = asked.query.get("X-Amz-Signature").or_else(|| asked.query.get("Signature")).is_some();
        let is_version_2 = header(header::AUTHORIZATION.as_str())
            .is_some_and(|value| value.starts_with("AWS "))
            || asked.query.get("Signature").is_some();
        Self {
            bucket: bucket.info.name.clone(),
            id: bucket.info.id,
            owner: bucket.info.owner.clone(),
            client: asked.connection.client,
            requester: is_signed.then(|| asked.identity.user.id.clone()),
            operation: asked.operation,
            key: asked.resource.key().map(ToString::to_string),
            version_id: asked.query.get("versionId").map(str::to_owned),
            referer: header("referer").map(|url| redact::url(&url)),
            user_agent: header("user-agent"),
            host: header("host"),
            signature: is_signed.then_some(if is_version_2 { "SigV2" } else { "SigV4" }),
            authentication: is_signed.then_some(if in_query { "QueryString" } else { "AuthHeader" }),
            tls: asked.connection.security.tls_version(),
            len: length("x-amz-decoded-content-length").or_else(|| length("content-length")),
        }
    }

    pub(crate) fn record(self, ended: &Ended<'_>) -> LogRecord {
        let Ended { at, request_id, host_id, method, uri, version, status, error, sent_bytes, duration } =
            ended;
        let word = |word: Option<&str>| match word {
            None | Some("") => "-".to_owned(),
            Some(word) => utf8_percent_encode(cut(word), KEPT).to_string(),
        };
        let quoted = |text: Option<&str>| format!("\"{}\"", text.map_or_else(|| "-".to_owned(), printable));
        let client = self.client.map_or_else(|| "-".to_owned(), |client| client.to_string());
        let number = |number: u64| if number == 0 { "-".to_owned() } else { number.to_string() };
        let size = if *method == Method::PUT || *method == Method::POST { self.len } else { None };
        let tls = self.tls.map_or_else(|| "-".to_owned(), |version| format!("TLSv{version}"));
        let line = format!(
            "{} {} [{}] {client} {} {request_id} {} {} {} {status} {} {} {} {} - {} {} {} {host_id} {} - {} {} {tls} - -\n",
            word(Some(&self.owner)),
            self.bucket,
            format_log(*at),
            word(self.requester.as_deref()),
            name(method, self.operation),
            word(self.key.as_deref()),
            quoted(Some(&format!("{method} {} {version:?}", target(uri)))),
            error.unwrap_or("-"),
            number(*sent_bytes),
            size.map_or_else(|| "-".to_owned(), |size| size.to_string()),
            duration.as_millis(),
            quoted(self.referer.as_deref()),
            quoted(self.user_agent.as_deref()),
            word(self.version_id.as_deref()),
            self.signature.unwrap_or("-"),
            self.authentication.unwrap_or("-"),
            word(self.host.as_deref()).replace("%3A", ":"),
        );
        LogRecord { bucket: self.bucket, id: self.id, line }
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_LEN_MAX)]
}

/// Nobody can end a field or a line but this file.
fn printable(text: &str) -> String {
    let shown = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => utf8_percent_encode(c.encode_utf8(&mut [0; 4]), NON_ALPHANUMERIC).to_string(),
    };
    cut(text).chars().map(shown).collect()
}

fn target(uri: &Uri) -> String {
    redact::url(uri.path_and_query().map_or("/", PathAndQuery::as_str))
}

/// As S3 calls the operation there.
fn name(method: &Method, operation: Operation) -> String {
    let row = operation.row();
    let uploads = [Operation::CompleteMultipartUpload, Operation::AbortMultipartUpload, Operation::ListParts];
    if row.copies {
        let what = if operation == Operation::CopyObject { "OBJECT" } else { "PART" };
        return format!("REST.COPY.{what}");
    } else if operation == Operation::DeleteObjects {
        return "REST.POST.MULTI_OBJECT_DELETE".to_owned();
    } else if operation == Operation::UploadPart {
        return "REST.PUT.PART".to_owned();
    } else if uploads.contains(&operation) {
        return format!("REST.{method}.UPLOAD");
    }
    let named = row.selectors.iter().find_map(|selector| match selector {
        Selector::Parameter(name) => Some(name.to_uppercase()),
        Selector::Value(..) | Selector::Header(_) => None,
    });
    let level = match row.level {
        Level::Service => "SERVICE",
        Level::Bucket => "BUCKET",
        Level::Object => "OBJECT",
    };
    format!("REST.{method}.{}", named.as_deref().unwrap_or(level))
}
