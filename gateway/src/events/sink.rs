//! What delivery needs of a target, and the sending of one batch.

use ashlar_s3api::events::event_id;
use ashlar_types::{GroupId, Timestamp, event::ObjectEvent};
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
    /// The position of its event in the queue.
    pub number: u64,
    /// `bucket/key`. Messages with the same one are sent in order.
    pub key: String,
    pub time: Timestamp,
    pub body: Bytes,
}

/// The id of an event. It ends with the group, because the groups of a split bucket number their events independently.
pub fn message_id(event: &ObjectEvent, group: GroupId) -> String {
    format!("{}-{:X}", event_id(event), group.0)
}

/// The group in a [`message_id`].
pub fn group_of(id: &str) -> Option<GroupId> {
    u32::from_str_radix(id.rsplit_once('-')?.1, 16).ok().map(GroupId)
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
    /// Fails if the target is silent for [`SEND_TIME_MAX`], unless it has announced a pause.
    async fn send(&self, messages: &[Message]) -> anyhow::Result<usize>;
}

/// Sends all messages, and leaves those that were not acknowledged. A lane stops at its first failure. The error is
/// that of the oldest message that is left, which holds up the queue.
#[ashlar_runtime::boxed]
pub async fn send_all(sink: &dyn Sink, messages: &mut Vec<Message>) -> anyhow::Result<()> {
    let mut lanes = BTreeMap::<usize, Vec<Message>>::new();
    let mut positions = BTreeMap::new();
    for message in messages.drain(..) {
        let next = positions.len();
        let position = *positions.entry(message.key.clone()).or_insert(next);
        lanes.entry(sink.lane(&message.key, position)).or_default().push(message);
    }
    let sending: Vec<_> = lanes.values_mut().map(|lane| send_lane(sink, lane)).collect();
    let results = join_all(sending).await;
    let failures = lanes.values().zip(results).filter_map(|(lane, result)| lane.first().zip(result.err()));
    let oldest = failures.min_by_key(|(message, _)| message.number);
    let result =
        oldest.map_or(Ok(()), |(message, error)| Err(error.context(format!("event {}", message.id))));
    messages.extend(lanes.into_values().flatten());
    result
}

async fn send_lane(sink: &dyn Sink, lane: &mut Vec<Message>) -> anyhow::Result<()> {
    while !lane.is_empty() {
        let sent = sink.send(lane).await?;
        lane.drain(..sent);
    }
    Ok(())
}
