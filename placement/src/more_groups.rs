//! Metadata groups that are added to a running cluster: how many, their numbers and their voters.
//!
//! ```text
//! start_groups -> new -open_group-> open
//!                  '-> dropped: it did not start, or a restore went back to before it was open
//! ```
//! A number is never reused, because shards and replicas of a dropped group may still carry it.

use crate::{
    map::{ClusterMap, Group, HISTORY_EPOCHS, NodeState},
    planted::{Plant, planted},
    voters::{plan_voters, voters_of},
};
use ashlar_types::{GroupId, Incarnation, NodeId, ReplicaId};
use std::collections::BTreeMap;

/// Groups of a small cluster: few, because each has its own timers and heartbeats.
pub const GROUPS_DEFAULT: u32 = 8;
/// Each group costs every voter threads and open files, and groups cannot be removed.
pub const GROUPS_MAX: u32 = 1024;
const GROUPS_PER_NODE: u32 = 2;
/// Half of the 20 GB that a group should stay below, so that its buckets have room to grow.
const HEAVY_BYTES: u64 = 10_000_000_000;
const NUMBERS_PER_HISTORY: u64 = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartGroupsError {
    #[error(
        "each needs {needed} voters, and only {usable} nodes are up, not draining, and have metadata space"
    )]
    TooFewNodes { needed: usize, usable: usize },
    #[error("the usable nodes are in too few racks or zones to spread the voters")]
    TooFewDomains,
    #[error("no group numbers are left")]
    NoNumbers,
}

/// The number of groups besides group 0 that `bootstrap` creates for so many nodes.
pub fn default_group_count(nodes: u32) -> u32 {
    if nodes <= GROUPS_DEFAULT {
        GROUPS_DEFAULT
    } else {
        nodes.saturating_mul(GROUPS_PER_NODE).min(GROUPS_MAX)
    }
}

/// The number of groups that the cluster should have, given the size of its smallest. It grows in large steps, so
/// that not every new node adds groups.
pub fn wanted_group_count(map: &ClusterMap, smallest_bytes: u64) -> u32 {
    let (present, nodes) = (map.group_count(), map.member_count());
    if nodes > present.max(GROUPS_DEFAULT) {
        default_group_count(nodes)
    } else {
        (present + u32::from(smallest_bytes > HEAVY_BYTES)).min(GROUPS_MAX)
    }
}

/// Lists `count` new groups, with voters on usable nodes. Refused if they would survive less than the other groups.
pub fn start_groups(
    map: &mut ClusterMap,
    count: u32,
    is_usable: impl Fn(NodeId) -> bool,
) -> Result<(), StartGroupsError> {
    let last = map.groups.last_key_value().map_or(0, |(last, _)| last.0).max(map.last_added_group());
    if u64::from(last) % NUMBERS_PER_HISTORY + u64::from(count) >= NUMBERS_PER_HISTORY {
        return Err(StartGroupsError::NoNumbers);
    }
    let ids: Vec<GroupId> = (last + 1..=last + count).map(GroupId).collect();
    let needed = voters_of(map, map.largest_parity().unwrap_or_default());
    let mut usable = map.clone();
    usable.nodes.retain(|id, node| node.state == NodeState::Member && is_usable(*id));
    if usable.nodes.len() < needed {
        return Err(StartGroupsError::TooFewNodes { needed, usable: usable.nodes.len() });
    }
    let planned = plan_voters(&usable, &ids, needed);
    let unavoidable = most_in_one_domain(map, &plan_voters(map, &[GroupId(last + 1)], needed));
    if most_in_one_domain(map, &planned) > unavoidable.max(needed / 2) {
        return Err(StartGroupsError::TooFewDomains);
    }
    // Replicas are numbered by the map that lists them first.
    let incarnation = Incarnation(u32::try_from(map.epoch.0 + 1).unwrap_or(u32::MAX));
    for (turn, (id, mut nodes)) in planned.into_iter().enumerate() {
        // The first voter starts as leader.
        nodes.rotate_left(turn % needed);
        let voters = nodes.into_iter().map(|node| ReplicaId { node, incarnation }).collect();
        map.growth.new_groups.insert(id, Group { voters, learners: Vec::new() });
    }
    map.growth.last_group = last + count;
    Ok(())
}

fn most_in_one_domain(map: &ClusterMap, voters: &BTreeMap<GroupId, Vec<NodeId>>) -> usize {
    let mut counts = BTreeMap::new();
    for (group, nodes) in voters {
        for node in nodes {
            *counts.entry((group, map.node_domain(*node, map.failure_domain()))).or_default() += 1;
        }
    }
    counts.into_values().max().unwrap_or_default()
}

/// Lets a new group take buckets. Does nothing to a dropped one.
pub fn open_group(map: &mut ClusterMap, id: GroupId) {
    map.groups.extend(map.growth.new_groups.remove_entry(&id));
}

impl ClusterMap {
    /// Open groups besides group 0.
    pub fn group_count(&self) -> u32 {
        u32::try_from(self.groups.len().saturating_sub(1)).unwrap_or(u32::MAX)
    }

    /// Nodes that are neither draining nor removed.
    pub fn member_count(&self) -> u32 {
        self.nodes.values().map(|node| u32::from(node.state == NodeState::Member)).sum()
    }

    /// The groups that have replicas: open and new ones.
    pub fn hosted_groups(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.groups.iter().chain(&self.growth.new_groups)
    }

    pub fn hosted_group(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id).or_else(|| self.growth.new_groups.get(&id))
    }

    /// Whether neither this map nor a later one of its history has the group. A group that was added after this map is
    /// not dropped.
    pub fn is_group_dropped(&self, id: GroupId) -> bool {
        id != GroupId::SYSTEM && id.0 <= self.last_added_group() && self.hosted_group(id).is_none()
    }

    /// Each history has its own range of numbers, because a restored map does not know the groups added after it.
    fn last_added_group(&self) -> u32 {
        let history = if planted(Plant::GroupNumbersComeBack) { 0 } else { self.epoch.0 / HISTORY_EPOCHS };
        u32::try_from(history * NUMBERS_PER_HISTORY).unwrap_or(u32::MAX).max(self.growth.last_group)
    }
}

#[cfg(test)]
mod tests;
