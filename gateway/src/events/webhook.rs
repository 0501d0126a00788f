//! A webhook: one JSON POST for each event, over connections that are kept. No redirect is followed.

use super::{
    config::Secrets,
    sink::{EVENT_ID, Message, Sink},
};
use anyhow::{Context, bail};
use ashlar_member::http_client::trust_pem;
use ashlar_proto::admin as wire;
use ashlar_runtime::{ClockExt, Connection, Env, sync::lock};
use ashlar_types::{ObjectError, ReadStream};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    body::Incoming,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

const IDLE_MAX: usize = 64;
/// A longer response to an event is not read, and its connection is closed.
const ANSWER_LEN_MAX: usize = 64 << 10;
/// For the head of a function's response, and for each piece of its body.
const FUNCTION_TIME_MAX: Duration = Duration::from_secs(60);

type Sender = SendRequest<Full<Bytes>>;

pub(super) struct Webhook {
    env: Env,
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
    path: Uri,
    headers: HeaderMap,
    idle: Mutex<Vec<Sender>>,
}

impl Webhook {
    pub(super) fn new(env: &Env, config: &wire::Target, secrets: &Secrets) -> anyhow::Result<Self> {
        let url: Uri = secrets.url.parse()?;
        let authority = url.authority().context("the URL has no host")?;
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, authority.as_str().parse()?);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::USER_AGENT, HeaderValue::from_static("ashlar"));
        let authorization = match (config.user.as_str(), secrets.secret.as_str()) {
            (_, "") => None,
            // As in MinIO, a token may bring its own scheme.
            ("", token) if token.contains(' ') => Some(token.to_owned()),
            ("", token) => Some(format!("Bearer {token}")),
            (user, password) => Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))),
        };
        if let Some(authorization) = authorization {
            let mut value = HeaderValue::try_from(authorization)?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        let is_secure = url.scheme_str() == Some("https");
        let tls = if is_secure { Some(TlsConnector::from(Arc::new(trust_pem(&config.ca)?))) } else { None };
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            env: env.clone(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
            tls,
            path: format!("{}{query}", url.path()).parse()?,
            headers,
            idle: Mutex::default(),
        })
    }

    /// Proves that the server accepts connections. Older ones are dropped: they may lead to a server that is gone.
    pub(super) async fn connected(self: Arc<Self>) -> anyhow::Result<Arc<Self>> {
        let sender = self.open().await?;
        // Not kept either: a server with one thread would wait on it for a request.
        drop(sender);
        lock(&self.idle).clear();
        Ok(self)
    }

    async fn open(&self) -> anyhow::Result<Sender> {
        let connection = self.dial().await?;
        let Some(tls) = &self.tls else { return self.handshake(connection).await };
        let secured = tls.connect(ServerName::try_from(self.host.clone())?, connection).await;
        self.handshake(secured.context("TLS failed; a private CA needs --ca-file")?).await
    }

    async fn dial(&self) -> anyhow::Result<Box<dyn Connection>> {
        let addresses: Vec<SocketAddr> = match self.host.parse::<IpAddr>() {
            Ok(address) => vec![SocketAddr::new(address, self.port)],
            Err(_) => tokio::net::lookup_host((&*self.host, self.port)).await?.collect(),
        };
        let mut first = None;
        for address in addresses {
            match self.env.net.connect(address).await {
                Ok(connection) => return Ok(connection),
                Err(error) => first = first.or(Some(error)),
            }
        }
        Err(first.context("the name has no address")?.into())
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> anyhow::Result<Sender> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // Ends with its sender and its response, to which it also reports errors.
        self.env.tasks.spawn("webhook", async move { drop(connection.await) }).detach();
        Ok(sender)
    }

    fn request(&self, body: Bytes) -> Request<Full<Bytes>> {
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = http::Method::POST;
        (*request.uri_mut(), *request.headers_mut()) = (self.path.clone(), self.headers.clone());
        request
    }

    async fn post(
        &self,
        message: &Message,
        mut sender: Sender,
    ) -> anyhow::Result<(Response<Incoming>, Sender)> {
        let mut request = self.request(message.body.clone());
        request.headers_mut().insert(EVENT_ID, message.id.parse()?);
        sender.ready().await?;
        Ok((sender.send_request(request).await?, sender))
    }

    /// Calls a function of Object Lambda, on a connection of its own.
    pub(super) async fn call(&self, document: Bytes) -> anyhow::Result<Response<ReadStream>> {
        let calling = async { anyhow::Ok(self.open().await?.send_request(self.request(document)).await?) };
        let (head, body) = self.env.clock.timeout(FUNCTION_TIME_MAX, calling).await??.into_parts();
        let state = (body.into_data_stream(), Arc::clone(&self.env.clock));
        let pieces = stream::try_unfold(state, |(mut body, clock)| async move {
            let piece = clock
                .timeout(FUNCTION_TIME_MAX, body.next())
                .await
                .ok()
                .and_then(|piece| piece.transpose().ok());
            let piece = piece
                .ok_or(ObjectError::Unavailable("the response of an Object Lambda function broke off"))?;
            Ok(piece.map(|piece| (piece, (body, clock))))
        });
        Ok(Response::from_parts(head, Box::pin(pieces)))
    }
}

#[async_trait]
impl Sink for Webhook {
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize> {
        let (message, idle) = (&messages[0], lock(&self.idle).pop());
        let reused = match idle {
            // The server may have closed it meanwhile.
            Some(sender) => self.post(message, sender).await.ok(),
            None => None,
        };
        let (response, sender) = match reused {
            Some(answered) => answered,
            None => self.post(message, self.open().await?).await?,
        };
        let status = response.status();
        if status.is_redirection() {
            bail!("the webhook answered {status}; redirects are not followed");
        }
        anyhow::ensure!(status.is_success(), "the webhook answered {status}");
        if Limited::new(response.into_body(), ANSWER_LEN_MAX).collect().await.is_ok() {
            let mut idle = lock(&self.idle);
            idle.truncate(IDLE_MAX);
            idle.push(sender);
        }
        Ok(1)
    }
}
