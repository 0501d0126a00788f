//! The registered targets: reads them from group 0, and connects to them.

use super::{
    config::{KAFKA, NATS, Secrets, WEBHOOK},
    kafka::Kafka,
    nats::Nats,
    sink::{Message, SEND_TIME_MAX, Sink},
    webhook::Webhook,
};
use anyhow::{Context, bail, ensure};
use ashlar_catalog::{
    Ask,
    ask::{self, Question},
    notify::Target,
    query::Query,
};
use ashlar_datapath::query_error;
use ashlar_member::member::Member;
use ashlar_outbound::Outbound;
use ashlar_proto::admin as wire;
use ashlar_runtime::{ClockExt, Opaque, RngExt, sync::lock};
use ashlar_s3api::events::{Dialect, TargetInfo};
use ashlar_types::{Feature, GroupId, ObjectError};
use bytes::Bytes;
use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

pub(super) const DEADLINE: Duration = Duration::from_secs(10);

pub struct Targets {
    member: Arc<Member>,
    /// As they were read last. One that has not changed keeps its connections.
    known: Opaque<Mutex<Vec<Arc<Registered>>>>,
}

pub struct Registered {
    stored: Target,
    /// Without secrets.
    pub config: wire::Target,
    pub info: TargetInfo,
    secrets: Secrets,
    webhook: OnceLock<Arc<Webhook>>,
}

impl Targets {
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, known: Opaque::default() }
    }

    /// Linearizable, sorted by name.
    pub async fn list(&self) -> Result<Vec<Arc<Registered>>, ObjectError> {
        if !self.member.has(Feature::Events) {
            return Ok(Vec::new());
        }
        let stored =
            self.member.metadata.ask(GroupId::SYSTEM, ask::Targets, DEADLINE).await.map_err(query_error)?;
        let mut known = lock(&self.known);
        let registered = |stored: Target| {
            let same = known.iter().find(|known| known.stored == stored).cloned();
            same.unwrap_or_else(|| Arc::new(Registered::new(stored)))
        };
        *known = stored.into_iter().map(registered).collect();
        Ok(known.clone())
    }

    /// Whether this node's replica of group 0 shows that the target was replaced or removed.
    pub fn has_changed(&self, target: &Registered) -> bool {
        let tables = self.member.metadata_node.tables(GroupId::SYSTEM);
        let stored = tables.and_then(|tables| ask::Targets::unpack(tables.query(&Query::Targets).ok()?).ok());
        stored.is_some_and(|stored| !stored.contains(&target.stored))
    }

    /// From the last [`Self::list`] of this node.
    pub(super) fn known(&self, name: &str) -> anyhow::Result<Arc<Registered>> {
        lock(&self.known)
            .iter()
            .find(|known| known.info.name == name)
            .cloned()
            .context("the target was removed")
    }
}

impl Registered {
    /// A target that this release cannot read has no kind, and every connection to it fails.
    pub fn new(stored: Target) -> Self {
        let mut config: wire::Target = serde_json::from_str(&stored.config).unwrap_or_default();
        let secrets: Secrets = serde_json::from_str(&stored.secret.0).unwrap_or_default();
        let kind = [WEBHOOK, KAFKA, NATS].into_iter().find(|kind| *kind == config.kind).unwrap_or_default();
        let info = TargetInfo {
            name: stored.name.clone(),
            kind,
            events_only: config.events_only,
            dialect: if config.dialect == "minio" { Dialect::Minio } else { Dialect::Aws },
            url: (kind == WEBHOOK).then(|| secrets.url.clone()),
        };
        (config.name, config.arn) = (stored.name.clone(), info.arn());
        Self { stored, config, info, secrets, webhook: OnceLock::new() }
    }

    pub(super) fn webhook(&self, outbound: &Outbound) -> anyhow::Result<Arc<Webhook>> {
        if let Some(known) = self.webhook.get() {
            return Ok(Arc::clone(known));
        }
        let webhook = Arc::new(Webhook::new(outbound, &self.config, &self.secrets)?);
        Ok(Arc::clone(self.webhook.get_or_init(|| webhook)))
    }

    /// Also checks that the topic or stream exists. After a failure, connect again.
    #[ashlar_runtime::boxed]
    pub async fn connect(&self, outbound: &Outbound) -> anyhow::Result<Arc<dyn Sink>> {
        ensure!(
            serde_json::from_str::<Secrets>(&self.stored.secret.0).is_ok(),
            "its address or secret was lost in a restore; add the target again with --replace"
        );
        let connecting = async {
            Ok(match self.info.kind {
                WEBHOOK => self.webhook(outbound)?.connected().await? as Arc<dyn Sink>,
                KAFKA => Arc::new(Box::pin(Kafka::connect(outbound, &self.config, &self.secrets)).await?),
                NATS => Arc::new(Box::pin(Nats::connect(outbound, &self.config, &self.secrets)).await?),
                _ => bail!("this release does not know the kind of the target"),
            })
        };
        let connected = outbound.env.clock.timeout(SEND_TIME_MAX, Box::pin(connecting)).await;
        connected
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .with_context(|| format!("cannot use {}", self.config.address))
    }

    /// Connects, and sends the message if there is one.
    #[ashlar_runtime::boxed]
    pub async fn test(&self, outbound: &Outbound, body: Option<Bytes>) -> anyhow::Result<()> {
        let sink = self.connect(outbound).await?;
        let Some(body) = body else { return Ok(()) };
        let env = &outbound.env;
        let id = format!("test-{:016X}", env.rng.u64());
        let message = Message { key: id.clone(), id, number: 0, time: env.clock.wall(), body };
        env.clock.timeout(SEND_TIME_MAX, sink.send(&[message])).await?.map(drop)
    }
}
