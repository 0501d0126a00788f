//! The margins that placement groups will have when the rebalance has ended.
//!
//! A placement group can be crowded for a while: after an outage, a restore or a cancelled move. Jobs put no data there that
//! is safer where it is. Only the plan can tell such a group from one that stays crowded for lack of nodes or space.

use crate::{
    map::{ClusterMap, PlacementGroup, Slot},
    plan::plan_within,
    space::Space,
};
use ashlar_types::PgId;
use std::collections::BTreeMap;

/// The margin of a chunk on the drives to which the placement group sends its shards now.
pub fn pg_margin(map: &ClusterMap, pg: &PlacementGroup) -> i32 {
    let drives = pg.slots.iter().filter_map(|slot| slot.next.or(slot.current));
    let drives = Vec::from_iter(drives.filter(|drive| !map.is_lost(*drive)));
    map.profiles.get(&pg.profile).map_or(0, |profile| crate::crowding::margin(map, profile, &drives))
}

/// The margin of each placement group after all planned moves. It costs as much as a plan.
pub fn planned_margins(map: &ClusterMap, space: &Space) -> BTreeMap<PgId, i32> {
    let mut map = without_moves(map);
    for step in plan_within(&map, &Space { is_cautious: true, ..space.clone() }).moves {
        if let Some(slot) =
            map.pgs.get_mut(&step.pg).and_then(|pg| pg.slots.get_mut(usize::from(step.slot.0)))
        {
            slot.current = step.to;
        }
    }
    map.pgs.iter().map(|(id, pg)| (*id, pg_margin(&map, pg))).collect()
}

/// The moves that are left when those in progress have ended.
pub fn later_moves(map: &ClusterMap, space: &Space) -> usize {
    plan_within(&without_moves(map), space).moves.len()
}

fn without_moves(map: &ClusterMap) -> ClusterMap {
    let mut map = map.clone();
    for slot in map.pgs.values_mut().flat_map(|pg| &mut pg.slots) {
        *slot = Slot { current: slot.next.or(slot.current), next: None };
    }
    map
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TIB, add_drive, cluster, node, with_pgs};
    use ashlar_types::{DriveId, FailureDomain, NodeId, Profile};

    #[test]
    fn a_higher_margin_is_expected_only_where_there_is_space() {
        let mut map = with_pgs(cluster(3, 2), Profile::new(2, 2, FailureDomain::Node).unwrap(), 10);
        let margins = |map: &ClusterMap, space| Vec::from_iter(planned_margins(map, &space).into_values());
        assert_eq!(margins(&map, Space::default()), [1; 10]);
        map.nodes.insert(NodeId(4), node(4, ""));
        add_drive(&mut map, NodeId(4), TIB);
        assert_eq!(margins(&map, Space::default()), [2; 10]);
        assert_eq!(margins(&map, Space { full: [DriveId(7)].into(), ..Space::default() }), [1; 10]);
    }
}
