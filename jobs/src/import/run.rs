//! The task of one run: hands batches of keys to all nodes, and commits their results in the order of the listing.
//!
//! A result is committed together with the position, so a new leader repeats some batches and counts none twice.

use crate::{context::Context, sharing};
use ashlar_catalog::import::{Import, ImportCommand, Phase, Position, Progress};
use ashlar_gateway::{
    gateway::Gateway,
    import::{Batch, Plan, Walk},
    replication::Failure,
};
use ashlar_runtime::{TaskHandle, sync::lock};
use ashlar_types::{ObjectError, service::BucketInfo};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::{Semaphore, mpsc, oneshot};

const BATCHES_PER_NODE: usize = 2;
const BATCHES_MAX: usize = 32;
/// Batches that may overtake a slow one. Only their results stay in memory.
const WINDOW: usize = 1024;
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Longer than the job's back-off.
const LEASE: Duration = Duration::from_secs(2);

/// Dropping it ends the task and its batches.
pub(super) struct RunTask {
    run: Arc<Run>,
    task: TaskHandle,
}

struct Run {
    gateway: Arc<Gateway>,
    bucket: BucketInfo,
    number: u64,
    /// By the monotonic clock.
    lease_end: Mutex<Duration>,
}

impl RunTask {
    pub(super) fn start(context: &Context, bucket: &BucketInfo, number: u64) -> Self {
        let (gateway, lease_end) = (Arc::clone(&context.gateway), Mutex::new(context.now() + LEASE));
        let run = Arc::new(Run { gateway, bucket: bucket.clone(), number, lease_end });
        let own = Arc::clone(&run);
        let task = context.member.env.tasks.spawn("import", async move {
            if let Err(failure) = own.persist(|| own.phases()).await {
                own.report(&failure).await;
            }
        });
        Self { run, task }
    }

    pub(super) fn runs(&self) -> bool {
        !self.task.is_finished()
    }

    pub(super) fn renew(&self, now: Duration) {
        *lock(&self.run.lease_end) = now + LEASE;
    }
}

impl Run {
    /// Repeats the work for as long as an outage lasts. Each attempt waits for the lease.
    async fn persist<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        mut work: impl FnMut() -> F,
    ) -> Result<T, Failure> {
        let (clock, mut pause) = (&self.gateway.member.env.clock, PAUSE_MIN);
        loop {
            while clock.monotonic() >= *lock(&self.lease_end) {
                clock.sleep(PAUSE_MIN).await;
            }
            match Box::pin(work()).await {
                Err(failure) if failure.is_outage => self.report(&failure).await,
                result => return result,
            }
            clock.sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn report(&self, failure: &Failure) {
        let fail =
            ImportCommand::Fail { run: self.number, error: failure.why.clone(), stops: !failure.is_outage };
        if let Err(error) = self.gateway.import_command(&self.bucket, fail).await {
            tracing::warn!(%error, %failure, "cannot record the error of an import");
        }
    }

    async fn phases(self: &Arc<Self>) -> Result<(), Failure> {
        let (gateway, bucket) = (&*self.gateway, &self.bucket);
        while let Some(import) =
            gateway.import(bucket).await?.filter(|import| import.run == self.number && import.is_running())
        {
            let plan = gateway.resume_import(bucket, &import).await?;
            if import.position.phase == Phase::Settings || self.has_seen_all(&import).await? {
                gateway.abort_import_uploads(bucket, self.number).await?;
                self.commit(import.position, plan.conclude(gateway, &import.tally).await?).await?;
            } else {
                Box::pin(self.walk(&plan, import.position)).await?;
            }
        }
        Ok(())
    }

    /// Whether the keys of the source account for every version here, so that none has vanished.
    async fn has_seen_all(&self, import: &Import) -> Result<bool, ObjectError> {
        let (all, seen) = (self.gateway.bucket_stats(&self.bucket).await?.counters, import.tally.here);
        Ok(import.position.phase == Phase::Local
            && (all.objects + all.noncurrent, all.delete_markers, all.bytes)
                == (seen.versions, seen.delete_markers, seen.bytes))
    }

    async fn commit(&self, from: Position, progress: Progress) -> Result<(), Failure> {
        let advance = ImportCommand::Advance { run: self.number, from, progress: Box::new(progress) };
        // After any refusal the record decides how to continue.
        let done = self.gateway.import_command(&self.bucket, advance).await;
        done.map(drop).map_err(|error| Failure::outage(format!("cannot record the progress: {error}")))
    }

    async fn walk(self: &Arc<Self>, plan: &Plan, mut position: Position) -> Result<(), Failure> {
        let (member, mut walk) =
            (&self.gateway.member, Walk::new(&self.gateway, plan, position.clone()).await?);
        let places =
            Arc::new(Semaphore::new(BATCHES_MAX.min(BATCHES_PER_NODE * sharing::workers(member).len())));
        let (started, mut flights) = mpsc::channel(WINDOW);
        let handing_out = async move {
            let mut turn = 0;
            while let Some(batch) = walk.next().await? {
                let (place, run) = (Arc::clone(&places).acquire_owned().await, Arc::clone(self));
                let (done, result) = oneshot::channel();
                let task = member.env.tasks.spawn("import-batch", async move {
                    drop(done.send(run.process(&batch, turn).await));
                    drop(place);
                });
                turn += 1;
                drop(started.send((result, task)).await);
            }
            Ok::<_, Failure>(())
        };
        let committing = async {
            while let Some((result, _task)) = flights.recv().await {
                let progress: Progress =
                    result.await.map_err(|_| Failure::refused("a batch has ended without a result"))??;
                self.commit(std::mem::replace(&mut position, progress.to.clone()), progress).await?;
            }
            Ok::<_, Failure>(())
        };
        // A listing that fails lets the batches in flight end, since one may have hours of work in it.
        futures_util::future::try_join(async { Ok(handing_out.await) }, committing).await?.0
    }

    /// Each attempt goes to another node.
    async fn process(&self, batch: &Batch, mut turn: usize) -> Result<Progress, Failure> {
        self.persist(|| {
            let nodes = sharing::workers(&self.gateway.member);
            turn += 1;
            sharing::import(&self.gateway, nodes[turn % nodes.len()], self.bucket.group, batch.clone())
        })
        .await
    }
}
