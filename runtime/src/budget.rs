//! Budgets of memory in bytes. Each consumer (gateway, shard server, repair, Raft) has its own, so that a shard
//! server never waits for a gateway.

use crate::{
    request::{self, Wait},
    share::{Holding, Pool, Share},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of one permit: budgets up to 4 TiB fit the semaphore's count.
const GRAIN: u64 = 1024;

/// A shared limit. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ByteBudget {
    grains: Arc<Semaphore>,
    limit: u64,
    pool: Option<Pool>,
}

/// Bytes taken from a budget; given back when dropped.
#[derive(Debug)]
#[must_use = "dropping the reservation gives the bytes back"]
pub struct Reservation {
    permit: OwnedSemaphorePermit,
    bytes: u64,
    holder: Option<Holder>,
}

/// The tenant that a reservation of a divided budget is charged to.
#[derive(Debug)]
struct Holder {
    share: Arc<Share>,
    pool: Pool,
    bytes: u64,
}

impl Holder {
    fn holding(&self) -> &Holding {
        self.share.holding(self.pool)
    }

    fn set(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.holding().bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        if bytes < before {
            self.holding().line.changed.notify_one();
        }
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// More was asked for than can be had: now (`try_reserve`) or ever (`reserve`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot reserve {asked} bytes: the memory budget is {limit} bytes")]
pub struct OverBudget {
    pub asked: u64,
    pub limit: u64,
}

impl ByteBudget {
    pub fn new(limit: u64) -> Self {
        let grains = usize::try_from(limit / GRAIN).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { grains: Arc::new(Semaphore::new(grains)), limit, pool: None }
    }

    /// Divides the budget among the tenants whose requests reserve from it: see [`crate::share`].
    #[must_use]
    pub fn divided(self, pool: Pool) -> Self {
        Self { pool: Some(pool), ..self }
    }

    fn holder(&self) -> Option<Holder> {
        Some(Holder { pool: self.pool?, share: request::share()?, bytes: 0 })
    }

    pub fn limit(&self) -> u64 {
        self.limit
    }

    pub fn available(&self) -> u64 {
        u64::try_from(self.grains.available_permits()).unwrap_or(u64::MAX).saturating_mul(GRAIN)
    }

    /// Whether three quarters are free, so that a holder may keep more than it needs in order to work faster.
    pub fn is_ample(&self) -> bool {
        self.available() >= self.limit - self.limit / 4
    }

    /// At once or not at all.
    pub fn try_reserve(&self, bytes: u64) -> Result<Reservation, OverBudget> {
        let refused = OverBudget { asked: bytes, limit: self.limit };
        let grains = u32::try_from(bytes.div_ceil(GRAIN)).map_err(|_| refused)?;
        let holder = self.holder();
        if holder
            .as_ref()
            .map(Holder::holding)
            .is_some_and(|own| own.waiting.load(Relaxed) > 0 || !own.allows(bytes, self.available()))
        {
            return Err(refused);
        }
        let permit = Arc::clone(&self.grains).try_acquire_many_owned(grains).map_err(|_| refused)?;
        Ok(Reservation::new(permit, bytes, holder))
    }

    /// Waits in line; fails only for what never fits. Cancel-safe.
    pub async fn reserve(&self, bytes: u64) -> Result<Reservation, OverBudget> {
        let refused = OverBudget { asked: bytes, limit: self.limit };
        if bytes > self.limit {
            return Err(refused);
        }
        let grains = u32::try_from(bytes.div_ceil(GRAIN)).map_err(|_| refused)?;
        let (holder, _timer) = (self.holder(), request::timer(Wait::Queue));
        // Each tenant has one request in the budget's queue, so tenants take turns.
        let _head = match &holder {
            Some(holder) => Some(Box::pin(holder.holding().until_allowed(bytes, || self.available())).await),
            None => None,
        };
        let permit = Arc::clone(&self.grains).acquire_many_owned(grains).await.map_err(|_| refused)?;
        Ok(Reservation::new(permit, bytes, self.holder()))
    }
}

impl Reservation {
    fn new(permit: OwnedSemaphorePermit, bytes: u64, mut holder: Option<Holder>) -> Self {
        holder.iter_mut().for_each(|holder| holder.set(bytes));
        Self { permit, bytes, holder }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Gives back all but `bytes`.
    pub fn shrink(&mut self, bytes: u64) {
        let grains = usize::try_from(bytes.div_ceil(GRAIN)).unwrap_or(usize::MAX);
        drop(self.permit.split(self.permit.num_permits().saturating_sub(grains)));
        self.bytes = self.bytes.min(bytes);
        self.holder.iter_mut().for_each(|holder| holder.set(self.bytes));
    }

    /// Adds bytes of the same budget.
    ///
    /// # Panics
    /// If they are of another one.
    pub fn join(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.permit.merge(other.permit);
        self.holder.iter_mut().for_each(|holder| holder.set(self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_come_back_when_a_reservation_is_dropped() {
        let budget = ByteBudget::new(10 * GRAIN);
        let first = budget.try_reserve(8 * GRAIN).unwrap();
        assert!(budget.try_reserve(3 * GRAIN).is_err());
        drop(first);
        assert_eq!(budget.reserve(10 * GRAIN).await.unwrap().bytes(), 10 * GRAIN);
        assert_eq!(budget.available(), 10 * GRAIN);
        assert!(budget.reserve(11 * GRAIN).await.is_err());
    }

    #[test]
    fn reservations_shrink_and_join() {
        let budget = ByteBudget::new(10 * GRAIN);
        let mut first = budget.try_reserve(8 * GRAIN).unwrap();
        first.shrink(3 * GRAIN);
        assert_eq!((first.bytes(), budget.available()), (3 * GRAIN, 7 * GRAIN));
        first.join(budget.try_reserve(5 * GRAIN).unwrap());
        assert_eq!((first.bytes(), budget.available()), (8 * GRAIN, 2 * GRAIN));
        first.shrink(9 * GRAIN);
        assert_eq!(budget.available(), 2 * GRAIN);
        drop(first);
        assert_eq!(budget.available(), 10 * GRAIN);
    }
}
