//! The replication of the catalog: Raft groups, the log store, the replicas of a node, and the client that finds them.

pub(crate) mod calls;
pub mod client;
pub mod log;
pub(crate) mod metrics;
pub mod node;
pub(crate) mod raft;
pub mod ranges;
pub(crate) mod space;

pub use client::MetadataClient;
pub use node::{MetadataConfig, MetadataNode};
#[cfg(debug_assertions)]
pub use raft::clock::stamp_of_a_leader_ahead_by;
