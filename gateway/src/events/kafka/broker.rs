//! A connection to one Kafka broker. It repeats no request.

use crate::events::{
    config::Secrets,
    sink::{EVENT_ID, Message, SEND_TIME_MAX},
};
use anyhow::{Context, ensure};
use ashlar_outbound::{Outbound, Trust, dial};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, ClockExt, Connection, sync::lock};
use rskafka::{
    client::{Credentials, SaslConfig},
    messenger::Messenger,
    protocol::{
        error::Error,
        messages::{
            MetadataRequest, MetadataRequestTopic, MetadataResponse, ProduceRequest,
            ProduceRequestPartitionData, ProduceRequestTopicData,
        },
        primitives::{Boolean, Int16, Int32, NullableString, Records, String_},
        record::{
            ControlBatchOrRecords, Record, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
            RecordHeader,
        },
    },
};
use rustls::pki_types::ServerName;
use std::{
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio_rustls::TlsConnector;

const RESPONSE_LEN_MAX: usize = 4 << 20;
const ALL_REPLICAS: Int16 = Int16(-1);
/// The broker's wait for replicas. It ends before [`SEND_TIME_MAX`] would hide the broker's error.
const REPLICATION_MS_MAX: Int32 = Int32(9000);

pub(super) struct Connector<'a> {
    pub(super) outbound: &'a Outbound,
    pub(super) trust: Trust,
    pub(super) config: &'a wire::Target,
    pub(super) secrets: &'a Secrets,
}

pub(super) struct Broker {
    messenger: Messenger<Box<dyn Connection>>,
    clock: Arc<dyn Clock>,
    /// The monotonic time of the last response, plus the pause that it demanded for a quota (KIP-219).
    ready_at: Mutex<Duration>,
}

impl Connector<'_> {
    /// Connects and logs in. The caller sets the deadline.
    #[ashlar_runtime::boxed]
    pub(super) async fn open(&self, host: &str, port: u16) -> anyhow::Result<Broker> {
        let (env, config) = (&self.outbound.env, self.config);
        let mut stream = dial(&*env.clock, host, port, |address| env.net.connect(address)).await?;
        if config.tls {
            let tls = TlsConnector::from(Arc::new(self.outbound.tls(&self.trust, host)));
            let secured = tls.connect(ServerName::try_from(host.to_owned())?, stream).await;
            stream = Box::new(secured.context("TLS failed; a private CA needs --ca-file")?);
        }
        let mut messenger = Messenger::new(stream, RESPONSE_LEN_MAX, "ashlar".into());
        messenger.sync_versions().await?;
        if !config.user.is_empty() {
            let credentials = Credentials::new(config.user.clone(), self.secrets.secret.clone());
            let login = match config.sasl.as_str() {
                "scram-sha-256" => SaslConfig::ScramSha256(credentials),
                "scram-sha-512" => SaslConfig::ScramSha512(credentials),
                _ => SaslConfig::Plain(credentials),
            };
            messenger.do_sasl(login).await?;
        }
        Ok(Broker { messenger, clock: Arc::clone(&env.clock), ready_at: Mutex::default() })
    }
}

impl Broker {
    /// Asks for the partitions of a topic. The caller sets the deadline.
    pub(super) async fn describe(&self, topic: &str) -> anyhow::Result<MetadataResponse> {
        let topics = Some(vec![MetadataRequestTopic { name: String_(topic.to_owned()) }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: Some(Boolean(false)) };
        Ok(self.messenger.request(request).await?)
    }

    /// Sends one batch, and returns the broker's error if it has one. A throttled batch without an error is stored.
    pub(super) async fn produce(
        &self,
        topic: &str,
        partition: i32,
        messages: &[Message],
    ) -> anyhow::Result<Option<Error>> {
        let pause = lock(&self.ready_at).saturating_sub(self.clock.monotonic());
        if !pause.is_zero() {
            self.clock.sleep(pause).await;
        }
        let records = Records(vec![record_batch(messages)]);
        let partition_data = vec![ProduceRequestPartitionData { index: Int32(partition), records }];
        let mut request = pin!(self.messenger.request(ProduceRequest {
            transactional_id: NullableString(None),
            acks: ALL_REPLICAS,
            timeout_ms: REPLICATION_MS_MAX,
            topic_data: vec![ProduceRequestTopicData { name: String_(topic.to_owned()), partition_data }],
        }));
        let mut patience = SEND_TIME_MAX;
        let response = loop {
            if let Ok(response) = self.clock.timeout(patience, &mut request).await {
                break response?;
            }
            // The broker reads this request only after those of other partitions, and after their pauses.
            patience = (*lock(&self.ready_at) + SEND_TIME_MAX).saturating_sub(self.clock.monotonic());
            ensure!(!patience.is_zero(), "the broker did not answer in time");
        };
        let pause_ms = response.throttle_time_ms.and_then(|time| time.0.try_into().ok()).unwrap_or(0);
        let mut ready_at = lock(&self.ready_at);
        *ready_at = (self.clock.monotonic() + Duration::from_millis(pause_ms)).max(*ready_at);
        let mut answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        Ok(answers
            .find(|answer| answer.index.0 == partition)
            .context("the broker's answer lacks the partition")?
            .error)
    }
}

fn record_batch(messages: &[Message]) -> RecordBatch {
    let time = |message: &Message| message.time.0.cast_signed();
    let first_timestamp = messages.first().map_or(0, time);
    let record = |(message, offset_delta): (&Message, i32)| Record {
        key: Some(message.key.clone().into_bytes()),
        value: Some(message.body.to_vec()),
        timestamp_delta: time(message) - first_timestamp,
        offset_delta,
        headers: vec![RecordHeader { key: EVENT_ID.to_owned(), value: message.id.clone().into_bytes() }],
    };
    let records: Vec<_> = messages.iter().zip(0..).map(record).collect();
    RecordBatch {
        base_offset: 0,
        partition_leader_epoch: 0,
        last_offset_delta: records.last().map_or(0, |record| record.offset_delta),
        first_timestamp,
        max_timestamp: messages.iter().map(time).fold(first_timestamp, i64::max),
        timestamp_type: RecordBatchTimestampType::CreateTime,
        // The producer is neither idempotent nor transactional.
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        is_transactional: false,
        compression: RecordBatchCompression::NoCompression,
        records: ControlBatchOrRecords::Records(records),
    }
}
