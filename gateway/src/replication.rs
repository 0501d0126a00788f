//! Replication on a node: checks configurations, sends pending versions, and stores replicas.
//!
//! The queues are in `catalog`, and the job that shares them out is in `jobs`.

mod batch;
pub mod compare;
mod foreign;
mod handshake;
mod link;
mod native;
mod pin;
mod prepare;
mod receive;
mod repair;
mod service;
mod status;

pub use batch::{Batch, Sent};
pub use handshake::DestinationState;
pub use link::Failure;
pub(crate) use link::remote;
