//! Shard access: this node's drives, the service for peers, the client for their drives, and peer health.

pub mod client;
pub mod device;
pub mod drives;
pub mod endpoint;
pub mod fill;
pub mod health;
pub(crate) mod probe;
mod reader;
pub mod replicas;
pub mod service;
pub(crate) mod shares;
mod slowness;
pub mod wire;
pub mod work;
