//! Divides the connections of a port among tenants.

use ashlar_runtime::{
    ByteBudget, Clock, ClockExt, Reservation,
    share::{CONNECTION_BYTES, Pool},
    sync::lock,
};
use std::{sync::Mutex, time::Duration};
use tokio::sync::Semaphore;

#[derive(Debug)]
pub(crate) struct Places {
    budget: ByteBudget,
    /// Counts the requests that wait, and occupy connections meanwhile.
    waiting: Semaphore,
    /// Set when a request's wait times out.
    stalled_until: Mutex<Duration>,
}

impl Places {
    pub(crate) fn new(connections: usize, pool: Pool) -> Self {
        Self {
            budget: ByteBudget::new((connections as u64).saturating_mul(CONNECTION_BYTES)).divided(pool),
            waiting: Semaphore::new(Semaphore::MAX_PERMITS),
            stalled_until: Mutex::default(),
        }
    }

    /// Waits for a place. Waiting requests leave half of the free connections open, unless a lone tenant makes progress.
    pub(crate) async fn take(
        &self,
        clock: &dyn Clock,
        is_alone: bool,
        wait_max: Duration,
    ) -> Option<Reservation> {
        if let Ok(place) = self.budget.try_reserve(CONNECTION_BYTES) {
            return Some(place);
        }
        let waiting = (Semaphore::MAX_PERMITS - self.waiting.available_permits()) as u64;
        let is_crowded = 2 * waiting * CONNECTION_BYTES >= self.budget.available();
        if is_crowded && (!is_alone || clock.monotonic() < *lock(&self.stalled_until)) {
            return None;
        }
        let _waiting = self.waiting.try_acquire();
        let waited = Box::pin(clock.timeout(wait_max, self.budget.reserve(CONNECTION_BYTES))).await;
        waited.inspect_err(|_| *lock(&self.stalled_until) = clock.monotonic() + 2 * wait_max).ok()?.ok()
    }
}
