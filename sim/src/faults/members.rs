//! An operator who moves voters, or empties nodes where the rules move them.

use super::{Faults, Kind};
use crate::world::{Cluster, host::Order};
use ashlar_metadata::node::GroupStatus;
use ashlar_placement::NodeState;
use ashlar_types::{GroupId, Incarnation, NodeId, ReplicaId};
use std::{collections::BTreeSet, sync::Arc};

pub(super) fn all_members(status: &GroupStatus) -> BTreeSet<ReplicaId> {
    status.voters.iter().chain(&status.learners).copied().collect()
}

impl Faults {
    pub(super) fn change_voters(&mut self, cluster: &mut Cluster) {
        let group = GroupId(u32::try_from(self.seed.between(1, u64::from(self.groups))).expect("few groups"));
        self.change_members(cluster, group, None);
    }

    /// `spared`: a host that nobody reaches at the moment.
    pub(super) fn change_members(&mut self, cluster: &mut Cluster, group: GroupId, spared: Option<usize>) {
        if cluster.shared.settings.hasty {
            self.replace_voters(cluster, group);
        } else if cluster.shared.settings.managed {
            self.drain(cluster, group, spared);
        } else {
            self.move_voter(cluster, group, spared);
        }
    }

    /// The operator empties a node, or takes it back; the rules do the rest.
    fn drain(&mut self, cluster: &mut Cluster, group: GroupId, spared: Option<usize>) {
        let mut nodes: Vec<NodeId> = cluster.hosts.iter().filter_map(|host| host.number()).collect();
        if let (Some(spared), Some((_, leader))) = (spared, cluster.leader(group)) {
            // It is about the group, whose members are to change.
            let spared = cluster.hosts[spared].number();
            nodes.retain(|node| {
                Some(*node) != spared && leader.voters.iter().any(|voter| voter.node == *node)
            });
        }
        let Some(node) = self.seed.pick(&nodes).copied() else { return };
        self.count(Kind::ChangeVoters);
        cluster.trace().event(format_args!("drain node {node}, or take it back"));
        let change = Order::ChangeMap(Arc::new(move |map| {
            let drains = map.nodes.values().filter(|node| node.state == NodeState::Draining).count();
            let Some(node) = map.nodes.get_mut(&node) else { return false };
            node.state = match node.state {
                NodeState::Member if drains == 0 => NodeState::Draining,
                NodeState::Member | NodeState::Draining | NodeState::Out => NodeState::Member,
            };
            true
        }));
        cluster.operate_beside(spared, &change);
    }

    /// The operator lists only voters that have never run: the group must continue unchanged.
    fn replace_voters(&mut self, cluster: &mut Cluster, group: GroupId) {
        self.count(Kind::ChangeVoters);
        cluster.trace().event(format_args!("all voters of group {group} are to be others"));
        let first = self.seed.index(cluster.hosts.len());
        cluster.operate(&Order::ChangeMap(Arc::new(move |map| {
            let incarnation = Incarnation(next_incarnation(map.epoch.0));
            let nodes: Vec<NodeId> = map.nodes.keys().copied().collect();
            let Some(known) = map.groups.get_mut(&group) else { return false };
            for (place, voter) in known.voters.iter_mut().enumerate() {
                *voter = ReplicaId { node: nodes[(first + place) % nodes.len()], incarnation };
            }
            true
        })));
    }

    /// The operator gives a voter's place to another node: one at a time, as the rules do.
    fn move_voter(&mut self, cluster: &mut Cluster, group: GroupId, spared: Option<usize>) {
        let Some((_, leader)) = cluster.leader(group) else { return };
        if leader.changing || group == GroupId::SYSTEM {
            return;
        }
        let members: BTreeSet<ReplicaId> = leader.voters.iter().copied().collect();
        let (leaves, joins) = (self.seed.number(), self.seed.number());
        self.count(Kind::ChangeVoters);
        cluster.trace().event(format_args!("change voters: group {group}"));
        let change = Order::ChangeMap(Arc::new(move |map| {
            let Some(known) = map.groups.get(&group).cloned() else { return false };
            // A group that has not followed the last change is left alone.
            if known.voters.iter().copied().collect::<BTreeSet<_>>() != members {
                return false;
            }
            let taken = |node| known.voters.iter().chain(&known.learners).any(|voter| voter.node == node);
            let free: Vec<_> = map.nodes.keys().copied().filter(|node| !taken(*node)).collect();
            let pick = |random: u64, len: usize| {
                usize::try_from(random % len.max(1) as u64).expect("less than a usize")
            };
            let Some(node) = free.get(pick(joins, free.len())).copied() else { return false };
            let Some(state) = map.groups.get_mut(&group) else { return false };
            let place = pick(leaves, state.voters.len());
            let Some(voter) = state.voters.get_mut(place) else { return false };
            // Beyond every incarnation that the node ever had of this group.
            *voter = ReplicaId { node, incarnation: Incarnation(next_incarnation(map.epoch.0)) };
            true
        }));
        cluster.operate_beside(spared, &change);
    }
}

/// Greater than any that was given before: the epoch of the map grows with each.
fn next_incarnation(epoch: u64) -> u32 {
    u32::try_from(epoch + 1).expect("few maps")
}
