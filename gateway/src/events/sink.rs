//! What delivery needs of a target, and the sending of one batch.

use ashlar_runtime::{Clock, ClockExt};
use ashlar_types::Timestamp;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};

/// For a connection, and for each acknowledgement.
pub const SEND_TIME_MAX: Duration = Duration::from_secs(10);
/// Carries [`Message::id`] to webhooks and Kafka.
pub(super) const EVENT_ID: &str = "x-ashlar-event-id";

pub struct Message {
    /// For de-duplication.
    pub id: String,
    /// `bucket/key`. Messages with the same one are sent in order.
    pub key: String,
    pub time: Timestamp,
    pub body: Bytes,
}

#[async_trait]
pub trait Sink: Send + Sync {
    /// So many calls of `send` may run at a time. A key always has the same lane.
    fn lanes(&self) -> usize {
        16
    }

    /// Sends the first messages, at least one, and returns how many the target has acknowledged. All are of one lane.
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize>;
}

/// By FNV-1a, which must not change: it chooses the partition of Kafka.
pub(super) fn lane(key: &str, lanes: usize) -> usize {
    let hash =
        key.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    hash as usize % lanes
}

/// Sends all messages, and leaves those that were not acknowledged. A lane stops at its first failure.
pub async fn send_all(sink: &dyn Sink, clock: &dyn Clock, messages: &mut Vec<Message>) -> anyhow::Result<()> {
    let mut lanes = BTreeMap::<usize, Vec<Message>>::new();
    for message in messages.drain(..) {
        lanes.entry(lane(&message.key, sink.lanes())).or_default().push(message);
    }
    let sending: Vec<_> = lanes.values_mut().map(|lane| send_lane(sink, clock, lane)).collect();
    let results = join_all(sending).await;
    messages.extend(lanes.into_values().flatten());
    results.into_iter().collect()
}

async fn send_lane(sink: &dyn Sink, clock: &dyn Clock, lane: &mut Vec<Message>) -> anyhow::Result<()> {
    while !lane.is_empty() {
        let sent = clock.timeout(SEND_TIME_MAX, sink.send(lane)).await??;
        lane.drain(..sent);
    }
    Ok(())
}
