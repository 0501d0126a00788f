//! Shards on the drives of this node and of others: the drives, the service for peers, the client of theirs, who is up.

pub mod client;
pub mod drives;
pub mod endpoint;
pub mod fill;
pub mod health;
pub mod service;
pub(crate) mod shares;
pub mod wire;
pub mod work;
