//! A pair of sites: one is the primary for identities and settings, and objects flow both ways.
//!
//! Each site reads the other and changes only itself. The rows are in `catalog`, the job is in `jobs`, and the objects
//! travel by `replication`.

mod buckets;
mod control;
mod exchange;
mod follow;
mod identities;
mod status;

pub use follow::Follower;
