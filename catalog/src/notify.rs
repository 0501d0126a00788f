//! Event notifications: a queue for each target in each partition group, the commands that change the queues and
//! their rules, and the targets in group 0. All exist from feature level 5 on: `docs/formats/events.md`.

use crate::{encoding::Row, rights::Secret};
use ashlar_types::{
    BucketId, GroupId, Timestamp,
    event::{EventRule, ObjectEvent},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The queue that all listeners of a group read. No target can have this name.
pub const LISTENERS: &str = "";
pub const QUEUE_BYTES_DEFAULT: u64 = 1 << 30;
pub const TARGETS_MAX: usize = 100;
pub const TARGET_NAME_LEN_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotifyCommand {
    /// Replaces the rules of a bucket, and the document that they were made from. Events that wait stay.
    SetRules { bucket: BucketId, rules: Vec<EventRule>, document: Option<String> },
    /// Records all events of a bucket, or of all buckets, in the queue [`LISTENERS`] for at least this long. Answers
    /// `LastEvent`.
    Listen { bucket: Option<BucketId>, for_ms: u64 },
    /// Removes a bounded number of events up to this one. Answers `Purged`.
    Remove { queue: String, through: u64, are_lost: bool },
    /// The size of all queues together. Also drops a bounded number of events beyond it, and answers `Purged`.
    SetLimit { bytes: u64 },
    /// Removes barriers whose events have been delivered.
    Release(Vec<Barrier>),
}

/// Keeps the events of a key in order when the key moves between groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Barrier {
    pub queue: String,
    /// Events with a higher number wait.
    pub after: u64,
    /// They wait for the events of the same queue in this group, up to this number.
    pub group: GroupId,
    pub through: u64,
}

impl Barrier {
    /// Decides by the queues of the other group. Its numbers go back if it is recovered.
    pub fn is_passed(&self, there: &Queues) -> bool {
        let is_delivered = |queue: &Queue| queue.events == 0 || queue.removed >= self.through;
        there.last < self.through || there.by_name.get(&self.queue).is_none_or(is_delivered)
    }
}

/// A row of `Meta`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queues {
    /// The number of the newest event.
    pub last: u64,
    pub limit_bytes: u64,
    /// A queue is here while a rule names it or an event waits in it.
    pub by_name: BTreeMap<String, Queue>,
    pub barriers: Vec<Barrier>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// Those with a rule for it.
    pub buckets: u64,
    pub events: u64,
    /// The size of their rows, keys included.
    pub bytes: u64,
    /// The numbers of its newest event, and of the newest that was removed.
    pub last: u64,
    pub removed: u64,
    /// Removed without being delivered.
    pub lost: u64,
    pub last_loss: Option<Timestamp>,
    /// Like `buckets`, for those whose home is another group.
    pub shares: u64,
}

impl Default for Queues {
    fn default() -> Self {
        Self { last: 0, limit_bytes: QUEUE_BYTES_DEFAULT, by_name: BTreeMap::new(), barriers: Vec::new() }
    }
}

impl Queues {
    /// The highest number that may be delivered from the queue now.
    pub fn deliverable(&self, queue: &str) -> u64 {
        let barriers = self.barriers.iter().filter(|barrier| barrier.queue == queue);
        barriers.map(|barrier| barrier.after).fold(self.last, u64::min)
    }

    pub fn bytes(&self) -> u64 {
        self.by_name.values().map(|queue| queue.bytes).sum()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventPage {
    pub events: Vec<ObjectEvent>,
    /// A reader whose cursor is before this number has missed events.
    pub removed: u64,
}

/// A row of `Identities`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub name: String,
    /// JSON, which only gateways interpret.
    pub config: String,
    pub secret: Secret,
}

impl Row for Queues {}
impl Row for Target {}
impl Row for ObjectEvent {}
impl Row for Vec<EventRule> {}
impl Row for String {}
