//! Whole nodes on simulated machines, from one seed: object service, data path, drives, Raft log and tables.
//!
//! `ashlar-sim` has the world (clock, randomness, tasks, disks, network) and the oracles over histories. This
//! crate adds machines with drives, clients that write and compare every byte, faults, and a shard audit:
//! once the cluster is idle, each drive must hold exactly what the metadata references.

#[cfg(not(any(tokio_unstable, doc)))]
compile_error!("the simulation repeats nothing without `--cfg tokio_unstable`: see .cargo/config.toml");

pub mod books;
pub mod buckets;
mod changes;
pub mod clients;
pub mod cluster;
pub mod content;
pub mod events;
pub mod features;
mod host;
pub mod losses;
pub mod machine;
pub mod mounts;
mod objects;
pub mod operations;
mod orders;
mod ranges;
pub mod run;
pub mod site;
pub mod sites;
pub mod slices;
pub mod soak;
pub mod trials;
pub mod writers;

pub use machine::shared::Settings;
pub use ranges::versions_moved;
pub use run::{Report, run};
