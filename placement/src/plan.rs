//! Acting sets for new PGs, and the shortest list of moves that repairs and balances existing ones.
//!
//! Only decides: the caller that executes a plan paces the moves, and plans again after every change of the
//! map. Deterministic: the same map gives the same plan.
//!
//! The goals, in order:
//!  - a slot on a drive that is out, or on none, gets a drive; a slot on a draining drive leaves it;
//!  - no domain holds more than m slots of a PG, if the cluster allows;
//!  - no drive has more slots than it has space for, if that is known;
//!  - as few slots of a PG as possible share a node, then a domain of the profile's level;
//!  - no drive holds more than [`EXCESS_PERCENT`] above its share of the bytes, if those are known;
//!  - drives carry slots by weight, within [`GAP_PERCENT`] or [`GAP_SLOTS`] of each other.
//!
//! Each profile is planned separately, on the drives with its label, because slots of different profiles may
//! differ greatly in size.
//!
//! Invariants: the drives of a PG are distinct; a slot that is already moving is never moved again.

mod bytes;
mod level;
mod rebalance;
mod state;
#[cfg(test)]
mod tests;
mod warning;

pub use bytes::EXCESS_PERCENT;
pub use warning::Warning;

use crate::{
    layout::Layout,
    load::mix,
    map::{ClusterMap, PlacementGroup, Slot},
    space::Space,
};
use ashlar_types::{DriveId, Interval, PgId, ProfileId, SlotIndex};
use state::State;

/// Drives may differ by this much of the mean before slots are moved for balance alone: every drive stays within
/// half of it, and a plan does not chase its own rounding.
pub const GAP_PERCENT: u64 = 6;

/// Where PGs are few, a percentage is less than what whole slots allow.
pub const GAP_SLOTS: u64 = 4;

/// One slot changes its drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub pg: PgId,
    pub slot: SlotIndex,
    /// `None`: the slot has no drive. A drive that is out, or unknown to the map, has nothing left to copy.
    pub from: Option<DriveId>,
    /// `None`: no drive is left to give it.
    pub to: Option<DriveId>,
}

/// What to change, and what cannot be had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The most urgent first: lost slots, those of PGs that have lost the most before others; then slots of
    /// draining drives; then moves for spread and balance.
    pub moves: Vec<Move>,
    pub warnings: Vec<Warning>,
}

/// Acting sets for `pg_count` new PGs of a profile of the map, spread by capacity. A slot is empty when
/// there are fewer drives than slots. Empty when the map does not know the profile.
pub fn plan_initial(map: &ClusterMap, profile: ProfileId, pg_count: u32) -> Vec<PlacementGroup> {
    let Some(known) = map.profiles.get(&profile) else { return Vec::new() };
    let layout = Layout::new(map, profile);
    let mut state = State::of_new(map, &layout, (profile, known), pg_count);
    state.settle();
    let acting_set = |(ordinal, mut drives): (u32, Vec<DriveId>)| {
        turn(&mut drives, ordinal);
        let mut slots: Vec<Slot> =
            drives.into_iter().map(|drive| Slot { current: Some(drive), next: None }).collect();
        slots.resize(usize::from(known.slots()), Slot::default());
        PlacementGroup { profile, interval: Interval(1), slots }
    };
    (0..).zip(state.places()).map(acting_set).collect()
}

/// Starts the slots at another drive in each PG: a drive that is always picked first would otherwise only ever
/// hold data, and take all the reads.
fn turn(drives: &mut [DriveId], ordinal: u32) {
    let count = u64::try_from(drives.len()).expect("a PG has at most 32 slots");
    let Some(start) = mix(u64::from(ordinal), 0).checked_rem(count) else { return };
    drives.rotate_left(usize::try_from(start).expect("the remainder is below the number of slots"));
}

/// The moves of [`plan`].
pub fn plan_moves(map: &ClusterMap) -> Vec<Move> {
    plan(map).moves
}

/// The smallest list of moves that mends and balances the map, and what it cannot mend.
pub fn plan(map: &ClusterMap) -> Plan {
    plan_within(map, &Space::default())
}

/// The same, with no more slots on a drive than it has space for.
pub(crate) fn plan_within(map: &ClusterMap, space: &Space) -> Plan {
    let (mut moves, mut warnings) = (Vec::new(), Vec::new());
    for (profile, _) in map.live_profiles() {
        let layout = Layout::new(map, profile);
        let mut state = State::new(map, &layout, profile, space);
        state.settle();
        moves.extend(state.moves());
        warnings.extend(state.warnings());
    }
    moves.sort_unstable();
    Plan { moves: moves.into_iter().map(|(_, _, step)| step).collect(), warnings }
}
