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

const LANES: usize = 16;

#[async_trait]
pub trait Sink: Send + Sync {
    /// The lane of a key, which is the `position`th distinct key of its page. Lanes are sent in parallel. A page takes as
    /// many round trips as its longest lane, so the default fills them evenly.
    fn lane(&self, _key: &str, position: usize) -> usize {
        position % LANES
    }

    /// Sends the first messages, at least one, and returns how many the target has acknowledged. All are of one lane.
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize>;
}

/// Sends all messages, and leaves those that were not acknowledged. A lane stops at its first failure.
#[ashlar_runtime::boxed]
pub async fn send_all(sink: &dyn Sink, clock: &dyn Clock, messages: &mut Vec<Message>) -> anyhow::Result<()> {
    let mut lanes = BTreeMap::<usize, Vec<Message>>::new();
    let mut positions = BTreeMap::new();
    for message in messages.drain(..) {
        let next = positions.len();
        let position = *positions.entry(message.key.clone()).or_insert(next);
        lanes.entry(sink.lane(&message.key, position)).or_default().push(message);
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
