//! One question or proposal, from its first attempt to its answer or its deadline.
//!
//! Pauses between turns only, or where a node has enough to do. A group in which no node could name a leader for longer than
//! elections take is given up before the deadline, and while that lasts every further question makes one turn only:
//! callers on the wrong side of a partition hear so at once.

use super::{
    Inner,
    attempt::{Ask, Tried, attempt},
    turn::{Next, Turn},
};
use ashlar_catalog::MetadataError;
use ashlar_runtime::RngExt;
use ashlar_types::{GroupId, NodeId};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Timeout of one attempt, after which the next replica is tried. It is longer than an election, so that few
/// attempts are wasted.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(2);
/// Pause between attempts: random in this range, so that many callers do not come in step.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Inner {
    /// Cancel-safe for queries; a dropped proposal may or may not be applied.
    pub(super) async fn ask<A: Ask>(
        &self,
        group: GroupId,
        ask: A,
        limit: Duration,
    ) -> Result<A::Answer, MetadataError> {
        let clock = &self.env().clock;
        let deadline = clock.monotonic() + limit;
        let mut turn = self.turn::<A>(group);
        let mut maybe_done = false;
        let mut reason = "no node of the group is known";
        // The nodes that are down or cannot read the object, and whether any is of the second kind.
        let (mut useless, mut is_damaged) = (BTreeSet::new(), false);
        loop {
            let now = clock.monotonic();
            if now >= deadline {
                break;
            }
            let mut next = Next::Over;
            if let Some(target) = turn.next() {
                let left = (deadline - now).min(ATTEMPT_LIMIT);
                let tried = attempt(&ask, &self.node, group, target, left).await;
                let is_silent = matches!(tried, Tried::NotSent | Tried::Unknown);
                self.set_silent(target, is_silent);
                let leader = match tried {
                    Tried::Done { value, write_epoch } => {
                        self.answered::<A>(group, target, write_epoch);
                        return Ok(value);
                    }
                    Tried::NotLeader(leader) => {
                        reason = "the group has no leader";
                        leader
                    }
                    Tried::NotSent => {
                        reason = "the group's leader cannot be reached";
                        useless.insert(target);
                        None
                    }
                    Tried::NoSpace if !maybe_done => return Err(MetadataError::NoSpace { group }),
                    // An attempt before may have been applied: only an outcome can say.
                    Tried::Busy | Tried::NoSpace => {
                        // Nobody else would do instead.
                        reason = "the group is overloaded";
                        self.pause(deadline).await;
                        turn = self.turn::<A>(group);
                        continue;
                    }
                    // Only the leader can take it.
                    Tried::Damaged if A::CHANGES => {
                        reason = "the write needs a damaged small object in its destination";
                        break;
                    }
                    Tried::Damaged => {
                        reason = "a small object is damaged";
                        useless.insert(target);
                        is_damaged = true;
                        None
                    }
                    Tried::Unknown => {
                        reason = "the group's leader does not answer";
                        maybe_done = true;
                        None
                    }
                    Tried::Malformed => return Err(MetadataError::Failed("a reply could not be decoded")),
                };
                if is_damaged && self.turn::<A>(group).asks_only(&useless) {
                    return Err(MetadataError::Unavailable { group, reason: MetadataError::VALUE_LOST });
                }
                let may_elect = is_silent && !self.is_down(group);
                next = if may_elect { turn.missed_in_silence() } else { turn.missed(target, leader) };
                self.learn(group, |known| known.leader = leader.filter(|leader| *leader != target));
            }
            if next != Next::Over {
                continue;
            }
            if self.given_up(group) {
                break;
            }
            self.pause(deadline).await;
            turn = self.turn::<A>(group);
        }
        Err(if maybe_done && A::CHANGES {
            MetadataError::Ambiguous { group }
        } else if A::CHANGES && self.node.is_starved(group) {
            // Nobody else leads the group: that space is short says what to do.
            MetadataError::NoSpace { group }
        } else {
            MetadataError::Unavailable { group, reason }
        })
    }

    async fn pause(&self, deadline: Duration) {
        let clock = &self.env().clock;
        let spread = u64::try_from((PAUSE_MAX - PAUSE_MIN).as_millis()).unwrap_or(0);
        let pause = PAUSE_MIN + Duration::from_millis(self.env().rng.below(spread));
        clock.sleep(pause.min(deadline.saturating_sub(clock.monotonic()))).await;
    }

    /// Proposals go to the leader, and to voters to ask for it; queries to this node's own replica, and to any other.
    fn turn<A: Ask>(&self, group: GroupId) -> Turn {
        let map = Arc::clone(&self.map.borrow());
        let Some(replicas) = map.hosted_group(group) else { return Turn::default() };
        let learners = if A::CHANGES { &[][..] } else { &replicas.learners };
        let nodes: Vec<NodeId> = replicas.voters.iter().chain(learners).map(|replica| replica.node).collect();
        let here = self.node.node().filter(|_| !A::CHANGES && self.node.replica(group).is_some());
        let first = here.or(self.known(group).leader);
        let place = self.env().rng.buffered().below(nodes.len().max(1) as u64);
        Turn::new(first, nodes, usize::try_from(place).unwrap_or(0)).postponing(&self.silent.read())
    }

    fn set_silent(&self, node: NodeId, is_silent: bool) {
        let was_silent = self.silent.read().contains(&node);
        if was_silent && !is_silent {
            self.silent.write().remove(&node);
        } else if is_silent && !was_silent && self.node.node() != Some(node) {
            self.silent.write().insert(node);
        }
    }

    /// Records a turn without an answer. Returns `true` if such turns have lasted longer than an election
    /// takes.
    fn given_up(&self, group: GroupId) -> bool {
        let now = self.env().clock.monotonic();
        self.learn(group, |known| known.silent_since = known.silent_since.or(Some(now)));
        self.is_down(group)
    }

    fn is_down(&self, group: GroupId) -> bool {
        let now = self.env().clock.monotonic();
        self.known(group).silent_since.is_some_and(|since| now.saturating_sub(since) >= self.node.patience())
    }
}
