//! Audit log: who changed users, policies, buckets and the cluster, and when.
//!
//! Each node logs the changes made through it, one JSON line each, with the SHA-256 of that line and of the
//! previous one. Editing or removing a line is therefore detectable, except at the end of the log. A copy in
//! a bucket, under object lock if needed, protects the end.

mod api;
mod copy;
mod history;
mod line;
mod log;
mod map;
mod operator;
mod redact;
#[cfg(test)]
mod tests;
mod unsent;
mod verify;

pub use api::Audited;
pub use history::history_command;
pub use log::AuditLog;
pub use operator::{ByOperator, OPERATOR};
pub use verify::Chain;

/// Relative to the data directory.
pub const FILE: &str = "audit.log";
