//! The address of a store, and the URL of a request to it.

use ashlar_outbound::Trust;
use http::uri::Authority;

/// An S3 address.
#[derive(Clone)]
pub struct Endpoint {
    pub host: Authority,
    /// `None`: in the clear.
    pub tls: Option<Trust>,
    /// The bucket is named in the host, not in the path.
    pub is_virtual_hosted: bool,
}

/// Splits a path and query into the bucket, which may be empty, and the rest.
pub(crate) fn split_bucket(target: &str) -> (&str, &str) {
    let target = target.strip_prefix('/').unwrap_or(target);
    target.split_at(target.find(['/', '?']).unwrap_or(target.len()))
}

impl Endpoint {
    pub(crate) fn url(&self, target: &str) -> String {
        let (scheme, (bucket, rest)) =
            (if self.tls.is_some() { "https" } else { "http" }, split_bucket(target));
        // A wildcard certificate covers no name with a dot. Ashlar's admin calls begin with a hyphen.
        let fits = |sign| matches!(sign, 'a'..='z' | '0'..='9' | '-') || sign == '.' && self.tls.is_none();
        if self.is_virtual_hosted
            && !target.starts_with("/minio/admin/")
            && bucket.starts_with(char::is_alphanumeric)
            && bucket.chars().all(fits)
        {
            format!("{scheme}://{bucket}.{}/{}", self.host, rest.strip_prefix('/').unwrap_or(rest))
        } else {
            format!("{scheme}://{}{target}", self.host)
        }
    }
}
