//! How full the drives are, and the limits that this puts on a plan.
//!
//! A drive's fill follows from its slots, their sizes, its capacity and the fill of the whole. Its own used space would
//! mislead: it includes the old copies of shards that have just moved away.

use crate::load::Fill;
use ashlar_types::{DriveId, PgId, ProfileId};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A drive gets no slot that would fill it beyond this percentage, and gives slots away beyond the second.
const TAKES_PERCENT: u64 = 80;
const SHEDS_PERCENT: u64 = 90;
/// Percent of its share by capacity that a drive may get only to improve the spread over nodes. Without this limit, a
/// small drive in a new node would get a slot of every placement group while the cluster is empty.
const SPREAD_SHARE_MAX: u64 = 300;
/// The same percentages at least, so that a full cluster still balances its drives and does not move in circles.
const TAKES_SHARE_MIN: u64 = 110;
const SHEDS_SHARE_MIN: u64 = 125;

/// Percent of its limit up to which a drive takes slots in a cautious plan.
const CAUTIOUS_PERCENT: u64 = 95;

/// The default knows nothing, and limits nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Of all drives of each profile together.
    pub used_percent: BTreeMap<ProfileId, u64>,
    /// Drives that refuse shards for lack of space.
    pub full: BTreeSet<DriveId>,
    /// Empty while they are not known: all slots of a profile then count the same.
    pub sizes: Arc<PgSizes>,
    /// The plan predicts that of another node, whose sizes differ a little. It leaves out moves that barely fit.
    pub is_cautious: bool,
}

/// The data in placement groups, without parity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PgSizes {
    pub bytes: BTreeMap<PgId, u64>,
    /// The sum of the squared lengths of each profile's chunks.
    pub squares: BTreeMap<ProfileId, u128>,
}

impl PgSizes {
    pub fn of(&self, pg: PgId) -> u64 {
        self.bytes.get(&pg).copied().unwrap_or(0)
    }

    /// Whether more than a percent of the bytes differ. Less is not worth a new plan.
    pub fn differs_from(&self, older: &Self) -> bool {
        let changed = self.bytes.iter().map(|(pg, bytes)| bytes.abs_diff(older.of(*pg)));
        let gone = older.bytes.iter().filter(|(pg, _)| !self.bytes.contains_key(pg)).map(|(_, bytes)| *bytes);
        changed.chain(gone).map(u128::from).sum::<u128>() * 100
            > older.bytes.values().copied().map(u128::from).sum()
    }
}

/// The fills up to which drives take and keep slots.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) takes: Fill,
    /// For a slot whose placement group would not survive the loss of a node otherwise.
    pub(crate) takes_for_safety: Fill,
    pub(crate) keeps: Fill,
}

impl Space {
    /// `mean`: the fill of every drive if capacities alone decided.
    pub(crate) fn limits(&self, profile: ProfileId, mean: Fill) -> Option<Limits> {
        let used = (*self.used_percent.get(&profile)?).max(1);
        let share = |percent: u64| Fill(mean.0 * u128::from(percent) / 100);
        let takes = (TAKES_PERCENT * 100 / used).max(TAKES_SHARE_MIN);
        let trusted = if self.is_cautious { CAUTIOUS_PERCENT } else { 100 };
        Some(Limits {
            takes: share(takes.min(SPREAD_SHARE_MAX) * trusted / 100),
            takes_for_safety: share(takes * trusted / 100),
            keeps: share((SHEDS_PERCENT * 100 / used).max(SHEDS_SHARE_MIN)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterMap, DriveState, Moves, begin_moves_within, end_moves,
        testing::{PROFILE, TIB, cluster, drive, node, with_pgs},
    };
    use ashlar_types::{FailureDomain, NodeId, Profile};

    const SMALL: DriveId = DriveId(7);

    /// 2+2 over three nodes of two drives, and a fourth node with one drive of an eighth of their size.
    fn grown() -> ClusterMap {
        let mut map = with_pgs(cluster(3, 2), Profile::new(2, 2, FailureDomain::Node).unwrap(), 150);
        map.nodes.insert(NodeId(4), node(4, ""));
        map.drives.insert(SMALL, drive(SMALL, NodeId(4), TIB / 8));
        map
    }

    fn space(used_percent: u64, full: &[DriveId]) -> Space {
        Space {
            used_percent: [(PROFILE, used_percent)].into(),
            full: full.iter().copied().collect(),
            ..Space::default()
        }
    }

    fn settle(map: &mut ClusterMap, space: &Space) {
        for _ in 0..100 {
            if !begin_moves_within(map, space, Moves::All) {
                return;
            }
            for (id, pg) in map.pgs.clone() {
                end_moves(map, id, pg.interval);
            }
        }
        panic!("moves do not end");
    }

    fn slots(map: &ClusterMap, drive: DriveId) -> u64 {
        let slots = map.pgs.values().flat_map(|pg| &pg.slots);
        slots.filter(|slot| slot.next.or(slot.current) == Some(drive)).count() as u64
    }

    #[test]
    fn a_small_drive_never_gets_more_than_it_can_hold() {
        // By capacity, it has a 49th of 600 slots.
        let mut map = grown();
        for used in [0, 20, 40, 60, 75] {
            settle(&mut map, &space(used, &[]));
            let own = slots(&map, SMALL);
            assert!((10..=37).contains(&own) && own * 49 * used / 600 <= 94, "{own} slots at {used} %");
        }
    }

    #[test]
    fn a_rebuild_avoids_a_full_drive_and_a_move_to_one_is_undone() {
        let mut map = grown();
        assert!(begin_moves_within(&mut map, &space(10, &[]), Moves::All) && slots(&map, SMALL) > 0);
        map.drives.get_mut(&DriveId(1)).unwrap().state = DriveState::Lost;
        let from_lost = map.pgs.values().flat_map(|pg| &pg.slots);
        let from_lost =
            from_lost.filter(|slot| (slot.current, slot.next) == (Some(DriveId(1)), Some(SMALL))).count();
        settle(&mut map, &space(10, &[SMALL]));
        assert_eq!((slots(&map, SMALL), slots(&map, DriveId(1))), (from_lost as u64, 0));
    }
}
