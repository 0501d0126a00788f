//! One replica of one group: log, tables and Raft together, and what the rest of the crate may ask of them.
//!
//! Lifecycle: open -> (initialize, once per group) -> propose, query, answer messages -> shut down. A replica whose log or
//! engine failed stays in place, answers nothing and says so in its status.

mod open;
mod status;

pub(super) use open::open_parts;

use super::types::RaftEntry;
use super::{
    catch_up::{CatchUp, Progress},
    clock::{GroupClock, WallClocks},
    contact::Contact,
    machine::{Machine, OnChange, SnapshotData},
    network::AddressBook,
    propose::Admission,
    proposer::Proposer,
    read::Reads,
    runtime::{Runtime, Ticks},
    sending::Sending,
    settings::RaftSettings,
    spool::{Spool, Way, spill},
    status::{LastEntry, Role},
    types::{LogId, RaftTypes, SnapshotMeta, replica},
    watch::RaftWatch,
    wire,
};
use crate::{
    calls::{self, Refused},
    log::{CurrentLog, LogError, LogStore},
    metrics::GroupMetrics,
    space::FreeSpace,
};
use ashlar_catalog::{
    encoding::{decode, encode},
    state::{StateError, StateMachine},
};
use ashlar_kv::Failure;
use ashlar_kv::{Kv, KvError};
use ashlar_rpc::{Method, Peers};
use ashlar_runtime::{Env, Opaque, Pool, RngExt, sync::Mutex};
use ashlar_types::{GroupId, ReplicaId};
use openraft::{
    ChangeMembers, EmptyNode, Raft, ServerState, Snapshot,
    async_runtime::watch::WatchReceiver as _,
    errors::{ForwardToLeader, InitializeError, RaftError},
    raft::VoteRequest,
    storage::RaftLogStorage as _,
};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Makes or opens the tables of a group in a directory. Blocks.
pub type OpenKv = Arc<dyn Fn(&Path) -> Result<Arc<dyn Kv>, KvError> + Send + Sync>;

/// What all replicas of a node share.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) env: Env,
    pub(crate) peers: Peers,
    pub(crate) book: AddressBook,
    /// Applies, snapshots and reads of the log.
    pub(crate) apply_pool: Pool,
    /// Queries that may scan.
    pub(crate) query_pool: Pool,
    /// Other queries that miss the cache. They never wait behind a listing.
    pub(crate) lookup_pool: Pool,
    pub(crate) settings: RaftSettings,
    pub(crate) ticks: Ticks,
    pub(crate) log: CurrentLog,
    pub(crate) room: Arc<FreeSpace>,
    pub(crate) open_kv: OpenKv,
    pub(crate) on_change: OnChange,
    pub(crate) watch: Option<RaftWatch>,
    /// The wall clocks of other nodes.
    pub(crate) clocks: Arc<Mutex<WallClocks>>,
}

/// Why a replica could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("cannot use the group's tables")]
    Kv(#[from] KvError),
    #[error("cannot use the group's tables")]
    State(#[from] StateError),
    #[error("cannot access the replica's files")]
    Io(#[from] io::Error),
    #[error("the Raft timeouts contradict each other")]
    Settings,
    #[error("cannot start Raft: {0}")]
    Raft(String),
    /// It has voted, and what it promised is gone with its files: the map has to list a new incarnation.
    #[error("the group expects a replica whose files are missing")]
    Lost,
    /// The entries in the gap can no longer be applied: the tables must come from another replica.
    #[error("the tables are older than the first entry of the Raft log")]
    TablesBehind,
    #[error("the tables are damaged: {0}")]
    TablesDamaged(String),
    /// Too few of the group's other replicas answer.
    #[error("too few other replicas respond to determine whether this replica existed before")]
    NotSure,
}

/// Whether a replica is a member of its group, by what took effect last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Membership {
    Member,
    NotMember,
}

/// How the Raft members of a group differ from what the map wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    AddLearner(u64),
    SetVoters(BTreeSet<u64>),
    Remove(BTreeSet<u64>),
}

pub(crate) struct Replica {
    pub(crate) group: GroupId,
    pub(crate) id: ReplicaId,
    pub(super) raft: Opaque<Raft<RaftTypes, Machine>>,
    pub(super) state: Arc<StateMachine>,
    log: LogStore,
    pub(super) shared: Shared,
    pub(super) reads: Reads,
    dir: PathBuf,
    pub(super) clock: Mutex<GroupClock>,
    pub(super) admission: Admission,
    pub(super) proposer: Proposer,
    pub(super) contact: Mutex<Contact>,
    /// Until when this replica helps nobody to an election, by the timer.
    pub(super) quiet_until: Option<Duration>,
    /// No majority agrees with these tables: nothing is answered from them.
    frozen: AtomicBool,
    /// The rows are known not to be what was applied.
    suspect: AtomicBool,
    has_counted_damage: AtomicBool,
    /// It has committed what its group never has: nothing is answered from it, and it is given up.
    ahead: AtomicBool,
    /// Its tables stopped because the device was full.
    starved: Arc<AtomicBool>,
    /// What it had applied when it opened. Openraft reports nothing until its task has run for the first time.
    pub(super) applied_at_start: Option<u64>,
    seen: Mutex<status::Seen>,
    pub(super) catch_up: Arc<CatchUp>,
    metrics: GroupMetrics,
}

impl Replica {
    /// Stops serving requests from this replica. The Raft member keeps running, so that nothing is lost.
    pub(crate) fn freeze(&self) {
        if !self.frozen.swap(true, Ordering::Relaxed) {
            tracing::error!(
                group = %self.group,
                "the replicas of a metadata group differ and no majority agrees; the group is frozen"
            );
        }
    }

    /// The rows here are not what was applied: to be replaced when the group's leader compares.
    pub(crate) fn suspect(&self) {
        self.suspect.store(true, Ordering::Relaxed);
    }

    /// Whether the replica has stopped, apparently for lack of space or file handles.
    pub(crate) fn is_starved(&self) -> bool {
        let (room, now) = (&self.shared.room, self.shared.env.clock.monotonic());
        let lately = || room.was_short(now) || room.was_out_of_files(now);
        self.state.failure() == Some(Failure::Starved)
            || self.status().role == Role::Stopped && (self.starved.load(Ordering::Relaxed) || lately())
    }

    pub(crate) fn has_damaged_tables(&self) -> bool {
        matches!(self.state.failure(), Some(Failure::Damaged | Failure::DamagedValue))
    }

    pub(super) fn ahead(&self) {
        self.ahead.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_ahead(&self) -> bool {
        self.ahead.load(Ordering::Relaxed)
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::Relaxed)
    }

    pub(crate) fn metrics(&self) -> &GroupMetrics {
        &self.metrics
    }

    /// From time to time: looks after members that are being brought up, and shows how the replica is.
    pub(crate) fn tend(&self) {
        // Raises the alert of the scrub for damage that a read has found and that cannot be repaired yet.
        let is_damaged = self.has_damaged_tables();
        if !self.has_counted_damage.swap(is_damaged, Ordering::Relaxed) && is_damaged {
            self.metrics.digest_mismatches.increment(1);
        }
        let now = self.shared.env.clock.monotonic();
        let has_room = !self.shared.room.is_short();
        self.log.keep_after(self.state.archived_index().filter(|_| has_room));
        let first = self.log.first_indexed();
        let progress = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.replication.as_ref().map(|members| Progress {
                last: entries(metrics.last_log_index),
                has_room,
                purged: first,
                members: members.iter().map(|(id, matched)| (*id, matched.map(|id| id.index))).collect(),
            })
        };
        self.catch_up.observe(now, progress.as_ref());
        let (applied, limit) = (self.applied().unwrap_or(0), self.shared.settings.overflow_entries);
        if self.catch_up.holds() && applied.saturating_sub(first) > limit {
            self.log.overflow(applied - limit / 2, spill(&self.shared.env, &self.dir));
        }
        self.status();
    }

    /// Takes the next step towards [`LogStore::early_purge`]. Returns whether it waits for a flush of the tables.
    pub(crate) async fn purge_early(&self) -> bool {
        let may_flush = !self.shared.room.is_short() && !self.catch_up.holds();
        let Some(index) = self.log.early_purge().filter(|_| may_flush) else { return false };
        let is_covered = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_reached = |id: &Option<LogId>| id.is_some_and(|id| id.index >= index);
            let mut members = metrics.replication.iter().flat_map(|members| members.values());
            if is_reached(&metrics.purged) || !is_reached(&metrics.last_applied) || !members.all(is_reached) {
                return false;
            }
            is_reached(&metrics.snapshot)
        };
        if is_covered {
            // Only a replica that has stopped refuses, and it reports that itself.
            let _ = self.scoped(self.raft.trigger().purge_log(index)).await;
            return false;
        }
        self.scoped(self.raft.trigger().snapshot()).await.is_ok()
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen.load(Ordering::Relaxed)
    }

    pub(crate) fn state(&self) -> &StateMachine {
        &self.state
    }

    pub(crate) fn state_shared(&self) -> Arc<StateMachine> {
        Arc::clone(&self.state)
    }

    /// `None`: there is none, or the log has failed.
    pub(crate) async fn last_entry(&self) -> Option<LastEntry> {
        let last = self.log.clone().get_log_state().await.ok()?.last_log_id?;
        Some(LastEntry { term: last.leader_id.term, index: last.index })
    }

    /// No more than `bytes` of them, but at least one. Purged ones are left out.
    pub(crate) async fn entries(&self, indexes: Range<u64>, bytes: usize) -> io::Result<Vec<RaftEntry>> {
        self.log.read(indexes, bytes).await
    }

    pub(crate) fn has_log_bytes(&self, indexes: Range<u64>, bytes: u64) -> bool {
        self.log.has_bytes(indexes, bytes)
    }

    pub(crate) fn leads(&self) -> bool {
        self.not_leader().is_none()
    }

    /// Openraft draws and spawns inside a seed scope only. Boxed: its futures take tens of kilobytes.
    pub(super) async fn scoped<F: Future>(&self, call: F) -> F::Output {
        Runtime::scope(self.shared.env.rng.buffered().u64(), Box::pin(call)).await
    }

    /// Whether the group has begun, as far as this replica knows.
    pub(crate) async fn is_initialized(&self) -> bool {
        // A replica that failed has begun, or nobody could tell.
        self.scoped(self.raft.is_initialized()).await.unwrap_or(true)
    }

    /// Begins a new group with these voters. Beginning twice is refused by Raft and fine.
    pub(crate) async fn initialize(&self, voters: &[ReplicaId]) -> Result<(), String> {
        let members: BTreeMap<u64, EmptyNode> =
            voters.iter().map(|voter| (voter.raft_id(), EmptyNode {})).collect();
        match self.scoped(self.raft.initialize(members)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Openraft queues for the leader; asking it first spares the round trip.
    pub(super) fn not_leader(&self) -> Option<Refused> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if self.is_frozen() {
            return Some(Refused::NotLeader(None));
        }
        let leads = metrics.state == ServerState::Leader;
        (!leads).then(|| Refused::NotLeader(metrics.current_leader.map(|leader| replica(leader).node)))
    }

    /// Answers a Raft message; `None` if this replica cannot.
    pub(crate) async fn message(&self, method: Method, payload: &[u8]) -> Option<Vec<u8>> {
        match method {
            calls::APPEND => self.append(payload).await,
            calls::VOTE | calls::PRE_VOTE if self.is_quiet() => None,
            calls::VOTE => {
                let reply = self.scoped(self.raft.vote(self.vote_request(payload)?)).await.ok()?;
                Some(encode(&wire::VoteReply::from(reply)))
            }
            calls::PRE_VOTE => {
                let reply = self.scoped(self.raft.pre_vote(self.vote_request(payload)?)).await.ok()?;
                Some(encode(&wire::VoteReply::from(reply)))
            }
            calls::TRANSFER_LEADER => {
                let request: wire::TransferRequest = decode(payload).ok()?;
                let reply = self.scoped(self.raft.handle_transfer_leader(request.into())).await.ok()?;
                Some(encode(&wire::TransferReply::from(reply)))
            }
            Method(_) => None,
        }
    }

    fn vote_request(&self, payload: &[u8]) -> Option<VoteRequest<RaftTypes>> {
        let request: wire::VoteRequest = decode(payload).ok()?;
        Some(request.received(self.raft.metrics().borrow_watched().vote))
    }

    /// Where a snapshot is received into.
    pub(crate) async fn spool(&self) -> io::Result<Spool> {
        let (disk, dir) = (Arc::clone(&self.shared.env.disk), self.dir.clone());
        let (pool, number) = (self.shared.query_pool.clone(), self.shared.env.rng.u64());
        self.blocking(move || Spool::create(disk, pool, &dir, Way::In, number)).await
    }

    pub(crate) async fn spool_piece(&self, mut spool: Spool, piece: bytes::Bytes) -> io::Result<Spool> {
        self.blocking(move || spool.push(&piece).map(|()| spool)).await
    }

    /// The tables as they are now, for a replica that lost its own.
    pub(crate) async fn dump(&self) -> io::Result<Sending> {
        let state = Arc::clone(&self.state);
        let snapshot = self.blocking(move || state.snapshot().map_err(io::Error::other)).await?;
        Ok(Sending::begin(&self.shared.env, &self.shared.query_pool, &self.dir, snapshot).await)
    }

    /// Whether the snapshot ends at a committed entry. Openraft then confirms it without reading its data.
    pub(crate) fn has_committed(&self, head: &wire::SnapshotHead) -> bool {
        let meta = SnapshotMeta::from(head.position.clone());
        meta.last_log_id <= self.raft.metrics().borrow_watched().local_committed
    }

    /// Installs a snapshot, and returns the reply for its sender.
    pub(crate) async fn install(&self, head: wire::SnapshotHead, snapshot: SnapshotData) -> Option<Vec<u8>> {
        let snapshot = Snapshot { meta: head.position.into(), snapshot };
        let reply = self.scoped(self.raft.install_full_snapshot(head.vote.into(), snapshot)).await;
        reply.ok().map(|reply| encode(&wire::SnapshotReply::from(reply)))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.shared.apply_pool.run(call).await.map_err(io::Error::other)?
    }

    /// Leader only: whether a replica is a member; `None` if that is not known or being changed.
    pub(crate) async fn membership_of(&self, id: ReplicaId) -> Option<Membership> {
        if self.not_leader().is_some() {
            return None;
        }
        // A majority confirms that this replica leads.
        self.reads.index().await.ok()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let settled = metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
            && metrics.membership_config.membership().get_joint_config().len() == 1;
        let member = metrics.membership_config.membership().get_node(&id.raft_id()).is_some();
        settled.then_some(if member { Membership::Member } else { Membership::NotMember })
    }

    /// Leader only: the next step that brings the Raft members closer to what the map wants. It adds none of `absent`.
    pub(crate) fn next_change(
        &self,
        voters: &BTreeSet<u64>,
        learners: &BTreeSet<u64>,
        absent: &BTreeSet<u64>,
    ) -> Option<MemberChange> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let members = metrics.membership_config.membership();
        let present: BTreeSet<u64> = members.nodes().map(|(id, _)| *id).collect();
        if let Some(missing) = voters.union(learners).find(|id| !present.contains(id) && !absent.contains(id))
        {
            return Some(MemberChange::AddLearner(*missing));
        }
        let voting: BTreeSet<u64> = members.voter_ids().collect();
        if voting != *voters || members.get_joint_config().len() > 1 {
            // A voter that has yet to catch up would stall every commit that needs it.
            let last = metrics.last_log_index.unwrap_or(0);
            let caught_up = |id: &u64| {
                let matched = metrics.replication.as_ref().and_then(|known| known.get(id).copied().flatten());
                matched.is_some_and(|matched| matched.index + CAUGHT_UP_ENTRIES >= last)
            };
            let ready = |id: &u64| voting.contains(id) || *id == self.id.raft_id() || caught_up(id);
            let go = !voters.is_empty() && voters.iter().all(ready);
            return go.then(|| MemberChange::SetVoters(voters.clone()));
        }
        let extra: BTreeSet<u64> =
            present.iter().filter(|id| !voters.contains(id) && !learners.contains(id)).copied().collect();
        (!extra.is_empty()).then_some(MemberChange::Remove(extra))
    }

    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<(), String> {
        let changed = match change {
            MemberChange::AddLearner(id) => self.scoped(self.raft.add_learner(id, EmptyNode {}, false)).await,
            MemberChange::SetVoters(voters) => {
                let change = ChangeMembers::ReplaceAllVoters(voters);
                self.scoped(self.raft.change_membership(change, true)).await
            }
            MemberChange::Remove(ids) => {
                self.scoped(self.raft.change_membership(ChangeMembers::RemoveNodes(ids), true)).await
            }
        };
        changed.map(|_| ()).map_err(|error| error.to_string())
    }

    /// Leader only: asks a voter that has the whole log to take over. `false`: it is not ready.
    pub(crate) async fn hand_over(&self, to: ReplicaId) -> bool {
        let to = to.raft_id();
        let ready = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let votes = metrics.membership_config.voter_ids().any(|voter| voter == to);
            let matched = metrics.replication.as_ref().and_then(|known| known.get(&to).copied().flatten());
            metrics.state == ServerState::Leader
                && votes
                && matched
                    .is_some_and(|matched| Some(matched.index + HAND_OVER_ENTRIES) >= metrics.last_log_index)
        };
        ready && self.scoped(self.raft.trigger().transfer_leader(to)).await.is_ok()
    }

    /// Stops Raft, flushes the tables and lets go of all files.
    pub(crate) async fn shut_down(&self) {
        self.halt().await;
        let state = Arc::clone(&self.state);
        let flushed = self.shared.apply_pool.run(move || state.persist()).await;
        if let Ok(Err(error)) = flushed {
            tracing::warn!(group = %self.group, %error, "cannot flush the metadata tables at shutdown");
        }
        // Openraft's workers end on their own a moment after its core; they hold the tables until then.
        let deadline = self.shared.env.clock.monotonic() + RELEASE_LIMIT;
        while Arc::strong_count(&self.state) > 1 && self.shared.env.clock.monotonic() < deadline {
            self.shared.env.clock.sleep(RELEASE_POLL).await;
        }
    }

    /// [`Self::shut_down`] for a replica whose directory is about to be renamed. Dropping the tables flushes them,
    /// so this waits for the calls that still hold the replica.
    pub(crate) async fn close(self: Arc<Self>) {
        self.shut_down().await;
        let deadline = self.shared.env.clock.monotonic() + RELEASE_LIMIT;
        while Arc::strong_count(&self) > 1 && self.shared.env.clock.monotonic() < deadline {
            self.shared.env.clock.sleep(RELEASE_POLL).await;
        }
    }

    /// Stops without flushing the tables, as a crash would.
    pub(crate) async fn halt(&self) {
        self.reads.stop();
        if self.scoped(self.raft.shutdown()).await.is_err() {
            tracing::warn!(group = %self.group, "Raft had stopped with a panic");
        }
        // What waited has been refused.
        self.proposer.stop();
        self.log.close().await;
    }
}

/// Indexes begin at 0: how many entries end with one.
fn entries(index: Option<u64>) -> u64 {
    index.map_or(0, |index| index + 1)
}

/// A learner this close to the leader's log may vote.
const CAUGHT_UP_ENTRIES: u64 = 1_000;
/// A voter this close to the leader's log has the rest before it stands for election.
const HAND_OVER_ENTRIES: u64 = 16;
const RELEASE_LIMIT: Duration = Duration::from_secs(10);
const RELEASE_POLL: Duration = Duration::from_millis(5);

pub(super) fn forward(to: &ForwardToLeader<RaftTypes>) -> Refused {
    Refused::NotLeader(to.leader_id.map(|leader| replica(leader).node))
}
