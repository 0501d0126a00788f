//! The invariants of Raft, fed with what replicas show of themselves.
//!
//! D. Ongaro and J. Ousterhout, "In Search of an Understandable Consensus Algorithm", section 5: election safety, log
//! matching, leader completeness, state machine safety. Ballots are ordered by term, then by candidate, as openraft has it: a
//! replica that voted may vote again in the same term for a greater candidate, never for a smaller one. So a term may have
//! leaders one after the other, and a ballot has one. Observations come in the order in which they were made, but may be few:
//! what was not looked at is not judged.

use super::history::Violation;
use std::collections::{BTreeMap, BTreeSet};

/// Under which a replica stands for election and leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    pub term: u64,
    pub candidate: u64,
}

/// Where an entry stands. Two entries of a group at the same index and ballot are the same entry. Of two logs the one that
/// ends with the greater ballot, then with the greater index, is the newer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct At {
    pub ballot: Ballot,
    pub index: u64,
}

/// Of one replica of one group. Replicas are named by node and incarnation in one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observed {
    /// Its process begins, and this is the last vote that it remembers, and the end of its log.
    Opened { vote: Option<Ballot>, last: Option<At> },
    /// It voted, durably.
    Voted { ballot: Ballot },
    /// It was elected. `last`: the end of its log at that moment.
    Leads { ballot: Ballot, last: Option<At> },
    /// An entry of its log, and a digest of what is in it.
    Holds { at: At, digest: u64 },
    /// The replica reported that the entries up to this one are durable.
    Flushed { at: At },
    /// The end of its log is dropped, for that of a leader.
    Truncated,
    /// It knows that the entry is committed.
    Committed { at: At },
    /// It applied the entry, and a digest of what is in it, if that is known.
    Applied { at: At, digest: Option<u64> },
}

/// All replicas of one group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The greatest ballot that each replica voted for.
    promised: BTreeMap<u64, Ballot>,
    /// Up to where each replica said that it has the log.
    flushed: BTreeMap<u64, At>,
    /// Every leader, with the end of its log at its election.
    leaders: BTreeMap<Ballot, Option<At>>,
    held: BTreeMap<At, u64>,
    /// What is committed or applied anywhere, by index.
    decided: BTreeMap<u64, Decided>,
    applied: BTreeMap<u64, u64>,
    gone: BTreeSet<u64>,
    observations: u64,
}

#[derive(Clone, Copy, Debug)]
struct Decided {
    at: At,
    /// Some leader up to this ballot committed it: those after it must have it.
    by: Option<Ballot>,
}

impl Group {
    pub fn observe(&mut self, replica: u64, observed: &Observed) -> Result<(), Violation> {
        self.observations += 1;
        same("a replica that is gone", !self.gone.contains(&replica), || {
            format!("{replica:#x} lost all that it had promised, and goes on: {observed:?}")
        })?;
        match *observed {
            Observed::Opened { vote, last } => {
                let flushed = self.flushed.get(&replica).copied();
                same("entries last", last.map(|at| at.index) >= flushed.map(|at| at.index), || {
                    format!("{replica:#x} had its log up to {flushed:?}, and has it up to {last:?}")
                })?;
                let promised = self.promised.get(&replica).copied();
                same("votes last", vote >= promised, || {
                    format!("{replica:#x} voted for {promised:?} and remembers {vote:?}")
                })?;
                // A crash may occur after a vote is persisted and before it is reported.
                vote.map_or(Ok(()), |vote| self.promise(replica, vote))
            }
            Observed::Voted { ballot } => self.promise(replica, ballot),
            Observed::Leads { ballot, last } => self.leads(replica, ballot, last),
            Observed::Holds { at, digest } => {
                let known = *self.held.entry(at).or_insert(digest);
                same("log matching", known == digest, || {
                    format!("{at:?} is two entries, one on {replica:#x}")
                })
            }
            Observed::Flushed { at } => {
                self.flushed.insert(replica, at);
                Ok(())
            }
            Observed::Truncated => {
                self.flushed.remove(&replica);
                Ok(())
            }
            Observed::Committed { at } => self.decide(replica, at),
            Observed::Applied { at, digest } => {
                self.decide(replica, at)?;
                let Some(digest) = digest else { return Ok(()) };
                let known = *self.applied.entry(at.index).or_insert(digest);
                same("state machine safety", known == digest, || {
                    format!("{at:?} is applied as two entries, one on {replica:#x}")
                })
            }
        }
    }

    /// The replica lost its files: it may do nothing from here on.
    pub fn lost(&mut self, replica: u64) {
        self.gone.insert(replica);
    }

    pub fn observations(&self) -> u64 {
        self.observations
    }

    pub fn leaders(&self) -> usize {
        self.leaders.len()
    }

    fn promise(&mut self, replica: u64, ballot: Ballot) -> Result<(), Violation> {
        let promised = self.promised.entry(replica).or_insert(ballot);
        let known = *promised;
        *promised = known.max(ballot);
        same("one vote a term", ballot >= known, || {
            format!("{replica:#x} voted for {known:?} and then for {ballot:?}")
        })
    }

    fn leads(&mut self, replica: u64, ballot: Ballot, last: Option<At>) -> Result<(), Violation> {
        same("election safety", ballot.candidate == replica && !self.leaders.contains_key(&ballot), || {
            format!("{replica:#x} leads by {ballot:?}, which was somebody else's")
        })?;
        self.promise(replica, ballot)?;
        self.leaders.insert(ballot, last);
        let before = |decided: &&Decided| decided.by.is_some_and(|by| by < ballot);
        let newest = self.decided.values().rev().find(before).map(|decided| decided.at);
        complete(ballot, last, newest)
    }

    fn decide(&mut self, replica: u64, at: At) -> Result<(), Violation> {
        let by = self.promised.get(&replica).copied();
        let new = !self.decided.contains_key(&at.index);
        let known = self.decided.entry(at.index).or_insert(Decided { at, by });
        let first = known.at;
        same("state machine safety", first == at, || {
            format!("index {} is {first:?} and, on {replica:#x}, {at:?}", at.index)
        })?;
        let earlier = by.is_some() && (known.by.is_none() || by < known.by);
        if earlier {
            known.by = by;
        }
        let Some(by) = by.filter(|_| new || earlier) else { return Ok(()) };
        // A commit may be reported late, after other leaders have been elected.
        self.leaders
            .iter()
            .rev()
            .take_while(|(ballot, _)| **ballot > by)
            .try_for_each(|(ballot, last)| complete(*ballot, *last, Some(at)))
    }
}

/// A leader's log contains everything that was committed under an earlier ballot.
fn complete(ballot: Ballot, last: Option<At>, committed: Option<At>) -> Result<(), Violation> {
    same("leader completeness", last >= committed, || {
        format!("{ballot:?} began with a log up to {last:?}, and {committed:?} was committed before")
    })
}

fn same(rule: &'static str, holds: bool, what: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::new(rule, what())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ballot(term: u64, candidate: u64) -> Ballot {
        Ballot { term, candidate }
    }

    /// Of the leader with the number of the term.
    fn at(index: u64, term: u64) -> At {
        At { ballot: ballot(term, term), index }
    }

    fn judge(observed: &[(u64, Observed)]) -> Result<(), &'static str> {
        let mut group = Group::default();
        observed
            .iter()
            .try_for_each(|(replica, observed)| group.observe(*replica, observed).map_err(|v| v.rule))
    }

    #[test]
    fn a_history_of_a_group_passes() {
        let history = [
            (1, Observed::Opened { vote: None, last: None }),
            (1, Observed::Voted { ballot: ballot(1, 1) }),
            (2, Observed::Voted { ballot: ballot(1, 1) }),
            (1, Observed::Leads { ballot: ballot(1, 1), last: None }),
            (1, Observed::Holds { at: at(1, 1), digest: 7 }),
            (2, Observed::Holds { at: at(1, 1), digest: 7 }),
            (1, Observed::Committed { at: at(1, 1) }),
            (2, Observed::Applied { at: at(1, 1), digest: Some(7) }),
            // A greater candidate of the same term, and a replica that persisted more than it reported.
            (3, Observed::Voted { ballot: ballot(1, 2) }),
            (3, Observed::Opened { vote: Some(ballot(2, 2)), last: None }),
            (2, Observed::Leads { ballot: ballot(2, 2), last: Some(at(1, 1)) }),
            // An uncommitted entry is replaced by another one.
            (1, Observed::Holds { at: at(2, 1), digest: 8 }),
            (2, Observed::Holds { at: at(2, 2), digest: 9 }),
            (1, Observed::Flushed { at: at(2, 1) }),
            (1, Observed::Truncated),
            (1, Observed::Opened { vote: Some(ballot(1, 1)), last: Some(at(1, 1)) }),
            (1, Observed::Voted { ballot: ballot(2, 2) }),
            (1, Observed::Applied { at: at(2, 2), digest: Some(9) }),
        ];
        assert_eq!(judge(&history), Ok(()));
    }

    #[test]
    fn an_entry_that_a_later_leader_committed_may_be_unknown_to_one_between() {
        let history = [
            (1, Observed::Leads { ballot: ballot(1, 1), last: None }),
            (1, Observed::Holds { at: at(1, 1), digest: 7 }),
            (2, Observed::Leads { ballot: ballot(2, 2), last: None }),
            (1, Observed::Leads { ballot: ballot(3, 1), last: Some(at(1, 1)) }),
            (1, Observed::Committed { at: at(1, 1) }),
        ];
        assert_eq!(judge(&history), Ok(()));
    }

    #[test]
    fn a_vote_found_at_startup_counts_like_one_that_was_reported() {
        let history = [
            (1, Observed::Voted { ballot: ballot(1, 1) }),
            (2, Observed::Leads { ballot: ballot(2, 2), last: None }),
            (1, Observed::Opened { vote: Some(ballot(2, 2)), last: None }),
            (1, Observed::Committed { at: at(1, 2) }),
        ];
        assert_eq!(judge(&history), Ok(()));
    }

    #[test]
    fn each_invariant_is_seen_broken() {
        let broken = [
            (
                "election safety",
                vec![
                    (1, Observed::Leads { ballot: ballot(1, 1), last: None }),
                    (2, Observed::Leads { ballot: ballot(1, 1), last: None }),
                ],
            ),
            (
                "one vote a term",
                vec![
                    (1, Observed::Voted { ballot: ballot(1, 2) }),
                    (1, Observed::Voted { ballot: ballot(1, 1) }),
                ],
            ),
            (
                "votes last",
                vec![
                    (1, Observed::Voted { ballot: ballot(1, 2) }),
                    (1, Observed::Opened { vote: Some(ballot(1, 1)), last: None }),
                ],
            ),
            (
                "entries last",
                vec![
                    (1, Observed::Flushed { at: at(3, 1) }),
                    (1, Observed::Opened { vote: None, last: Some(at(2, 1)) }),
                ],
            ),
            (
                "log matching",
                vec![
                    (1, Observed::Holds { at: at(1, 1), digest: 7 }),
                    (2, Observed::Holds { at: at(1, 1), digest: 8 }),
                ],
            ),
            (
                "leader completeness",
                vec![
                    (1, Observed::Voted { ballot: ballot(1, 1) }),
                    (1, Observed::Committed { at: at(3, 1) }),
                    (2, Observed::Leads { ballot: ballot(2, 2), last: Some(at(2, 1)) }),
                ],
            ),
            // Heard of after the election.
            (
                "leader completeness",
                vec![
                    (1, Observed::Voted { ballot: ballot(1, 1) }),
                    (2, Observed::Leads { ballot: ballot(2, 2), last: Some(at(2, 1)) }),
                    (1, Observed::Committed { at: at(3, 1) }),
                ],
            ),
            (
                "state machine safety",
                vec![
                    (1, Observed::Committed { at: at(1, 1) }),
                    (2, Observed::Applied { at: at(1, 2), digest: None }),
                ],
            ),
            (
                "state machine safety",
                vec![
                    (1, Observed::Applied { at: at(1, 1), digest: Some(1) }),
                    (2, Observed::Applied { at: at(1, 1), digest: Some(2) }),
                ],
            ),
        ];
        for (rule, history) in broken {
            assert_eq!(judge(&history), Err(rule), "{history:?}");
        }
    }

    #[test]
    fn a_replica_that_lost_its_files_may_not_continue() {
        let mut group = Group::default();
        group.observe(1, &Observed::Voted { ballot: ballot(1, 1) }).unwrap();
        group.lost(1);
        assert!(group.observe(1, &Observed::Voted { ballot: ballot(2, 1) }).is_err());
        assert!(group.observe(2, &Observed::Voted { ballot: ballot(2, 1) }).is_ok());
    }
}
