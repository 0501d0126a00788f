//! Estimate of the object bytes that still fit in the STANDARD class.
//!
//! Nodes report the capacity and use of their drives. A node knows only for its own drives how much reserves
//! and other users of a device take, and assumes that the others are alike.

use crate::running::Running;
use ashlar_member::cluster::capacity;
use ashlar_placement::{ClusterMap, forecast::USABLE_PERCENT, usable_bytes};
use ashlar_types::DriveId;
use std::collections::BTreeMap;

/// `None` until the cluster has a profile and its drives were reported.
pub fn estimate(running: &Running, map: &ClusterMap) -> Option<u64> {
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
    let spread = usable_bytes(map, profile, &unused);
    unused.retain(|drive, _| running.drives.get(*drive).is_ok());
    let own: u128 = unused.values().copied().map(u128::from).sum();
    let on_drives = (all * own_free(running, map, unused.into_keys())).checked_div(own).unwrap_or(all);
    u64::try_from(on_drives.min(spread) * u128::from(profile.k()) / u128::from(profile.slots())).ok()
}

/// The bytes that these local drives can actually take. Drives share a device, and so may the nodes of one
/// machine.
fn own_free(running: &Running, map: &ClusterMap, drives: impl Iterator<Item = DriveId>) -> u128 {
    let sharing = map.nodes_on_host(running.identity.node);
    let disk = &*running.env.disk;
    let measure = |id| {
        let usage = disk.usage(&running.drive_path(id)?).ok()?;
        let left =
            capacity::left(usage, disk.usage(&running.data_dir).ok()?, running.metadata_node.spare_bytes());
        Some((usage.device, left, running.drives.get(id).ok()?.usage().free))
    };
    let mut devices = BTreeMap::new();
    for (device, left, free) in drives.filter_map(measure) {
        let sum: &mut u64 = devices.entry(device).or_default();
        *sum = sum.saturating_add(free).min(left / sharing);
    }
    devices.into_values().map(u128::from).sum()
}
