//! The difference between two maps. Its size follows the change, not the cluster.

use super::{Classes, ClusterMap, Drive, Group, Growth, Labels, Node, Phase, PlacementGroup, Retiring};
use ashlar_types::{ClusterId, DriveId, GroupId, MapEpoch, NodeId, PgId, Profile, ProfileId, StorageClass};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The new value of each single field, and the changed entries of each table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapDifference {
    /// The epoch of the only map to which it may be applied.
    pub base: MapEpoch,
    pub epoch: MapEpoch,
    cluster: ClusterId,
    phase: Phase,
    default_profile: Option<ProfileId>,
    feature_level: u32,
    read_grace_ms: u64,
    last_pg: u32,
    last_group: u32,
    nodes: Entries<NodeId, Node>,
    drives: Entries<DriveId, Drive>,
    profiles: Entries<ProfileId, Profile>,
    pgs: Entries<PgId, PlacementGroup>,
    groups: Entries<GroupId, Group>,
    classes: Entries<StorageClass, Option<ProfileId>>,
    profile_labels: Entries<ProfileId, String>,
    drive_labels: Entries<DriveId, String>,
    configured_labels: Entries<NodeId, Labels>,
    retiring: Entries<ProfileId, Retiring>,
    new_groups: Entries<GroupId, Group>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entries<K, V> {
    set: Vec<(K, V)>,
    removed: Vec<K>,
}

impl<K: Copy + Ord, V: Clone + PartialEq> Entries<K, V> {
    fn between(old: &BTreeMap<K, V>, new: &BTreeMap<K, V>) -> Self {
        let set = new.iter().filter(|(key, value)| old.get(key) != Some(value));
        Self {
            set: set.map(|(key, value)| (*key, value.clone())).collect(),
            removed: old.keys().copied().filter(|key| !new.contains_key(key)).collect(),
        }
    }

    fn apply(&self, mut table: BTreeMap<K, V>) -> BTreeMap<K, V> {
        for key in &self.removed {
            table.remove(key);
        }
        table.extend(self.set.iter().cloned());
        table
    }
}

impl MapDifference {
    pub fn between(old: &ClusterMap, new: &ClusterMap) -> Self {
        Self {
            base: old.epoch,
            epoch: new.epoch,
            cluster: new.cluster,
            phase: new.phase,
            default_profile: new.default_profile,
            feature_level: new.feature_level,
            read_grace_ms: new.read_grace_ms,
            last_pg: new.growth.last_pg,
            last_group: new.growth.last_group,
            nodes: Entries::between(&old.nodes, &new.nodes),
            drives: Entries::between(&old.drives, &new.drives),
            profiles: Entries::between(&old.profiles, &new.profiles),
            pgs: Entries::between(&old.pgs, &new.pgs),
            groups: Entries::between(&old.groups, &new.groups),
            classes: Entries::between(&old.classes.profiles, &new.classes.profiles),
            profile_labels: Entries::between(&old.classes.profile_labels, &new.classes.profile_labels),
            drive_labels: Entries::between(&old.classes.drive_labels, &new.classes.drive_labels),
            configured_labels: Entries::between(&old.growth.configured_labels, &new.growth.configured_labels),
            retiring: Entries::between(&old.growth.retiring, &new.growth.retiring),
            new_groups: Entries::between(&old.growth.new_groups, &new.growth.new_groups),
        }
    }

    /// The caller checks that `old` has the epoch `base`.
    pub fn apply(&self, old: ClusterMap) -> ClusterMap {
        ClusterMap {
            cluster: self.cluster,
            epoch: self.epoch,
            phase: self.phase,
            nodes: self.nodes.apply(old.nodes),
            drives: self.drives.apply(old.drives),
            profiles: self.profiles.apply(old.profiles),
            default_profile: self.default_profile,
            pgs: self.pgs.apply(old.pgs),
            groups: self.groups.apply(old.groups),
            feature_level: self.feature_level,
            read_grace_ms: self.read_grace_ms,
            classes: Classes {
                profiles: self.classes.apply(old.classes.profiles),
                profile_labels: self.profile_labels.apply(old.classes.profile_labels),
                drive_labels: self.drive_labels.apply(old.classes.drive_labels),
            },
            growth: Growth {
                configured_labels: self.configured_labels.apply(old.growth.configured_labels),
                retiring: self.retiring.apply(old.growth.retiring),
                last_pg: self.last_pg,
                new_groups: self.new_groups.apply(old.growth.new_groups),
                last_group: self.last_group,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Stage, assign_class, label_drives,
        testing::{PROFILE, cluster, with_pgs},
    };

    #[test]
    fn every_field_is_added_changed_and_removed() {
        let small = with_pgs(cluster(2, 1), "1+1".parse().unwrap(), 3);
        let mut large = with_pgs(cluster(4, 2), "2+2".parse().unwrap(), 9);
        label_drives(&mut large, &[DriveId(1), DriveId(3)], Some("hdd")).unwrap();
        assign_class(&mut large, StorageClass::Glacier, "1+1".parse().unwrap(), Some("hdd")).unwrap();
        (large.epoch, large.phase, large.feature_level, large.read_grace_ms) =
            (MapEpoch(7), Phase::Ready, 5, 3);
        large.growth = Growth {
            configured_labels: [(NodeId(1), Labels::default())].into(),
            retiring: [(PROFILE, Retiring { stage: Stage::Closed, successor: ProfileId(2) })].into(),
            last_pg: 11,
            new_groups: std::mem::take(&mut large.groups),
            last_group: 12,
        };
        let maps = [cluster(1, 0), small, large];
        for old in &maps {
            for new in &maps {
                assert_eq!(MapDifference::between(old, new).apply(old.clone()), *new);
            }
        }
    }
}
