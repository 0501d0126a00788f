//! The sizes that the job `sizes` collects, and that other jobs read from their context.

use ashlar_catalog::query::OldCopies;
use ashlar_placement::{ClusterMap, PgSizes};
use ashlar_types::{GroupId, ProfileId};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sizes {
    pub pgs: PgSizes,
    pub groups: BTreeMap<GroupId, GroupSizes>,
    /// The least time until they are collected again.
    pub pause: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSizes {
    /// Without parity; former copies included.
    pub bytes: BTreeMap<ProfileId, u64>,
    pub old: OldCopies,
}

impl Sizes {
    /// The closed profiles that hold old copies, and nothing else.
    pub fn only_old_copies(&self, map: &ClusterMap) -> BTreeSet<ProfileId> {
        let groups = || self.groups.values();
        let is_done = |id: &ProfileId| {
            groups().all(|group| group.live(*id) == 0)
                && groups().any(|group| group.old.former.contains_key(id))
        };
        map.closed_profiles().filter(is_done).collect()
    }
}

impl GroupSizes {
    /// The bytes that objects and uploads use in a profile.
    pub fn live(&self, profile: ProfileId) -> u64 {
        let of = |sizes: &BTreeMap<ProfileId, u64>| sizes.get(&profile).copied().unwrap_or(0);
        of(&self.bytes).saturating_sub(of(&self.old.former))
    }
}
