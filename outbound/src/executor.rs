//! Gives hyper the tasks and the clock of an [`Env`], so that the client also runs in the simulation.

use ashlar_runtime::{Env, clock::Sleep, sync::lock};
use hyper::rt;
use std::{
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll},
    time::{Duration, Instant},
};

#[derive(Clone)]
pub(crate) struct Executor {
    env: Env,
    origin: Instant,
}

/// A sleep that is `Sync`.
struct Sleeping(Mutex<Sleep>);

impl Executor {
    #[allow(clippy::disallowed_methods, reason = "hyper wants instants, and uses only their differences")]
    pub(crate) fn new(env: &Env) -> Self {
        Self { env: env.clone(), origin: Instant::now() }
    }
}

impl<F: Future<Output = ()> + Send + 'static> rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        // It ends with its request, or with the pool.
        self.env.tasks.spawn("outbound", task).detach();
    }
}

impl rt::Timer for Executor {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn rt::Sleep>> {
        Box::pin(Sleeping(Mutex::new(self.env.clock.sleep(duration))))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn rt::Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }

    fn now(&self) -> Instant {
        self.origin + self.env.clock.monotonic()
    }
}

impl Future for Sleeping {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        lock(&self.0).as_mut().poll(context)
    }
}

impl rt::Sleep for Sleeping {}
