//! The task that delivers one queue to its target: reads a page, sends it, and removes it from the queue.
//!
//! An event is removed only after the target has acknowledged it and all before it. A new leader therefore repeats some
//! events, and skips none. The first delivery of each event is in order for its key. An event that the target
//! refuses becomes the first of its queue, where the operator can see and skip it.

use crate::{context::Context, runner::JobError};
use ashlar_catalog::{
    ask::{self, Question},
    command::Done,
    notify::NotifyCommand,
    query::Query,
};
use ashlar_gateway::{
    events::{
        sink::{Message, Sink, message_id, send_all},
        targets::Registered,
    },
    gateway::Gateway,
};
use ashlar_member::text::with_causes;
use ashlar_runtime::{TaskHandle, sync::lock};
use ashlar_s3api::events::{Sender, message};
use ashlar_types::{GroupId, Timestamp, event::ObjectEvent};
use metrics::{Counter, counter};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

const PAGE: u32 = 512;
/// Between two reads of a queue that has no whole page, and of one that has been empty for a while.
const POLL: Duration = Duration::from_millis(5);
const IDLE_POLL: Duration = Duration::from_millis(50);
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Between two commands that remove delivered events. A new leader repeats those of so long.
const REMOVE_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Longer than the job's back-off.
const LEASE: Duration = Duration::from_secs(2);

/// Dropping it ends the task.
pub(super) struct Delivery {
    target: Arc<Registered>,
    status: Arc<Mutex<Status>>,
    task: TaskHandle,
}

#[derive(Default)]
struct Status {
    /// By the monotonic clock.
    lease_end: Duration,
    /// Since the job has last asked.
    delivered: u64,
    error: Option<String>,
    oldest: Option<Timestamp>,
    /// The target has acknowledged the events up to this number.
    acknowledged: u64,
    removal_error: Option<String>,
}

impl Delivery {
    pub(super) fn start(context: &Context, group: GroupId, target: &Arc<Registered>) -> Self {
        let status = Arc::new(Mutex::new(Status { lease_end: context.now() + LEASE, ..Status::default() }));
        let labels =
            [("node", context.member.identity.node.to_string()), ("target", target.info.name.clone())];
        let worker = Worker {
            gateway: Arc::clone(&context.gateway),
            group,
            target: Arc::clone(target),
            status: Arc::clone(&status),
            metric: counter!("events_delivered_total", &labels),
            sink: None,
            unsent: Vec::new(),
            read: 0,
        };
        let removing = remove_delivered(
            Arc::clone(&context.gateway),
            group,
            target.info.name.clone(),
            Arc::clone(&status),
        );
        let both = async move {
            futures_util::future::join(Box::pin(worker.run()), Box::pin(removing)).await;
        };
        Self {
            target: Arc::clone(target),
            status,
            task: context.member.env.tasks.spawn("event-delivery", both),
        }
    }

    /// `false` also after a panic.
    pub(super) fn serves(&self, target: &Arc<Registered>) -> bool {
        Arc::ptr_eq(&self.target, target) && !self.task.is_finished()
    }

    /// Extends the lease. Returns the events delivered since the last call, and the present error.
    pub(super) fn renew(&self, now: Duration) -> (u64, Option<String>) {
        let mut status = lock(&self.status);
        status.lease_end = now + LEASE;
        (std::mem::take(&mut status.delivered), status.error.clone().or_else(|| status.removal_error.clone()))
    }

    pub(super) fn oldest(&self) -> Option<Timestamp> {
        lock(&self.status).oldest
    }
}

struct Worker {
    gateway: Arc<Gateway>,
    group: GroupId,
    target: Arc<Registered>,
    status: Arc<Mutex<Status>>,
    metric: Counter,
    sink: Option<Arc<dyn Sink>>,
    /// What is left of the last page.
    unsent: Vec<Message>,
    /// The number of the last event that was read.
    read: u64,
}

impl Worker {
    async fn run(mut self) {
        let clock = Arc::clone(&self.gateway.member.env.clock);
        let (mut retry, mut last_event) = (RETRY_MIN, clock.monotonic());
        loop {
            if clock.monotonic() >= lock(&self.status).lease_end || !self.gateway.member.leads(self.group) {
                clock.sleep(IDLE_POLL).await;
                continue;
            }
            let before = (self.read, self.unsent.len());
            let result = self.page().await;
            lock(&self.status).error = result.as_ref().err().map(|error| with_causes(&**error));
            let Ok(events) = result else {
                self.sink = None;
                // A target that takes some events is not down.
                if before != (self.read, self.unsent.len()) {
                    retry = RETRY_MIN;
                }
                clock.sleep(retry).await;
                retry = RETRY_MAX.min(2 * retry);
                continue;
            };
            retry = RETRY_MIN;
            if events > 0 {
                last_event = clock.monotonic();
            }
            if events < PAGE as usize {
                clock.sleep(if clock.monotonic() < last_event + IDLE_AFTER { POLL } else { IDLE_POLL }).await;
            }
        }
    }

    /// Returns the number of events sent.
    async fn page(&mut self) -> Result<usize, JobError> {
        let gateway = Arc::clone(&self.gateway);
        let (member, name) = (&gateway.member, self.target.info.name.clone());
        self.forget_removed()?;
        if self.unsent.is_empty() {
            let queues = super::queues(member, self.group)?;
            if queues.by_name.get(&name).is_none_or(|queue| queue.events == 0 || queue.last <= self.read) {
                return Ok(0);
            }
            let deliverable = queues.deliverable(&name);
            if deliverable <= self.read {
                return Ok(0);
            }
            let mut page = self.queued(self.read, PAGE)?;
            page.retain(|event| event.number <= deliverable);
            if page.is_empty() {
                self.read = deliverable;
                return Ok(0);
            }
            let sender = gateway.event_sender();
            self.unsent = page.iter().map(|event| self.message(event, &sender)).collect();
            self.read = page.last().map_or(self.read, |event| event.number);
        }
        // The job replaces this task within seconds. Until then, the old address must get nothing more.
        if gateway.targets.has_changed(&self.target) {
            return Ok(0);
        }
        let events = self.unsent.len();
        self.note_progress();
        let sink = match self.sink.clone() {
            Some(sink) => sink,
            None => Arc::clone(self.sink.insert(self.target.connect(&member.outbound).await?)),
        };
        let sent = send_all(&*sink, &mut self.unsent).await;
        let delivered = (events - self.unsent.len()) as u64;
        self.metric.increment(delivered);
        lock(&self.status).delivered += delivered;
        self.note_progress();
        sent?;
        Ok(events)
    }

    /// Reads this replica, which has only committed events. A leader that was deposed unnoticed repeats some, which is allowed.
    fn queued(&self, after: u64, limit: u32) -> Result<Vec<ObjectEvent>, JobError> {
        let tables = self
            .gateway
            .member
            .metadata_node
            .tables(self.group)
            .ok_or("this node has no replica of the group")?;
        let query = Query::Queued { queue: self.target.info.name.clone(), after, limit };
        Ok(ask::Queued::unpack(tables.query(&query)?)?.events)
    }

    /// Gives up the unsent events that were skipped, or dropped from a full queue.
    fn forget_removed(&mut self) -> Result<(), JobError> {
        if !self.unsent.is_empty() {
            let first = self.queued(0, 1)?.first().map_or(u64::MAX, |event| event.number);
            self.unsent.retain(|message| message.number >= first);
            self.note_progress();
        }
        Ok(())
    }

    fn note_progress(&self) {
        let oldest = self.unsent.iter().min_by_key(|message| message.number);
        let mut status = lock(&self.status);
        status.oldest = oldest.map(|message| message.time);
        status.acknowledged = oldest.map_or(self.read, |message| message.number - 1);
    }

    fn message(&self, event: &ObjectEvent, sender: &Sender) -> Message {
        let body = message(event, self.target.info.dialect, sender);
        Message {
            id: message_id(event, self.group),
            number: event.number,
            key: format!("{}/{}", event.bucket, event.key),
            time: event.time,
            body,
        }
    }
}

/// Runs beside the delivery, so that no event waits for these commits.
async fn remove_delivered(gateway: Arc<Gateway>, group: GroupId, queue: String, status: Arc<Mutex<Status>>) {
    let mut removed = 0;
    loop {
        gateway.member.env.clock.sleep(REMOVE_INTERVAL).await;
        let through = lock(&status).acknowledged;
        while removed < through && gateway.member.leads(group) {
            let remove = NotifyCommand::Remove { queue: queue.clone(), through, are_lost: false };
            let result = gateway.notify(group, remove).await;
            lock(&status).removal_error = result.as_ref().err().map(|error| with_causes(error));
            match result {
                Ok(Done::Purged { more: true }) => {}
                Ok(_) => removed = through,
                Err(_) => break,
            }
        }
    }
}
