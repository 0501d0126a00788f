//! Cluster map and the pure rules over it: acting sets, voters, default profiles, what-ifs.
//!
//! Knows no I/O, no clock and no randomness: the same map always gives the same answer.

mod choose;
mod classes;
mod crowding;
mod default_profile;
mod domains;
mod exposure;
pub mod forecast;
mod layout;
mod load;
pub mod map;
pub mod more_groups;
mod more_pgs;
mod moving;
mod outlook;
mod plan;
pub mod planted;
mod restripe;
mod space;
#[cfg(test)]
mod testing;
mod voters;
mod what_if;

pub use choose::{choose_light_pg, choose_pg, handoff, is_exposed, is_safe_place, safe_pgs};
pub use classes::{TooFewDrives, assign_class, label_drives, release_class, survives_a_domain};
pub use crowding::{crowded_slots, margin, reverse_crowding_moves, stray_slots, widen_domains};
pub use default_profile::{default_pg_count, default_profile};
pub use domains::{
    DomainError, admits_labels, domain_members, label_nodes, set_failure_domain, usable_bytes,
    with_configured_labels,
};
pub use exposure::{ChunkLayout, Exposure, Margin};
pub use map::{
    Classes, ClusterMap, Domain, Drive, DriveState, Group, Growth, Labels, MapDifference, Node, NodeState,
    Phase, PlacementGroup, Retiring, Slot, Stage,
};
pub use more_pgs::add_placement_groups;
pub use moving::{
    Moves, begin_moves, begin_moves_within, count_lost, displaced_slots, end_moves, is_placed_on,
    stranded_slots, unrebuilt_drives,
};
pub use outlook::{later_moves, pg_margin, planned_margins};
pub use plan::{EXCESS_PERCENT, GAP_PERCENT, GAP_SLOTS, Move, Plan, Warning, plan, plan_initial, plan_moves};
pub use restripe::{close_unused_profiles, retire_profile, seal_profile};
pub use space::{PgSizes, Space};
pub use voters::{plan_voters, voter_count, voters_of};
pub use what_if::{Change, Impact, what_if};
