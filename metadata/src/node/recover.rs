//! Recovery of groups that lost their majority, or their whole cluster, from what remains.
//!
//! ```text
//! a replica here  -recover_group-> closed, alone in its group  -the map lists it-> open_recovered
//! copies of all groups  -restore-> a metadata directory, before its node starts
//! ```
//! The old members may return, even a majority of them. Incarnations distinguish them from the new ones. If
//! group 0 itself is recovered, the map epoch continues in a new [`history`]; a node that learns of it
//! discards what belongs to the previous one.

use super::{Closed, MetadataNode, chain, files};
use crate::{
    log::{CurrentLog, LogError, NodeLog},
    raft::{
        network::AddressBook,
        recover,
        replica::{Replica, ReplicaError, Shared},
        runtime::Ticks,
        status::Condition,
    },
};
use ashlar_catalog::state::{InstallError, Restart, StateError, StateMachine};
use ashlar_placement::{ClusterMap, Group, map::HISTORY_EPOCHS};
use ashlar_rpc::{Peers, RpcIdentity};
use ashlar_runtime::{Env, Pool, Rng, RngExt, sync::lock};
use ashlar_types::{BucketId, GroupId, Incarnation, MapEpoch, NodeId, ReplicaId};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::watch;

/// A restored map may be older than the fences in its groups, which would refuse every shard below their intervals.
const INTERVALS_SKIPPED: u64 = 1_000;

/// The number of restores and recoveries of group 0 that led to a map.
pub fn history_of(epoch: MapEpoch) -> u64 {
    epoch.0 / HISTORY_EPOCHS
}

/// The cluster has been restored so often that no incarnations are left for another history.
#[derive(Debug, thiserror::Error)]
#[error("a cluster can be restored or recovered at most 4,095 times")]
pub struct NoHistoryLeft;

/// Moves a map into a new history, above that of `highest`, and returns how group 0 restarts with it: `alone` has
/// those groups, with `node` as their only member. The first epoch is random, so that two restores that do not know of
/// each other still number their replicas differently, and the higher one replaces the other.
pub fn new_history(
    mut map: ClusterMap,
    highest: MapEpoch,
    (node, alone): (NodeId, &[GroupId]),
    rng: &dyn Rng,
) -> Result<(ReplicaId, Restart), NoHistoryLeft> {
    let (before, history) = (history_of(map.epoch), history_of(map.epoch.max(highest)) + 1);
    let offset = rng.below(HISTORY_EPOCHS / 4);
    if history * HISTORY_EPOCHS > u64::from(u32::MAX) {
        return Err(NoHistoryLeft);
    }
    map.epoch = MapEpoch(history * HISTORY_EPOCHS + offset);
    let id = ReplicaId { node, incarnation: incarnation_at(map.epoch) };
    map.groups.extend(alone.iter().map(|group| (*group, Group { voters: vec![id], learners: Vec::new() })));
    // They may have been opened since, and hold buckets that this directory lacks.
    map.growth.new_groups.clear();
    map.pgs.values_mut().for_each(|pg| pg.interval.0 += INTERVALS_SKIPPED);
    // The groups may be newer than this map, and refuse its closed profiles already.
    for profile in map.closed_profiles().collect::<Vec<_>>() {
        ashlar_placement::seal_profile(&mut map, profile);
    }
    // Far beyond the counters of every history in between, recoveries of single groups included.
    let jump = ((history - before) << 40) + (offset << 20);
    Ok((id, Restart { map: Some(map), jump, ..Restart::default() }))
}

/// Replicas are numbered by the map that lists them first.
pub fn incarnation_at(epoch: MapEpoch) -> Incarnation {
    Incarnation(u32::try_from(epoch.0).unwrap_or(u32::MAX))
}

fn history(incarnation: Incarnation) -> u64 {
    u64::from(incarnation.0) / HISTORY_EPOCHS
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
    /// closed until `open_recovered`.
    #[ashlar_runtime::boxed]
    pub async fn recover_group(
        &self,
        group: GroupId,
        incarnation: Incarnation,
        restart: Restart,
    ) -> Result<ReplicaId, ReplicaError> {
        let _changing = self.changing.lock().await;
        let open = self.replicas.write().remove(&group).ok_or(ReplicaError::Lost)?;
        let (old, new) = (open.id, ReplicaId { node: open.id.node, incarnation });
        lock(&self.closed).insert(group, Closed::new(old, Condition::Failed));
        open.shut_down().await;
        drop(open);
        let dir = files::dir(&self.config.dir, group);
        let begun = recover::from_replica(&self.shared, group, (old, new), &dir, restart).await;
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

    /// Opens what `recover_group` left closed.
    #[ashlar_runtime::boxed]
    pub async fn open_recovered(&self, group: GroupId, id: ReplicaId) -> Result<(), ReplicaError> {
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
        let Some(open) = self.replicas.write().remove(&group) else { return };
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
    #[error("the backup has no tables of group {0}")]
    Incomplete(GroupId),
    #[error(transparent)]
    History(#[from] NoHistoryLeft),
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

/// The tables of a group that is restored.
pub enum Tables {
    Pieces(Pieces),
    /// In this directory, which is moved.
    Installed(PathBuf),
}

/// What is known of the cluster besides the backup.
pub struct Since<'a> {
    /// The newest map epoch that was ever seen.
    pub highest: MapEpoch,
    /// Adds the nodes and drives that have come or gone.
    pub complete: &'a (dyn Fn(&mut ClusterMap) + Sync),
    /// For group 0, given the epoch of the restored map.
    pub settings: &'a (dyn Fn(MapEpoch) -> Vec<(String, String)> + Sync),
    /// Buckets that are split in some group, although their home may not know that yet.
    pub split: &'a [BucketId],
}

/// Makes the metadata directory of a node, which must not be there, from copies of all groups of its cluster. The node is the
/// only voter of all of them, in a new history. Answers its map.
pub async fn restore(
    config: super::MetadataConfig,
    env: &Env,
    node: NodeId,
    copies: Vec<(GroupId, Tables)>,
    since: Since<'_>,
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
        lookup_pool: pool.clone(),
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
    let groups: Vec<GroupId> = copies.iter().map(|(group, _)| *group).collect();
    let mut restored: Option<(ReplicaId, Restart)> = None;
    for (group, tables) in copies {
        let (scratch, pieces) = match tables {
            Tables::Pieces(pieces) => (dir.join(format!("restoring-{group}")), Some(pieces)),
            Tables::Installed(path) => (path, None),
        };
        let map = install(&shared, &scratch, group, pieces)?;
        let (id, restart) = match &restored {
            Some((id, first)) => {
                (*id, Restart { jump: first.jump, split: since.split.to_vec(), ..Restart::default() })
            }
            None => {
                let mut map = map.ok_or(RestoreError::NoMap)?;
                if let Some(missing) = map.groups.keys().find(|group| !groups.contains(group)) {
                    return Err(RestoreError::Incomplete(*missing));
                }
                (since.complete)(&mut map);
                let (id, mut restart) = new_history(map, since.highest, (node, &groups), &*env.rng)?;
                restart.settings = (since.settings)(MapEpoch(id.incarnation.0.into()));
                restored.insert((id, restart)).clone()
            }
        };
        let state = adopt(&shared, &dir, &scratch, group, id)?;
        let last = recover::settle(&state, id, restart)?;
        drop(state);
        recover::begin_log(&shared, group, id, last.map_or(0, |last| last.leader_id.term)).await?;
    }
    let map = restored.and_then(|(_, restart)| restart.map).ok_or(RestoreError::NoMap)?;
    files::save_map(&*env.disk, &dir, &map)?;
    shared.log.get().close().await;
    Ok(map)
}

/// Loads a copy into new tables, and returns their map if they have one. Blocks: nothing else runs yet.
fn install(
    shared: &Shared,
    tables: &Path,
    group: GroupId,
    pieces: Option<Pieces>,
) -> Result<Option<ClusterMap>, RestoreError> {
    let state = open_tables(shared, tables, group)?;
    if let Some(mut pieces) = pieces {
        state.install(&mut pieces).map_err(|source| RestoreError::Copy { group, source })?;
    }
    Ok(state.map().map(|map| ClusterMap::clone(&map)))
}

/// Makes installed tables those of a replica.
fn adopt(
    shared: &Shared,
    dir: &Path,
    installed: &Path,
    group: GroupId,
    id: ReplicaId,
) -> Result<StateMachine, RestoreError> {
    files::create(&*shared.env.disk, dir, group, id)?;
    let tables = files::dir(dir, group).join("kv");
    shared.env.disk.rename(installed, &tables)?;
    shared.env.disk.sync_dir(&files::dir(dir, group))?;
    open_tables(shared, &tables, group)
}

fn open_tables(shared: &Shared, tables: &Path, group: GroupId) -> Result<StateMachine, RestoreError> {
    let failed = |source| RestoreError::State { group, source };
    let kv = (shared.open_kv)(tables).map_err(|error| failed(error.into()))?;
    StateMachine::open(group, kv).map_err(failed)
}
