//! A Kafka topic. A key always goes to the same partition, and a batch counts when all in-sync replicas have it.

use super::{
    config::Secrets,
    sink::{EVENT_ID, Message, Sink},
};
use anyhow::Context;
use ashlar_member::http_client::trust_pem;
use ashlar_proto::admin as wire;
use async_trait::async_trait;
use rskafka::{
    BackoffConfig,
    chrono::DateTime,
    client::{
        ClientBuilder, Credentials, SaslConfig,
        partition::{Compression, PartitionClient, UnknownTopicHandling},
    },
    record::Record,
};
use std::{sync::Arc, time::Duration};

/// Half of a broker's default limit.
const BATCH_BYTES: usize = 512 << 10;
/// The client gives up with its error before the caller's time-out hides it.
const RETRY_FOR: Duration = Duration::from_secs(2);

pub(super) struct Kafka {
    partitions: Vec<PartitionClient>,
}

impl Kafka {
    pub(super) async fn connect(config: &wire::Target, secrets: &Secrets) -> anyhow::Result<Self> {
        let backoff = BackoffConfig { deadline: Some(RETRY_FOR), ..BackoffConfig::default() };
        let brokers = config.address.split(',').map(str::to_owned).collect();
        let mut builder = ClientBuilder::new(brokers).client_id("ashlar").backoff_config(backoff);
        if config.tls {
            builder = builder.tls_config(Arc::new(trust_pem(&config.ca)?));
        }
        if !config.user.is_empty() {
            let credentials = Credentials::new(config.user.clone(), secrets.secret.clone());
            builder = builder.sasl_config(match config.sasl.as_str() {
                "scram-sha-256" => SaslConfig::ScramSha256(credentials),
                "scram-sha-512" => SaslConfig::ScramSha512(credentials),
                _ => SaslConfig::Plain(credentials),
            });
        }
        let client = builder.build().await?;
        let topic = client.list_topics().await?.into_iter().find(|topic| topic.name == config.topic);
        let topic = topic.filter(|topic| !topic.partitions.is_empty());
        let mut partitions = Vec::new();
        for partition in
            topic.with_context(|| format!("the topic {} does not exist", config.topic))?.partitions
        {
            partitions
                .push(client.partition_client(&*config.topic, partition, UnknownTopicHandling::Error).await?);
        }
        Ok(Self { partitions })
    }
}

/// Hashes with FNV-1a, which must not change: the events of a key are ordered only within one partition.
fn partition(key: &str, partitions: usize) -> usize {
    let hash =
        key.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    hash as usize % partitions
}

#[async_trait]
impl Sink for Kafka {
    fn lane(&self, key: &str, _position: usize) -> usize {
        partition(key, self.partitions.len())
    }

    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for message in messages {
            if bytes >= BATCH_BYTES {
                break;
            }
            bytes += message.key.len() + message.body.len();
            records.push(Record {
                key: Some(message.key.clone().into_bytes()),
                value: Some(message.body.to_vec()),
                headers: [(EVENT_ID.to_owned(), message.id.clone().into_bytes())].into(),
                timestamp: DateTime::from_timestamp_millis(message.time.0.try_into()?).unwrap_or_default(),
            });
        }
        let sent = records.len();
        self.partitions[partition(&messages[0].key, self.partitions.len())]
            .produce(records, Compression::NoCompression)
            .await?;
        Ok(sent)
    }
}
