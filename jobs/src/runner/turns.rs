//! Which instances may take their next step. Pure.
//!
//!  - Among the instances of one job, the most urgent goes first, then the one that has waited longest.
//!  - Routine steps of all jobs yield while any rebuild waits or runs.
//!
//! Nothing starves: every eighth turn of a job goes to an instance that has waited long, a routine step yields for
//! at most four times its own duration, and a step that hangs stops counting after a minute.

use super::{Urgency, table::Id};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

const LEASE: Duration = Duration::from_secs(60);
const FAIR_EVERY: u64 = 8;
const FAIR_AFTER: Duration = Duration::from_secs(10);
const YIELD_FACTOR: u32 = 4;
const YIELD_MIN: Duration = Duration::from_secs(1);
const YIELD_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Claim {
    urgency: Urgency,
    /// Of the waiting, or of the step.
    since: Duration,
    /// How long it yields to a rebuild.
    patience: Duration,
    is_granted: bool,
}

impl Claim {
    fn counts(&self, now: Duration) -> bool {
        !self.is_granted || now < self.since + LEASE
    }
}

#[derive(Debug)]
struct Queue {
    lanes: usize,
    granted: u64,
    claims: BTreeMap<u32, Claim>,
}

/// One queue for each job.
#[derive(Debug)]
pub(super) struct Turns(Vec<Queue>);

impl Turns {
    pub(super) fn new(lanes: impl Iterator<Item = usize>) -> Self {
        Self(lanes.map(|lanes| Queue { lanes, granted: 0, claims: BTreeMap::new() }).collect())
    }

    /// Queues the instance, which gives up a turn that it has. `took`: its last step.
    pub(super) fn ask(&mut self, id: Id, urgency: Urgency, took: Duration, now: Duration) {
        let patience = (took * YIELD_FACTOR).clamp(YIELD_MIN, YIELD_MAX);
        self.0[id.job].claims.insert(id.number, Claim { urgency, since: now, patience, is_granted: false });
    }

    /// Whether the instance has its turn. If not, it keeps its place with this urgency.
    pub(super) fn poll(&mut self, id: Id, urgency: Urgency) -> bool {
        self.0[id.job].claims.get_mut(&id.number).is_some_and(|claim| {
            claim.urgency = urgency;
            claim.is_granted
        })
    }

    /// Whether it had a turn or waited for one.
    pub(super) fn leave(&mut self, id: Id) -> bool {
        self.0[id.job].claims.remove(&id.number).is_some()
    }

    /// The instances that get a turn now.
    pub(super) fn grant(&mut self, now: Duration) -> Vec<Id> {
        let mut claims = self.0.iter().flat_map(|queue| queue.claims.values());
        let is_rebuilding =
            claims.any(|claim| matches!(claim.urgency, Urgency::Rebuild { .. }) && claim.counts(now));
        let mut granted = Vec::new();
        for (job, queue) in self.0.iter_mut().enumerate() {
            while let Some(number) = queue.grant(now, is_rebuilding) {
                granted.push(Id { job, number });
            }
        }
        granted
    }
}

impl Queue {
    fn grant(&mut self, now: Duration, is_rebuilding: bool) -> Option<u32> {
        if self.claims.values().filter(|claim| claim.is_granted && claim.counts(now)).count() >= self.lanes {
            return None;
        }
        let yields = |claim: &Claim| {
            is_rebuilding && claim.urgency == Urgency::Routine && now < claim.since + claim.patience
        };
        let is_fair_turn = (self.granted + 1).is_multiple_of(FAIR_EVERY);
        let waiting = self.claims.iter_mut().filter(|(_, claim)| !claim.is_granted && !yields(claim));
        let (number, claim) = waiting.min_by_key(|(_, claim)| {
            let is_owed = is_fair_turn && now >= claim.since + FAIR_AFTER;
            ((!is_owed).then_some(Reverse(claim.urgency)), claim.since)
        })?;
        (claim.is_granted, claim.since) = (true, now);
        self.granted += 1;
        Some(*number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn id(job: usize, number: u32) -> Id {
        Id { job, number }
    }

    #[test]
    fn the_group_that_lacks_most_shards_goes_first_and_keeps_its_place() {
        let mut turns = Turns::new([1].into_iter());
        turns.ask(id(0, 1), Urgency::Rebuild { lacking: 1 }, SECOND, Duration::ZERO);
        for now in 1..4 {
            turns.ask(id(0, 2), Urgency::Rebuild { lacking: 2 }, SECOND, SECOND * now);
            assert_eq!(turns.grant(SECOND * now), [id(0, 2)]);
        }
        turns.leave(id(0, 2));
        assert_eq!(turns.grant(SECOND * 4), [id(0, 1)]);
    }

    #[test]
    fn routine_work_yields_to_a_rebuild_for_a_while_and_prompt_work_does_not() {
        let mut turns = Turns::new([1, 1, 1].into_iter());
        for (job, urgency) in
            [Urgency::Rebuild { lacking: 1 }, Urgency::Routine, Urgency::Prompt].into_iter().enumerate()
        {
            turns.ask(id(job, 0), urgency, SECOND * 2, Duration::ZERO);
        }
        assert_eq!(turns.grant(Duration::ZERO), [id(0, 0), id(2, 0)]);
        assert_eq!(turns.grant(SECOND * 7), []);
        assert_eq!(turns.grant(SECOND * 8), [id(1, 0)]);
    }

    #[test]
    fn a_step_that_hangs_holds_up_other_groups_for_a_minute() {
        let mut turns = Turns::new([1].into_iter());
        (1..=2).for_each(|group| turns.ask(id(0, group), Urgency::Routine, SECOND, Duration::ZERO));
        assert_eq!(turns.grant(Duration::ZERO), [id(0, 1)]);
        assert_eq!((turns.grant(LEASE - SECOND), turns.grant(LEASE)), (vec![], vec![id(0, 2)]));
    }
}
