//! The placement planner's view of drive space: the used percentage by profile, full drives, and placement group sizes.

use super::Member;
use ashlar_placement::{ClusterMap, Space};
use ashlar_proto::node::DriveCondition;

/// The plan is computed again whenever the result changes.
const STEP_PERCENT: u128 = 5;

impl Member {
    pub fn space(&self, map: &ClusterMap) -> Space {
        let health = &self.health;
        let reported = |id| Some((id, health.drive(id).filter(|_| health.answers(map, id))?));
        let used_percent = map.profiles.keys().filter_map(|profile| {
            let capacity: u128 = map
                .drives_of(*profile)
                .filter_map(reported)
                .map(|(_, is)| u128::from(is.capacity_bytes))
                .sum();
            // What is on leaving drives has to fit on the others.
            let suiting = map.drives.keys().copied().filter(|id| map.suits(*id, *profile));
            let used: u128 = suiting.filter_map(reported).map(|(_, is)| u128::from(is.used_bytes)).sum();
            let percent = (used * 100).checked_div(capacity)?.next_multiple_of(STEP_PERCENT);
            Some((*profile, u64::try_from(percent).ok()?))
        });
        let full = map
            .drives
            .keys()
            .copied()
            .filter_map(reported)
            .filter(|(_, is)| is.condition == DriveCondition::Full);
        Space {
            used_percent: used_percent.collect(),
            full: full.map(|(id, _)| id).collect(),
            sizes: self.store.pg_sizes(),
            is_cautious: false,
        }
    }
}
