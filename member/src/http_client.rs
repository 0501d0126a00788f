//! HTTP client for requests that carry secrets: one connection per request, over TLS unless the host is
//! loopback.

use anyhow::{Context, anyhow, bail};
use ashlar_runtime::{ClockExt, Connection, Net, RealClock, RealNet};
use bytes::Bytes;
use http::{Request, Response, Uri, header, request::Builder, uri::Authority};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use std::{fmt, io, path::Path, sync::Arc, time::Duration};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

pub struct Endpoint {
    host: Authority,
    tls: Option<TlsConnector>,
    /// The variable or key by which users name certificates to trust.
    bundle_name: &'static str,
    answer_len_max: usize,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.host)
    }
}

impl Endpoint {
    pub fn new(url: &str, bundle: Option<&Path>, bundle_name: &'static str) -> anyhow::Result<Self> {
        let (host, is_secure) = parse(url)?;
        let tls =
            if is_secure { Some(TlsConnector::from(Arc::new(trust(bundle, bundle_name)?))) } else { None };
        Ok(Self { host, tls, bundle_name, answer_len_max: usize::MAX })
    }

    /// Fetches a document of at most 1 MiB. Redirects are not followed.
    pub async fn get(
        url: &str,
        trust: ClientConfig,
        bundle_name: &'static str,
        limit: Duration,
    ) -> anyhow::Result<Bytes> {
        let response = Self::fetch(url, Request::builder(), Bytes::new(), trust, bundle_name, limit).await?;
        anyhow::ensure!(response.status().is_success(), "{url} answered {}", response.status());
        Ok(response.into_body())
    }

    /// The same with any method and headers, and for any status.
    #[ashlar_runtime::boxed]
    pub async fn fetch(
        url: &str,
        request: Builder,
        body: Bytes,
        trust: ClientConfig,
        bundle_name: &'static str,
        limit: Duration,
    ) -> anyhow::Result<Response<Bytes>> {
        let uri: Uri = url.parse().with_context(|| format!("`{url}` is not a URL"))?;
        let origin = format!(
            "{}://{}",
            uri.scheme_str().unwrap_or_default(),
            uri.authority().map_or("", Authority::as_str)
        );
        let (host, is_secure) = parse(&origin)?;
        let request = request
            .uri(uri.path_and_query().map_or("/", |target| target.as_str()))
            .header(header::HOST, host.as_str())
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, "ashlar")
            .body(Full::new(body))?;
        let tls = is_secure.then(|| TlsConnector::from(Arc::new(trust)));
        Self { host, tls, bundle_name, answer_len_max: 1 << 20 }.ask(request, limit).await
    }

    pub fn post_json(&self, path: &str) -> Builder {
        Request::post(path)
            .header(header::HOST, self.host.as_str())
            .header(header::CONTENT_TYPE, "application/json")
    }

    pub async fn ask(
        &self,
        request: Request<Full<Bytes>>,
        limit: Duration,
    ) -> anyhow::Result<Response<Bytes>> {
        let sending = RealClock::new().timeout(limit, self.send(request)).await;
        sending
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .with_context(|| format!("{self} does not answer"))
    }

    #[ashlar_runtime::boxed]
    async fn send(&self, request: Request<Full<Bytes>>) -> anyhow::Result<Response<Bytes>> {
        let connection = self.connect().await?;
        let Some(tls) = &self.tls else { return exchange(connection, request, self.answer_len_max).await };
        let name = ServerName::try_from(self.host.host().trim_matches(['[', ']']).to_owned())?;
        let secured = tls.connect(name, connection).await.map_err(|error| self.explain_handshake(&error))?;
        exchange(secured, request, self.answer_len_max).await
    }

    fn explain_handshake(&self, error: &io::Error) -> anyhow::Error {
        if let Some(rustls::Error::InvalidMessage(_)) = error.get_ref().and_then(|inner| inner.downcast_ref())
        {
            return anyhow!("the port does not speak TLS ({error}); check whether the URL needs http://");
        }
        if error.to_string().contains("certificate") {
            return anyhow!("{error}; set {} to a file of CA certificates to trust", self.bundle_name);
        }
        anyhow!("{error}")
    }

    async fn connect(&self) -> anyhow::Result<Box<dyn Connection>> {
        let port = self.host.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let host = self.host.host().trim_matches(['[', ']']);
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in tokio::net::lookup_host((host, port)).await? {
            match RealNet.connect(address).await {
                Ok(connection) => return Ok(connection),
                // A refusal says more than a later address that has no route, such as `::1` without IPv6.
                Err(_) if last.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(error) => last = error,
            }
        }
        Err(last.into())
    }
}

/// Host and port, and whether it is reached over TLS.
fn parse(url: &str) -> anyhow::Result<(Authority, bool)> {
    let wrong = || anyhow!("`{url}` is not a valid endpoint: write it as https://HOST:PORT");
    let uri: Uri = url.trim().parse().map_err(|_| wrong())?;
    let host = uri.authority().cloned().ok_or_else(wrong)?;
    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return Err(wrong());
    }
    let is_secure = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(wrong()),
    };
    let name = host.host().trim_matches(['[', ']']);
    let is_here = name == "localhost" || name.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if !is_secure && !is_here {
        bail!("this request carries secrets and needs TLS to reach another machine: use https://{host}");
    }
    Ok((host, is_secure))
}

/// The certificates of a bundle, else those of the system.
pub fn trust(bundle: Option<&Path>, bundle_name: &str) -> anyhow::Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    match bundle {
        Some(file) => {
            let cannot = || format!("cannot read the certificates of {bundle_name}, {}", file.display());
            for certificate in CertificateDer::pem_file_iter(file).with_context(cannot)? {
                roots.add(certificate.with_context(cannot)?).with_context(cannot)?;
            }
        }
        None => drop(roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs)),
    }
    client_config(roots)
}

/// The certificates of a PEM text; those of the system if it is empty.
pub fn trust_pem(pem: &str) -> anyhow::Result<ClientConfig> {
    if pem.is_empty() {
        return trust(None, "");
    }
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate?)?;
    }
    anyhow::ensure!(!roots.is_empty(), "it has no certificate in PEM format");
    client_config(roots)
}

fn client_config(roots: RootCertStore) -> anyhow::Result<ClientConfig> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
    len_max: usize,
) -> anyhow::Result<Response<Bytes>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, len_max).collect().await.map_err(anyhow::Error::from_boxed)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    };
    let (mut connection, mut answer) = (std::pin::pin!(connection), std::pin::pin!(answer));
    tokio::select! {
        answer = &mut answer => answer,
        // It may end with the answer's last byte.
        ended = &mut connection => match ended {
            Ok(()) => answer.await,
            Err(error) => Err(error.into()),
        },
    }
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
