//! Opens a replica: its tables, its log, and Raft on top of them.

use super::{Replica, ReplicaError, Shared, entries, status::Seen};
use crate::{
    log::LogStore,
    metrics::GroupMetrics,
    raft::{
        catch_up::CatchUp,
        machine::Machine,
        network::Network,
        propose::Admission,
        proposer::Proposer,
        read::{self, Reads, ReplicaRef},
        runtime::Runtime,
        spool::{Spool, spill},
        watch::Watched,
    },
};
use ashlar_catalog::state::StateMachine;
use ashlar_kv::Failure;
use ashlar_runtime::{Opaque, RngExt, sync::Mutex};
use ashlar_types::{GroupId, ReplicaId};
use futures_util::future::BoxFuture;
use openraft::{
    Raft,
    storage::{RaftLogReader as _, RaftLogStorage as _},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

impl Replica {
    /// Opens what is in `dir`, which exists, or begins with nothing.
    /// Boxed, or every crate that can reach this call compiles Raft again.
    pub(crate) fn open(
        shared: Shared,
        group: GroupId,
        id: ReplicaId,
        dir: PathBuf,
    ) -> BoxFuture<'static, Result<Self, ReplicaError>> {
        Box::pin(Self::start(shared, group, id, dir))
    }

    async fn start(
        shared: Shared,
        group: GroupId,
        id: ReplicaId,
        dir: PathBuf,
    ) -> Result<Self, ReplicaError> {
        let config = shared.settings.config().ok_or(ReplicaError::Settings)?;
        let (state, machine, log) = {
            let (shared, dir) = (shared.clone(), dir.clone());
            let pool = shared.apply_pool.clone();
            pool.run(move || open_parts(&shared, group, id, &dir)).await.map_err(io::Error::other)??
        };
        let held = log.clone().get_log_state().await?;
        let watched = Watched::new(group, id, shared.watch.as_ref());
        watched.opened(log.clone().read_vote().await?, held.last_log_id);
        log.watched_by(watched.clone());
        log.keep_after(state.archived_index());
        let purged = held.last_purged_log_id.map(|id| id.index);
        if machine.applied_index() < purged {
            return Err(ReplicaError::TablesBehind);
        }
        // `Raft::new` applies what the log knows to be committed.
        let committed = log.clone().read_committed().await?.map(|id| id.index);
        let applied_at_start = machine.applied_index().max(committed);
        let (opened, starved) = (entries(machine.applied_index()), machine.starved());
        let catch_up = Arc::new(CatchUp::new(&shared.settings));
        let machine = machine.waits_for(Arc::clone(&catch_up)).watched_by(watched);
        let network = Network {
            catch_up: Arc::clone(&catch_up),
            group,
            raft_id: id.raft_id(),
            peers: shared.peers.clone(),
            book: shared.book.clone(),
            pool: shared.query_pool.clone(),
            dir: dir.clone(),
            heartbeat_limit: shared.settings.election_min,
            acknowledged: Arc::default(),
        };
        let starting = Raft::new(id.raft_id(), config, network, log.clone(), machine);
        let raft = Runtime::scope_with(shared.ticks, shared.env.rng.u64(), Box::pin(starting))
            .await
            .map_err(|error| match state.failure() {
                Some(Failure::Damaged | Failure::DamagedValue) => {
                    ReplicaError::TablesDamaged(error.to_string())
                }
                // Openraft keeps only the text of the cause, and the node reopens a replica by its kind.
                failure if failure == Some(Failure::Starved) || starved.load(Ordering::Relaxed) => {
                    ReplicaError::Io(io::Error::new(io::ErrorKind::StorageFull, error.to_string()))
                }
                Some(Failure::Starved) | None => ReplicaError::Raft(error.to_string()),
            })?;
        let (clock, admission, contact) = (Mutex::default(), Admission::new(), Mutex::default());
        let quiet_until = read::quiet(&shared, &raft);
        let seat = ReplicaRef {
            group,
            id,
            raft: raft.clone(),
            env: shared.env.clone(),
            peers: shared.peers.clone(),
            book: shared.book.clone(),
            ack_age: shared.settings.lease().unwrap_or_default(),
        };
        let reads = Reads::start(&shared.env, seat);
        let proposer = Proposer::start(&shared.env, raft.clone());
        Ok(Self {
            group,
            id,
            raft: Opaque::new(raft),
            state,
            log,
            shared,
            reads,
            dir,
            clock,
            admission,
            proposer,
            contact,
            quiet_until,
            frozen: AtomicBool::new(false),
            suspect: AtomicBool::new(false),
            has_counted_damage: AtomicBool::new(false),
            ahead: AtomicBool::new(false),
            starved,
            applied_at_start,
            seen: Mutex::new(Seen { opened, ..Seen::default() }),
            catch_up,
            metrics: GroupMetrics::new(id.node, group),
        })
    }
}

/// Opens tables, position and log. Blocks.
pub(in crate::raft) fn open_parts(
    shared: &Shared,
    group: GroupId,
    id: ReplicaId,
    dir: &Path,
) -> Result<(Arc<StateMachine>, Machine, LogStore), ReplicaError> {
    Spool::remove_remains(&*shared.env.disk, dir)?;
    let kv = (shared.open_kv)(&dir.join("kv"))?;
    let state = Arc::new(StateMachine::open(group, kv)?.with_spill(spill(&shared.env, dir)));
    let machine = Machine::new(
        Arc::clone(&state),
        &shared.env.tasks,
        shared.apply_pool.clone(),
        Arc::clone(&shared.on_change),
    )?;
    // Weak: the log must not keep the tables open.
    let purged = Arc::downgrade(&state);
    let before_purge = Arc::new(move || match purged.upgrade() {
        Some(state) => state.persist().map_err(io::Error::other),
        None => Err(io::Error::other("the tables are closed")),
    });
    let log = shared.log.get().replica(group, id.raft_id(), shared.apply_pool.clone(), before_purge)?;
    Ok((state, machine.reports_to(log.flushed_position()), log))
}
