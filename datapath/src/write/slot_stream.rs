//! The stream of one shard to one drive.
//!
//! Owns a task that hands units to the drive in order, behind a bounded queue: a slow drive holds back its own slot
//! and no memory.
//! Lifecycle: open -send*-> (commit -> ended) or (dropped or cancelled -> ended without a shard).

use crate::shard_io::{ShardError, ShardSink, Unit};
use ashlar_runtime::{ByteBudget, TaskHandle, Tasks, buf::counted};
use ashlar_types::DriveId;
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// How a stream ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SlotEnd {
    /// The shard is durable.
    Committed,
    /// The drive may have kept the shard only if it was asked to commit it.
    Failed(ShardError),
    /// Never asked to commit: nothing is kept.
    Cancelled,
}

pub(crate) struct SlotStream {
    pub(crate) drive: DriveId,
    /// `None` once all units are sent.
    units: Option<mpsc::Sender<Unit>>,
    /// For a slow drive: the memory in which it gets copies of its units.
    copies: Option<ByteBudget>,
    commit: Option<oneshot::Sender<()>>,
    rest: Arc<Notify>,
    /// The drive has taken a unit. Closed with the task.
    proven: watch::Receiver<bool>,
    ended: oneshot::Receiver<SlotEnd>,
    end: Option<SlotEnd>,
    /// Aborts the task with the stream, and the shard with the task.
    _task: TaskHandle,
}

impl SlotStream {
    /// With `rows`, the drive may write long pieces while that memory is ample.
    pub(crate) fn start(
        tasks: &Tasks,
        drive: DriveId,
        sink: Box<dyn ShardSink>,
        queue_units: usize,
        rows: Option<ByteBudget>,
        copies: Option<ByteBudget>,
    ) -> Self {
        let (units, queue) = mpsc::channel(queue_units.max(1));
        let (commit, committed) = oneshot::channel();
        let (done, ended) = oneshot::channel();
        let (proof, proven) = watch::channel(false);
        let rest = Arc::new(Notify::new());
        let resting = Arc::clone(&rest);
        let task = tasks.spawn("slot-stream", async move {
            let end = drain(sink, queue, rows.as_ref(), &resting, committed, proof).await;
            // Nobody listens when the write was abandoned.
            let _ = done.send(end);
        });
        Self {
            drive,
            units: Some(units),
            copies,
            commit: Some(commit),
            rest,
            proven,
            ended,
            end: None,
            _task: task,
        }
    }

    /// Waits for room. `false`: the stream has ended, its drive failed. Cancel-safe: the unit is then not sent.
    pub(crate) async fn send(&self, unit: Unit) -> bool {
        let unit = match &self.copies {
            Some(budget) => detached(unit, budget),
            None => unit,
        };
        match &self.units {
            Some(units) => units.send(unit).await.is_ok(),
            None => false,
        }
    }

    /// Waits until the drive has taken a unit. `false`: it failed before. Cancel-safe.
    pub(crate) async fn proven(&self) -> bool {
        self.proven.clone().wait_for(|proven| *proven).await.is_ok()
    }

    /// Has the drive write all units so far, without waiting for it.
    pub(crate) fn rest(&self) {
        self.rest.notify_one();
    }

    /// No more units: the drive flushes what it has.
    pub(crate) fn commit(&mut self) {
        self.units = None;
        if let Some(commit) = self.commit.take() {
            // The task has ended if the drive failed; `end` tells.
            let _ = commit.send(());
        }
    }

    /// Gives the shard up, unless the drive was asked to commit it.
    pub(crate) fn cancel(&mut self) {
        self.units = None;
        self.commit = None;
    }

    /// Waits for the end. Cancel-safe.
    pub(crate) async fn end(&mut self) -> SlotEnd {
        if let Some(end) = &self.end {
            return end.clone();
        }
        // The task sends before it ends, unless it was aborted with its runtime.
        let end = (&mut self.ended).await.unwrap_or(SlotEnd::Failed(ShardError::Unreachable));
        self.end.insert(end).clone()
    }
}

/// A unit keeps its whole row in the memory that all writes wait for, for as long as its drive takes. A copy does not. Half
/// of the budget is left to slow clients.
fn detached(unit: Unit, budget: &ByteBudget) -> Unit {
    if budget.available() < budget.limit() / 2 {
        return unit;
    }
    let Ok(memory) = budget.try_reserve(unit.bytes.len() as u64) else { return unit };
    Unit { bytes: counted(Bytes::copy_from_slice(&unit.bytes), memory), sum: unit.sum }
}

async fn drain(
    mut sink: Box<dyn ShardSink>,
    mut queue: mpsc::Receiver<Unit>,
    rows: Option<&ByteBudget>,
    rest: &Notify,
    commit: oneshot::Receiver<()>,
    proof: watch::Sender<bool>,
) -> SlotEnd {
    let mut burst = Burst::default();
    loop {
        let done = tokio::select! {
            biased;
            unit = queue.recv() => match unit {
                Some(unit) => {
                    sink.allow_long_writes(rows.is_some_and(ByteBudget::is_ample));
                    burst.add(unit, &mut *sink).await
                }
                None => break,
            },
            () = rest.notified() => {
                let rested = async {
                    burst.send(&mut *sink).await?;
                    sink.rest().await
                };
                if let Err(error) = rested.await {
                    return SlotEnd::Failed(error);
                }
                continue;
            }
        };
        if let Err(error) = done {
            return SlotEnd::Failed(error);
        }
        proof.send_if_modified(|proven| !std::mem::replace(proven, true));
    }
    if commit.await.is_err() {
        return SlotEnd::Cancelled;
    }
    let committed = async {
        burst.send(&mut *sink).await?;
        sink.commit().await
    };
    committed.await.map_or_else(SlotEnd::Failed, |()| SlotEnd::Committed)
}

/// Units that wait for [`ShardSink::burst_bytes`]. They keep their rows in memory, as those do that a local drive gathers.
#[derive(Default)]
struct Burst {
    units: Vec<Unit>,
    bytes: usize,
}

impl Burst {
    async fn add(&mut self, unit: Unit, sink: &mut dyn ShardSink) -> Result<(), ShardError> {
        self.bytes += unit.bytes.len();
        self.units.push(unit);
        if self.bytes >= sink.burst_bytes() { self.send(sink).await } else { Ok(()) }
    }

    async fn send(&mut self, sink: &mut dyn ShardSink) -> Result<(), ShardError> {
        self.bytes = 0;
        for unit in self.units.drain(..) {
            sink.append(unit).await?;
        }
        Ok(())
    }
}
