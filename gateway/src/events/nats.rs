//! A subject of NATS JetStream. A message counts when its stream has acknowledged it.

use super::{
    config::Secrets,
    sink::{Message, Sink},
};
use anyhow::Context;
use ashlar_member::http_client::trust_pem;
use ashlar_proto::admin as wire;
use async_nats::{ConnectOptions, HeaderMap, ServerAddr, header::NATS_MESSAGE_ID, jetstream};
use async_trait::async_trait;

pub(super) struct Nats {
    jetstream: jetstream::Context,
    subject: String,
}

impl Nats {
    pub(super) async fn connect(config: &wire::Target, secrets: &Secrets) -> anyhow::Result<Self> {
        let options = ConnectOptions::new().name("ashlar").max_reconnects(1);
        let options = if config.tls {
            options.require_tls(true).tls_client_config(trust_pem(&config.ca)?)
        } else {
            options
        };
        let options = match (config.user.clone(), secrets.secret.clone()) {
            (_, secret) if secret.is_empty() => options,
            (user, token) if user.is_empty() => options.token(token),
            (user, password) => options.user_and_password(user, password),
        };
        let servers = config.address.split(',').map(str::parse).collect::<Result<Vec<ServerAddr>, _>>()?;
        let jetstream = jetstream::new(options.connect(servers).await?);
        let subject = config.topic.clone();
        jetstream
            .stream_by_subject(&subject)
            .await
            .with_context(|| format!("no JetStream stream has the subject {subject}"))?;
        Ok(Self { jetstream, subject })
    }
}

#[async_trait]
impl Sink for Nats {
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize> {
        let (Message { id, body, .. }, mut headers) = (&messages[0], HeaderMap::new());
        // A stream drops a repeated id whatever its subject, and two targets may share a stream.
        headers.insert(NATS_MESSAGE_ID, format!("{id}@{}", self.subject));
        self.jetstream.publish_with_headers(self.subject.clone(), headers, body.clone()).await?.await?;
        Ok(1)
    }
}
