//! A tenant's share of one node.
//!
//! *Holdings* divide budgets: a tenant holds at most four times what is free, so each leaves room for the next
//! (Choudhury and Hahne, "Dynamic queue length thresholds"). *Turns* divide processors, drives and Raft: beside a much
//! lighter tenant, a tenant runs only a window of steps at a time. The window grows while steps get no slower, so it
//! restricts nobody on a node that is not saturated.

#[cfg(test)]
mod tests;
mod window;

use crate::{Clock, ClockExt, sync::lock};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::Notify;
use window::{Measured, Steps, Window};

/// The interval at which [`divide`] must be called.
pub const TICK: Duration = Duration::from_millis(100);
/// A step goes ahead after this wait, so that no client times out.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);
/// A turn stops counting after one to two of these. Steps that wait for a failed group or drive then block no others.
const TURN_AGE: Duration = Duration::from_millis(500);
const HELD_PER_FREE: u64 = 4;
/// A tenant is heavier than another if it has so many times the requests in flight.
const HEAVIER: f64 = 4.0;
/// A tenant with fewer requests in flight is never restricted.
const HEAVY_MIN: f64 = 8.0;
/// Beside busy tenants, the smallest window has one step for so many processors. A step works on several nodes at once,
/// and its result is sent outside its turn.
const PROCESSORS_PER_STEP: f64 = 16.0;
/// The smallest window beside nearly idle tenants, in multiples of that.
const IDLE_FACTOR: f64 = 256.0;
/// The resolution of timers.
const REST_MIN: Duration = Duration::from_millis(1);
/// The weight of one tick in moving averages.
const WEIGHT: f64 = 0.2;

/// The budgets that are divided among tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// The busy connections of the S3 port, with [`CONNECTION_BYTES`] each.
    Connections,
    WebsiteConnections,
    Writes,
    Gathering,
    Reads,
    SlowFetches,
}

/// The amount that stands for one connection in a budget.
pub const CONNECTION_BYTES: u64 = 1024;

#[derive(Debug, Default)]
pub struct Share {
    holdings: [Holding; Pool::SlowFetches as usize + 1],
    pub(crate) requests: AtomicU64,
    has_neighbours: AtomicBool,
    is_queueing: AtomicBool,
    line: Line,
    turns: Mutex<Turns>,
}

/// A queue of which only the head waits for a change.
#[derive(Debug, Default)]
pub(crate) struct Line {
    head: tokio::sync::Mutex<()>,
    pub(crate) changed: Notify,
}

#[derive(Debug, Default)]
pub(crate) struct Holding {
    pub(crate) bytes: AtomicU64,
    /// The number of requests in `line`, which later ones must not overtake.
    pub(crate) waiting: AtomicU64,
    pub(crate) line: Line,
}

struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Holding {
    /// Waits in line until the tenant may hold more. The next request waits until the result is dropped.
    pub(crate) async fn until_allowed(
        &self,
        more: u64,
        free: impl Fn() -> u64,
    ) -> tokio::sync::MutexGuard<'_, ()> {
        self.waiting.fetch_add(1, Relaxed);
        let (_waiting, head) = (Waiting(&self.waiting), self.line.head.lock().await);
        while !self.allows(more, free()) {
            self.line.changed.notified().await;
        }
        head
    }

    pub(crate) fn allows(&self, more: u64, free: u64) -> bool {
        let held = self.bytes.load(Relaxed);
        held == 0 || held + more <= HELD_PER_FREE * free
    }
}

#[derive(Debug, Default)]
struct Turns {
    /// `None` while the tenant is not restricted.
    window: Option<Window>,
    /// The turns that began in the current and in the previous [`TURN_AGE`].
    running: [u32; 2],
    generation: u128,
    /// The turns that have ended since the last tick, and their time.
    steps: Steps,
    spent: Duration,
    has_queued: bool,

    /// Moving averages of the requests in flight and of the running turns.
    demand: f64,
    load: f64,
}

/// The right to do one step of work, until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Turn {
    share: Arc<Share>,
    clock: Arc<dyn Clock>,
    began: Duration,
    generation: u128,
}

impl Share {
    pub(crate) fn holding(&self, pool: Pool) -> &Holding {
        &self.holdings[pool as usize]
    }

    /// Whether another tenant has used the node in the last seconds.
    pub fn has_neighbours(&self) -> bool {
        self.has_neighbours.load(Relaxed)
    }

    /// Whether the tenant's steps wait for turns. It should then start no work that outlasts a turn.
    pub fn is_queueing(&self) -> bool {
        self.is_queueing.load(Relaxed)
    }

    pub(crate) async fn turn(self: &Arc<Self>, clock: &Arc<dyn Clock>) -> Turn {
        let waiting = async {
            let head = self.line.head.lock().await;
            while lock(&self.turns).is_full() {
                self.line.changed.notified().await;
            }
            let rests_until = lock(&self.turns).window.as_ref().map(|window| window.rests_until);
            let rest = rests_until.unwrap_or_default().saturating_sub(clock.monotonic());
            if rest > REST_MIN {
                lock(&self.turns).has_queued = true;
                clock.sleep(rest).await;
            }
            head
        };
        let is_restricted = lock(&self.turns).window.is_some();
        let _head = if is_restricted { clock.timeout(TURN_WAIT_MAX, waiting).await.ok() } else { None };
        let mut turns = lock(&self.turns);
        turns.running[0] += 1;
        Turn {
            share: Arc::clone(self),
            clock: Arc::clone(clock),
            began: clock.monotonic(),
            generation: turns.generation,
        }
    }

    /// Ends a tick. Returns the averages of demand and load, and the tick's steps.
    fn sample(&self, now: Duration) -> (f64, f64, Steps) {
        let turns = &mut *lock(&self.turns);
        turns.demand += WEIGHT * (self.requests.load(Relaxed) as f64 - turns.demand);
        turns.load += WEIGHT * (std::mem::take(&mut turns.spent).div_duration_f64(TICK) - turns.load);
        let generation = now.as_millis() / TURN_AGE.as_millis();
        if generation > turns.generation {
            let previous = if generation == turns.generation + 1 { turns.running[0] } else { 0 };
            (turns.running, turns.generation) = ([0, previous], generation);
        }
        (turns.demand, turns.load, std::mem::take(&mut turns.steps))
    }

    fn restrict(&self, floor: Option<f64>, [own, lighter]: [Steps; 2], now: Duration) {
        let turns = &mut *lock(&self.turns);
        let has_queued = std::mem::take(&mut turns.has_queued);
        turns.window = floor.map(|floor| {
            Window::adjusted(turns.window.take(), floor, Measured { own, lighter, has_queued }, now)
        });
        self.is_queueing.store(has_queued, Relaxed);
        // The heads also wait for what other tenants have freed.
        self.holdings
            .iter()
            .map(|holding| &holding.line)
            .chain([&self.line])
            .for_each(|line| line.changed.notify_one());
    }
}

impl Turns {
    fn is_full(&mut self) -> bool {
        let running = self.running[0] + self.running[1];
        let is_full = self.window.as_ref().is_some_and(|window| !window.allows(running));
        self.has_queued |= is_full;
        is_full
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let took = self.clock.monotonic().saturating_sub(self.began).min(2 * TURN_AGE);
        let turns = &mut *lock(&self.share.turns);
        let age = usize::try_from(turns.generation - self.generation).unwrap_or(usize::MAX);
        if let Some(running) = turns.running.get_mut(age) {
            *running -= 1;
        }
        turns.spent += took;
        turns.steps.add(Steps::one(took));
        if let Some(window) = &mut turns.window {
            window.end_step(self.began, took);
            self.share.line.changed.notify_one();
        }
    }
}

/// Decides which of a node's active tenants are restricted, and adjusts their windows.
pub fn divide(shares: &[Arc<Share>], processors: usize, now: Duration) {
    let mut sampled: Vec<_> = shares.iter().map(|share| (share.sample(now), share)).collect();
    sampled.sort_by(|((a, ..), _), ((b, ..), _)| a.total_cmp(b));
    // The sums and the highest load of the tenants that are much lighter than the current one.
    let (mut lighter, mut load, mut highest, mut steps) =
        (sampled.iter().peekable(), None, 0.0_f64, Steps::default());
    for ((demand, _, own), share) in &sampled {
        while let Some(((_, its_load, its_steps), _)) =
            lighter.next_if(|((other, ..), _)| other * HEAVIER < *demand)
        {
            (load, highest) = (Some(load.unwrap_or(0.0) + its_load), highest.max(*its_load));
            steps.add(*its_steps);
        }
        // A narrow window costs throughput, which is worth less the rarer the requests of the others are.
        let floor = |load: f64| {
            (processors as f64).max(highest / 2.0) / PROCESSORS_PER_STEP / load.clamp(1.0 / IDLE_FACTOR, 1.0)
        };
        share.restrict(load.filter(|_| *demand >= HEAVY_MIN).map(floor), [*own, steps], now);
        share.has_neighbours.store(shares.len() > 1, Relaxed);
    }
}
