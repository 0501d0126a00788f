//! The replicas that this node hosts: opened, made, ended, frozen. One change at a time.

use super::{
    Closed, MetadataNode, StartError, chain,
    files::{self, Mark},
    reconcile::{self, History},
    recover::is_of_older_history,
};
use crate::{
    log::{LogError, NodeLog},
    raft::{
        replica::{Replica, ReplicaError},
        status::Condition,
    },
    space::lacks_resources,
};
use ashlar_catalog::{
    planted::{Plant, planted},
    state::StateError,
};
use ashlar_kv::KvError;
use ashlar_placement::ClusterMap;
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, ReplicaId};
use std::{collections::BTreeMap, io, sync::Arc};

impl MetadataNode {
    pub(super) async fn open_found(&self, found: BTreeMap<GroupId, ReplicaId>) -> Result<(), StartError> {
        if !found.contains_key(&GroupId::SYSTEM) && self.node().is_some() {
            // Lost, or not made yet: the map tells which.
            self.recall_map().await;
        }
        for (group, id) in found {
            if let Some(expected) = self.node().filter(|expected| *expected != id.node) {
                let dir = self.config.dir.clone();
                return Err(StartError::OtherNode { dir, found: id.node, expected });
            }
            if self.config.newest_map.as_ref().is_some_and(|map| is_of_older_history(map, group, id)) {
                tracing::error!(
                    %group,
                    incarnation = %id.incarnation,
                    "the cluster was restored or recovered without this replica; it will be replaced"
                );
                lock(&self.closed).insert(group, Closed::new(id, Condition::Damaged));
                continue;
            }
            let opened = match self.is_marked(group, Mark::Reinstall).await {
                Ok(false) => self.open(group, id).await,
                Ok(true) => {
                    lock(&self.closed).insert(group, Closed::new(id, Condition::Reinstalling));
                    continue;
                }
                Err(error) => Err(ReplicaError::Io(error)),
            };
            let Err(source) = opened else { continue };
            let condition = condition_after(&source);
            tracing::error!(%group, ?condition, error = %chain(&source), "cannot open a metadata replica");
            let starved = condition == Condition::Failed && lacks_resources(&source);
            lock(&self.closed).insert(group, Closed { id, condition, starved });
            if group == GroupId::SYSTEM && !self.recall_map().await {
                return Err(StartError::Replica { group, source });
            }
        }
        Ok(())
    }

    /// Takes up the map that was kept. `false`: there is none.
    async fn recall_map(&self) -> bool {
        let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
        let kept = self.shared.apply_pool.run(move || files::load_map(&*disk, &root)).await;
        let Ok(Some(map)) = kept else { return false };
        self.set_map_hint(map);
        true
    }

    pub(super) async fn is_marked(&self, group: GroupId, mark: Mark) -> io::Result<bool> {
        let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
        let reading = self.shared.apply_pool.run(move || files::is_marked(&*disk, &root, group, mark));
        reading.await.map_err(io::Error::other)?
    }

    /// The log knows every replica that has begun. One that it does not know has lost what it promised.
    pub(super) async fn open(&self, group: GroupId, id: ReplicaId) -> Result<(), ReplicaError> {
        let known = self.shared.log.get().replicas();
        let is_known = known.iter().any(|known| (known.group, known.raft_id) == (group, id.raft_id()));
        if !is_known && !planted(Plant::WipedVoterVotes) {
            return Err(ReplicaError::Lost);
        }
        let dir = files::dir(&self.config.dir, group);
        let replica = Replica::open(self.shared.clone(), group, id, dir).await?;
        if self.is_marked(group, Mark::Frozen).await? {
            replica.freeze();
        }
        tracing::info!(%group, node = %id.node, incarnation = %id.incarnation, "opened a metadata replica");
        self.replicas.write().insert(group, Arc::new(replica));
        Ok(())
    }

    /// Creates a replica that does not exist yet, and sets aside one of an older incarnation. `map` lists the
    /// replica. One that once had a log and is gone is not recreated under the same incarnation.
    pub(super) async fn ensure(
        &self,
        map: &ClusterMap,
        group: GroupId,
        id: ReplicaId,
    ) -> Result<(), ReplicaError> {
        let _changing = self.changing.lock().await;
        let known = self.replica(group).map(|replica| replica.id);
        let closed = lock(&self.closed).get(&group).map(|closed| closed.id);
        if known.or(closed).is_some_and(|known| known.incarnation >= id.incarnation) {
            return Ok(());
        }
        // A reinstall of the older incarnation still uses the directory. The next pass comes before its next attempt.
        if lock(&self.reinstalling).contains_key(&group) {
            return Ok(());
        }
        let lost = || {
            lock(&self.closed).insert(group, Closed::new(id, Condition::Damaged));
            Err(ReplicaError::Lost)
        };
        let retired = {
            let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
            let reading = self.shared.apply_pool.run(move || files::retired(&*disk, &root, group));
            reading.await.map_err(io::Error::other)??
        };
        if retired.is_some_and(|retired| retired.incarnation >= id.incarnation) {
            return lost();
        }
        match reconcile::history(self, map, group, id).await {
            History::None => {}
            History::Unknown => return Err(ReplicaError::NotSure),
            History::Voted | History::MayHaveVoted => return lost(),
        }
        let older = self.replicas.write().remove(&group);
        if let Some(older) = older {
            older.close().await;
        }
        self.shared.log.get().begin(group, id.raft_id()).await?;
        lock(&self.closed).remove(&group);
        let (disk, dir) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
        let made = self.shared.apply_pool.run(move || files::create(&*disk, &dir, group, id)).await;
        made.map_err(io::Error::other)??;
        if let Some(older) = known.or(closed) {
            self.shared.log.get().remove(group, older.raft_id()).await?;
        }
        self.open(group, id).await
    }

    /// Ends a replica that is not a member of its group any more.
    pub(super) async fn retire(&self, group: GroupId, id: ReplicaId) -> io::Result<()> {
        let _changing = self.changing.lock().await;
        let open = {
            let mut replicas = self.replicas.write();
            let meant = replicas.get(&group).is_some_and(|open| open.id == id);
            if meant { replicas.remove(&group) } else { None }
        };
        if let Some(open) = open {
            open.close().await;
        }
        lock(&self.closed).remove(&group);
        let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
        let retiring = self.shared.apply_pool.run(move || files::retire(&*disk, &root, group, id));
        retiring.await.map_err(io::Error::other)??;
        self.shared.log.get().remove(group, id.raft_id()).await
    }

    /// Ends a replica that has forgotten what it promised, or remembers what its group never had, for good: another incarnation
    /// takes its place.
    pub(crate) async fn give_up(&self, replica: &Replica) {
        let (group, id) = (replica.group, replica.id);
        let _changing = self.changing.lock().await;
        let open = {
            let mut replicas = self.replicas.write();
            let is_it = replicas.get(&group).is_some_and(|open| open.id == id);
            if is_it { replicas.remove(&group) } else { None }
        };
        let Some(open) = open else { return };
        let why = if replica.is_ahead() {
            "this replica has entries that its group has lost: the other replicas' disks were rolled back"
        } else {
            "this replica lacks entries that it had acknowledged: its disk was rolled back"
        };
        tracing::error!(%group, incarnation = %id.incarnation, "{why}; it no longer votes");
        lock(&self.closed).insert(group, Closed::new(id, Condition::Damaged));
        open.shut_down().await;
        // Without records in the log it is not opened again.
        if let Err(error) = self.shared.log.get().remove(group, id.raft_id()).await {
            tracing::warn!(%group, %error, "cannot remove the Raft log of a replica");
        }
    }

    /// Closes a replica whose tables failed a read, so that they are replaced by those of another voter. No mark is
    /// written: if no voter can send its tables, a restart opens these again.
    pub(super) async fn close_damaged(&self, replica: &Replica) {
        let (group, id) = (replica.group, replica.id);
        let _changing = self.changing.lock().await;
        if self.replica(group).is_some_and(|open| open.has_damaged_tables()) {
            tracing::error!(%group, "the tables of a metadata replica are damaged, and will be replaced; check the disk");
            lock(&self.closed).insert(group, Closed::new(id, Condition::Reinstalling));
            self.replicas.write().remove(&group);
            replica.shut_down().await;
        }
    }

    /// Answers nothing from a replica any more, now and after a restart. `false`: it is not here.
    pub(super) async fn freeze(&self, group: GroupId, id: ReplicaId) -> bool {
        let Some(replica) = self.replica(group).filter(|replica| replica.id == id) else { return false };
        replica.freeze();
        let (disk, root) = (Arc::clone(&self.shared.env.disk), self.config.dir.clone());
        let marking = self.shared.apply_pool.run(move || files::mark(&*disk, &root, group, Mark::Frozen));
        matches!(marking.await, Ok(Ok(())))
    }
}

impl MetadataNode {
    /// Whether this node's replica of a group is not there for want of space.
    pub(crate) fn is_starved(&self, group: GroupId) -> bool {
        let is_starved = self.replica(group).is_some_and(|replica| replica.is_starved())
            || lock(&self.closed).get(&group).is_some_and(|closed| closed.starved);
        is_starved && !self.shared.room.was_out_of_files(self.shared.env.clock.monotonic())
    }

    /// Reopens the replicas that stopped, or could not be opened, for lack of space or file handles, and the log if it did.
    /// What is on disk then is what a restart would find.
    pub(super) async fn reopen_starved(&self) {
        let _changing = self.changing.lock().await;
        if *self.stopping.borrow() || planted(Plant::StarvedStaysClosed) {
            return;
        }
        let log = self.shared.log.get();
        let log_starved = log.stats().starved;
        let stopped: Vec<_> = self
            .replicas
            .read()
            .values()
            .filter(|replica| log_starved || replica.is_starved())
            .cloned()
            .collect();
        for replica in stopped {
            let (group, id) = (replica.group, replica.id);
            lock(&self.closed).insert(group, Closed { id, condition: Condition::Failed, starved: true });
            self.replicas.write().remove(&group);
            replica.shut_down().await;
        }
        if log_starved {
            log.close().await;
            let (env, dir, options) = (self.shared.env.clone(), self.config.dir.join("log"), self.config.log);
            match self.shared.apply_pool.run(move || NodeLog::open(&env, &dir, options)).await {
                Ok(Ok(log)) => self.shared.log.set(log),
                Ok(Err(error)) => {
                    tracing::warn!(error = %chain(&error), "cannot reopen the Raft log; retrying");
                    return;
                }
                // The node shuts down.
                Err(_) => return,
            }
        }
        let starved: Vec<_> = lock(&self.closed)
            .iter()
            .filter(|(_, closed)| closed.starved)
            .map(|(group, closed)| (*group, closed.id))
            .collect();
        for (group, id) in starved {
            match self.open(group, id).await {
                Ok(()) => {
                    lock(&self.closed).remove(&group);
                }
                Err(error) => {
                    tracing::warn!(
                        %group,
                        error = %chain(&error),
                        "cannot reopen a metadata replica; retrying"
                    );
                }
            }
        }
    }
}

/// What is wrong with a replica that could not be opened.
fn condition_after(error: &ReplicaError) -> Condition {
    match error {
        // The disk did not answer, which says nothing of what it holds.
        ReplicaError::Log(
            LogError::Io { .. } | LogError::InUse { .. } | LogError::Stopped(_) | LogError::Version { .. },
        )
        | ReplicaError::Io(_) => Condition::Failed,
        ReplicaError::Log(LogError::Damaged { .. }) | ReplicaError::Lost => Condition::Damaged,
        ReplicaError::Kv(error) => tables_after(error),
        ReplicaError::State(StateError::Kv(error)) => tables_after(error),
        // Log and vote are sound: what the tables should hold, others have.
        ReplicaError::State(_) | ReplicaError::TablesBehind | ReplicaError::TablesDamaged(_) => {
            Condition::Reinstalling
        }
        ReplicaError::Settings | ReplicaError::Raft(_) | ReplicaError::NotSure => Condition::Failed,
    }
}

fn tables_after(error: &KvError) -> Condition {
    if error.is_of_the_disk() { Condition::Failed } else { Condition::Reinstalling }
}
