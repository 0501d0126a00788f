//! A subject of NATS JetStream. A message counts when its stream has acknowledged it.

use super::{
    config::Secrets,
    servers::first_of,
    sink::{Message, SEND_TIME_MAX, Sink},
};
use anyhow::{Context, bail};
use ashlar_outbound::{Outbound, Trust, dial};
use ashlar_proto::admin as wire;
use async_nats::{ConnectOptions, Event, HeaderMap, ServerError, header::NATS_MESSAGE_ID, jetstream};
use async_trait::async_trait;
use std::{future::ready, io};
use tokio::sync::watch;

pub(super) struct Nats {
    jetstream: jetstream::Context,
    subject: String,
    denials: watch::Receiver<Denials>,
}

/// The permissions that the user lacks. A server reports them apart from the request, which gets no answer.
#[derive(Default)]
struct Denials {
    /// The user may not look up streams, which delivery does not need.
    lookup: bool,
    /// The server's message about any other permission.
    delivery: Option<String>,
}

impl Denials {
    fn note(&mut self, event: Event) {
        if let Event::ServerError(ServerError::Other(text)) = event
            && text.to_lowercase().contains("permissions violation")
        {
            if text.contains("$JS.API.") {
                self.lookup = true;
            } else {
                self.delivery = Some(text);
            }
        }
    }
}

impl Nats {
    pub(super) async fn connect(
        outbound: &Outbound,
        config: &wire::Target,
        secrets: &Secrets,
    ) -> anyhow::Result<Self> {
        let (trust, noted) = (&Trust::parse(&config.ca)?, &watch::Sender::default());
        let connect = |host, port| async move {
            let open = |address: std::net::SocketAddr| async move {
                let options = options(config, secrets, noted.clone())
                    .tls_client_config(outbound.tls(trust, host))
                    .tls_server_name(host);
                Box::pin(options.connect(address.to_string())).await.map_err(io::Error::other)
            };
            Ok(dial(&*outbound.env.clock, host, port, open).await?)
        };
        let mut jetstream =
            jetstream::new(first_of(&outbound.env, &config.address, SEND_TIME_MAX, connect).await?);
        // It applies twice: to sending, and to the acknowledgement.
        jetstream.set_timeout(SEND_TIME_MAX / 2);
        let nats = Self { jetstream, subject: config.topic.clone(), denials: noted.subscribe() };
        nats.unless_denied(nats.find_stream()).await?;
        Ok(nats)
    }

    async fn find_stream(&self) -> anyhow::Result<()> {
        let (subject, mut denials) = (&self.subject, self.denials.clone());
        tokio::select! {
            biased;
            Ok(_) = denials.wait_for(|denied| denied.lookup && denied.delivery.is_none()) => Ok(()),
            found = self.jetstream.stream_by_subject(subject) => {
                found.map(drop).with_context(|| format!("no JetStream stream has the subject {subject}"))
            }
        }
    }

    async fn unless_denied<T>(&self, request: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let mut denials = self.denials.clone();
        let denied =
            async { denials.wait_for(|denied| denied.delivery.is_some()).await.ok()?.delivery.clone() };
        tokio::select! {
            biased;
            Some(text) = denied => bail!(
                "{text}; the user must be allowed to publish to {}, and to subscribe to _INBOX.> for acknowledgements",
                self.subject
            ),
            result = request => result,
        }
    }
}

fn options(config: &wire::Target, secrets: &Secrets, denials: watch::Sender<Denials>) -> ConnectOptions {
    let options = ConnectOptions::new().name("ashlar").max_reconnects(1).ignore_discovered_servers();
    let options = options.event_callback(move |event| {
        denials.send_modify(|denials| denials.note(event));
        ready(())
    });
    let options = if config.tls { options.require_tls(true) } else { options.tls_optional() };
    match (config.user.clone(), secrets.secret.clone()) {
        (_, secret) if secret.is_empty() => options,
        (user, token) if user.is_empty() => options.token(token),
        (user, password) => options.user_and_password(user, password),
    }
}

#[async_trait]
impl Sink for Nats {
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize> {
        let (Message { id, body, .. }, mut headers) = (&messages[0], HeaderMap::new());
        // A stream drops a repeated id whatever its subject, and two targets may share a stream.
        headers.insert(NATS_MESSAGE_ID, format!("{id}@{}", self.subject));
        let publishing = self.jetstream.publish_with_headers(self.subject.clone(), headers, body.clone());
        self.unless_denied(async { Ok(publishing.await?.await?) }).await?;
        Ok(1)
    }
}
