//! Which replicas the map should list: a pure function of the map and of what the nodes said.
//!
//! Owns the rules; does not propose anything, and does not know how Raft members follow the map (see `reconcile`).
//!
//! Rules, each of which keeps a group from losing what it promised:
//!  - nothing is changed in a group whose leader is not known: it could not follow, and a group that has not begun must
//!    not be begun by someone else;
//!  - a replica whose log or vote is damaged or gone is replaced by a new incarnation on its node; an incarnation is
//!    numbered by the map that lists it first, so none is ever given twice;
//!  - voters move only when every node in service is heard of or was given up, so that a short silence moves nothing;
//!  - a group whose members have not followed the map yet is left alone, unless what it waits for is dead;
//!  - a voter that is dead stays until there is a node to take its vote;
//!  - no good replica is discarded to reach an odd number of voters: it stays as a learner, from which the group can be
//!    recovered. A group with a single voter gets such a learner as soon as there is a second node.
//!
//! The feature level is not raised here: from then on no node can go back to the release before, so an operator decides.

use super::views::Views;
use crate::raft::status::{Condition, GroupStatus};
use ashlar_placement::{ClusterMap, Group, NodeState, Phase, plan_voters, voter_count, voters_of};
use ashlar_types::{Feature, GroupId, Incarnation, MapEpoch, NodeId, ReplicaId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Groups whose voters move at a time: each new replica is sent everything its group holds.
const MOVES_AT_ONCE: usize = 4;

/// When a silent node counts for what.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// A node silent for so long is not given anything new.
    pub(crate) down: Duration,
    /// A voter whose node is silent for so long, or cannot serve its replicas, is replaced.
    pub(crate) dead: Duration,
}

/// One step of what the map lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MapChange {
    /// The same node, with nothing but its place.
    Reincarnate {
        group: GroupId,
        old: ReplicaId,
        new: ReplicaId,
    },
    SetVoters {
        group: GroupId,
        voters: Vec<ReplicaId>,
    },
    /// Every node follows group 0. Other groups have at most one spare.
    AddLearner {
        group: GroupId,
        learner: ReplicaId,
    },
    /// Of a node that was removed, or a spare that is not needed any more.
    RemoveLearner {
        group: GroupId,
        learner: ReplicaId,
    },
}

pub(crate) fn plan(map: &ClusterMap, views: &Views, now: Duration, patience: Timeouts) -> Vec<MapChange> {
    let planner = Planner { map, views, now, patience, incarnation: next_incarnation(map) };
    let mut changes = planner.damaged();
    changes.extend(planner.learners());
    // Members first become sound, then move: one kind of change to a group at a time.
    if changes.is_empty() && map.phase == Phase::Ready {
        changes.extend(planner.voters());
    }
    if changes.is_empty() && map.phase == Phase::Ready {
        changes.extend(planner.spares());
    }
    changes
}

/// The map that follows from these changes.
pub(crate) fn changed(map: &ClusterMap, changes: &[MapChange]) -> ClusterMap {
    let mut next = map.clone();
    next.epoch = MapEpoch(map.epoch.0 + 1);
    for change in changes {
        match change {
            MapChange::Reincarnate { group, old, new } => {
                let Some(group) = next.groups.get_mut(group) else { continue };
                let listed = group.voters.iter_mut().chain(&mut group.learners);
                listed.filter(|replica| *replica == old).for_each(|replica| *replica = *new);
            }
            MapChange::SetVoters { group, voters } => {
                let system = *group == GroupId::SYSTEM;
                let Some(group) = next.groups.get_mut(group) else { continue };
                let left = group.voters.iter().filter(|old| !voters.contains(old)).copied();
                let mut learners: Vec<ReplicaId> = if system { left.collect() } else { Vec::new() };
                learners.extend(group.learners.iter().filter(|id| !voters.contains(id)));
                *group = Group { voters: voters.clone(), learners };
            }
            MapChange::AddLearner { group, learner } => {
                let Some(group) = next.groups.get_mut(group) else { continue };
                group.learners.push(*learner);
            }
            MapChange::RemoveLearner { group, learner } => {
                let Some(group) = next.groups.get_mut(group) else { continue };
                group.learners.retain(|known| known != learner);
            }
        }
    }
    next
}

/// The map's next epoch: higher than that of any map that has listed a replica.
fn next_incarnation(map: &ClusterMap) -> Incarnation {
    Incarnation(u32::try_from(map.epoch.0 + 1).unwrap_or(u32::MAX))
}

struct Planner<'a> {
    map: &'a ClusterMap,
    views: &'a Views,
    now: Duration,
    patience: Timeouts,
    incarnation: Incarnation,
}

impl Planner<'_> {
    fn new_replica(&self, node: NodeId) -> ReplicaId {
        ReplicaId { node, incarnation: self.incarnation }
    }

    fn leader(&self, group: GroupId) -> Option<(NodeId, &GroupStatus)> {
        self.views.leader(group, self.now, self.patience.down)
    }

    fn is_dead(&self, node: NodeId) -> bool {
        let useless = self.views.silence(node, self.now).max(self.views.failing(node, self.now));
        useless >= self.patience.dead
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.views.has_heard(node)
            && self.views.silence(node, self.now) < self.patience.down
            && self.views.failing(node, self.now).is_zero()
    }

    /// The map refuses to replace half of a group's voters at once. So many can be damaged in a group that has a leader
    /// if they were listed before Raft made them members, as after a restore.
    fn damaged(&self) -> Vec<MapChange> {
        let mut changes = Vec::new();
        for (id, group) in self.map.groups.iter().filter(|(id, _)| self.leader(**id).is_some()) {
            let is_damaged = |old: &&ReplicaId| {
                let status = self.views.replica(old.node, *id);
                status.is_some_and(|status| status.replica == **old && status.condition == Condition::Damaged)
            };
            let voters =
                group.voters.iter().filter(is_damaged).take(group.voters.len().saturating_sub(1) / 2);
            changes.extend(voters.chain(group.learners.iter().filter(is_damaged)).map(|old| {
                MapChange::Reincarnate { group: *id, old: *old, new: self.new_replica(old.node) }
            }));
        }
        changes
    }

    fn learners(&self) -> Vec<MapChange> {
        let group = GroupId::SYSTEM;
        let Some(system) = self.map.groups.get(&group) else { return Vec::new() };
        let listed: BTreeSet<NodeId> =
            system.voters.iter().chain(&system.learners).map(|replica| replica.node).collect();
        let serving = self.map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out);
        let missing = serving.map(|(id, _)| *id).filter(|id| !listed.contains(id));
        // A removed voter is a learner first, so that it can still change the members if it leads.
        let gone = system.learners.iter().filter(|learner| match self.map.nodes.get(&learner.node) {
            Some(node) => node.state == NodeState::Out && self.is_settled(group),
            None => true,
        });
        missing
            .map(|node| MapChange::AddLearner { group, learner: self.new_replica(node) })
            .chain(gone.map(|learner| MapChange::RemoveLearner { group, learner: *learner }))
            .collect()
    }

    /// The number of voters, and whether it was rounded down to an odd one. Counted with the nodes that are dead: losing
    /// one must not make the group smaller.
    fn wanted(&self) -> Option<(usize, bool)> {
        let standard = self.map.profiles.get(&self.map.default_profile?)?.m();
        // Older builds go by STANDARD, and would undo each other's changes with newer ones.
        let m = if self.map.has(Feature::VotersByParity) { self.map.largest_parity()? } else { standard };
        let (nodes, count) = (self.map.nodes_in_service().count(), voters_of(self.map, m));
        Some((count, nodes > count && (count == 1 || voter_count(m, nodes + 1) > count)))
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.map.nodes.get(&node).is_some_and(|node| node.state == NodeState::Member)
    }

    /// The learners of the groups of buckets.
    fn spares(&self) -> Vec<MapChange> {
        let Some((count, has_spare)) = self.wanted() else { return Vec::new() };
        let mut changes = Vec::new();
        for (id, group) in
            self.map.groups.iter().filter(|(id, _)| **id != GroupId::SYSTEM && self.is_settled(**id))
        {
            let is_useless = |learner: &&ReplicaId| {
                let is_out =
                    self.map.nodes.get(&learner.node).is_none_or(|node| node.state == NodeState::Out);
                is_out || (!has_spare && group.voters.len() >= count)
            };
            let useless = group.learners.iter().filter(is_useless);
            changes.extend(useless.map(|learner| MapChange::RemoveLearner { group: *id, learner: *learner }));
            if let ([voter], [], true) = (&group.voters[..], &group.learners[..], has_spare) {
                let mut others = self.map.nodes.keys().copied().filter(|node| *node != voter.node);
                let other = others.find(|node| self.is_member(*node) && self.is_up(*node));
                changes.extend(
                    other.map(|node| MapChange::AddLearner { group: *id, learner: self.new_replica(node) }),
                );
            }
        }
        changes
    }

    fn voters(&self) -> Vec<MapChange> {
        let serving = || self.map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out);
        if !serving().all(|(id, _)| self.is_up(*id) || self.is_dead(*id)) {
            return Vec::new();
        }
        let Some((count, has_spare)) = self.wanted() else { return Vec::new() };
        let mut living = self.map.clone();
        for (id, node) in &mut living.nodes {
            if node.state == NodeState::Member && self.is_dead(*id) {
                node.state = NodeState::Draining;
            }
        }
        let groups: Vec<GroupId> = self.map.groups.keys().copied().collect();
        let wanted = plan_voters(&living, &groups, count);
        let mut moving = groups.iter().filter(|id| !self.is_settled(**id)).count();
        let mut changes = Vec::new();
        for (group, nodes) in wanted {
            let known = &self.map.groups[&group];
            let present: BTreeSet<NodeId> = known.voters.iter().map(|voter| voter.node).collect();
            let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
            if nodes == present || nodes.is_empty() || self.leader(group).is_none() {
                continue;
            }
            let settled = self.is_settled(group);
            if !settled && !known.voters.iter().any(|voter| self.is_lost(voter.node)) {
                continue;
            }
            if settled {
                if moving >= MOVES_AT_ONCE {
                    continue;
                }
                moving += 1;
            }
            // Those that stay keep their order, and the first its place.
            let stay = known.voters.iter().filter(|voter| nodes.contains(&voter.node)).copied();
            let come = nodes.difference(&present).map(|node| self.place(group, *node));
            let voters = stay.chain(come).collect();
            changes.push(MapChange::SetVoters { group, voters });
            let is_spare = |voter: &&ReplicaId| {
                !nodes.contains(&voter.node) && self.is_member(voter.node) && !self.is_lost(voter.node)
            };
            if has_spare
                && nodes.len() < present.len()
                && group != GroupId::SYSTEM
                && known.learners.is_empty()
            {
                let spare = known.voters.iter().find(is_spare);
                changes.extend(spare.map(|spare| MapChange::AddLearner { group, learner: *spare }));
            }
        }
        changes
    }

    /// A voter there need not be waited for.
    fn is_lost(&self, node: NodeId) -> bool {
        let out = self.map.nodes.get(&node).is_none_or(|node| node.state == NodeState::Out);
        out || self.is_dead(node)
    }

    /// The replica that a node brings: the sound one that follows the group already, or a new one.
    fn place(&self, group: GroupId, node: NodeId) -> ReplicaId {
        let learners = self.map.groups.get(&group).map_or(&[][..], |group| &group.learners);
        let member = self.leader(group).and_then(|(_, leader)| {
            let members = leader.voters.iter().chain(&leader.learners);
            members.copied().filter(|id| id.node == node).max()
        });
        let listed = learners.iter().find(|learner| learner.node == node).copied();
        let known = listed.or(member.filter(|member| self.views.is_sound(*member, group)));
        known.unwrap_or_else(|| self.new_replica(node))
    }

    /// Whether the members of a group are those that the map lists. A new learner whose node is down cannot be added.
    fn is_settled(&self, id: GroupId) -> bool {
        let (Some(group), Some((_, leader))) = (self.map.groups.get(&id), self.leader(id)) else {
            return false;
        };
        let set = |replicas: &[ReplicaId]| replicas.iter().copied().collect::<BTreeSet<_>>();
        !leader.changing
            && set(&leader.voters) == set(&group.voters)
            && set(&leader.learners).is_subset(&set(&group.learners))
            && (self.map.has(Feature::MembersExist) || leader.learners.len() == group.learners.len())
    }
}

/// What changes in each group: for the log.
pub(crate) fn summary(changes: &[MapChange]) -> BTreeMap<GroupId, String> {
    let id = |replica: &ReplicaId| format!("{}.{}", replica.node, replica.incarnation);
    changes
        .iter()
        .map(|change| match change {
            MapChange::Reincarnate { group, old, new } => {
                (*group, format!("replica {} is damaged; {} replaces it", id(old), id(new)))
            }
            MapChange::SetVoters { group, voters } => {
                let voters: Vec<String> = voters.iter().map(id).collect();
                (*group, format!("voters become {}", voters.join(" ")))
            }
            MapChange::AddLearner { group, learner } => {
                (*group, format!("{} becomes a learner", id(learner)))
            }
            MapChange::RemoveLearner { group, learner } => (*group, format!("{} leaves", id(learner))),
        })
        .collect()
}

#[cfg(test)]
mod tests;
