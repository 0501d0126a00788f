//! The oracle of jobs: no step lowers the failures that an object survives, below what its profile gives.
//!
//! Clients never change an object that `truth` follows, so every change of its manifest is a job's. The old and the
//! new manifest are judged by the same drives, so a fault between them counts against both.

use super::truth::{Manifest, Sample, survived};
use ashlar_placement::{ClusterMap, DriveState, NodeState};
use ashlar_types::{DriveId, FailureDomain};
use std::collections::BTreeMap;

pub(super) fn check(sample: &Sample, map: &ClusterMap, old: &Manifest, new: &Manifest) -> Result<(), String> {
    let Some(pg) = map.pgs.get(&new.chunk.pg).filter(|_| old.chunk != new.chunk) else { return Ok(()) };
    let target = Vec::from_iter(pg.slots.iter().map(|slot| slot.next.or(slot.current)));
    // Repair answers an outage. A new copy has no such reason, and must hold when the drives are back.
    let counts = |drive: &&DriveId| old.id != new.id || sample.nodes.contains_key(drive);
    for level in [FailureDomain::Drive, map.failure_domain()] {
        let place = |drive: &DriveId| {
            let node = map.drives.get(drive)?.node;
            Some(match level {
                FailureDomain::Drive => drive.to_string(),
                FailureDomain::Node => node.to_string(),
                FailureDomain::Rack | FailureDomain::Zone => map.nodes.get(&node)?.labels.rack.clone(),
            })
        };
        let margin = |slots: &[Option<DriveId>], k| {
            survived(&Vec::from_iter(slots.iter().flatten().filter(counts).map(place)), k)
        };
        let (before, after) = (margin(&old.chunk.slots, old.k), margin(&new.chunk.slots, new.k));
        let mut wanted = margin(&target, new.k);
        // Without a fault, the placement group is not trusted either.
        if map.drives.iter().all(|(id, drive)| drive.state != DriveState::In || sample.nodes.contains_key(id))
        {
            wanted = wanted.max(margin(&widest_spread(map, target.len(), place), new.k));
        }
        if after < before.min(wanted) {
            let what = if old.id == new.id { "a move" } else { "a new copy" };
            return Err(format!(
                "margin: {what} lowers it from {before} to {after} at the level {level}: {:?} became {:?}, in {pg:?}",
                old.chunk, new.chunk
            ));
        }
    }
    Ok(())
}

/// So many drives in service, taken from the failure domains in turn.
fn widest_spread(
    map: &ClusterMap,
    slots: usize,
    place: impl Fn(&DriveId) -> Option<String>,
) -> Vec<Option<DriveId>> {
    let (mut taken, mut ranked) = (BTreeMap::new(), Vec::new());
    for (id, drive) in &map.drives {
        if drive.state == DriveState::In && map.nodes[&drive.node].state == NodeState::Member {
            ranked.push((*taken.entry(place(id)).and_modify(|turn| *turn += 1).or_insert(0), *id));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().take(slots).map(|(_, id)| Some(id)).collect()
}
