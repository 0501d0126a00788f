//! Proposals at the leader: admitted, stamped, and awaited.
//!
//! A leader's proposals in flight are bounded in number and bytes. Beyond that, a caller is refused
//! immediately and retries.

use super::{
    clock::{Offset, VoterClocks},
    payload::{Payload, Proposed},
    replica::Replica,
    types::replica,
};
use crate::calls::Refused;
use ashlar_catalog::{
    command::{Command, Entry, Outcome, Refusal},
    encoding::encode,
};
use ashlar_runtime::{ByteBudget, Reservation, sync::lock};
use ashlar_types::Timestamp;
use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Proposals under way at one leader: several flushes' worth.
const PROPOSALS: usize = 4_096;
/// And their bytes: what the largest commands need, and enough of small objects to fill flushes.
const PROPOSAL_BYTES: u64 = 64 << 20;

/// An entry has to fit into a message between nodes, or it would block the log behind it for good.
const COMMAND_BYTES_MAX: usize = ashlar_rpc::MAX_MESSAGE_BYTES - (1 << 20);

/// Between two proposals while a member is brought up and the log is long: about two hundred a second.
const SLOW_PAUSE: Duration = Duration::from_millis(5);

/// Places for proposals under way.
#[derive(Debug)]
pub(super) struct Admission {
    places: Arc<Semaphore>,
    bytes: ByteBudget,
}

/// Given back when dropped.
#[derive(Debug)]
struct ProposalPermit {
    _place: OwnedSemaphorePermit,
    _bytes: Reservation,
}

impl Admission {
    pub(super) fn new() -> Self {
        Self::of(PROPOSALS, PROPOSAL_BYTES)
    }

    fn of(places: usize, bytes: u64) -> Self {
        Self { places: Arc::new(Semaphore::new(places)), bytes: ByteBudget::new(bytes) }
    }

    fn enter(&self, bytes: usize) -> Result<ProposalPermit, Refused> {
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| Refused::Busy)?;
        // Nothing is larger than a message between nodes, which is less than all places together.
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let bytes = self.bytes.try_reserve(bytes).map_err(|_| Refused::Busy)?;
        Ok(ProposalPermit { _place: place, _bytes: bytes })
    }
}

impl Replica {
    /// Housekeeping's proposals: idempotent by themselves.
    pub(crate) async fn propose(&self, command: Command) -> Result<Outcome, Refused> {
        let proposed = Proposed { request: None, command };
        self.propose_encoded(Bytes::from(encode(&proposed)), proposed).await
    }

    /// Leader only: stamps and proposes a command. `read` is what the bytes say. A proposal whose future is dropped may be
    /// applied or not.
    pub(crate) async fn propose_encoded(&self, bytes: Bytes, read: Proposed) -> Result<Outcome, Refused> {
        if let Some(refused) = self.not_leader() {
            return Err(refused);
        }
        // Checked at the leader too: the proposer may run an older release, and so may other replicas.
        let is_too_long =
            matches!(&read.command, Command::System(command) if command.check_lengths().is_err());
        if is_too_long || bytes.len() > COMMAND_BYTES_MAX {
            return Ok(Err(Refusal::EntityTooLarge));
        }
        if self.shared.room.refuses_objects() && read.command.adds() {
            return Err(Refused::NoSpace);
        }
        let _place = self.admission.enter(bytes.len())?;
        if self.state.may_read_damage(&read.command) {
            self.check_values(&read).await?;
        }
        let begun = self.shared.env.clock.monotonic();
        if let Some(turn) = self.catch_up.slows() {
            let _turn = turn.acquire().await.map_err(|_| Refused::NotLeader(None))?;
            self.shared.env.clock.sleep(SLOW_PAUSE).await;
        }
        let outcome = self.proposer.propose(Payload::new(self.stamp()?, bytes, read)).await?;
        self.metrics().proposed(self.shared.env.clock.monotonic().saturating_sub(begun));
        Ok(outcome)
    }

    /// Refuses a command that would read a damaged small object. If no replica has that object, the entry would stop them all.
    #[ashlar_runtime::boxed]
    async fn check_values(&self, proposed: &Proposed) -> Result<(), Refused> {
        let entry =
            Entry { request: proposed.request, stamp: self.stamp()?, command: proposed.command.clone() };
        let state = Arc::clone(&self.state);
        match self.shared.lookup_pool.run(move || state.would_read_damage(&entry)).await {
            Ok(false) => Ok(()),
            Ok(true) => {
                tracing::warn!(group = %self.group, "refused a write that needs a damaged small object; see `ashlar objects --unreadable`");
                Err(Refused::Damaged)
            }
            Err(_) => Err(Refused::NotLeader(None)),
        }
    }

    /// What the group clock shows at this leader. A group without any stamp has nothing to run on from: its leader waits
    /// until it knows a majority's clocks. So does that of a restored group with history, whose first stamp ends the gap.
    fn stamp(&self) -> Result<Timestamp, Refused> {
        let now = self.shared.env.clock.monotonic();
        let applied = self.state.group_state().clock;
        let median = self.voter_clocks().deciding(self.id.node);
        let term = self.raft.metrics().borrow_watched().current_term;
        let mut clock = lock(&self.clock);
        if median.is_none()
            && (applied == Timestamp(0) || self.state.is_in_gap() || clock.awaits_median(term, now))
        {
            return Err(Refused::Busy);
        }
        Ok(clock.stamp(term, now, applied, median))
    }

    /// The wall clocks of the group's voters, as far as this node knows them.
    pub(crate) fn voter_clocks(&self) -> VoterClocks {
        let clock = &self.shared.env.clock;
        let own = Offset::of(clock.wall(), clock.monotonic());
        let known = lock(&self.shared.clocks);
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.voter_ids().map(|voter| replica(voter).node);
        let offset = |node| if node == self.id.node { Some(own) } else { known.of(node) };
        VoterClocks(voters.map(|node| (node, offset(node))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_under_way_is_bounded_in_number_and_bytes() {
        let admission = Admission::of(2, 10 << 10);
        let first = admission.enter(9 << 10).unwrap();
        assert_eq!(admission.enter(2 << 10).unwrap_err(), Refused::Busy);
        let second = admission.enter(1 << 10).unwrap();
        assert_eq!(admission.enter(0).unwrap_err(), Refused::Busy);
        drop(first);
        let third = admission.enter(9 << 10).unwrap();
        drop((second, third));
        assert!(admission.enter(10 << 10).is_ok());
    }
}
