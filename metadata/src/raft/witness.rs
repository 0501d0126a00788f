//! A follower's read in one round trip instead of two.
//!
//! A leader may give a read index once a majority has shown, after the read began, that it follows no later leader. A
//! follower can show that in its request, by the vote that it holds. With at most three voters, that follower and the
//! leader are a majority, so no heartbeats are needed. No clock is involved.
//!
//! Both sides read Raft's state in its own task. Its metrics would not do: they can lag behind a vote that was granted.

use super::{
    types::{LogId, RaftTypes, Vote},
    wire,
};
use openraft::{RaftState, ServerState};
use std::collections::BTreeSet;

/// The part of Raft's state that decides whether a witness is enough.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) leads: bool,
    pub(super) vote: Vote,
    pub(super) committed: Option<LogId>,
    /// The voters of the latest membership in the log: two sets during a change.
    pub(super) voters: &'a [BTreeSet<u64>],
}

impl<'a> View<'a> {
    pub(super) fn of(state: &'a RaftState<RaftTypes>) -> Self {
        Self {
            leads: state.server_state == ServerState::Leader,
            vote: *state.vote_ref(),
            committed: state.local_committed().copied(),
            voters: state.membership_state.effective().membership().get_joint_config(),
        }
    }

    /// The read index for the witness, or `None` if the leader has to ask a majority.
    pub(super) fn index_for(self, witness: wire::Witness) -> Option<u64> {
        let leader = self.vote.leader_id;
        // Until a leader has committed an entry of its own, it does not know what its predecessors committed.
        let committed = self.committed.filter(|committed| committed.leader_id == leader)?;
        let follows = self.leads && Vote::from(witness.vote) == self.vote;
        (follows && are_a_majority(self.voters, leader.node_id, witness.follower)).then_some(committed.index)
    }
}

pub(super) fn are_a_majority(voters: &[BTreeSet<u64>], leader: u64, follower: u64) -> bool {
    let has_both = |set: &BTreeSet<u64>| set.contains(&leader) && set.contains(&follower);
    leader != follower && matches!(voters, [set] if set.len() <= 3 && has_both(set))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elected(term: u64, leader: u64) -> Vote {
        Vote::new_committed(term, leader)
    }

    fn entry(vote: Vote, index: u64) -> Option<LogId> {
        Some(LogId::new(vote.leader_id, index))
    }

    #[test]
    fn a_witness_is_enough_only_if_it_completes_a_majority_for_a_leader_that_knows_all_commits() {
        let (vote, three) = (elected(7, 1), [BTreeSet::from([1, 2, 3])]);
        let view = View { leads: true, vote, committed: entry(vote, 40), voters: &three };
        let witness = |follower, vote: Vote| wire::Witness { follower, vote: vote.into() };
        assert_eq!(view.index_for(witness(2, vote)), Some(40));

        for (follower, vote) in
            [(4, vote), (1, vote), (2, elected(8, 1)), (2, elected(6, 1)), (2, Vote::new(7, 2))]
        {
            assert_eq!(view.index_for(witness(follower, vote)), None, "{follower} with {vote}");
        }
        let (four, without_leader) = ([BTreeSet::from([1, 2, 3, 4])], [BTreeSet::from([2, 3, 4])]);
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
        for view in [
            View { leads: false, ..view },
            View { committed: None, ..view },
            View { committed: entry(elected(6, 1), 40), ..view },
            View { voters: &four, ..view },
            View { voters: &without_leader, ..view },
            View { voters: &joint, ..view },
        ] {
            assert_eq!(view.index_for(witness(2, vote)), None, "{view:?}");
        }
    }
}
