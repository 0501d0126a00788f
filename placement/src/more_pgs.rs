//! New placement groups for a profile whose drives have become many.
//!
//! Placement groups are added and never split, because manifests name them. No data moves for it.

use crate::{
    default_profile::pg_count,
    map::ClusterMap,
    plan::plan_initial,
    planted::{Plant, planted},
};
use ashlar_types::{PgId, ProfileId, StorageClass};
use std::collections::BTreeSet;

/// Adds placement groups to each profile that takes new objects and has less than half as many as its drives call for.
pub fn add_placement_groups(map: &mut ClusterMap) {
    let open: BTreeSet<ProfileId> =
        StorageClass::ALL.into_iter().filter_map(|class| map.class_profile(class)).collect();
    for id in open {
        let Some(profile) = map.profiles.get(&id) else { continue };
        let wanted = pg_count(map.drives_of(id).count(), profile);
        let present =
            u32::try_from(map.pgs.values().filter(|pg| pg.profile == id).count()).unwrap_or(u32::MAX);
        if present < wanted / 2 && !planted(Plant::PgsNotAdded) {
            add(map, id, wanted - present);
        }
    }
}

pub(crate) fn add(map: &mut ClusterMap, profile: ProfileId, count: u32) {
    let pgs = plan_initial(map, profile, count);
    let first = map.last_pg().0 + 1;
    map.pgs.extend((first..).map(PgId).zip(pgs));
}

impl ClusterMap {
    /// The highest number that a placement group has had.
    pub fn last_pg(&self) -> PgId {
        PgId(self.pgs.last_key_value().map_or(0, |(last, _)| last.0).max(self.growth.last_pg))
    }
}

#[cfg(test)]
mod tests;
