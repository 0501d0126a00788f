//! Connection permits: how many clients may be connected, which of them hold wide buffers, and which
//! connection is closed to admit a new one.
//!
//! Connections on which nothing is asked rest here, and the one that rests longest is called when a newcomer finds no
//! place. Owns no connection: each decides, when it is called, whether a request has begun to arrive, and stays then.

use crate::config::ConnectionLimits;
use crate::metrics;
use ashlar_runtime::{
    Clock, ClockExt,
    sync::{Striped, lock, unpoisoned},
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// A connection rests at least so long before it is called: bytes of its next request may be on their way.
pub(super) const REST_MIN: Duration = Duration::from_secs(1);
/// Between two warnings that connections are at their limit.
const WARNING_PAUSE: Duration = Duration::from_mins(10);

/// Shared by all connections of one listener.
pub(super) struct ConnectionPermits {
    clock: Arc<dyn Clock>,
    node: Arc<str>,
    open_max: usize,
    wide: Arc<Semaphore>,
    state: Mutex<State>,
    /// Every request changes these, and not `state`.
    resting: Striped<Mutex<Idle>>,
    /// A place was given back, or a connection began to rest.
    changed: Notify,
    /// A newcomer waits and no connection rests: the next response that is made ends its connection.
    is_wanted: AtomicBool,
}

#[derive(Default)]
struct State {
    taken: usize,
    warned: Option<Duration>,
}

#[derive(Default)]
struct Idle {
    next_id: u64,
    /// By the time since when they are idle.
    connections: BTreeMap<(Duration, u64), Arc<Notify>>,
}

impl ConnectionPermits {
    pub(super) fn new(limits: &ConnectionLimits, node: Arc<str>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clock,
            node,
            open_max: limits.open_max.max(1),
            wide: Arc::new(Semaphore::new(limits.wide_max)),
            state: Mutex::default(),
            resting: Striped::default(),
            changed: Notify::new(),
            is_wanted: AtomicBool::new(false),
        })
    }

    /// No panic can happen while the lock is held that leaves the state half-changed.
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits for a place of a new connection, and calls others for it. Cancel-safe.
    pub(super) async fn take(self: &Arc<Self>) -> ConnectionPermit {
        loop {
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                if state.taken < self.open_max {
                    state.taken += 1;
                    self.is_wanted.store(false, Ordering::Relaxed);
                    return ConnectionPermit { places: Arc::clone(self), held: Mutex::new(1) };
                }
                self.call(&mut state);
            }
            // A connection that was called may stay, and one that rests may have rested long enough by then.
            let _ = self.clock.timeout(REST_MIN, changed).await;
        }
    }

    /// Has the connection that rests longest close, if there is one.
    pub(super) fn call_one(&self) {
        self.call(&mut self.state());
    }

    fn call(&self, state: &mut State) {
        let now = self.clock.monotonic();
        let longest = self.take_longest_idle(now);
        let is_called = longest.is_some();
        if let Some(longest) = longest {
            longest.notify_one();
            metrics::idle_connection_closed(&self.node);
        }
        self.is_wanted.store(!is_called, Ordering::Relaxed);
        if state.warned.is_none_or(|warned| warned + WARNING_PAUSE <= now) {
            state.warned = Some(now);
            let limit = self.open_max;
            if is_called {
                warn!(
                    limit,
                    "client connection limit reached; closing the longest-idle connections to admit new \
                     ones; raise `memory_limit` or the open file limit to allow more"
                );
            } else {
                warn!(
                    limit,
                    "client connection limit reached and all connections are busy; new ones wait for a \
                     request to finish; raise `memory_limit` or the open file limit to allow more"
                );
            }
        }
    }

    fn take_longest_idle(&self, now: Duration) -> Option<Arc<Notify>> {
        loop {
            let firsts = self
                .resting
                .iter()
                .filter_map(|idle| Some((*lock(idle).connections.first_key_value()?.0, idle)));
            let (key, idle) =
                firsts.min_by_key(|(key, _)| *key).filter(|(key, _)| key.0 + REST_MIN <= now)?;
            // It may have received a request since.
            if let Some(called) = lock(idle).connections.remove(&key) {
                return Some(called);
            }
        }
    }

    /// Room for wide buffers, `count` times what one connection of HTTP/1.1 takes.
    pub(super) fn widen(&self, count: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.wide).try_acquire_many_owned(count).ok()
    }

    /// To wait for such room.
    pub(super) fn wide(&self) -> Arc<Semaphore> {
        Arc::clone(&self.wide)
    }
}

/// Of one open connection; given back when dropped.
pub(super) struct ConnectionPermit {
    pub(super) places: Arc<ConnectionPermits>,
    held: Mutex<usize>,
}

impl ConnectionPermit {
    /// Takes so many further places for this connection, as far as they are free. Returns their number.
    pub(super) fn grow(&self, further: usize) -> usize {
        let mut state = self.places.state();
        let further = further.min(self.places.open_max.saturating_sub(state.taken));
        state.taken += further;
        *lock(&self.held) += further;
        further
    }

    /// Nothing is asked on the connection since then, until the answer is dropped.
    pub(super) fn rest(&self, since: Duration) -> Resting<'_> {
        let called = Arc::new(Notify::new());
        let stripe = self.places.resting.local();
        let mut idle = lock(stripe);
        idle.next_id += 1;
        let key = (since, idle.next_id);
        idle.connections.insert(key, Arc::clone(&called));
        drop(idle);
        if self.places.is_wanted.load(Ordering::Relaxed) {
            self.places.changed.notify_one();
        }
        Resting { stripe, key, called }
    }

    /// Whether a newcomer waits for a place and this connection is the one to give it, after its response.
    pub(super) fn is_wanted(&self) -> bool {
        let is_wanted = &self.places.is_wanted;
        is_wanted.load(Ordering::Relaxed) && is_wanted.swap(false, Ordering::Relaxed)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let held = *unpoisoned(self.held.get_mut());
        self.places.state().taken -= held;
        self.places.changed.notify_one();
    }
}

pub(super) struct Resting<'a> {
    stripe: &'a Mutex<Idle>,
    key: (Duration, u64),
    called: Arc<Notify>,
}

impl Resting<'_> {
    /// Ready when the connection shall be closed for a newcomer.
    pub(super) async fn called(&self) {
        self.called.notified().await;
    }
}

impl Drop for Resting<'_> {
    fn drop(&mut self) {
        lock(self.stripe).connections.remove(&self.key);
    }
}
