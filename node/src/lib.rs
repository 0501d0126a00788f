//! The ashlar daemon and command line; the only place where all crates meet.

pub mod cli;
pub mod compose;
mod core_dumps;
mod huge_pages;
pub mod inspect;
mod log_level;
pub(crate) mod metrics;
pub mod metrics_server;
pub mod ready;
pub mod restore;
