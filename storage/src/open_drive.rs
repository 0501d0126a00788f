//! The threads and the line of an open drive, for its store and its writers.
//!
//! Lifecycle: the store makes it -> jobs run -> stopped, which refuses new ones -> finished, which waits for those that run.

use crate::{
    drive::Drive,
    error::StoreError,
    housekeeping::Housekeeper,
    queue::Queue,
    sync::{Arc, Mutex, atomic::Ordering, locked},
    workers::Workers,
};
use ashlar_runtime::{ByteBudget, Tasks, WorkerHandle};
use tokio::sync::Semaphore;

#[derive(Debug)]
pub(crate) struct OpenDrive {
    pub(crate) drive: Arc<Drive>,
    pub(crate) queue: Arc<Queue>,
    /// Bytes that wait for the drive.
    pub(crate) memory: ByteBudget,
    /// Writes pieces of large shards.
    pub(crate) writes: Workers,
    pub(crate) reads: Workers,
    /// Places at the read threads.
    pub(crate) reading: Arc<Semaphore>,
    pub(crate) tasks: Tasks,
    pub(crate) housekeeper: Housekeeper,
    pub(crate) committer: Mutex<Option<WorkerHandle>>,
}

impl OpenDrive {
    pub(crate) fn check_open(&self) -> Result<(), StoreError> {
        if self.drive.stopping.load(Ordering::Relaxed) { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// Runs `work` on a read thread, when it is its turn. Cancel-safe.
    pub(crate) async fn read_job<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Drive) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        self.check_open()?;
        let place = Arc::clone(&self.reading).acquire_owned().await.map_err(|_| StoreError::Closed)?;
        let drive = Arc::clone(&self.drive);
        let output = self.reads.run(move || {
            let _place = place;
            work(&drive)
        })?;
        output.await.map_err(|_| StoreError::Closed)
    }

    pub(crate) async fn write_job<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Drive) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        self.check_open()?;
        let drive = Arc::clone(&self.drive);
        let output = self.writes.run(move || work(&drive))?;
        output.await.map_err(|_| StoreError::Closed)
    }

    pub(crate) fn stop(&self) {
        self.drive.stopping.store(true, Ordering::Relaxed);
        self.housekeeper.stop();
        self.queue.close();
        self.reading.close();
        self.reads.close();
        self.writes.close();
    }

    /// Waits for the threads, then leaves the drive so that it opens quickly. Blocks.
    pub(crate) fn finish(&self) {
        let committer = locked(&self.committer).take();
        // Another clone that closes at the same time does the rest.
        let Some(committer) = committer else { return };
        committer.join();
        self.housekeeper.join();
        self.reads.join();
        self.writes.join();
        if self.drive.check().is_ok() && self.drive.log_bytes.load(Ordering::Relaxed) > 0 {
            // Without it the next opening reads more of the log.
            if let Err(error) = self.housekeeper.checkpoint() {
                tracing::warn!(
                    drive = %self.drive.identity.drive,
                    %error,
                    "cannot write a checkpoint while closing the drive; the next start replays more of the \
                     log"
                );
            }
        }
        self.drive.unlock();
    }
}

impl Drop for OpenDrive {
    /// Threads end once what waits is done; the lock goes with the last of them.
    fn drop(&mut self) {
        self.stop();
    }
}
