//! From the head of a request to the operation that it means and what that is about.

use crate::{
    error::S3Result,
    headers::hoisted,
    operation,
    table::Operation,
    target::{Query, Resource, Target},
    website,
};
use http::{HeaderMap, HeaderValue, Method, header, request::Parts};

/// What a request means, as far as that is known before anybody is asked.
pub(crate) struct Routed {
    pub(crate) operation: Operation,
    pub(crate) target: Target,
    /// Where the query or the URI says what is else said in headers: all headers, with those.
    pub(crate) headers: Option<HeaderMap>,
}

impl Routed {
    /// Reads target and headers.
    pub(crate) fn of(parts: &Parts, domains: &[String]) -> S3Result<Self> {
        let target = Target::parse(parts, domains)?;
        let mut headers = None;
        if hoisted::may_hold(&target.query) {
            hoisted::merge(headers.get_or_insert_with(|| parts.headers.clone()), &target.query)?;
        }
        // HTTP/2 has the host in the URI.
        if let Some(authority) = parts.uri.authority()
            && let Ok(host) = HeaderValue::from_str(authority.as_str())
        {
            headers.get_or_insert_with(|| parts.headers.clone()).insert(header::HOST, host);
        }
        let read = headers.as_ref().unwrap_or(&parts.headers);
        let operation = operation::route(&parts.method, target.resource.level(), &target.query, read)?;
        Ok(Self { operation, target, headers })
    }

    /// Only the bucket is known before its website configuration is read.
    pub(crate) fn of_website(parts: &Parts, domains: &[String]) -> S3Result<Self> {
        let resource = Resource::Bucket(website::bucket_of(parts, domains)?);
        let operation =
            if parts.method == Method::HEAD { Operation::HeadObject } else { Operation::GetObject };
        Ok(Self { operation, target: Target { resource, query: Query::default() }, headers: None })
    }

    /// As operations read them, once the signature of the request's own was verified.
    pub(crate) fn take_headers(&mut self, parts: &mut Parts) -> HeaderMap {
        self.headers.take().unwrap_or_else(|| std::mem::take(&mut parts.headers))
    }
}
