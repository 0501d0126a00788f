//! Tokio tasks and operating system threads.

use super::{BoxedTask, Spawner, TaskHandle, WorkerHandle, block_on};
use rustix::process::{getpriority_process, setpriority_process};

/// Of background threads: a tenth of a processor that others want whole.
const BACKGROUND_NICE: i32 = 10;

#[derive(Debug)]
pub(super) struct RealSpawner;

impl Spawner for RealSpawner {
    #[allow(clippy::disallowed_methods, reason = "this is the place the other crates are sent to")]
    fn spawn(&self, _name: &'static str, task: BoxedTask) -> TaskHandle {
        TaskHandle::from_join(tokio::spawn(task))
    }

    fn worker(&self, name: String, work: Box<dyn FnOnce() + Send>) -> WorkerHandle {
        let thread = std::thread::Builder::new().name(name).spawn(work);
        WorkerHandle::from_thread(thread.expect("the system can start a thread"))
    }

    fn background(&self, name: String, drive: BoxedTask) -> WorkerHandle {
        let work = move || {
            // On Linux a thread has a niceness of its own. Without it the work is done all the same.
            let thread = Some(rustix::thread::gettid());
            let nice = getpriority_process(thread).unwrap_or(0).max(BACKGROUND_NICE);
            let _ = setpriority_process(thread, nice);
            block_on::block_on(drive);
        };
        self.worker(name, Box::new(work))
    }

    /// Tokio keeps the latest woken task in a slot that other workers cannot steal from. A new task displaces it.
    fn release_woken(&self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async {});
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Tasks;
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_released_task_runs_while_its_waker_keeps_its_thread() {
        let (tasks, (ran, has_run)) = (Tasks::real(), mpsc::channel());
        let waker = async move {
            // A new task is scheduled like a woken one.
            let _woken = Tasks::real().spawn("woken", async move { ran.send(()).unwrap() });
            Tasks::real().release_woken();
            has_run.recv_timeout(Duration::from_secs(10)).unwrap();
        };
        tasks.spawn("waker", waker).join().await;
    }

    #[test]
    fn a_background_thread_steps_back_and_its_maker_does_not() {
        fn niceness() -> i32 {
            let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            let (_, fields) = stat.rsplit_once(')').unwrap();
            fields.split_ascii_whitespace().nth(16).unwrap().parse().unwrap()
        }
        let before = niceness();
        let (tell, told) = mpsc::channel();
        let worker = Tasks::real().background("quiet", async move { tell.send(niceness()).unwrap() });
        assert_eq!(told.recv().unwrap(), super::BACKGROUND_NICE.max(before));
        assert_eq!(niceness(), before);
        drop(worker);
    }
}
