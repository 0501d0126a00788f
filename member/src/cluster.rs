//! Cluster membership and cluster-wide changes: forming, joining, identity, settings, upgrades.

pub mod added_drives;
pub mod address;
pub mod age;
pub mod capacity;
pub mod classes;
pub mod credentials;
pub mod earlier_policies;
pub mod entry;
pub mod error;
pub mod forming;
pub mod hold;
pub mod identity;
pub mod inline;
pub mod join;
pub mod node_service;
pub mod recovery;
pub mod removed;
pub mod retiring;
pub mod risk;
pub mod roster;
pub mod seek;
pub mod settings;
pub mod twin;
pub mod upgrade;
pub mod upkeep;
