//! A loop that blocks on disks, on a thread of its own, which runs only while the task that stands for it waits.
//!
//! In production such a loop has a thread. Here a task must replace it, yet a flush must take time, during
//! which other tasks run and a crash may happen. So the loop keeps a thread, and the two exchange a baton:
//! the task hands it over to resume the loop, and the loop hands it back when it waits, ends, or spends time
//! in a disk call. Only one of the two runs at a time, so the seed determines the order of all events.
//!
//! A thread of a drive, which blocks on locks and signals too, waits for them through `runtime`'s schedule: that is the same baton.
//!
//! Lifecycle: made with the future -> polled until the future ends, or dropped: then the loop's thread unwinds from
//! wherever it is.

use ashlar_runtime::{
    BoxedTask,
    sync::unpoisoned,
    task::schedule::{Schedule, schedule_by},
};
use std::{
    any::Any,
    cell::{Cell, RefCell},
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    rc::Rc,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
    thread::JoinHandle,
    time::Duration,
};
use tokio::time::Instant;

type Panic = Box<dyn Any + Send>;

/// Who has the baton, and what came with it.
enum Baton {
    Loop(Order),
    Task(Stop),
    /// Held by the side that is running.
    Held,
}

enum Order {
    /// At this time.
    Run(Waker, Instant),
    /// The host is gone.
    Die,
}

enum Stop {
    Waiting,
    Passing(Duration),
    Ended,
    Panicked(Panic),
}

struct Shared {
    /// Never taken with `sync::lock`, which yields to the schedule that this mutex implements.
    baton: Mutex<Baton>,
    passed: Condvar,
    /// The host is gone: the thread unwinds wherever it would wait.
    is_dead: AtomicBool,
}

/// What the loop's thread unwinds with.
struct Died;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
    static NOW: Cell<Option<Instant>> = const { Cell::new(None) };
    /// Of the task that stands for this thread, as it gave the baton last.
    static WAKER: RefCell<Waker> = RefCell::new(Waker::noop().clone());
}

/// Lets simulated time pass in a loop; does nothing elsewhere.
pub fn pass(duration: Duration) {
    let Some(shared) = CURRENT.with(|current| current.borrow().clone()) else { return };
    if duration.is_zero() || std::thread::panicking() {
        return;
    }
    shared.stop(Stop::Passing(duration));
}

/// How a thread of a simulated host waits.
struct BatonSchedule(Arc<Shared>);

impl Schedule for BatonSchedule {
    fn park(&self) {
        if !std::thread::panicking() {
            self.0.stop(Stop::Waiting);
        }
    }

    fn waker(&self) -> Waker {
        WAKER.with(|waker| waker.borrow().clone())
    }

    fn give_way(&self) {
        pass(MOMENT);
    }
}

/// Long enough for others to get on.
const MOMENT: Duration = Duration::from_micros(50);

/// The present of the loop that runs on this thread; its thread has no runtime to ask. `None` elsewhere.
pub(crate) fn now() -> Option<Instant> {
    NOW.with(Cell::get)
}

impl Shared {
    /// Hands the baton over and blocks until it returns. Unwinds if the host is gone.
    fn stop(&self, stop: Stop) {
        if self.is_dead.load(Ordering::SeqCst) {
            resume_unwind(Box::new(Died));
        }
        self.give(Baton::Task(stop));
        let Some((waker, now)) = self.await_run() else { resume_unwind(Box::new(Died)) };
        begin(waker, now);
    }

    /// `None`: the host is gone.
    fn await_run(&self) -> Option<(Waker, Instant)> {
        match self.await_order() {
            Order::Run(waker, now) => Some((waker, now)),
            Order::Die => {
                self.is_dead.store(true, Ordering::SeqCst);
                None
            }
        }
    }

    fn give(&self, baton: Baton) {
        *unpoisoned(self.baton.lock()) = baton;
        self.passed.notify_all();
    }

    fn await_order(&self) -> Order {
        let mut baton = unpoisoned(self.baton.lock());
        loop {
            match std::mem::replace(&mut *baton, Baton::Held) {
                Baton::Loop(order) => return order,
                other @ (Baton::Task(_) | Baton::Held) => *baton = other,
            }
            baton = unpoisoned(self.passed.wait(baton));
        }
    }

    fn await_stop(&self) -> Stop {
        let mut baton = unpoisoned(self.baton.lock());
        loop {
            match std::mem::replace(&mut *baton, Baton::Held) {
                Baton::Task(stop) => return stop,
                other @ (Baton::Loop(_) | Baton::Held) => *baton = other,
            }
            baton = unpoisoned(self.passed.wait(baton));
        }
    }

    /// The loop's thread.
    fn run(self: &Arc<Self>, future: BoxedTask) {
        CURRENT.with(|current| *current.borrow_mut() = Some(Arc::clone(self)));
        schedule_by(Some(Rc::new(BatonSchedule(Arc::clone(self)))));
        let mut future = Some(future);
        loop {
            let Some((waker, now)) = self.await_run() else { break };
            begin(waker.clone(), now);
            let polled = catch_unwind(AssertUnwindSafe(|| {
                let future = future.as_mut().expect("it is there until the loop ends");
                future.as_mut().poll(&mut Context::from_waker(&waker))
            }));
            match polled {
                Ok(Poll::Pending) => self.give(Baton::Task(Stop::Waiting)),
                Ok(Poll::Ready(())) => break,
                Err(panic) if panic.is::<Died>() => break,
                Err(panic) => {
                    self.give(Baton::Task(Stop::Panicked(panic)));
                    return;
                }
            }
        }
        // What the future drops may want to pass time too; nobody is there to let it.
        CURRENT.with(|current| *current.borrow_mut() = None);
        schedule_by(None);
        drop(catch_unwind(AssertUnwindSafe(|| drop(future.take()))));
        self.give(Baton::Task(Stop::Ended));
    }
}

/// The loop has the baton.
fn begin(waker: Waker, now: Instant) {
    NOW.with(|present| present.set(Some(now)));
    WAKER.with(|present| *present.borrow_mut() = waker);
}

/// The task that stands for a loop.
pub(crate) struct Coroutine {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    passing: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Coroutine {
    pub(crate) fn new(name: String, future: BoxedTask) -> Self {
        let shared = Arc::new(Shared {
            baton: Mutex::new(Baton::Held),
            passed: Condvar::new(),
            is_dead: AtomicBool::new(false),
        });
        let running = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name(name).spawn(move || running.run(future));
        let thread = Some(thread.expect("the system can start a thread"));
        Self { shared, thread, passing: None }
    }

    fn ended(&mut self) {
        if let Some(thread) = self.thread.take() {
            // It has handed the baton back as its last act; a panic came with it.
            drop(thread.join());
        }
    }
}

impl Future for Coroutine {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // While time passed, what the loop waits for may have happened: it is asked once more before it waits.
        let mut time_passed = false;
        loop {
            if let Some(passing) = &mut self.passing {
                if passing.as_mut().poll(context).is_pending() {
                    return Poll::Pending;
                }
                self.passing = None;
                time_passed = true;
            }
            self.shared.give(Baton::Loop(Order::Run(context.waker().clone(), present())));
            match self.shared.await_stop() {
                Stop::Waiting if time_passed => time_passed = false,
                Stop::Waiting => return Poll::Pending,
                Stop::Passing(duration) => self.passing = Some(Box::pin(tokio::time::sleep(duration))),
                Stop::Ended => {
                    self.ended();
                    return Poll::Ready(());
                }
                Stop::Panicked(panic) => {
                    self.ended();
                    resume_unwind(panic);
                }
            }
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "the simulated clock is made from tokio's")]
fn present() -> Instant {
    Instant::now()
}

impl Drop for Coroutine {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.shared.give(Baton::Loop(Order::Die));
            while !matches!(self.shared.await_stop(), Stop::Ended | Stop::Panicked(_)) {}
            self.ended();
        }
    }
}
