//! The metadata side of one node: hosts its replicas of all groups and keeps them as the map wants them.
//!
//! ```text
//! <dir>/lock                     held while the node runs
//! <dir>/log/                     the Raft log of all replicas; a replica begins there
//! <dir>/group-<id>/replica.id    which incarnation this is; written before any table
//! <dir>/group-<id>/kv/           the tables
//! <dir>/group-<id>/reinstall     its tables are not to be used: see `reinstall`
//! <dir>/group-<id>/frozen        nothing is to be answered from it
//! <dir>/old-group-<id>-<n>       the last incarnation of a replica that ended here
//! <dir>/retired-<id>             which one that was
//! <dir>/map                      the newest map known
//! <dir>/ballast                  only takes up space: see `room`
//! ```
//!
//! Lifecycle: start (opens what is on disk: `hosting`) -> form or join, once in a cluster's life (`entry`) -> shut down. In between a
//! task follows the map: see `reconcile`; where group 0 is led, another one changes it: see `controller`. A node leads,
//! votes and answers for its replicas; it does not know what commands mean, but for the map that group 0 publishes.

pub mod archive;
mod clocks;
mod controller;
pub mod copying;
mod digests;
mod entry;
mod files;
mod hosting;
mod peer;
mod reconcile;
pub mod recover;
mod reinstall;
mod room;
mod service;
mod values;

use self::{peer::Asked, service::Service};
use crate::{
    calls,
    log::{CurrentLog, LogAge, LogError, LogOptions, NodeLog},
    raft::{
        network::AddressBook,
        replica::{Replica, Shared},
        runtime::Ticks,
    },
};
use ashlar_catalog::{
    planted::{Plant, planted},
    state::StateMachine,
};
use ashlar_kv::{FjallMemory, FjallOptions, Kv};
use ashlar_placement::{ClusterMap, Phase, map::READ_GRACE_MS};
use ashlar_proto::metadata::metadata_service_server::MetadataServiceServer;
use ashlar_rpc::{MAX_MESSAGE_BYTES, Peers, Routes};
use ashlar_runtime::{
    Env, Opaque, Pool, TaskHandle, TaskSet,
    sync::{Mutex, ReadMostly, lock},
};
use ashlar_types::{ClusterId, FEATURE_LEVEL, GroupId, MapEpoch, NodeId, ReplicaId};
use futures_util::future::BoxFuture;
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};
use tokio::sync::watch;

pub use self::controller::{ControllerSettings, views::NodeReport};
pub use self::digests::DigestSettings;
pub use self::peer::{is_open_to_removed, newest_map};
pub use crate::raft::{
    RaftSettings,
    clock::ClockSettings,
    replica::{OpenKv, ReplicaError},
    status::{Condition, GroupStatus, LastEntry, Role},
    watch::{Ballot, LogPosition, RaftStep, RaftWatch},
};

/// How a node hosts its replicas.
#[derive(Clone)]
pub struct MetadataConfig {
    /// The directory for all replica files.
    pub dir: PathBuf,
    pub raft: RaftSettings,
    pub log: LogOptions,
    /// How often replicas are compared with the map if it does not change. Default 500 ms.
    pub reconcile_interval: Duration,
    /// Leaders raise the write epoch of their group this often. Default 10 min.
    pub write_epoch: Duration,
    /// A group that named no leader for so long is given up before a caller's deadline. Default 4 s: twice what two
    /// elections in a row take.
    pub patience: Duration,
    /// Of the node that leads group 0.
    pub controller: ControllerSettings,
    pub clock: ClockSettings,
    /// This node's copy of group 0 counts for nothing once group 0's leader was not heard for so long. Default 60 s.
    pub contact_limit: Duration,
    pub digests: DigestSettings,
    /// Engine of the tables. Default fjall, with memory for all replicas here as [`FjallOptions::default`] divides it; see
    /// `with_tables`.
    pub open_kv: OpenKv,
    /// Checks whether an opened log ends before what this node has flushed: its directory is an old copy, or
    /// is on a device that lost writes. Such a node does not start. Default: no check.
    pub is_behind: Option<IsBehind>,
    /// The newest map that other nodes had before this one started. Default: nobody was asked.
    pub newest_map: Option<ClusterMap>,
    /// Keep a file that makes room when the device is full. Default true.
    pub ballast: bool,
    /// Receives every Raft step that others rely on, for a simulation to check. Default none.
    pub watch: Option<RaftWatch>,
    /// Threads for applies and log reads, for queries that scan, and for lookups. Default 2 each.
    pub threads: usize,
}

impl MetadataConfig {
    pub fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            raft: RaftSettings::default(),
            log: LogOptions::default(),
            reconcile_interval: Duration::from_millis(500),
            write_epoch: Duration::from_secs(600),
            patience: Duration::from_secs(4),
            controller: ControllerSettings::default(),
            clock: ClockSettings::default(),
            contact_limit: Duration::from_secs(60),
            digests: DigestSettings::default(),
            open_kv: opener(FjallMemory::new(FjallOptions::default())),
            is_behind: None,
            newest_map: None,
            ballast: true,
            watch: None,
            threads: 2,
        }
    }

    /// The tables of all replicas here take their memory from this, as those of other nodes in the process may.
    #[must_use]
    pub fn with_tables(self, memory: FjallMemory) -> Self {
        Self { open_kv: opener(memory), ..self }
    }
}

/// Ends once the node stops, also where that was before anybody listened.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    // An error means that the node is gone.
    drop(stopping.wait_for(|stop| *stop).await);
}

fn opener(memory: FjallMemory) -> OpenKv {
    Arc::new(move |dir| Ok(Arc::new(memory.open(dir)?) as Arc<dyn Kv>))
}

pub type IsBehind = Arc<dyn Fn(LogAge) -> bool + Send + Sync>;

/// The node cannot take part in metadata.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot use the metadata directory {dir}")]
    Dir {
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("cannot open this node's Raft log")]
    Log(#[from] LogError),
    #[error("metadata directory {0} is in use by another process")]
    InUse(PathBuf),
    /// See [`MetadataConfig::is_behind`]. Nothing was opened but the log.
    #[error("metadata directory {0} is out of date: it lacks writes that this node has acknowledged")]
    Behind(PathBuf),
    /// Without group 0, and without a map that was kept, the node knows nobody. Other replicas that fail are left out
    /// and reported.
    #[error("cannot open the replica of group {group}")]
    Replica {
        group: GroupId,
        #[source]
        source: ReplicaError,
    },
    #[error("the replicas in {dir} belong to node {found}, not to node {expected}")]
    OtherNode { dir: PathBuf, found: NodeId, expected: NodeId },
    #[error("the cluster map has no replica of group 0 on node {0}")]
    NotInMap(NodeId),
    #[error("this node is already a member of cluster {0}")]
    AlreadyFormed(ClusterId),
    #[error("cannot write the first entry of group 0: {0}")]
    Form(&'static str),
}

/// Queue of each pool; callers beyond wait asynchronously.
const POOL_QUEUE: usize = 1024;

/// See the module.
pub struct MetadataNode {
    config: MetadataConfig,
    shared: Shared,
    map: watch::Sender<Arc<ClusterMap>>,
    replicas: Opaque<ReadMostly<BTreeMap<GroupId, Arc<Replica>>>>,
    /// Replicas that are here and cannot be open.
    closed: Mutex<BTreeMap<GroupId, Closed>>,
    /// Groups whose tables are being replaced now, with the old tables while those are open.
    reinstalling: Mutex<BTreeMap<GroupId, Weak<StateMachine>>>,
    jobs: TaskSet,
    /// One change of the set of replicas at a time.
    changing: tokio::sync::Mutex<()>,
    stopping: watch::Sender<bool>,
    followers: Mutex<Vec<TaskHandle>>,
    lock: Mutex<Option<Box<dyn std::fmt::Debug + Send + Sync>>>,
}

/// A replica that is not open, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Closed {
    id: ReplicaId,
    condition: Condition,
    /// It is opened once there is space.
    starved: bool,
}

impl Closed {
    fn new(id: ReplicaId, condition: Condition) -> Self {
        Self { id, condition, starved: false }
    }
}

impl std::fmt::Debug for MetadataNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetadataNode").field("dir", &self.config.dir).finish_non_exhaustive()
    }
}

impl MetadataNode {
    /// Opens the replicas found on disk and begins to follow the map.
    /// Boxed, so that its tasks are compiled here and not in the caller's crate.
    pub fn start(
        config: MetadataConfig,
        env: Env,
        peers: Peers,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::open_all(config, env, peers))
    }

    async fn open_all(config: MetadataConfig, env: Env, peers: Peers) -> Result<Arc<Self>, StartError> {
        let dir = config.dir.clone();
        let failed = |source: io::Error| {
            if source.kind() == io::ErrorKind::WouldBlock {
                StartError::InUse(dir.clone())
            } else {
                StartError::Dir { dir: dir.clone(), source }
            }
        };
        let apply_pool = Pool::new(&env.tasks, "metadata-apply", config.threads, POOL_QUEUE);
        let query_pool = Pool::new(&env.tasks, "metadata-query", config.threads, POOL_QUEUE);
        let lookup_pool = Pool::new(&env.tasks, "metadata-lookup", config.threads, POOL_QUEUE);
        let (dir_lock, found) = {
            let (disk, dir) = (Arc::clone(&env.disk), config.dir.clone());
            let opening = apply_pool.run(move || {
                disk.create_dir_all(&dir)?;
                let lock = disk.lock(&dir.join("lock"))?;
                Ok((lock, files::replicas(&*disk, &dir)?))
            });
            opening.await.map_err(io::Error::other).and_then(|opened| opened).map_err(failed)?
        };
        let log = {
            let (env, dir, options) = (env.clone(), config.dir.join("log"), config.log);
            let opening = apply_pool.run(move || NodeLog::open(&env, &dir, options));
            opening.await.map_err(|closed| failed(io::Error::other(closed)))??
        };
        let is_behind = config.is_behind.as_ref().is_some_and(|is_behind| is_behind(log.age()));
        if is_behind && !planted(Plant::OldMetadataUsed) {
            log.close().await;
            return Err(StartError::Behind(config.dir));
        }
        let (map, known) = watch::channel(Arc::new(no_cluster()));
        let publish = map.clone();
        let shared = Shared {
            env: env.clone(),
            peers,
            book: AddressBook(known),
            apply_pool,
            query_pool,
            lookup_pool,
            settings: config.raft.clone(),
            ticks: Ticks::begin(config.raft.tick),
            log: CurrentLog::new(log),
            room: Arc::default(),
            open_kv: Arc::clone(&config.open_kv),
            watch: config.watch.clone(),
            on_change: Arc::new(move |state: &StateMachine| {
                if let Some(map) = state.map() {
                    publish_newer(&publish, map);
                }
            }),
            clocks: Arc::default(),
        };
        let node = Arc::new(Self {
            config,
            shared,
            map,
            replicas: Opaque::default(),
            closed: Mutex::default(),
            reinstalling: Mutex::default(),
            jobs: TaskSet::new(),
            changing: tokio::sync::Mutex::new(()),
            stopping: watch::channel(false).0,
            followers: Mutex::default(),
            lock: Mutex::new(Some(dir_lock)),
        });
        if let Some(newest) = node.config.newest_map.clone() {
            node.set_map_hint(newest);
        }
        if let Err(error) = node.open_found(found).await {
            node.stop(Stop::AsACrash).await;
            return Err(error);
        }
        let follow = env.tasks.spawn("metadata-reconcile", reconcile::run(Arc::downgrade(&node)));
        let control = env.tasks.spawn("metadata-control", controller::run(Arc::downgrade(&node)));
        let clocks = env.tasks.spawn("metadata-clocks", clocks::run(Arc::downgrade(&node)));
        let compare = env.tasks.spawn("metadata-digests", digests::run(Arc::downgrade(&node)));
        let rescan = env.tasks.spawn("metadata-rescan", digests::rescan(Arc::downgrade(&node)));
        let room = env.tasks.spawn("metadata-room", room::run(Arc::downgrade(&node)));
        lock(&node.followers).extend([follow, control, clocks, compare, rescan, room]);
        Ok(node)
    }

    /// A map that this node heard of elsewhere: used until group 0's replica here knows a newer one.
    pub fn set_map_hint(&self, map: ClusterMap) {
        publish_newer(&self.map, Arc::new(map));
    }

    /// Every new map, as soon as group 0's replica here has applied it. Epoch 0: no cluster yet.
    pub fn watch_map(&self) -> watch::Receiver<Arc<ClusterMap>> {
        self.map.subscribe()
    }

    /// What other nodes call.
    pub fn routes(self: &Arc<Self>) -> Routes {
        let service = Service(Arc::downgrade(self));
        let snapshots = MetadataServiceServer::new(service.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let asked = Arc::new(Asked(Arc::downgrade(self)));
        Routes::new()
            .add(snapshots)
            .calls(calls::METHODS, Arc::new(service))
            .calls(peer::ASK.0..=peer::ASK.0, asked)
    }

    /// The age of the Raft log that all replicas here share, as far as it was flushed.
    pub fn log_age(&self) -> LogAge {
        self.shared.log.get().age()
    }

    /// The device of the metadata directory has no room for new objects.
    pub fn is_short_of_space(&self) -> bool {
        self.shared.room.refuses_objects()
    }

    /// The free space that compaction needs on that device.
    pub fn spare_bytes(&self) -> u64 {
        self.shared.room.spare_bytes.load(Ordering::Relaxed)
    }

    /// The groups whose replica has found damage in its tables, and has not been closed for repair.
    pub fn damaged_groups(&self) -> Vec<GroupId> {
        let replicas = self.replicas.read();
        replicas
            .values()
            .filter(|replica| replica.has_damaged_tables())
            .map(|replica| replica.group)
            .collect()
    }

    pub fn status(&self) -> Vec<GroupStatus> {
        let mut status: Vec<GroupStatus> =
            self.replicas.read().values().map(|replica| replica.status()).collect();
        let closed = lock(&self.closed);
        status.extend(
            closed.iter().map(|(group, closed)| GroupStatus::closed(*group, closed.id, closed.condition)),
        );
        drop(closed);
        status.sort_by_key(|status| status.group);
        status
    }

    /// The leader of one group, as this node's replica knows it. Unlike `status`, it reads no other group.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.replica(group)?.leader()
    }

    /// The index of the last entry that the replica here has applied; 0 without one.
    pub fn applied(&self, group: GroupId) -> u64 {
        self.replica(group).and_then(|replica| replica.applied()).unwrap_or(0)
    }

    /// What this node says of itself to others.
    pub fn report(&self) -> NodeReport {
        NodeReport {
            epoch: self.map.borrow().epoch,
            groups: self.status(),
            // Where new objects find no room, others are to lead: the node counts as the slowest.
            flush_us: if self.is_short_of_space() {
                Some(u64::MAX)
            } else {
                u64::try_from(self.shared.log.get().stats().flush.as_micros()).ok()
            },
            clock_off: clocks::is_off(self),
            feature_level: FEATURE_LEVEL,
        }
    }

    /// What every node of the map says of itself; none: it does not answer.
    pub async fn survey(self: &Arc<Self>) -> BTreeMap<NodeId, Option<NodeReport>> {
        let map = Arc::clone(&self.map.borrow());
        let map = &map;
        let asked = map
            .nodes
            .keys()
            .map(|id| async move { (*id, controller::look(self, map, *id, controller::LOOK_LIMIT).await) });
        futures_util::future::join_all(asked).await.into_iter().collect()
    }

    /// The tables of a replica here, as far as it has applied: for digests and diagnosis, not linearizable.
    pub fn tables(&self, group: GroupId) -> Option<Arc<StateMachine>> {
        self.replica(group).map(|replica| replica.state_shared())
    }

    /// The size of the tables of a replica here.
    pub async fn table_bytes(&self, group: GroupId) -> Option<u64> {
        let tables = self.tables(group)?;
        // The engine's list of files is locked while a compaction flushes it.
        self.shared.lookup_pool.run(move || tables.stored_bytes()).await.ok()
    }

    /// Stops following the map, then every replica, in order.
    #[ashlar_runtime::boxed]
    pub async fn shutdown(&self) {
        self.stop(Stop::Orderly).await;
    }

    /// Stops without flushing the tables: what a crash of the process leaves behind.
    pub async fn halt(&self) {
        self.stop(Stop::AsACrash).await;
    }

    async fn stop(&self, how: Stop) {
        // Also for those that begin to listen later.
        self.stopping.send_replace(true);
        let followers = std::mem::take(&mut *lock(&self.followers));
        for task in followers {
            task.join().await;
        }
        self.jobs.join_all().await;
        let _changing = self.changing.lock().await;
        let replicas = std::mem::take(&mut *self.replicas.write());
        for replica in replicas.into_values() {
            match how {
                Stop::Orderly => replica.shut_down().await,
                Stop::AsACrash => replica.halt().await,
            }
        }
        self.shared.log.get().close().await;
        *lock(&self.lock) = None;
    }

    /// The number of this node; `None` while it is in no cluster.
    pub fn node(&self) -> Option<NodeId> {
        self.shared.peers.identity().node()
    }

    pub fn env(&self) -> &Env {
        &self.shared.env
    }

    pub fn peers(&self) -> &Peers {
        &self.shared.peers
    }

    pub fn contact_limit(&self) -> Duration {
        self.config.contact_limit
    }

    pub(crate) fn patience(&self) -> Duration {
        self.config.patience
    }

    pub(crate) fn replica(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&group).cloned()
    }
}

#[derive(Clone, Copy)]
enum Stop {
    Orderly,
    AsACrash,
}

/// What a node that is in no cluster knows.
fn no_cluster() -> ClusterMap {
    ClusterMap {
        cluster: ClusterId(0),
        epoch: MapEpoch(0),
        phase: Phase::Forming,
        nodes: BTreeMap::new(),
        drives: BTreeMap::new(),
        profiles: BTreeMap::new(),
        default_profile: None,
        pgs: BTreeMap::new(),
        groups: BTreeMap::new(),
        feature_level: 1,
        read_grace_ms: READ_GRACE_MS,
        classes: ashlar_placement::Classes::default(),
        growth: ashlar_placement::Growth::default(),
    }
}

fn publish_newer(to: &watch::Sender<Arc<ClusterMap>>, map: Arc<ClusterMap>) {
    to.send_if_modified(|known| {
        let newer = map.epoch > known.epoch;
        if newer {
            *known = map;
        }
        newer
    });
}

/// An error with its causes, for the log.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
