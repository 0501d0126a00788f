//! The order in which nodes are asked.
//!
//! No I/O. A turn tries every node of a group once, any hinted leader first; then it starts over.

use ashlar_types::NodeId;
use std::collections::BTreeSet;

/// Hints followed in a row: nodes that name each other must not spin.
const HINTS_IN_A_ROW: u32 = 2;

/// Nodes in the order in which they are asked.
#[derive(Debug, Default)]
pub(super) struct Turn {
    waiting: Vec<NodeId>,
    hint: Option<NodeId>,
    hints: u32,
    /// The last node that has answered in this turn.
    answering: Option<NodeId>,
}

/// What follows an answer that was none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Another node leads, as the one asked says: it can be asked at once.
    Hint,
    /// Others are left in this turn.
    Other,
    /// All were asked.
    Over,
}

impl Turn {
    /// `first` is asked first if there is one, the others from a place that the caller draws.
    pub(super) fn new(first: Option<NodeId>, mut others: Vec<NodeId>, place: usize) -> Self {
        let count = others.len().max(1);
        others.rotate_left(place % count);
        others.retain(|node| Some(*node) != first);
        // Taken from the end.
        others.reverse();
        others.extend(first);
        Self { waiting: others, ..Self::default() }
    }

    /// These nodes are asked last, because one that has lost power costs a whole attempt.
    pub(super) fn postponing(mut self, silent: &BTreeSet<NodeId>) -> Self {
        self.waiting.sort_by_key(|node| !silent.contains(node));
        self
    }

    pub(super) fn asks_only(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.waiting.iter().all(|node| nodes.contains(node))
    }

    pub(super) fn next(&mut self) -> Option<NodeId> {
        if let Some(hint) = self.hint.take() {
            self.waiting.retain(|node| *node != hint);
            return Some(hint);
        }
        self.hints = 0;
        self.waiting.pop()
    }

    /// A node was silent. An election may have ended meanwhile, so one that has answered is asked again before the
    /// next attempt is spent on a node that may be down too.
    pub(super) fn missed_in_silence(&mut self) -> Next {
        if self.waiting.is_empty() {
            return Next::Over;
        }
        self.waiting.extend(self.answering.take().filter(|_| self.hints == 0));
        Next::Other
    }

    /// `asked` does not lead, but has perhaps named the leader.
    pub(super) fn missed(&mut self, asked: NodeId, leader: Option<NodeId>) -> Next {
        self.answering = Some(asked);
        match leader.filter(|leader| *leader != asked) {
            Some(leader) if self.hints < HINTS_IN_A_ROW => {
                self.hints += 1;
                self.hint = Some(leader);
                Next::Hint
            }
            Some(_) | None if self.waiting.is_empty() => Next::Over,
            Some(_) | None => Next::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u32]) -> Vec<NodeId> {
        numbers.iter().map(|number| NodeId(*number)).collect()
    }

    #[test]
    fn every_node_is_asked_once_a_turn_and_the_preferred_one_first() {
        let mut turn = Turn::new(Some(NodeId(3)), nodes(&[1, 2, 3, 4]), 1);
        let asked: Vec<_> = std::iter::from_fn(|| turn.next()).collect();
        assert_eq!(asked, nodes(&[3, 2, 4, 1]));
        let mut turn = Turn::new(None, nodes(&[1, 2]), 7);
        assert_eq!(std::iter::from_fn(|| turn.next()).collect::<Vec<_>>(), nodes(&[2, 1]));
        assert_eq!(Turn::new(None, vec![], 7).next(), None);
    }

    #[test]
    fn silent_nodes_are_asked_last() {
        let silent = [NodeId(3), NodeId(4)].into();
        let mut turn = Turn::new(Some(NodeId(3)), nodes(&[1, 2, 3, 4]), 1).postponing(&silent);
        assert_eq!(std::iter::from_fn(|| turn.next()).collect::<Vec<_>>(), nodes(&[2, 1, 3, 4]));
    }

    #[test]
    fn an_election_costs_a_request_one_silent_node_and_not_all() {
        let mut turn = Turn::new(None, nodes(&[1, 2, 3, 4]), 0);
        assert_eq!((turn.next(), turn.missed(NodeId(1), None)), (Some(NodeId(1)), Next::Other));
        assert_eq!((turn.next(), turn.missed_in_silence()), (Some(NodeId(2)), Next::Other));
        assert_eq!((turn.next(), turn.missed(NodeId(1), Some(NodeId(4)))), (Some(NodeId(1)), Next::Hint));
        // A node that names a silent leader is not asked again, so the turn ends.
        assert_eq!((turn.next(), turn.missed_in_silence()), (Some(NodeId(4)), Next::Other));
        assert_eq!((turn.next(), turn.missed_in_silence()), (Some(NodeId(3)), Next::Over));
    }

    #[test]
    fn hints_are_followed_at_once_but_not_in_circles() {
        let mut turn = Turn::new(None, nodes(&[1, 2, 3]), 0);
        assert_eq!(turn.next(), Some(NodeId(1)));
        assert_eq!(turn.missed(NodeId(1), Some(NodeId(2))), Next::Hint);
        assert_eq!(turn.next(), Some(NodeId(2)));
        assert_eq!(turn.missed(NodeId(2), Some(NodeId(1))), Next::Hint);
        assert_eq!(turn.next(), Some(NodeId(1)));
        assert_eq!(turn.missed(NodeId(1), Some(NodeId(2))), Next::Other);
        assert_eq!(turn.next(), Some(NodeId(3)));
        assert_eq!(turn.missed(NodeId(3), Some(NodeId(3))), Next::Over);
        assert_eq!(turn.next(), None);
    }
}
