//! The HTTP client. It speaks HTTP/1.1, keeps idle connections, and follows no redirect.

use crate::{
    connector::{Connector, cause, is_secure},
    dial::is_loopback,
    executor::Executor,
    outbound::Outbound,
    trust::Trust,
};
use ashlar_runtime::ClockExt;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use rustls::{AlertDescription as Alert, CertificateError};
use std::{io, time::Duration};
use tower_service::Service;

const IDLE_MAX: usize = 256;
/// Shorter than the time after which stores close an idle connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);

pub type Body = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

pub fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(Into::into).boxed_unsync()
}

/// Whether secrets may be sent to the URL: it has TLS, or is on this machine.
pub fn is_private(url: &Uri) -> bool {
    is_secure(url) || url.host().is_some_and(is_loopback)
}

/// The failure of a request. No message has the URL's path or query, which may be secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("this request carries secrets and needs TLS to reach another machine: use https://{0}")]
    NotPrivate(String),
    /// The server has not seen the request.
    #[error("{0}")]
    Connect(io::Error),
    #[error("the server's certificate is not trusted: it is self-signed, or from an unknown issuer")]
    Untrusted,
    #[error("the connection broke: {0}")]
    Broken(String),
    #[error("no answer in time")]
    Timeout,
}

impl Error {
    fn of(error: &(dyn std::error::Error + 'static), is_connecting: bool) -> Self {
        use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
        let (text, io) = (cause(error).to_string(), cause(error).downcast_ref::<io::Error>());
        let kind = io.map_or(io::ErrorKind::Other, io::Error::kind);
        let text = match io.and_then(|io| io.get_ref()?.downcast_ref()) {
            Some(InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
                return Self::Untrusted;
            }
            // rustls has no variant for it.
            Some(InvalidCertificate(_)) if text.contains("CaUsedAsEndEntity") => return Self::Untrusted,
            Some(InvalidCertificate(_)) if text.contains("UnsupportedCertVersion") => {
                "the server's certificate is of X.509 version 1; issue it again with a subjectAltName"
                    .to_owned()
            }
            Some(InvalidMessage(_)) => {
                format!("the port does not speak TLS ({text}); check whether the URL needs http://")
            }
            // With TLS 1.3, these follow the handshake.
            Some(AlertReceived(
                Alert::CertificateRequired
                | Alert::BadCertificate
                | Alert::UnknownCA
                | Alert::CertificateExpired,
            )) => {
                format!(
                    "the server wants a valid client certificate ({text}); see `outbound.client_certificates` in node.toml"
                )
            }
            _ if kind == io::ErrorKind::TimedOut => return Self::Timeout,
            _ if is_connecting => text,
            _ => return Self::Broken(text),
        };
        Self::Connect(io::Error::new(kind, text))
    }
}

/// An HTTP client. Clones share their connections.
#[derive(Clone)]
pub struct Http {
    client: Client<Connector, Body>,
    connector: Connector,
}

impl Outbound {
    pub fn http(&self, trust: Trust) -> Http {
        let (executor, connector) = (Executor::new(&self.env), Connector { outbound: self.clone(), trust });
        let client = Client::builder(executor.clone())
            .pool_timer(executor)
            .pool_idle_timeout(IDLE_TIME_MAX)
            .pool_max_idle_per_host(IDLE_MAX)
            .build(connector.clone());
        Http { client, connector }
    }
}

impl Http {
    /// Sends a request with an absolute URL. The caller sets the deadline: dropping the future closes the connection.
    pub fn send(&self, mut request: Request<Body>) -> BoxFuture<'static, Result<Response<Incoming>, Error>> {
        request.headers_mut().entry(header::USER_AGENT).or_insert(HeaderValue::from_static("ashlar"));
        if !is_secure(request.uri())
            && let Some(proxy) = self.connector.outbound.settings.proxy_for(request.uri())
            && let Some(password) = proxy.basic_auth()
        {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, password.clone());
        }
        let response = self.client.request(request);
        Box::pin(async move { response.await.map_err(|error| Error::of(&error, error.is_connect())) })
    }

    /// Sends a request that may carry secrets, and reads the whole response, whatever its status.
    #[ashlar_runtime::boxed]
    pub async fn fetch(
        &self,
        request: Request<Bytes>,
        time_max: Duration,
        len_max: usize,
    ) -> Result<Response<Bytes>, Error> {
        if !is_private(request.uri()) {
            return Err(Error::NotPrivate(request.uri().host().unwrap_or_default().to_owned()));
        }
        let response = self.send(request.map(full));
        let reading = async move {
            let (head, body) = response.await?.into_parts();
            let body =
                Limited::new(body, len_max).collect().await.map_err(|error| Error::of(&*error, false))?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        self.connector.outbound.env.clock.timeout(time_max, reading).await.map_err(|_| Error::Timeout)?
    }

    /// Opens a connection and closes it. For `http` through a proxy, that reaches only the proxy.
    pub async fn probe(&self, url: &Uri) -> Result<(), Error> {
        self.connector.clone().call(url.clone()).await.map(drop).map_err(|error| Error::of(&error, true))
    }
}
