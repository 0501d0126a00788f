//! A webhook: one JSON POST for each event, over connections that are kept. No redirect is followed.

use super::{
    config::Secrets,
    sink::{EVENT_ID, Message, SEND_TIME_MAX, Sink},
};
use anyhow::{anyhow, bail};
use ashlar_outbound::{Body, Error, Http, Outbound, Trust, full};
use ashlar_proto::admin as wire;
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{ObjectError, ReadStream};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Limited};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// A longer response to an event is not read, and its connection is closed.
const ANSWER_LEN_MAX: usize = 64 << 10;
/// The wait for the body of such a response, which some receivers never end.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(200);
/// For the head of a function's response, and for each piece of its body.
const FUNCTION_TIME_MAX: Duration = Duration::from_secs(60);

pub(super) struct Webhook {
    outbound: Outbound,
    trust: Trust,
    url: Uri,
    headers: HeaderMap,
    http: Mutex<Http>,
}

impl Webhook {
    pub(super) fn new(outbound: &Outbound, config: &wire::Target, secrets: &Secrets) -> anyhow::Result<Self> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let authorization = match (config.user.as_str(), secrets.secret.as_str()) {
            (_, "") => None,
            // As in MinIO, a token may bring its own scheme.
            ("", token) if token.contains(' ') => Some(token.to_owned()),
            ("", token) => Some(format!("Bearer {token}")),
            (user, password) => Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))),
        };
        if let Some(authorization) = authorization {
            let mut value = HeaderValue::from_bytes(authorization.as_bytes())?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        let trust = Trust::parse(&config.ca)?;
        let http = Mutex::new(outbound.http(trust.clone()));
        Ok(Self { outbound: outbound.clone(), trust, url: secrets.url.parse()?, headers, http })
    }

    /// Proves that the server accepts connections. Older ones are dropped: they may lead to a server that is gone.
    pub(super) async fn connected(self: Arc<Self>) -> anyhow::Result<Arc<Self>> {
        let http = self.outbound.http(self.trust.clone());
        http.probe(&self.url).await.map_err(explained)?;
        *lock(&self.http) = http;
        Ok(self)
    }

    fn request(&self, body: Bytes) -> Request<Body> {
        let mut request = Request::new(full(body));
        *request.method_mut() = http::Method::POST;
        (*request.uri_mut(), *request.headers_mut()) = (self.url.clone(), self.headers.clone());
        request
    }

    async fn post(&self, message: &Message) -> anyhow::Result<()> {
        let id = HeaderValue::from_str(&message.id)?;
        let send = || {
            let mut request = self.request(message.body.clone());
            request.headers_mut().insert(EVENT_ID, id.clone());
            lock(&self.http).send(request)
        };
        let response = match send().await {
            // The server may just have closed an idle connection.
            Err(Error::Broken(_)) => send().await,
            result => result,
        };
        let response = response.map_err(explained)?;
        let status = response.status();
        if status.is_redirection() {
            bail!("the webhook answered {status}; redirects are not followed");
        }
        anyhow::ensure!(status.is_success(), "the webhook answered {status}");
        // The body is read only so that the connection can be used again.
        let reading = Limited::new(response.into_body(), ANSWER_LEN_MAX).collect();
        drop(self.outbound.env.clock.timeout(ANSWER_TIME_MAX, reading).await);
        Ok(())
    }

    /// Calls a function of Object Lambda, on a connection of its own.
    pub(super) async fn call(&self, document: Bytes) -> anyhow::Result<Response<ReadStream>> {
        let clock = &self.outbound.env.clock;
        let calling = self.outbound.http(self.trust.clone()).send(self.request(document));
        let (head, body) = clock.timeout(FUNCTION_TIME_MAX, calling).await?.map_err(explained)?.into_parts();
        let state = (body.into_data_stream(), Arc::clone(clock));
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
        self.outbound.env.clock.timeout(SEND_TIME_MAX, self.post(&messages[0])).await??;
        Ok(1)
    }
}

fn explained(error: Error) -> anyhow::Error {
    if matches!(error, Error::Untrusted) {
        anyhow!("{error}; give it or its CA with --ca-file")
    } else {
        error.into()
    }
}
