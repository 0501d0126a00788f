//! What each node last reported about its metadata replicas, and who leads each group by those reports.

use ashlar_metadata::node::{Condition, GroupStatus};
use ashlar_proto::node as wire;
use ashlar_types::{GroupId, Incarnation, NodeId, ReplicaId};
use std::collections::BTreeMap;

/// A group as one replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupView {
    pub leader: Option<NodeId>,
    pub term: u64,
    pub last_applied: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    Working,
    /// It has not received any data yet.
    Empty,
    Damaged,
    /// It stopped after an error.
    Failed,
}

/// The voters in effect, which follow those of the map with a delay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    pub voters: Vec<ReplicaId>,
    /// `voters` is the union of the old and the new ones.
    pub is_changing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    pub view: GroupView,
    pub state: ReplicaState,
    /// Older builds do not report these two, or only a leader's members.
    pub incarnation: Option<Incarnation>,
    pub members: Option<Members>,
}

impl ReplicaReport {
    pub(crate) fn of(status: GroupStatus) -> Self {
        Self {
            view: GroupView {
                leader: status.leader,
                term: status.term,
                last_applied: status.last_applied.unwrap_or(0),
            },
            state: match status.condition {
                Condition::Sound if status.last_applied.is_some() => ReplicaState::Working,
                Condition::Sound => ReplicaState::Empty,
                Condition::Damaged | Condition::Frozen | Condition::Reinstalling => ReplicaState::Damaged,
                Condition::Failed => ReplicaState::Failed,
            },
            incarnation: Some(status.replica.incarnation),
            members: Some(Members { voters: status.voters, is_changing: status.changing })
                .filter(|members| !members.voters.is_empty()),
        }
    }

    pub(crate) fn to_wire(&self, group: GroupId) -> wire::GroupView {
        let voter = |voter: &ReplicaId| wire::Voter { node: voter.node.0, incarnation: voter.incarnation.0 };
        wire::GroupView {
            group: group.0,
            leader: self.view.leader.map_or(0, |leader| leader.0),
            term: self.view.term,
            last_applied: self.view.last_applied,
            failed: self.state == ReplicaState::Failed,
            damaged: self.state == ReplicaState::Damaged,
            empty: self.state == ReplicaState::Empty,
            incarnation: self.incarnation.map_or(0, |incarnation| incarnation.0),
            voters: self.members.iter().flat_map(|members| &members.voters).map(voter).collect(),
            changing: self.members.as_ref().is_some_and(|members| members.is_changing),
            work: None,
            exposure: None,
            table_bytes: None,
        }
    }

    pub(crate) fn from_wire(view: &wire::GroupView) -> Self {
        let voter = |voter: &wire::Voter| ReplicaId {
            node: NodeId(voter.node),
            incarnation: Incarnation(voter.incarnation),
        };
        let members = Members { voters: view.voters.iter().map(voter).collect(), is_changing: view.changing };
        let leader = (view.leader != 0).then_some(NodeId(view.leader));
        Self {
            view: GroupView { leader, term: view.term, last_applied: view.last_applied },
            state: match (view.failed, view.damaged, view.empty) {
                (true, ..) => ReplicaState::Failed,
                (_, true, _) => ReplicaState::Damaged,
                (.., true) => ReplicaState::Empty,
                _ => ReplicaState::Working,
            },
            incarnation: (view.incarnation != 0).then_some(Incarnation(view.incarnation)),
            members: Some(members).filter(|members| !members.voters.is_empty()),
        }
    }

    /// Whether this is the replica, and has the group's data.
    pub fn works_as(&self, replica: ReplicaId) -> bool {
        self.state == ReplicaState::Working && self.incarnation.is_none_or(|own| own == replica.incarnation)
    }

    /// Terms repeat after a recovery, but the incarnations of the voters rise.
    fn tenure(&self) -> (Option<Incarnation>, u64) {
        let voters = self.members.iter().flat_map(|members| &members.voters);
        (voters.map(|voter| voter.incarnation).max(), self.view.term)
    }
}

/// The reports of one group, from the nodes that are up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas(pub BTreeMap<NodeId, ReplicaReport>);

impl Replicas {
    /// Followers keep naming a leader that is gone, so only a node's own claim counts.
    fn claimed(&self) -> Option<&ReplicaReport> {
        let claims = self
            .0
            .iter()
            .filter(|(node, is)| is.view.leader == Some(**node) && is.state != ReplicaState::Failed);
        claims.map(|(_, report)| report).max_by_key(|report| report.tenure())
    }

    /// The replica of `this` node learns of an election before the next ping does.
    pub(crate) fn view(&self, this: NodeId) -> Option<GroupView> {
        let is_newer = |own: &GroupView| {
            let leader = own.leader.and_then(|leader| self.0.get(&leader));
            leader.is_some_and(|leader| {
                let was_candidate = leader.view.term == own.term && leader.view.leader.is_none();
                leader.state == ReplicaState::Working
                    && (leader.view.term < own.term || (was_candidate && self.0.len() > 2))
            })
        };
        let own = self.0.get(&this).map(|own| own.view).filter(is_newer);
        let newest =
            || self.0.values().map(|is| GroupView { leader: None, ..is.view }).max_by_key(|view| view.term);
        own.or(self.claimed().map(|claim| claim.view)).or_else(newest)
    }

    /// A `leader` that was just elected has not claimed to lead yet.
    pub fn members(&self, leader: Option<NodeId>) -> Option<&Members> {
        self.claimed().or_else(|| self.0.get(&leader?))?.members.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THIS: NodeId = NodeId(1);

    fn report(leader: u32, term: u64, state: ReplicaState) -> ReplicaReport {
        let view = GroupView { leader: (leader > 0).then_some(NodeId(leader)), term, last_applied: 9 };
        ReplicaReport { view, state, incarnation: Some(Incarnation(1)), members: None }
    }

    fn leader(reports: impl IntoIterator<Item = ReplicaReport>) -> Option<u32> {
        Some(Replicas((1..).map(NodeId).zip(reports).collect()).view(THIS)?.leader?.0)
    }

    #[test]
    fn a_leader_counts_only_while_it_works_and_says_so() {
        use ReplicaState::{Damaged, Failed, Working};
        let follower = || report(2, 5, Working);
        assert_eq!(leader([follower(), report(2, 5, Working)]), Some(2));
        assert_eq!(leader([follower()]), None, "it is down");
        assert_eq!(leader([follower(), report(2, 5, Failed)]), None);
        assert_eq!(leader([follower(), report(0, 0, Damaged)]), None, "it has lost its metadata");
        assert_eq!(leader([follower(), report(0, 5, Working)]), None, "it has lost its majority");
        assert_eq!(
            leader([follower(), report(3, 4, Working), report(3, 4, Working)]),
            Some(2),
            "it was just elected"
        );
    }

    #[test]
    fn the_voters_are_known_as_soon_as_the_leader_is() {
        let voters = vec![ReplicaId { node: NodeId(2), incarnation: Incarnation(1) }];
        let members = Some(Members { voters, is_changing: false });
        let elected = ReplicaReport { members: members.clone(), ..report(0, 4, ReplicaState::Working) };
        let replicas = Replicas([(THIS, report(2, 5, ReplicaState::Working)), (NodeId(2), elected)].into());
        assert_eq!(replicas.members(replicas.view(THIS).unwrap().leader), members.as_ref());
    }

    #[test]
    fn a_recovered_group_outranks_a_higher_term() {
        let leading = |node, term, incarnation| {
            let voters = vec![ReplicaId { node: NodeId(node), incarnation: Incarnation(incarnation) }];
            ReplicaReport {
                members: Some(Members { voters, is_changing: false }),
                ..report(node, term, ReplicaState::Working)
            }
        };
        assert_eq!(leader([leading(1, 3, 900), leading(2, 8, 1)]), Some(1));
        assert_eq!(ReplicaReport::from_wire(&leading(1, 3, 900).to_wire(GroupId(4))), leading(1, 3, 900));
    }
}
