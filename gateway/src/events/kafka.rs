//! A Kafka topic. A key always goes to the same partition, and a batch counts when all in-sync replicas have it.
//!
//! It uses only the protocol layer of rskafka, whose client repeats a batch that was stored but throttled: decision 0023.

mod broker;

use super::{
    config::Secrets,
    servers::first_of,
    sink::{Message, SEND_TIME_MAX, Sink},
};
use anyhow::{Context, bail};
use ashlar_outbound::{Outbound, Trust};
use ashlar_proto::admin as wire;
use async_trait::async_trait;
use broker::{Broker, Connector};
use futures_util::future::try_join_all;
use rskafka::protocol::{error::Error, messages::MetadataResponse};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Half of a broker's default limit.
const BATCH_BYTES: usize = 512 << 10;

/// A topic with the leaders that it had at the time of connecting.
pub(super) struct Kafka {
    topic: String,
    /// The broker id of each partition's leader.
    leaders: Vec<i32>,
    brokers: BTreeMap<i32, Broker>,
    /// The size limit of a batch. A refusal halves it, because a producer may lack the right to read the topic's limit.
    batch_bytes: AtomicUsize,
}

impl Kafka {
    pub(super) async fn connect(
        outbound: &Outbound,
        config: &wire::Target,
        secrets: &Secrets,
    ) -> anyhow::Result<Self> {
        let connector = &Connector { outbound, trust: Trust::parse(&config.ca)?, config, secrets };
        let describe =
            |host, port| async move { connector.open(host, port).await?.describe(&config.topic).await };
        // The connections to the leaders need the other half of the time.
        let metadata = first_of(&outbound.env, &config.address, SEND_TIME_MAX / 2, describe).await?;
        let leaders = leaders(&metadata, &config.topic)?;
        let leading = metadata.brokers.iter().filter(|broker| leaders.contains(&broker.node_id.0));
        let opening: Vec<_> = leading
            .map(|broker| async move {
                let (host, port) = (&broker.host.0, broker.port.0.try_into()?);
                let opened = connector
                    .open(host, port)
                    .await
                    .with_context(|| format!("the broker advertised as {host}:{port}"))?;
                anyhow::Ok((broker.node_id.0, opened))
            })
            .collect();
        let brokers = try_join_all(opening).await?.into_iter().collect();
        Ok(Self { topic: config.topic.clone(), leaders, brokers, batch_bytes: BATCH_BYTES.into() })
    }

    /// The first messages that fit a batch, at least one.
    fn batch<'a>(&self, messages: &'a [Message]) -> &'a [Message] {
        let mut bytes = 0;
        let fitting = messages.iter().take_while(|message| {
            bytes += size(message);
            bytes <= self.batch_bytes.load(Relaxed)
        });
        &messages[..fitting.count().max(1)]
    }
}

fn size(message: &Message) -> usize {
    message.id.len() + message.key.len() + message.body.len()
}

fn leaders(metadata: &MetadataResponse, name: &str) -> anyhow::Result<Vec<i32>> {
    let topic = metadata.topics.first().context("the broker did not describe the topic")?;
    match topic.error {
        None if !topic.partitions.is_empty() => {}
        None | Some(Error::UnknownTopicOrPartition) => bail!("the topic {name} does not exist"),
        Some(error) => bail!("the broker answered {error} for the topic {name}"),
    }
    let leaders =
        topic.partitions.iter().map(|partition| (partition.partition_index.0, partition.leader_id.0));
    Ok(BTreeMap::from_iter(leaders).into_values().collect())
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
        partition(key, self.leaders.len())
    }

    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize> {
        use Error::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
        let partition = partition(&messages[0].key, self.leaders.len());
        let leader = self
            .brokers
            .get(&self.leaders[partition])
            .with_context(|| format!("partition {partition} has no leader"))?;
        loop {
            let batch = self.batch(messages);
            match leader.produce(&self.topic, partition.try_into()?, batch).await? {
                None => {
                    // The limit may have shrunk for a single event.
                    self.batch_bytes.update(Relaxed, Relaxed, |bytes| BATCH_BYTES.min(bytes + bytes / 16));
                    return Ok(batch.len());
                }
                // Nothing was stored. Smaller batches pass, or single out the event that never will.
                Some(MessageTooLarge | RecordListTooLarge | InvalidRecord | InvalidTimestamp)
                    if batch.len() > 1 =>
                {
                    self.batch_bytes.fetch_min(batch.iter().map(size).sum::<usize>() / 2, Relaxed);
                }
                Some(MessageTooLarge) => bail!("it is larger than the topic's max.message.bytes"),
                Some(error) => bail!("the broker answered {error} for partition {partition}"),
            }
        }
    }
}
