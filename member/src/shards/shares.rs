//! Memory shares of the shard server, divided among drives and callers so that a slow drive cannot take all.
//!
//! Owns each drive's share of the two budgets, and the size of the send windows granted to callers.

use ashlar_datapath::ShardError;
use ashlar_rpc::SEND_WINDOW_BYTES;
use ashlar_runtime::{ByteBudget, Reservation, sync::lock};
use ashlar_types::{DriveId, NodeId};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// Bytes that all callers together may have in the transport on their way to the drives of a node, beside
/// those in the budget for writes.
pub(crate) fn in_transit_bytes(writes: &ByteBudget) -> u64 {
    writes.limit() / 3
}

/// A budget of which one drive can hold half at most.
pub(super) struct SharedBudget {
    all: ByteBudget,
    drives: Mutex<BTreeMap<DriveId, ByteBudget>>,
}

/// One drive's access to a [`SharedBudget`].
pub(super) struct DriveShare {
    all: ByteBudget,
    own: ByteBudget,
}

/// Returned when dropped.
pub(super) struct Memory {
    all: Reservation,
    _own: Reservation,
}

impl SharedBudget {
    pub(super) fn new(all: ByteBudget) -> Self {
        Self { all, drives: Mutex::default() }
    }

    /// Only for drives that exist: the share is kept.
    pub(super) fn of(&self, drive: DriveId) -> DriveShare {
        let mut drives = lock(&self.drives);
        let own = drives.entry(drive).or_insert_with(|| ByteBudget::new(self.all.limit() / 2));
        DriveShare { all: self.all.clone(), own: own.clone() }
    }
}

impl DriveShare {
    pub(super) fn try_reserve(&self, bytes: u64) -> Option<Memory> {
        let own = self.own.try_reserve(bytes).ok()?;
        Some(Memory { all: self.all.try_reserve(bytes).ok()?, _own: own })
    }

    /// Reserves only if half of both budgets stays free, for memory that a stalled caller may keep.
    pub(super) fn try_reserve_spare(&self, bytes: u64) -> Option<Memory> {
        let memory = self.try_reserve(bytes)?;
        [&self.own, &self.all].iter().all(|budget| budget.available() >= budget.limit() / 2).then_some(memory)
    }

    /// Waits for the drive's share first, so that callers of a slow drive do not block the others.
    /// Cancel-safe.
    pub(super) async fn reserve(&self, bytes: u64) -> Result<Memory, ShardError> {
        let own = self.own.reserve(bytes).await.map_err(|_| ShardError::Busy)?;
        Ok(Memory { all: self.all.reserve(bytes).await.map_err(|_| ShardError::Busy)?, _own: own })
    }

    pub(super) fn is_ample(&self) -> bool {
        self.own.is_ample() && self.all.is_ample()
    }

    /// Whether this many bytes would have to be waited for.
    pub(super) fn lacks(&self, bytes: u64) -> bool {
        self.own.available().min(self.all.available()) < bytes
    }
}

impl Memory {
    pub(super) fn bytes(&self) -> u64 {
        self.all.bytes()
    }
}

/// A caller and the drive that it writes to. Each such pair has one send window.
type Route = (Option<NodeId>, DriveId);

/// Divides the bytes in transit evenly among the routes that have open puts.
pub(super) struct Transit {
    limit_bytes: u64,
    open_puts: Mutex<BTreeMap<Route, usize>>,
}

/// Counts as an open put until it is dropped.
pub(super) struct OpenPut {
    transit: Arc<Transit>,
    route: Route,
}

impl Transit {
    pub(super) fn new(limit_bytes: u64) -> Arc<Self> {
        Arc::new(Self { limit_bytes, open_puts: Mutex::default() })
    }

    pub(super) fn open(self: &Arc<Self>, caller: Option<NodeId>, drive: DriveId) -> OpenPut {
        let route = (caller, drive);
        *lock(&self.open_puts).entry(route).or_default() += 1;
        OpenPut { transit: Arc::clone(self), route }
    }
}

impl OpenPut {
    /// The window of this put's route now; never 0, which means on the wire that there is none.
    pub(super) fn window_bytes(&self) -> u32 {
        let routes = lock(&self.transit.open_puts).len() as u64;
        u32::try_from(self.transit.limit_bytes / routes).unwrap_or(u32::MAX).clamp(1, SEND_WINDOW_BYTES)
    }
}

impl Drop for OpenPut {
    fn drop(&mut self) {
        let mut open_puts = lock(&self.transit.open_puts);
        match open_puts.get_mut(&self.route) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(open_puts.remove(&self.route)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_windows_of_all_routes_fit_the_bytes_in_transit() {
        let transit = Transit::new(8 << 20);
        let open = |node, drive| transit.open(Some(NodeId(node)), DriveId(drive));
        let first = open(1, 1);
        let same_route: Vec<_> = (0..100).map(|_| open(1, 1)).collect();
        assert_eq!(first.window_bytes(), SEND_WINDOW_BYTES);
        let others: Vec<_> = (1..32).map(|route| open(1 + route / 4, 1 + route % 4)).collect();
        drop(same_route);
        assert_eq!(first.window_bytes(), 256 << 10);
        drop(others);
        assert_eq!(first.window_bytes(), SEND_WINDOW_BYTES);
    }
}
