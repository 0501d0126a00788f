//! Cluster map and the pure rules over it: acting sets, voters, default profiles, what-ifs.
//!
//! Knows no I/O, no clock and no randomness: the same map always gives the same answer.

mod choose;
mod classes;
mod crowding;
mod default_profile;
mod exposure;
mod layout;
mod load;
pub mod map;
mod moving;
mod plan;
mod space;
#[cfg(test)]
mod testing;
mod voters;
mod what_if;

pub use choose::{choose_pg, handoff};
pub use classes::{TooFewDrives, assign_class, label_drives, release_class, survives_a_domain};
pub use crowding::{crowded_slots, margin, stray_slots, widen_domains};
pub use default_profile::{default_pg_count, default_profile};
pub use exposure::{ChunkLayout, Exposure, Margin};
pub use map::{
    Classes, ClusterMap, Domain, Drive, DriveState, Group, Labels, Node, NodeState, Phase, PlacementGroup,
    Slot,
};
pub use moving::{
    Moves, begin_moves, begin_moves_within, count_lost, displaced_slots, end_moves, is_placed_on,
    later_moves, stranded_slots,
};
pub use plan::{GAP_PERCENT, GAP_SLOTS, Move, Plan, Warning, plan, plan_initial, plan_moves};
pub use space::Space;
pub use voters::{plan_voters, voter_count, voter_domains};
pub use what_if::{Change, Impact, what_if};
