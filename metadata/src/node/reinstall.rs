//! Replaces a local replica's tables with those of another node's replica, keeping its log and vote.
//!
//! ```text
//! open -mark, close-> Reinstalling -fetch, install, take the mark away-> open
//! ```
//! The mark is durable before the tables are touched and is removed once the new ones are durable, so a crash
//! in between restarts the reinstall. Meanwhile the replica neither votes nor responds, as if it were down.
//! It only still provides its small objects for repairs: a source cannot send its tables while one of its own is damaged.

use super::{Closed, MetadataNode, chain, files};
use crate::raft::{
    replica::ReplicaError,
    spool::{Spool, Way},
    status::Condition,
};
use ashlar_catalog::state::{InstallError, StateError, StateMachine};
use ashlar_proto::metadata::{FetchRequest, SnapshotPiece, metadata_service_client::MetadataServiceClient};
use ashlar_rpc::{MAX_MESSAGE_BYTES, Target, call_timeout, request};
use ashlar_runtime::{ClockExt, Pool, RngExt, sync::lock};
use ashlar_types::{GroupId, NodeId, ReplicaId};
use std::{
    io,
    sync::{Arc, Weak},
    time::Duration,
};
use tonic::Status;

/// A source that sends nothing for so long is given up.
const STALL: Duration = Duration::from_secs(30);
/// Before the sources are asked again.
const PAUSE: Duration = Duration::from_secs(1);
/// Between two checks whether repairs still read the old tables.
const READERS_POLL: Duration = Duration::from_millis(10);
/// The source's own limit for the whole transfer.
const FETCH_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// Why tables were not replaced. The next pass tries again.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReinstallError {
    #[error("no other node has a replica of the group")]
    NoSource,
    #[error("node {from} did not send its tables")]
    Fetch {
        from: NodeId,
        #[source]
        status: Status,
    },
    #[error("node {from} aborted the transfer of its tables")]
    Cut { from: NodeId },
    #[error("cannot access the replica's files")]
    Io(#[from] io::Error),
    #[error("cannot use the group's tables")]
    State(#[from] StateError),
    #[error("cannot install the received tables")]
    Install(#[source] InstallError<io::Error>),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// Starts a reinstall unless one is running. `false`: not now, or not this replica.
pub(super) async fn begin(
    node: &Arc<MetadataNode>,
    group: GroupId,
    id: ReplicaId,
    from: Option<NodeId>,
) -> bool {
    {
        let mut going_on = lock(&node.reinstalling);
        if going_on.contains_key(&group) {
            return false;
        }
        going_on.insert(group, Weak::new());
    }
    let begun = close(node, group, id).await;
    if !begun {
        lock(&node.reinstalling).remove(&group);
        return false;
    }
    let task = {
        let node = Arc::clone(node);
        async move {
            let mut stop = node.stopping.subscribe();
            tokio::select! {
                () = replace_or_pause(&node, group, id, from) => {}
                () = async move { drop(stop.wait_for(|stop| *stop).await) } => {}
            }
            lock(&node.reinstalling).remove(&group);
        }
    };
    node.jobs.push(node.shared.env.tasks.spawn("metadata-reinstall", task));
    true
}

async fn replace_or_pause(node: &Arc<MetadataNode>, group: GroupId, id: ReplicaId, from: Option<NodeId>) {
    let mut old = open_old(node, group).await;
    match replace(node, group, id, from, &mut old).await {
        Ok(from) => tracing::warn!(%group, %from, "replaced the tables of a metadata replica"),
        Err(error) => {
            tracing::error!(
                %group,
                error = %chain(&error),
                "cannot replace the tables of a metadata replica; retrying"
            );
            node.shared.env.clock.sleep(PAUSE).await;
            close_old(node, group, old).await;
        }
    }
}

/// Opens the tables that will be replaced, if they can be opened, and offers them for repairs until they are dropped.
async fn open_old(node: &MetadataNode, group: GroupId) -> Option<Arc<StateMachine>> {
    let (open_kv, dir) = (Arc::clone(&node.shared.open_kv), files::dir(&node.config.dir, group));
    let opening = node.shared.apply_pool.run(move || StateMachine::open(group, open_kv(&dir.join("kv"))?));
    let state = Arc::new(opening.await.ok()?.ok()?);
    lock(&node.reinstalling).insert(group, Arc::downgrade(&state));
    Some(state)
}

/// Waits for the repairs that still read the old tables, and closes them.
async fn close_old(node: &MetadataNode, group: GroupId, old: Option<Arc<StateMachine>>) {
    lock(&node.reinstalling).insert(group, Weak::new());
    let Some(old) = old else { return };
    while Arc::strong_count(&old) > 1 {
        node.shared.env.clock.sleep(READERS_POLL).await;
    }
    // An error means that the node is shutting down.
    let _ = node.shared.apply_pool.run(move || drop(old)).await;
}

/// Marks the tables and closes the replica, if it is the one that is meant.
async fn close(node: &MetadataNode, group: GroupId, id: ReplicaId) -> bool {
    let _changing = node.changing.lock().await;
    let closed = lock(&node.closed).get(&group).copied();
    if closed.is_some_and(|closed| closed.id == id && closed.condition == Condition::Reinstalling) {
        return true;
    }
    if node.replica(group).is_none_or(|replica| replica.id != id) {
        return false;
    }
    let (disk, root) = (Arc::clone(&node.shared.env.disk), node.config.dir.clone());
    let marking =
        node.shared.apply_pool.run(move || files::mark(&*disk, &root, group, files::Mark::Reinstall));
    if !matches!(marking.await, Ok(Ok(()))) {
        return false;
    }
    let open = node.replicas.write().remove(&group);
    lock(&node.closed).insert(group, Closed::new(id, Condition::Reinstalling));
    if let Some(open) = open {
        open.shut_down().await;
    }
    true
}

async fn replace(
    node: &Arc<MetadataNode>,
    group: GroupId,
    id: ReplicaId,
    from: Option<NodeId>,
    old: &mut Option<Arc<StateMachine>>,
) -> Result<NodeId, ReinstallError> {
    let dir = files::dir(&node.config.dir, group);
    // No pause between the sources: the group may have no quorum until this is done.
    let mut fetched = Err(ReinstallError::NoSource);
    for source in from.map_or_else(|| other_voters(node, group), |from| vec![from]) {
        fetched = fetch(node, group, id, source, &dir).await.map(|spool| (source, spool));
        if !matches!(fetched, Err(ReinstallError::Fetch { .. } | ReinstallError::Cut { .. })) {
            break;
        }
    }
    let (from, spool) = fetched?;
    let (env, open_kv) = (node.shared.env.clone(), Arc::clone(&node.shared.open_kv));
    close_old(node, group, old.take()).await;
    let installing = move || -> Result<(), ReinstallError> {
        let kv_dir = dir.join("kv");
        let open = || -> Result<_, StateError> { StateMachine::open(group, (open_kv)(&kv_dir)?) };
        // Tables that cannot even be opened are dropped before: nothing of them is wanted.
        let state = match open() {
            Ok(state) => state,
            Err(_) => {
                env.disk.remove_tree(&kv_dir)?;
                open()?
            }
        };
        state.install(&mut spool.pieces()).map_err(ReinstallError::Install)?;
        Ok(state.persist()?)
    };
    let own = Pool::new(&node.shared.env.tasks, "metadata-install", 1, 1);
    own.run(installing).await.map_err(io::Error::other)??;
    let _changing = node.changing.lock().await;
    if *node.stopping.borrow() {
        return Err(io::Error::other("the node is shutting down").into());
    }
    node.open(group, id).await?;
    let (disk, root) = (Arc::clone(&node.shared.env.disk), node.config.dir.clone());
    let unmarking =
        node.shared.apply_pool.run(move || files::unmark(&*disk, &root, group, files::Mark::Reinstall));
    unmarking.await.map_err(io::Error::other)??;
    lock(&node.closed).remove(&group);
    if let Some(replica) = node.replica(group) {
        replica.metrics().reinstalls.increment(1);
    }
    Ok(from)
}

/// The voters on other nodes, beginning with a random one.
fn other_voters(node: &MetadataNode, group: GroupId) -> Vec<NodeId> {
    let map = Arc::clone(&node.map.borrow());
    let voters = map.groups.get(&group).into_iter().flat_map(|replicas| &replicas.voters);
    let mut others: Vec<_> =
        voters.map(|voter| voter.node).filter(|voter| Some(*voter) != node.node()).collect();
    let first = node.shared.env.rng.below(others.len().max(1) as u64);
    others.rotate_left(usize::try_from(first).unwrap_or(0));
    others
}

/// The tables of another replica, as a whole, in a file.
pub(super) async fn fetch(
    node: &MetadataNode,
    group: GroupId,
    id: ReplicaId,
    from: NodeId,
    dir: &std::path::Path,
) -> Result<Spool, ReinstallError> {
    let failed = |status| ReinstallError::Fetch { from, status };
    let clock = Arc::clone(&node.shared.env.clock);
    let address = node.map.borrow().nodes.get(&from).map(|node| Target::node(from, &node.rpc));
    let address = address.ok_or(ReinstallError::NoSource)?;
    let mut client = MetadataServiceClient::new(node.shared.peers.bulk(address))
        .max_decoding_message_size(MAX_MESSAGE_BYTES);
    let message = request(FetchRequest { group: group.0, asker: id.raft_id() }, FETCH_LIMIT);
    let mut pieces = call_timeout(&*clock, STALL, client.fetch_snapshot(message)).await.map_err(failed)?;
    let mut spool = {
        let (disk, dir) = (Arc::clone(&node.shared.env.disk), dir.to_owned());
        let (pool, number) = (node.shared.query_pool.clone(), node.shared.env.rng.u64());
        let creating = node.shared.apply_pool.run(move || Spool::create(disk, pool, &dir, Way::In, number));
        creating.await.map_err(io::Error::other)??
    };
    loop {
        let next = clock.timeout(STALL, pieces.message()).await;
        let next = next.map_err(|elapsed| failed(Status::deadline_exceeded(elapsed.to_string())))?;
        let Some(SnapshotPiece { data, last, .. }) = next.map_err(failed)? else {
            return Err(ReinstallError::Cut { from });
        };
        if last {
            return Ok(spool);
        }
        let pushing = node.shared.apply_pool.run(move || spool.push(&data).map(|()| spool));
        spool = pushing.await.map_err(io::Error::other)??;
    }
}
