//! Groups that lost their majority, or all of their cluster, and go on from what is left of them.
//!
//! ```text
//! a replica here  -begin_anew-> closed, alone in its group  -the map lists it-> open_anew
//! copies of all groups  -restore-> a metadata directory, before its node starts
//! ```
//! The old members may come back, a majority of them even. They are told from the new ones by their incarnations. Where group 0
//! itself begins anew the map's epoch goes on in a new [`history`]: who hears of it gives up what belongs to the one before.

use super::{Closed, MetadataNode, chain, files};
use crate::{
    log::{CurrentLog, LogError, NodeLog},
    raft::{
        anew,
        network::AddressBook,
        replica::{Replica, ReplicaError, Shared},
        runtime::Ticks,
        status::Condition,
    },
};
use ashlar_catalog::state::{InstallError, StateError, StateMachine};
use ashlar_placement::{ClusterMap, Group};
use ashlar_rpc::{Peers, RpcIdentity};
use ashlar_runtime::{Env, Pool, sync::lock};
use ashlar_types::{GroupId, Incarnation, MapEpoch, NodeId, ReplicaId};
use std::{io, path::Path, sync::Arc};
use tokio::sync::watch;

/// Map epochs of one history: more than a cluster has changes of its map.
const EPOCHS: u64 = 1 << 20;

/// The first epoch of the history after the one that an epoch belongs to.
pub fn next_history(epoch: MapEpoch) -> MapEpoch {
    MapEpoch((epoch.0 / EPOCHS + 1) * EPOCHS)
}

/// Replicas are numbered by the map that lists them first.
pub fn incarnation_at(epoch: MapEpoch) -> Incarnation {
    Incarnation(u32::try_from(epoch.0).unwrap_or(u32::MAX))
}

fn history(incarnation: Incarnation) -> u64 {
    u64::from(incarnation.0) / EPOCHS
}

/// Whether this replica of group 0 is of a history that the cluster has left. Replicas of other groups end as ever: nobody asks
/// them any more who has the new map.
pub(super) fn is_of_older_history(map: &ClusterMap, group: GroupId, id: ReplicaId) -> bool {
    let voters = map.groups.get(&GroupId::SYSTEM).map_or(&[][..], |group| &group.voters);
    group == GroupId::SYSTEM
        && !voters.is_empty()
        && voters.iter().all(|voter| history(voter.incarnation) > history(id.incarnation))
}

impl MetadataNode {
    /// Makes the replica here the only member of its group, under an incarnation that the map does not list yet. It stays
    /// closed until `open_anew`. `map`: of group 0, what it becomes.
    pub async fn begin_anew(
        &self,
        group: GroupId,
        incarnation: Incarnation,
        map: Option<ClusterMap>,
    ) -> Result<ReplicaId, ReplicaError> {
        let _changing = self.changing.lock().await;
        let open = self.replicas().remove(&group).ok_or(ReplicaError::Lost)?;
        let (old, new) = (open.id, ReplicaId { node: open.id.node, incarnation });
        lock(&self.closed).insert(group, Closed::new(old, Condition::Failed));
        open.shut_down().await;
        drop(open);
        let dir = files::dir(&self.config.dir, group);
        let begun = anew::from_replica(&self.shared, group, (old, new), &dir, map).await;
        let begun = match begun {
            Ok(()) => {
                let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
                let naming = self.shared.apply_pool.run(move || files::rename(&*disk, &root, group, new));
                naming.await.map_err(io::Error::other).and_then(|named| named).map_err(ReplicaError::Io)
            }
            Err(error) => Err(error),
        };
        if let Err(error) = begun {
            // As it was: the next try begins at the beginning.
            match self.open(group, old).await {
                Ok(()) => drop(lock(&self.closed).remove(&group)),
                Err(error) => tracing::error!(
                    %group,
                    error = %chain(&error),
                    "cannot reopen a metadata replica; it stays closed"
                ),
            }
            return Err(error);
        }
        lock(&self.closed).insert(group, Closed::new(new, Condition::Failed));
        self.shared.log.get().remove(group, old.raft_id()).await?;
        tracing::warn!(
            %group,
            incarnation = %new.incarnation,
            "recovering a metadata group from this node's replica"
        );
        Ok(new)
    }

    /// Opens what `begin_anew` left closed.
    pub async fn open_anew(&self, group: GroupId, id: ReplicaId) -> Result<(), ReplicaError> {
        let _changing = self.changing.lock().await;
        self.open(group, id).await?;
        lock(&self.closed).remove(&group);
        Ok(())
    }

    /// Closes the replica of group 0 if the cluster has left its history.
    pub(super) async fn leave_older_history(&self, map: &ClusterMap) {
        let group = GroupId::SYSTEM;
        let is_older = |open: &Arc<Replica>| is_of_older_history(map, group, open.id);
        if !self.replica(group).as_ref().is_some_and(is_older) {
            return;
        }
        let _changing = self.changing.lock().await;
        let Some(open) = self.replicas().remove(&group) else { return };
        tracing::error!(
            %group, incarnation = %open.id.incarnation,
            "the cluster was restored or recovered without this replica; discarding changes that only it has"
        );
        lock(&self.closed).insert(group, Closed::new(open.id, Condition::Damaged));
        open.shut_down().await;
    }
}

/// Why a metadata directory could not be made from copies.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("the backup has no tables of group 0")]
    NoMap,
    #[error("cannot read the backup of group {group}")]
    Copy {
        group: GroupId,
        #[source]
        source: InstallError<io::Error>,
    },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("cannot use the tables of group {group}")]
    State {
        group: GroupId,
        #[source]
        source: StateError,
    },
    #[error("cannot restart a metadata group from its tables")]
    Replica(#[from] ReplicaError),
    #[error("cannot access the metadata directory")]
    Io(#[from] io::Error),
}

/// Pieces of a group's tables, as [`StateMachine::snapshot`] gives them.
pub type Pieces = Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send>;

/// Makes the metadata directory of a node, which must not be there, from copies of all groups of its cluster. The node is the
/// only voter of all of them, in a new history. Answers its map.
pub async fn restore(
    config: super::MetadataConfig,
    env: &Env,
    node: NodeId,
    copies: Vec<(GroupId, Pieces)>,
) -> Result<ClusterMap, RestoreError> {
    let dir = config.dir.clone();
    env.disk.create_dir_all(&dir)?;
    let pool = Pool::new(&env.tasks, "metadata-restore", 1, super::POOL_QUEUE);
    let log = NodeLog::open(env, &dir.join("log"), config.log)?;
    let (map, known) = watch::channel(Arc::new(super::no_cluster()));
    drop(map);
    let shared = Shared {
        env: env.clone(),
        peers: Peers::new(env.clone(), RpcIdentity::unformed()),
        book: AddressBook(known),
        apply_pool: pool.clone(),
        query_pool: pool,
        settings: config.raft.clone(),
        ticks: Ticks::begin(config.raft.tick),
        log: CurrentLog::new(log),
        room: Arc::default(),
        open_kv: Arc::clone(&config.open_kv),
        watch: None,
        on_change: Arc::new(|_| {}),
        clocks: Arc::default(),
    };
    // Group 0 has the map that says how the others are numbered.
    let mut copies = copies;
    copies.sort_by_key(|(group, _)| *group);
    let mut next: Option<ClusterMap> = None;
    for (group, pieces) in copies {
        let opened = install(&shared, &dir, group, node, pieces, next.as_ref())?;
        let Installed { id, state, map } = opened;
        let last = anew::settle(&state, id, (group == GroupId::SYSTEM).then(|| map.clone()))?;
        drop(state);
        anew::begin_log(&shared, group, id, last.map_or(0, |last| last.leader_id.term)).await?;
        next = Some(map);
    }
    let map = next.ok_or(RestoreError::NoMap)?;
    files::save_map(&*env.disk, &dir, &map)?;
    shared.log.get().close().await;
    Ok(map)
}

struct Installed {
    id: ReplicaId,
    state: StateMachine,
    /// The map of the restored cluster.
    map: ClusterMap,
}

/// Blocks: nothing else runs yet.
fn install(
    shared: &Shared,
    dir: &Path,
    group: GroupId,
    node: NodeId,
    mut pieces: Pieces,
    map: Option<&ClusterMap>,
) -> Result<Installed, RestoreError> {
    let failed = |source| RestoreError::State { group, source };
    let scratch = dir.join(format!("restoring-{group}"));
    let kv = (shared.open_kv)(&scratch).map_err(|error| failed(error.into()))?;
    let state = StateMachine::open(group, kv).map_err(failed)?;
    state.install(&mut pieces).map_err(|source| RestoreError::Copy { group, source })?;
    let map = match map {
        Some(map) => map.clone(),
        None => {
            let map = state.map().ok_or(RestoreError::NoMap)?;
            alone(&map, node)
        }
    };
    let id = ReplicaId { node, incarnation: incarnation_at(map.epoch) };
    drop(state);
    files::create(&*shared.env.disk, dir, group, id)?;
    let tables = files::dir(dir, group).join("kv");
    shared.env.disk.rename(&scratch, &tables)?;
    shared.env.disk.sync_dir(&files::dir(dir, group))?;
    let kv = (shared.open_kv)(&tables).map_err(|error| failed(error.into()))?;
    Ok(Installed { id, state: StateMachine::open(group, kv).map_err(failed)?, map })
}

/// The map of a new history in which one node alone has all groups.
fn alone(map: &ClusterMap, node: NodeId) -> ClusterMap {
    let epoch = next_history(map.epoch);
    let id = ReplicaId { node, incarnation: incarnation_at(epoch) };
    let groups = map.groups.keys().map(|group| (*group, Group { voters: vec![id], learners: Vec::new() }));
    ClusterMap { epoch, groups: groups.collect(), ..map.clone() }
}
