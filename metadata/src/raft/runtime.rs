//! The runtime that openraft's tasks run on: timers of all replicas of a node end together.
//!
//! openraft waits for each heartbeat and election deadline with `timeout_at`. Here these deadlines are rounded up to moments that
//! all replicas of a node share, so that one wake serves them all, and their heartbeats to a node leave together.

use openraft::{
    AsyncRuntime, OptionalSend,
    rt::{Instant as _, Select2, Select3, Select4, deterministic_rng::DeterministicRng},
};
use std::{future::Future, io, time::Duration};

#[allow(deprecated, reason = "the crate it moved to is a part of openraft that we do not name")]
type Tokio = openraft::impls::TokioRuntime;
/// Election timers and the like draw from a seed, so that a simulation repeats.
type Seeded = DeterministicRng<Tokio>;
type Instant = <Seeded as AsyncRuntime>::Instant;

/// Shorter waits are not for timers, and end when they are due.
const SHORT: Duration = Duration::from_millis(1);

tokio::task_local! {
    static TICKS: Ticks;
}

/// The moments at which the replicas of one node look at their timers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticks {
    first: Instant,
    /// Zero: each replica has moments of its own.
    period: Duration,
}

impl Ticks {
    pub(crate) fn begin(period: Duration) -> Self {
        Self { first: Instant::now(), period }
    }

    /// The first such moment that is not before `due`.
    fn next(&self, due: Instant) -> Instant {
        let period = self.period.as_micros();
        let Some(over) = due.saturating_duration_since(self.first).as_micros().checked_rem(period) else {
            return due;
        };
        let missing = if over == 0 { 0 } else { period - over };
        due + Duration::from_micros(u64::try_from(missing).unwrap_or_default())
    }
}

#[derive(Debug)]
pub struct Runtime(Seeded);

impl Runtime {
    /// Every call into openraft runs in a scope.
    pub(crate) fn scope<F: Future>(seed: u64, call: F) -> impl Future<Output = F::Output> {
        Seeded::scope(seed, call)
    }

    /// Of what begins a replica: its tasks have these moments for their timers.
    pub(crate) fn scope_with<F: Future>(ticks: Ticks, seed: u64, call: F) -> impl Future<Output = F::Output> {
        Self::scope(seed, TICKS.scope(ticks, call))
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = <Seeded as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Seeded as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Seeded as AsyncRuntime>::Sleep;
    type Instant = Instant;
    type TimeoutError = <Seeded as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Seeded as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Seeded as AsyncRuntime>::Mpsc;
    type Watch = <Seeded as AsyncRuntime>::Watch;
    type Oneshot = <Seeded as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Seeded as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        match TICKS.try_with(|ticks| *ticks) {
            Ok(ticks) => Seeded::spawn(TICKS.scope(ticks, future)),
            Err(_) => Seeded::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Seeded::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Seeded::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Seeded::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        let is_short = deadline.saturating_duration_since(Instant::now()) < SHORT;
        let ticks = TICKS.try_with(|ticks| *ticks).ok().filter(|_| !is_short);
        Seeded::timeout_at(ticks.map_or(deadline, |ticks| ticks.next(deadline)), future)
    }

    fn select2<A, B>(a: A, b: B) -> impl Future<Output = Select2<A::Output, B::Output>> + OptionalSend
    where
        A: Future + OptionalSend,
        B: Future + OptionalSend,
    {
        Seeded::select2(a, b)
    }

    fn select3<A, B, C>(
        a: A,
        b: B,
        c: C,
    ) -> impl Future<Output = Select3<A::Output, B::Output, C::Output>> + OptionalSend
    where
        A: Future + OptionalSend,
        B: Future + OptionalSend,
        C: Future + OptionalSend,
    {
        Seeded::select3(a, b, c)
    }

    fn select4<A, B, C, D>(
        a: A,
        b: B,
        c: C,
        d: D,
    ) -> impl Future<Output = Select4<A::Output, B::Output, C::Output, D::Output>> + OptionalSend
    where
        A: Future + OptionalSend,
        B: Future + OptionalSend,
        C: Future + OptionalSend,
        D: Future + OptionalSend,
    {
        Seeded::select4(a, b, c, d)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        Seeded::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Seeded::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Seeded::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Seeded::spawn_blocking(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_of_a_node_end_together() {
        let (ticks, millis) = (Ticks::begin(Duration::from_millis(50)), Duration::from_millis);
        for (due, moment) in [(0, 0), (1, 50), (49, 50), (50, 50), (51, 100)] {
            assert_eq!(ticks.next(ticks.first + millis(due)), ticks.first + millis(moment), "{due}");
        }
        let own = Ticks { period: Duration::ZERO, ..ticks };
        assert_eq!(own.next(ticks.first + millis(7)), ticks.first + millis(7));
    }

    #[tokio::test]
    async fn tasks_of_a_replica_have_the_moments_of_its_node() {
        let ticks = Ticks::begin(Duration::from_millis(50));
        let seen = || TICKS.try_with(|ticks| ticks.first).ok();
        let of_task =
            async move { Runtime::spawn(async move { Runtime::spawn(async move { seen() }).await }).await };
        assert_eq!(Runtime::scope_with(ticks, 1, of_task).await.unwrap().unwrap(), Some(ticks.first));
    }
}
