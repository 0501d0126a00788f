//! A server that takes JSON requests with secrets: the admin API of a node, or Vault.

use crate::text_file::read_certificates;
use anyhow::{Context, anyhow, ensure};
use ashlar_outbound::{Error, Http, Outbound, Trust, is_private};
use bytes::Bytes;
use http::{Request, Response, Uri, header, request::Builder, uri::Authority};
use std::{fmt, path::Path, time::Duration};

pub struct Endpoint {
    host: Authority,
    is_secure: bool,
    http: Http,
    /// The variable or key by which users name certificates to trust.
    bundle_name: &'static str,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_secure { "https" } else { "http" }, self.host)
    }
}

impl Endpoint {
    pub fn new(
        outbound: &Outbound,
        url: &str,
        bundle: Option<&Path>,
        bundle_name: &'static str,
    ) -> anyhow::Result<Self> {
        let (host, is_secure) = parse(url)?;
        let http = outbound.http(trust(bundle.filter(|_| is_secure), bundle_name)?);
        Ok(Self { host, is_secure, http, bundle_name })
    }

    pub fn post_json(&self, path: &str) -> Builder {
        Request::post(format!("{self}{path}"))
            .header(header::HOST, self.host.as_str())
            .header(header::CONTENT_TYPE, "application/json")
    }

    pub async fn ask(&self, mut request: Request<Bytes>, limit: Duration) -> anyhow::Result<Response<Bytes>> {
        // A server may close an idle connection just when a request begins, and these cannot be repeated safely.
        request.headers_mut().insert(header::CONNECTION, http::HeaderValue::from_static("close"));
        let error = match self.http.fetch(request, limit, usize::MAX).await {
            Ok(response) => return Ok(response),
            Err(error @ Error::Untrusted) => {
                anyhow!("{error}; set {} to a file of CA certificates to trust", self.bundle_name)
            }
            Err(Error::Connect(error)) => error.into(),
            Err(error) => error.into(),
        };
        Err(error.context(format!("{self} does not answer")))
    }
}

/// Host and port, and whether it is reached over TLS.
fn parse(url: &str) -> anyhow::Result<(Authority, bool)> {
    let wrong = || anyhow!("`{url}` is not a valid endpoint: write it as https://HOST:PORT");
    let uri: Uri = url.trim().parse().map_err(|_| wrong())?;
    let host = uri.authority().cloned().ok_or_else(wrong)?;
    if !matches!((uri.scheme_str(), uri.path(), uri.query()), (Some("http" | "https"), "" | "/", None)) {
        return Err(wrong());
    }
    ensure!(is_private(&uri), Error::NotPrivate(host.to_string()));
    Ok((host, uri.scheme_str() == Some("https")))
}

/// The certificates of a bundle, else those of the system.
pub fn trust(bundle: Option<&Path>, bundle_name: &str) -> anyhow::Result<Trust> {
    let pem = bundle
        .map(read_certificates)
        .transpose()
        .with_context(|| format!("cannot read the certificates of {bundle_name}"))?;
    Ok(Trust::parse(&pem.unwrap_or_default())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_do_not_leave_the_machine_in_the_clear() {
        for (url, host, is_secure) in [
            ("https://n1:9000", "n1:9000", true),
            ("https://n1.example.net/", "n1.example.net", true),
            ("http://localhost:9000", "localhost:9000", false),
            (" http://127.0.0.1:9000 ", "127.0.0.1:9000", false),
            ("http://[::1]:9000", "[::1]:9000", false),
        ] {
            let (parsed, secure) = parse(url).unwrap();
            assert_eq!((parsed.as_str(), secure), (host, is_secure), "{url}");
        }
        for (url, expected) in [
            ("http://n1:9000", "https://n1:9000"),
            ("n1:9000", "https://HOST:PORT"),
            ("s3://n1", "https://HOST:PORT"),
            ("https://n1:9000/bucket", "https://HOST:PORT"),
            ("", "https://HOST:PORT"),
        ] {
            let refused = parse(url).unwrap_err().to_string();
            assert!(refused.contains(expected), "{url}: {refused}");
        }
    }
}
