//! Signs with Signature Version 2.

use super::{append_query, set_host, value};
use crate::{
    auth::{AMZ_DATE, canonical, version_2},
    error::S3Result,
    http_date, target,
};
use ashlar_types::Timestamp;
use http::{HeaderMap, Request, header};
use std::fmt;

/// Who signs, and which hosts have buckets below them.
#[derive(Clone)]
pub struct SigV2Signer {
    access_key_id: String,
    secret: String,
    domains: Vec<String>,
}

impl fmt::Debug for SigV2Signer {
    /// The secret is never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SigV2Signer").field("access_key_id", &self.access_key_id).finish_non_exhaustive()
    }
}

impl SigV2Signer {
    pub fn new(access_key_id: impl Into<String>, secret: impl Into<String>) -> Self {
        Self { access_key_id: access_key_id.into(), secret: secret.into(), domains: Vec::new() }
    }

    /// For requests in virtual-hosted style.
    #[must_use]
    pub fn with_domains(mut self, domains: &[&str]) -> Self {
        self.domains = domains.iter().copied().map(str::to_owned).collect();
        self
    }

    /// Signs with the `Authorization` header. Sets `Date`, unless there is an `x-amz-date`.
    pub fn sign<B>(&self, request: &mut Request<B>, now: Timestamp) -> S3Result<()> {
        set_host(request)?;
        let mut date = String::new();
        if !request.headers().contains_key(AMZ_DATE) {
            date = http_date::format_http(now);
            request.headers_mut().insert(header::DATE, value(&date)?);
        }
        let signature = self.signature(request, request.headers(), &date)?;
        let authorization = format!("{} {}:{signature}", version_2::SCHEME, self.access_key_id);
        request.headers_mut().insert(header::AUTHORIZATION, value(&authorization)?);
        Ok(())
    }

    /// Signs in the query: anyone with the URI (and the current headers) may send the request until the end
    /// of the second `expires`.
    pub fn presign<B>(&self, request: &mut Request<B>, expires: Timestamp) -> S3Result<()> {
        set_host(request)?;
        let expires = expires.seconds().to_string();
        let headers = version_2::with_hoisted(request.headers(), request.uri())?;
        let signature = self.signature(request, &headers, &expires)?;
        let [id, signature] =
            [&self.access_key_id, &signature].map(|text| canonical::encode(text.as_bytes()));
        append_query(request, &format!("AWSAccessKeyId={id}&Expires={expires}&Signature={signature}"))
    }

    /// The field `signature` for a form with this field `policy`.
    pub fn sign_policy(&self, policy: &str) -> String {
        version_2::sign(&self.secret, policy.as_bytes())
    }

    fn signature<B>(&self, request: &Request<B>, headers: &HeaderMap, date_line: &str) -> S3Result<String> {
        let bucket = target::bucket_of_host(request.uri(), request.headers(), &self.domains)?;
        let text = version_2::string_to_sign(&version_2::Signed {
            method: request.method(),
            path: request.uri().path(),
            query: request.uri().query().unwrap_or_default(),
            headers,
            bucket_of_host: bucket.as_deref(),
            date_line,
        })?;
        Ok(version_2::sign(&self.secret, &text))
    }
}
