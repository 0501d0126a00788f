//! The ashlar daemon and command line; the only place where all crates meet.

pub mod admin;
pub mod audit;
pub mod cli;
pub mod compose;
pub mod context;
pub mod core_dumps;
pub mod gateway;
pub mod housekeeping;
pub mod inspect;
pub mod lifecycle;
pub(crate) mod metrics;
pub mod metrics_server;
pub(crate) mod policy_check;
pub(crate) mod position;
pub mod progress;
pub mod ready;
pub mod restore;
pub mod s3;
pub mod stopping;
pub mod users;
pub mod verdict;
pub(crate) mod verify;
pub(crate) mod work;
