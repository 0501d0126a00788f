//! The state machine of a metadata group, with its commands, queries and tables: what exists, and what a command does to it.
//!
//! Knows no Raft, no clock and no randomness: equal commands in equal order make equal tables. How they come to be in the
//! same order on several nodes is the business of `metadata`.

pub mod api;
pub mod archive;
pub mod ask;
pub mod command;
pub mod encoding;
pub mod error;
pub mod history;
pub mod import;
pub mod notify;
#[doc(hidden)]
pub mod planted;
pub mod query;
pub mod ranges;
pub mod replication;
pub mod retired;
pub mod rights;
pub mod site;
pub mod state;
pub mod tables;
pub mod tenants;
mod values;

pub use api::{Ask, MetadataApi};
pub use error::MetadataError;
#[cfg(debug_assertions)]
pub use planted::{Plant, plant};
