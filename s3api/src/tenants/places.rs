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
    /// Counts the places that requests wait for, and occupy meanwhile.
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

    /// Waits for places. Waiting requests leave half of the free connections open, unless a lone tenant makes progress.
    pub(crate) async fn take(
        &self,
        count: u32,
        clock: &dyn Clock,
        is_alone: bool,
        wait_max: Duration,
    ) -> Option<Reservation> {
        let bytes = u64::from(count) * CONNECTION_BYTES;
        if let Ok(place) = self.budget.try_reserve(bytes) {
            return Some(place);
        }
        let waiting = (Semaphore::MAX_PERMITS - self.waiting.available_permits()) as u64;
        let is_crowded = 2 * waiting * CONNECTION_BYTES >= self.budget.available();
        if is_crowded && (!is_alone || clock.monotonic() < *lock(&self.stalled_until)) {
            return None;
        }
        let _waiting = self.waiting.try_acquire_many(count);
        let waited = Box::pin(clock.timeout(wait_max, self.budget.reserve(bytes))).await;
        waited.inspect_err(|_| *lock(&self.stalled_until) = clock.monotonic() + 2 * wait_max).ok()?.ok()
    }
}
