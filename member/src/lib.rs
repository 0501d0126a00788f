//! A node as a member of its cluster: configuration, identity, drives, the shard service, settings and keys.
//!
//! [`member::Member`] holds these parts. The S3 gateway and the background jobs are built on top of it.

pub mod archive;
pub mod backup;
pub mod budgets;
pub mod census;
pub mod cluster;
pub mod config;
pub mod endpoint;
mod failures;
pub mod key_state;
pub mod member;
pub mod ranges;
mod readiness;
pub mod shards;
pub mod size;
pub mod sizing;
pub mod start;
pub mod store_keys;
pub mod text;
pub mod text_file;
pub mod tls;
pub mod warning;
