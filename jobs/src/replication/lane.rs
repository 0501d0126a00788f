//! The task of one destination of one bucket: reads its pending rows, and hands them out to all nodes in batches.
//!
//! It keeps only cursors and the batches in flight, however many rows wait. A key is in one batch at a time. After a
//! failure nothing is handed out until the destination answers a probe, so an outage does not touch the rows.

use crate::{context::Context, runner::JobError, sharing};
use ashlar_catalog::{
    command::Done,
    replication::{
        Lane, LaneState, OVERDUE, Pending, ReplicationAnswer, ReplicationCommand, ReplicationQuery,
    },
};
use ashlar_gateway::{
    gateway::Gateway,
    remotes::Kind,
    replication::{Batch, DestinationState},
};
use ashlar_proto::node::WorkReply;
use ashlar_runtime::{TaskHandle, sync::lock};
use ashlar_types::{Feature, GroupId, ObjectKey, Timestamp};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::{Notify, mpsc};

const PAGE: u32 = 128;
/// A batch ends with the row that reaches this.
const BATCH_BYTES: u64 = 32 << 20;
const BATCHES_PER_NODE: usize = 2;
const BATCHES_MAX: usize = 64;
/// The walk waits while so many existing versions are queued, so that new ones are not far behind them.
const EXISTING_MAX: u64 = 20_000;
const POLL: Duration = Duration::from_millis(100);
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Between two passes over the rows that have failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A failed row is retried in its 1st, 2nd, 4th pass and so on, and at least in one of so many.
const PASSES_MAX: u64 = 64;
/// The failed rows whose passes are counted. Others get only that minimum.
const COUNTED_MAX: usize = 100_000;
/// Between two handshakes.
const VERIFY_INTERVAL: Duration = Duration::from_secs(10);
/// Longer than the job's back-off.
const LEASE: Duration = Duration::from_secs(2);

/// Dropping it ends the task and its batches.
pub(super) struct LaneTask {
    status: Arc<Mutex<Status>>,
    task: TaskHandle,
    /// Ends the wait of an idle lane.
    wake: Arc<Notify>,
}

struct Status {
    /// By the monotonic clock.
    lease_end: Duration,
    /// As the job saw it last.
    state: LaneState,
    standing: DestinationState,
    /// By the group's clock: when the destination last answered this task.
    answered: Option<Timestamp>,
    /// Since the job has last asked.
    done: u64,
    /// Why nothing can be sent.
    error: Option<String>,
    last_failure: Option<String>,
}

impl LaneTask {
    pub(super) fn start(context: &Context, group: GroupId, state: &LaneState) -> Self {
        let wake = Arc::new(Notify::new());
        let empty = Batch {
            bucket: state.bucket.clone(),
            group,
            lane: state.id,
            destination: state.lane.destination.clone(),
            rows: Vec::new(),
        };
        let status = Status {
            lease_end: context.now() + LEASE,
            state: state.clone(),
            standing: DestinationState::Stopped(String::new()),
            answered: None,
            done: 0,
            error: None,
            last_failure: None,
        };
        let (status, (replies, replied)) = (Arc::new(Mutex::new(status)), mpsc::unbounded_channel());
        let sender = Sender {
            gateway: Arc::clone(&context.gateway),
            status: Arc::clone(&status),
            empty,
            replies,
            flights: BTreeMap::new(),
            busy: BTreeMap::new(),
            cursor: 0,
            skipped: None,
            retry: Retry::At(Duration::ZERO),
            orders_by_arrival: None,
            next_verified: Duration::ZERO,
            next_overdue: Duration::ZERO,
            pass: 0,
            failed_since: BTreeMap::new(),
            turn: 0,
        };
        Self {
            status,
            task: context.member.env.tasks.spawn("replication", sender.run(replied, Arc::clone(&wake))),
            wake,
        }
    }

    /// It does not advance while the destination does not answer.
    pub(super) fn recovery_point(&self) -> Option<Timestamp> {
        let status = lock(&self.status);
        status
            .standing
            .recovery_point(&status.state)
            .min(status.answered.map(|answered| answered.plus(2 * VERIFY_INTERVAL)))
    }

    /// `false` after a panic.
    pub(super) fn runs(&self) -> bool {
        !self.task.is_finished()
    }

    /// Extends the lease. Returns the versions sent since the last call, and the present error.
    pub(super) fn renew(&self, now: Duration, state: &LaneState) -> (u64, Option<String>) {
        let (mut status, lane) = (lock(&self.status), &state.lane);
        (status.lease_end, status.state) = (now + LEASE, state.clone());
        if !is_idle(lane) {
            self.wake.notify_one();
        }
        let example = status.last_failure.as_ref().map(|why| format!(", such as {why}")).unwrap_or_default();
        let failed = (lane.failed > 0).then(|| format!("{} versions have failed{example}", lane.failed));
        (std::mem::take(&mut status.done), status.error.clone().or(failed))
    }
}

fn is_idle(lane: &Lane) -> bool {
    lane.pending == 0 && lane.walk.is_none() && !lane.is_removed
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    /// The next pass begins at this time.
    At(Duration),
    /// It continues at this row, after the batch in flight if there is one.
    From(u64, Option<u64>),
}

struct Sender {
    gateway: Arc<Gateway>,
    status: Arc<Mutex<Status>>,
    empty: Batch,
    /// Each with the first row of its batch.
    replies: mpsc::UnboundedSender<(u64, WorkReply)>,
    /// By their first row.
    flights: BTreeMap<u64, TaskHandle>,
    /// The keys in flight, each with the first row of its batch.
    busy: BTreeMap<ObjectKey, u64>,
    cursor: u64,
    /// The first row that the cursor has passed and that still waits.
    skipped: Option<u64>,
    retry: Retry,
    /// `None` until the destination has answered a probe.
    orders_by_arrival: Option<bool>,
    /// By the monotonic clock: the next handshake, and the next report of overdue rows.
    next_verified: Duration,
    next_overdue: Duration,
    /// The number of the present pass over the failed rows, and for each of them the pass that found it.
    pass: u64,
    failed_since: BTreeMap<u64, u64>,
    turn: usize,
}

impl Sender {
    async fn run(mut self, mut replied: mpsc::UnboundedReceiver<(u64, WorkReply)>, wake: Arc<Notify>) {
        let (clock, mut pause) = (Arc::clone(&self.gateway.member.env.clock), POLL);
        loop {
            let may_work = clock.monotonic() < lock(&self.status).lease_end
                && self.gateway.member.leads(self.empty.group);
            let result = if may_work { Box::pin(self.step()).await } else { Ok(false) };
            let (has_more, error) = (matches!(result, Ok(true)), result.err().map(|error| error.to_string()));
            pause = if error.is_some() { PROBE_PAUSE_MAX.min(2 * pause) } else { POLL };
            // A paired site has a lane for every bucket, and most are idle.
            let rests = may_work
                && error.is_none()
                && self.flights.is_empty()
                && is_idle(&lock(&self.status).state.lane);
            lock(&self.status).error = error;
            let mut reply = tokio::select! {
                biased;
                reply = replied.recv() => reply,
                () = tokio::task::yield_now(), if has_more => None,
                () = wake.notified(), if rests => None,
                () = clock.sleep(if rests { self.next_verified.saturating_sub(clock.monotonic()).max(POLL) } else { pause }) => None,
            };
            while let Some((first, ended)) = reply {
                let has_failed = ended.failed > 0 && ended.left > 0;
                self.land(first, ended);
                if has_failed {
                    clock.sleep(PROBE_PAUSE_MAX / 10).await;
                }
                reply = replied.try_recv().ok();
            }
        }
    }

    fn land(&mut self, first: u64, reply: WorkReply) {
        self.flights.remove(&first);
        self.busy.retain(|_, batch| *batch != first);
        let again = self.skipped.take().into_iter().chain((reply.left > 0).then_some(first));
        self.cursor = again.fold(self.cursor, u64::min);
        if let Retry::From(_, flight) = &mut self.retry {
            flight.take_if(|flight| *flight == first);
        }
        let mut status = lock(&self.status);
        status.done += reply.done;
        if reply.failed > 0 {
            (status.last_failure, self.orders_by_arrival) = (Some(reply.failure), None);
        }
    }

    /// Returns whether there is more to do at once.
    async fn step(&mut self) -> Result<bool, JobError> {
        let (gateway, state) = (Arc::clone(&self.gateway), lock(&self.status).state.clone());
        let (bucket, now) = (&self.empty.bucket.clone(), gateway.member.env.clock.monotonic());
        if state.lane.is_removed {
            self.flights.clear();
            return Ok(gateway
                .replicate_in(self.empty.group, bucket, ReplicationCommand::Advance(self.empty.lane))
                .await?
                == Done::Purged { more: true });
        }
        if now >= self.next_overdue
            && state.oldest.is_some_and(|oldest| oldest.plus(OVERDUE) < state.clock)
            && gateway.member.has(Feature::VerifiedReplication)
        {
            let done = gateway
                .replicate_in(self.empty.group, bucket, ReplicationCommand::ReportOverdue(state.id))
                .await?;
            self.next_overdue = if done == (Done::Purged { more: true }) { now } else { now + OVERDUE / 15 };
        }
        if self.orders_by_arrival.is_none() || now >= self.next_verified {
            self.verify(&state).await?;
        }
        let ReplicationAnswer::Lanes(lanes) =
            super::read(&gateway.member, self.empty.group, ReplicationQuery::Lanes(Some(bucket.id)))?
        else {
            return Ok(false);
        };
        let Some(LaneState { lane, .. }) = lanes.into_iter().find(|state| state.id == self.empty.lane) else {
            return Ok(false);
        };
        let mut has_more = false;
        if self.flights.len() < BATCHES_MAX.min(BATCHES_PER_NODE * sharing::workers(&gateway.member).len()) {
            let next = self.hand_out(&lane, self.cursor, false)?.0;
            (has_more, self.cursor) = (next > self.cursor, next);
        }
        // A batch passes over a row whose version was renamed meanwhile.
        if matches!(self.retry, Retry::At(time) if time <= now)
            && self.flights.is_empty()
            && !has_more
            && lane.pending > lane.failed
        {
            self.cursor = 0;
        }
        self.retry = match self.retry {
            Retry::At(time) if time <= now && lane.failed > 0 => {
                self.pass += 1;
                self.failed_since
                    .retain(|number, since| *number >= lane.first && self.pass - *since < 100 * PASSES_MAX);
                Retry::From(0, None)
            }
            Retry::At(time) if time <= now => Retry::At(now + RETRY_INTERVAL),
            Retry::From(from, None) => match self.hand_out(&lane, from, true)? {
                (next, _) if next == from => Retry::At(now + RETRY_INTERVAL),
                (next, flight) => Retry::From(next, flight),
            },
            waiting @ (Retry::At(_) | Retry::From(..)) => waiting,
        };
        let is_idle = self.flights.is_empty() && !has_more;
        if lane.walk.is_some() && (is_idle || lane.existing.saturating_sub(lane.failed) < EXISTING_MAX) {
            gateway
                .replicate_in(self.empty.group, bucket, ReplicationCommand::Advance(self.empty.lane))
                .await?;
            self.cursor = self.skipped.take().map_or(self.cursor, |skipped| skipped.min(self.cursor));
            has_more = true;
        }
        Ok(has_more || matches!(self.retry, Retry::From(_, None)))
    }

    async fn verify(&mut self, state: &LaneState) -> Result<(), JobError> {
        self.orders_by_arrival = None;
        let standing = self.gateway.verify(state).await?;
        lock(&self.status).standing = standing.clone();
        standing.error().map_or(Ok(()), Err)?;
        lock(&self.status).answered = Some(state.clock);
        let remote =
            self.gateway.remotes.get(state.lane.destination.remote.as_deref().unwrap_or_default()).await?;
        self.orders_by_arrival = Some(remote.is_some_and(|remote| remote.kind == Kind::S3));
        self.next_verified = self.gateway.member.env.clock.monotonic() + VERIFY_INTERVAL;
        Ok(())
    }

    /// Whether this pass retries a failed row.
    fn is_due(&mut self, number: u64) -> bool {
        if self.failed_since.len() < COUNTED_MAX {
            self.failed_since.entry(number).or_insert(self.pass);
        }
        self.pass.is_multiple_of(PASSES_MAX)
            || self.failed_since.get(&number).is_some_and(|since| (self.pass - since + 1).is_power_of_two())
    }

    /// Starts a batch of rows that have failed, or of others. Returns the row to continue at, and the batch's first.
    fn hand_out(
        &mut self,
        lane: &Lane,
        from: u64,
        have_failed: bool,
    ) -> Result<(u64, Option<u64>), JobError> {
        let query = ReplicationQuery::Pending {
            bucket: self.empty.bucket.id,
            lane: self.empty.lane,
            from,
            limit: PAGE,
        };
        let ReplicationAnswer::Pending(page) = super::read(&self.gateway.member, self.empty.group, query)?
        else {
            return Ok((from, None));
        };
        // Such a store must get a key's existing versions first.
        let unwalked =
            lane.walk.as_ref().filter(|_| self.orders_by_arrival == Some(true)).map(|(key, _)| key.as_str());
        let (mut next, mut bytes, mut rows) = (from, 0, Vec::<Pending>::new());
        for row in page {
            next = row.number + 1;
            let is_meant = row.failure.is_some() == have_failed && (!have_failed || self.is_due(row.number));
            match self.busy.get(&row.key) {
                _ if !is_meant => {}
                None if unwalked.is_none_or(|unwalked| row.key.as_str() < unwalked) => {
                    bytes += row.size;
                    rows.push(row);
                }
                _ => self.skipped = Some(self.skipped.map_or(row.number, |skipped| skipped.min(row.number))),
            }
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let Some(first) = rows.first().map(|row| row.number) else { return Ok((next, None)) };
        self.busy.extend(rows.iter().map(|row| (row.key.clone(), first)));
        let (gateway, replies, batch) =
            (Arc::clone(&self.gateway), self.replies.clone(), Batch { rows, ..self.empty.clone() });
        let nodes = sharing::workers(&gateway.member);
        self.turn = (self.turn + 1) % nodes.len();
        let node = nodes[self.turn];
        let sending =
            async move { drop(replies.send((first, sharing::replicate(&gateway, node, &batch).await))) };
        self.flights.insert(first, self.gateway.member.env.tasks.spawn("replication-batch", sending));
        Ok((next, Some(first)))
    }
}
