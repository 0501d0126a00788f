//! Background work on object data: repair, rebalancing, reconciliation, garbage collection and transfers.
//!
//! Each module offers bounded steps or single passes. The node decides when they run and for which groups.

mod beyond_repair;
pub(crate) mod census;
mod chunks;
pub(crate) mod crowding;
pub(crate) mod damaged;
pub(crate) mod displaced;
mod exchange;
pub(crate) mod fills;
pub(crate) mod found;
pub(crate) mod garbage;
pub(crate) mod left_rows;
pub(crate) mod outlook;
pub(crate) mod pacer;
pub(crate) mod reconcile;
pub(crate) mod repair;
mod repair_action;
pub(crate) mod repair_page;
pub(crate) mod shard_status;
pub(crate) mod throttle;
pub(crate) mod transfer;
