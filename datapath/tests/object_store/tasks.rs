//! Real tasks, with a count of how often one was released to another thread.

use ashlar_runtime::{BoxedTask, Spawner, TaskHandle, Tasks, WorkerHandle};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Debug, Default)]
pub struct CountingSpawner(AtomicUsize);

impl CountingSpawner {
    /// The releases since the last call.
    pub fn take_releases(&self) -> usize {
        self.0.swap(0, Relaxed)
    }
}

impl Spawner for CountingSpawner {
    fn spawn(&self, name: &'static str, task: BoxedTask) -> TaskHandle {
        Tasks::real().spawn(name, task)
    }

    fn worker(&self, name: String, work: Box<dyn FnOnce() + Send>) -> WorkerHandle {
        Tasks::real().worker(name, work)
    }

    fn release_woken(&self) {
        self.0.fetch_add(1, Relaxed);
    }
}
