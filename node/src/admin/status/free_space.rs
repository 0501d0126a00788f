//! Estimate of the object bytes that still fit in the STANDARD class.
//!
//! Nodes report the capacity and use of their drives. A node knows only for its own drives how much reserves
//! and other users of a device take, and assumes that the others are alike.

use crate::compose::running::Running;
use ashlar_member::cluster::capacity;
use ashlar_placement::ClusterMap;
use ashlar_types::DriveId;
use std::collections::BTreeMap;

/// A drive takes no new shards beyond this part of its capacity.
const USABLE_PERCENT: u64 = 95;

/// `None` until the cluster has a profile and its drives were reported.
pub(super) fn estimate(running: &Running, map: &ClusterMap) -> Option<u64> {
    let id = map.default_profile?;
    let profile = map.profiles.get(&id)?;
    let mut unused = BTreeMap::new();
    for drive in map.drives_of(id).filter(|drive| running.health.takes_shards(map, *drive)) {
        let health = running.health.drive(drive)?;
        unused
            .insert(drive, (health.capacity_bytes / 100 * USABLE_PERCENT).saturating_sub(health.used_bytes));
    }
    if unused.len() < usize::from(profile.ack_quorum()) {
        return Some(0);
    }
    let all: u128 = unused.values().copied().map(u128::from).sum();
    let mut of_nodes: BTreeMap<_, u128> = BTreeMap::new();
    for (drive, bytes) in &unused {
        *of_nodes.entry(map.drives.get(drive)?.node).or_default() += u128::from(*bytes);
    }
    let spread =
        spreadable(&Vec::from_iter(of_nodes.into_values()), profile.k().into(), profile.slots().into());
    unused.retain(|drive, _| running.drives.get(*drive).is_ok());
    let own: u128 = unused.values().copied().map(u128::from).sum();
    let on_drives = (all * own_free(running, map, unused.into_keys())).checked_div(own).unwrap_or(all);
    u64::try_from(on_drives.min(spread) * u128::from(profile.k()) / u128::from(profile.slots())).ok()
}

/// The part of the nodes' free bytes that stripes can use: the largest node cannot hold more than its share of each.
fn spreadable(nodes: &[u128], k: u128, slots: u128) -> u128 {
    let (all, largest) = (nodes.iter().sum::<u128>(), nodes.iter().copied().max().unwrap_or(0));
    let share = (slots - k).max(slots.div_ceil(nodes.len().max(1) as u128));
    ((all - largest) * slots).checked_div(slots - share).map_or(all, |limit| limit.min(all))
}

/// The bytes that these local drives can actually take. Drives share a device, and so may the nodes of one
/// machine.
fn own_free(running: &Running, map: &ClusterMap, drives: impl Iterator<Item = DriveId>) -> u128 {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let here = map.nodes.get(&running.identity.node).and_then(|node| host(&node.rpc));
    let sharing = map.nodes.values().filter(|node| host(&node.rpc) == here).count().max(1) as u64;
    let disk = &*running.env.disk;
    let measure = |id| {
        let usage = disk.usage(&running.drive_path(id)?).ok()?;
        let left = capacity::left(usage, disk.usage(&running.data_dir).ok()?);
        Some((usage.device, left, running.drives.get(id).ok()?.usage().free))
    };
    let mut devices = BTreeMap::new();
    for (device, left, free) in drives.filter_map(measure) {
        let sum: &mut u64 = devices.entry(device).or_default();
        *sum = sum.saturating_add(free).min(left / sharing);
    }
    devices.into_values().map(u128::from).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_large_node_adds_only_its_share() {
        assert_eq!(spreadable(&[1000, 10, 10], 2, 4), 40);
        assert_eq!(spreadable(&[10, 10, 10], 4, 6), 30);
        assert_eq!(spreadable(&[10], 4, 6), 10);
    }
}
