//! Which objects are stored in the metadata: those up to `inline-max`, unless a metadata disk of their group is
//! filling up.

use crate::{cluster::upkeep::ClusterSettings, size::parse_size};
use ashlar_placement::ClusterMap;
use ashlar_runtime::DiskUsage;
use ashlar_types::{
    GroupId, NodeId,
    limits::{INLINE_MAX, KIB},
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const SETTING: &str = "inline-max";

/// A metadata disk is filling up from this share on, until it is below the second.
pub const FILLING_PERCENT: u64 = 70;
pub const RELIEVED_PERCENT: u64 = 65;

pub(super) fn show(bytes: u64) -> String {
    if bytes > 0 && bytes.is_multiple_of(KIB) { format!("{} KiB", bytes / KIB) } else { bytes.to_string() }
}

/// The value as it is stored, or why it is refused.
pub(super) fn check(value: &str) -> Result<String, String> {
    match parse_size(value).map_err(|error| error.to_string())? {
        bytes @ ..=INLINE_MAX => Ok(show(bytes)),
        _ => {
            Err(format!("{SETTING} can be at most {}; 0 stores all objects on the drives", show(INLINE_MAX)))
        }
    }
}

/// `drives` has the device and the free bytes of each of the node's drives. Sending small objects to them helps only if
/// those on other devices have more space than the metadata disk.
pub(crate) fn is_filling(was: bool, metadata: DiskUsage, drives: &[(u64, u64)]) -> bool {
    let percent = if was { RELIEVED_PERCENT } else { FILLING_PERCENT };
    let elsewhere = drives.iter().filter(|(device, _)| *device != metadata.device).map(|(_, free)| free);
    metadata.available_bytes < metadata.total_bytes / 100 * (100 - percent)
        && elsewhere.sum::<u64>() > metadata.available_bytes
}

/// The limit of each group, given the nodes whose metadata disks are filling up.
pub(crate) fn limits(
    map: &ClusterMap,
    upkeep: &ClusterSettings,
    filling: &BTreeSet<NodeId>,
) -> BTreeMap<GroupId, u64> {
    let max = upkeep.get(SETTING).and_then(|text| parse_size(&text).ok()).unwrap_or(INLINE_MAX);
    let groups = map.groups.iter().map(|(id, group)| {
        let is_filling =
            group.voters.iter().chain(&group.learners).any(|replica| filling.contains(&replica.node));
        (*id, if is_filling { 0 } else { max })
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Group, Labels, Node, NodeState};
    use ashlar_types::{ClusterId, Incarnation, ReplicaId};

    #[test]
    fn the_setting_is_a_size_of_at_most_16_kib() {
        let checked = ["0", "4k", " 16 KiB", "1kB"].map(|value| check(value).unwrap());
        assert_eq!(checked, ["0", "4 KiB", "16 KiB", "1000"]);
        assert!(check("16385").unwrap_err().contains("at most 16 KiB"));
        assert!(check("off").unwrap_err().contains("not a size"));
    }

    #[test]
    fn a_disk_fills_up_from_70_percent_until_65_if_other_devices_have_more_space() {
        let disk = |used: u64| DiskUsage { device: 1, total_bytes: 100, available_bytes: 100 - used };
        let filling = |was| [65, 66, 70, 71].map(|used| is_filling(was, disk(used), &[(2, 20), (3, 20)]));
        assert_eq!(filling(false), [false, false, false, true]);
        assert_eq!(filling(true), [false, true, true, true]);
        assert!(!is_filling(false, disk(80), &[(1, 20), (1, 20), (2, 20)]));
    }

    #[test]
    fn only_the_groups_on_such_a_disk_stop_storing_objects_inline() {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let (mut map, upkeep) = (ClusterMap::forming(ClusterId(1), node), ClusterSettings::default());
        let on = |node| vec![ReplicaId { node: NodeId(node), incarnation: Incarnation(1) }];
        map.groups.insert(GroupId(1), Group { voters: on(2), learners: on(1) });
        map.groups.insert(GroupId(2), Group { voters: on(1), learners: on(2) });
        let limits =
            |filling| limits(&map, &upkeep, &[NodeId(filling)].into()).into_values().collect::<Vec<_>>();
        assert_eq!(limits(2), [INLINE_MAX, 0, 0]);
        upkeep.replace([(SETTING.into(), "4 KiB".into())].into(), 0);
        assert_eq!(limits(3), [4096; 3]);
    }
}
