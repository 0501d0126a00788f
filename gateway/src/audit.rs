//! The audit log: who changed users, policies, buckets and the cluster, and when.
//!
//! Each node writes down what was asked of it and done: a line of JSON with the SHA-256 of itself and of the line before it. So nobody
//! changes or removes a line unseen but at the end. A bucket can have a copy, locked if need be, for that end.

mod api;
mod copy;
mod door;
mod line;
mod log;
mod map;
#[cfg(test)]
mod tests;
mod told;
mod unsent;
mod verify;

pub use api::Audited;
pub use copy::keep as keep_copy;
pub use door::{ByOperator, OPERATOR};
pub use log::AuditLog;
pub use verify::Chain;

/// Below the data directory.
pub const FILE: &str = "audit.log";
