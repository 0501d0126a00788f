//! A bounded pool of workers for blocking calls: drive reads, coding of large rows, engine calls.

use super::{Tasks, WorkerHandle};
use crate::sync::Arc;
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

type Job = Box<dyn FnOnce() + Send>;

/// The pool was shut down, or the job panicked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker pool is closed")]
pub struct PoolClosed;

/// Workers that run closures in the order given. At most `queue` jobs wait; callers beyond wait asynchronously, which
/// is what bounds the channel.
#[derive(Clone, Debug)]
pub struct Pool {
    jobs: mpsc::UnboundedSender<Job>,
    places: Arc<Semaphore>,
    _workers: Arc<Vec<WorkerHandle>>,
}

impl Pool {
    pub fn new(tasks: &Tasks, name: &str, threads: usize, queue: usize) -> Self {
        let (jobs, waiting) = mpsc::unbounded_channel::<Job>();
        let waiting = Arc::new(Mutex::new(waiting));
        let workers = (0..threads)
            .map(|number| {
                let waiting = Arc::clone(&waiting);
                tasks.driver(format!("{name}-{number}"), async move {
                    loop {
                        let job = waiting.lock().await.recv().await;
                        let Some(job) = job else { return };
                        // A panic ends its job alone: the caller sees `PoolClosed`, the worker lives on.
                        let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(job));
                    }
                })
            })
            .collect();
        Self { jobs, places: Arc::new(Semaphore::new(threads + queue)), _workers: Arc::new(workers) }
    }

    /// Runs `work` on a worker. Not cancelled when the future is dropped: work once queued is done.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolClosed> {
        let place = Arc::clone(&self.places).acquire_owned().await.map_err(|_| PoolClosed)?;
        let (done, result) = oneshot::channel();
        let job = Box::new(move || {
            let output = work();
            drop(place);
            // The caller may have gone; then nobody wants the output.
            let _ = done.send(output);
        });
        self.jobs.send(job).map_err(|_| PoolClosed)?;
        result.await.map_err(|_| PoolClosed)
    }
}

/// A value that is dropped on a worker of a pool, because dropping it may block.
#[derive(Debug)]
pub struct Deferred<T: Send + 'static> {
    value: Option<T>,
    pool: Pool,
}

impl<T: Send + 'static> Deferred<T> {
    pub fn new(value: T, pool: Pool) -> Self {
        Self { value: Some(value), pool }
    }
}

impl<T: Send + 'static> std::ops::Deref for Deferred<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("the value is taken only by `drop`")
    }
}

impl<T: Send + 'static> Drop for Deferred<T> {
    fn drop(&mut self) {
        let value = self.value.take();
        // A closed pool returns the job, which drops the value here.
        let _ = self.pool.jobs.send(Box::new(move || drop(value)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_deferred_value_is_dropped_on_a_worker() {
        struct Reports(Option<oneshot::Sender<std::thread::ThreadId>>);
        impl Drop for Reports {
            fn drop(&mut self) {
                self.0.take().unwrap().send(std::thread::current().id()).unwrap();
            }
        }
        let (pool, (report, thread)) = (Pool::new(&Tasks::real(), "test", 1, 4), oneshot::channel());
        drop(Deferred::new(Reports(Some(report)), pool.clone()));
        assert_eq!(thread.await.unwrap(), pool.run(|| std::thread::current().id()).await.unwrap());
    }

    #[tokio::test]
    async fn a_panicking_job_does_not_take_the_pool_along() {
        let pool = Pool::new(&Tasks::real(), "test", 1, 4);
        assert_eq!(pool.run(|| 1).await, Ok(1));
        assert_eq!(pool.run(|| -> u32 { panic!("planned") }).await, Err(PoolClosed));
        assert_eq!(pool.run(|| 2).await, Ok(2));
    }
}
