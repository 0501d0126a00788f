//! The ashlar daemon and command line; the only place where all crates meet.

pub mod admin;
pub mod cli;
pub mod compose;
pub mod context;
pub mod core_dumps;
pub mod housekeeping;
pub mod inspect;
pub mod lifecycle;
pub(crate) mod metrics;
pub mod metrics_server;
pub mod progress;
pub mod ready;
pub mod restore;
pub mod stopping;
pub mod verdict;
pub(crate) mod verify;
pub(crate) mod work;
