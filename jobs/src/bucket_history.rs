//! The jobs for the history of buckets. They are separate so that a long copy delays no expiry, and a pause lifts no limit.

mod budgets;
pub(crate) mod limits;
mod page;
mod scan;
pub(crate) mod undelete;
pub(crate) mod upkeep;

pub use crate::bucket_history_totals::{Totals, Use};
pub use undelete::pause_reason;
