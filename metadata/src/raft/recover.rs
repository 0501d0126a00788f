//! Recovery of a group from a single replica: see [`StateMachine::recover_group`].
//!
//! Its log starts after everything that the tables cover, with a vote above all votes of the old members. The
//! replica gets a new incarnation, so that none of the old members is a member any more.

use super::{
    machine::read_position,
    replica::{ReplicaError, Shared, open_parts},
    stored::encode_position,
    types::{LogId, RaftEntry, SnapshotMeta, StoredMembership, Vote},
};
use ashlar_catalog::state::{Restart, StateMachine};
use ashlar_types::{GroupId, ReplicaId};
use openraft::{
    EntryPayload, Membership,
    storage::{RaftLogReader as _, RaftLogStorage as _},
};
use std::{collections::BTreeSet, io, path::Path, sync::Arc};

/// Entries applied at once.
const CHUNK: usize = 256;

/// Of a replica that is closed: applies all that its log holds, as a new leader would commit it, and makes `new` the only
/// member. What comes after is under the new incarnation's name in the log.
pub(crate) async fn from_replica(
    shared: &Shared,
    group: GroupId,
    (old, new): (ReplicaId, ReplicaId),
    dir: &Path,
    restart: Restart,
) -> Result<(), ReplicaError> {
    let (state, machine, mut log) = {
        let (shared, dir) = (shared.clone(), dir.to_owned());
        let pool = shared.apply_pool.clone();
        pool.run(move || open_parts(&shared, group, old, &dir)).await.map_err(io::Error::other)??
    };
    let applied = machine.applied_index();
    drop(machine);
    let read = async {
        let rest = log.try_get_log_entries(applied.map_or(0, |index| index + 1)..).await?;
        Ok::<_, io::Error>((rest, log.read_vote().await?))
    };
    let read = read.await;
    log.close().await;
    drop(log);
    let (rest, vote) = read?;
    let settled = shared.apply_pool.run(move || {
        for entries in rest.chunks(CHUNK) {
            apply(&state, entries)?;
        }
        settle(&state, new, restart)
    });
    let last = settled.await.map_err(io::Error::other)??;
    let voted = vote.map_or(0, |vote| vote.leader_id.term);
    begin_log(shared, group, new, voted.max(last.map_or(0, |last| last.leader_id.term))).await
}

pub(crate) fn apply(state: &StateMachine, entries: &[RaftEntry]) -> Result<(), ReplicaError> {
    let Some(last) = entries.last() else { return Ok(()) };
    let commands = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => Some(payload.entry()),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    let commands = commands.collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;
    let position =
        SnapshotMeta { last_log_id: Some(last.log_id), last_membership: StoredMembership::default() };
    state.apply(&commands, &encode_position(&position))?;
    Ok(())
}

/// Makes the replica the only member of a group whose tables are these. Answers up to where they go. Blocks.
pub(crate) fn settle(
    state: &StateMachine,
    id: ReplicaId,
    restart: Restart,
) -> Result<Option<LogId>, ReplicaError> {
    let last_applied = read_position(state.position()?.as_ref())?.last_log_id;
    let members = Membership::new_with_defaults(vec![BTreeSet::from([id.raft_id()])], []);
    let last_membership = StoredMembership::new(last_applied, members);
    let position = SnapshotMeta { last_log_id: last_applied, last_membership };
    state.recover_group(&encode_position(&position), restart)?;
    Ok(last_applied)
}

/// Begins the log of a replica that has given its vote up to `term`.
pub(crate) async fn begin_log(
    shared: &Shared,
    group: GroupId,
    id: ReplicaId,
    term: u64,
) -> Result<(), ReplicaError> {
    let log = shared.log.get();
    log.begin(group, id.raft_id()).await?;
    let mut store = log.replica(group, id.raft_id(), shared.apply_pool.clone(), Arc::new(|| Ok(())))?;
    let voted = store.save_vote(&Vote::new(term + 1, id.raft_id())).await;
    store.close().await;
    Ok(voted?)
}
