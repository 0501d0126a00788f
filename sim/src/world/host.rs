//! One machine: what outlives its processes, and the process that runs on it.
//!
//! Lifecycle: made -> boots -> (dies by power cut or kill, or ends in order) -> boots again. What is on its disk and in its
//! stores outlives every life; whatever else there is belongs to one.

use super::{
    clock::{SimClock, SimTime, Skew},
    disk::HostDisk,
    kv::{Copied, Stores},
    net::SimNet,
    raft::RaftJudge,
    rng::{Seed, SimRng},
    tasks::SimSpawner,
    trace::Trace,
};
use crate::{Settings, check::replicas::Rows, workload::Workload, world::setup::Setup};
use ashlar_metadata::{
    MetadataClient, MetadataConfig, MetadataNode,
    log::LogAge,
    node::{GroupStatus, IsBehind, StartError},
};
use ashlar_placement::{ClusterMap, Labels, Node, NodeState};
use ashlar_rpc::{Peers, RpcIdentity, serve};
use ashlar_runtime::{
    Disk, Env, SimDisk, TaskHandle, Tasks,
    disk::sim::{DiskImage, Fault, FaultKind, FaultOn, Operation, Survivors},
    sync::lock,
};
use ashlar_types::{ClusterId, GroupId, MapEpoch, NodeId};
use std::{
    error::Error,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};
use tokio::sync::Notify;

/// Of every simulated cluster.
pub const CLUSTER: ClusterId = ClusterId(0x51);
/// The metadata directory of every host.
const DIR: &str = "/meta";

/// What all hosts of a run share.
pub struct Shared {
    pub settings: Settings,
    pub time: SimTime,
    pub trace: Trace,
    pub setup: Setup,
    pub workload: Workload,
    pub raft: RaftJudge,
}

pub struct Host {
    /// From 0.
    pub index: usize,
    pub name: String,
    pub address: SocketAddr,
    pub skew: Skew,
    shared: Arc<Shared>,
    stores: Stores,
    state: Mutex<State>,
}

struct State {
    seed: Seed,
    disk: SimDisk,
    number: Option<NodeId>,
    /// Stored beside the identity, as on real nodes: a host that lost its metadata starts from this map.
    map: Option<Arc<ClusterMap>>,
    life: Option<Arc<Life>>,
    /// Why the process of the last life ended by itself.
    ended: Option<String>,
    /// How far its logs were flushed, the newest last; kept where a lost metadata directory does not take it along.
    ages: Arc<Mutex<Vec<LogAge>>>,
    backup: Option<Backup>,
}

/// A host's disk as it was once.
struct Backup {
    image: DiskImage,
    stores: Copied,
    age: LogAge,
}

/// So many batches later a copy lacks votes and entries.
const OLD_BATCHES: u64 = 20;

/// One process.
pub struct Life {
    disk: HostDisk,
    stop: Notify,
    orders: Mutex<Vec<Order>>,
    node: Mutex<Weak<MetadataNode>>,
    client: Mutex<Weak<MetadataClient>>,
}

/// What the one who steps the simulation asks of a process.
#[derive(Clone)]
pub enum Order {
    /// An operator's change of the map.
    ChangeMap(Arc<dyn Fn(&mut ClusterMap) -> bool + Send + Sync>),
    /// Recounts every bucket and rereads everything.
    Recount,
    /// All timers of the process fire at once, as after a suspension.
    Skip(Duration),
}

impl Host {
    pub(crate) fn new(index: usize, address: SocketAddr, shared: Arc<Shared>, mut seed: Seed) -> Self {
        let disk = new_disk();
        let skew = Skew::default();
        skew.set(i64::try_from(seed.below(200)).unwrap_or(0) - 100);
        let state = State {
            seed,
            disk,
            number: None,
            map: None,
            life: None,
            ended: None,
            ages: Arc::default(),
            backup: None,
        };
        Self {
            index,
            name: format!("n{}", index + 1),
            address,
            skew,
            shared,
            stores: Stores::default(),
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn is_up(&self) -> bool {
        self.state().life.is_some()
    }

    /// The number in the cluster, once it has joined.
    pub fn number(&self) -> Option<NodeId> {
        self.state().number
    }

    /// Why the last process exited on its own; returned only once.
    pub fn take_ended(&self) -> Option<String> {
        self.state().ended.take()
    }

    pub fn snapshots_installed(&self) -> u64 {
        self.stores.installed()
    }

    /// The node as it runs now. Not to be kept.
    pub fn node(&self) -> Option<Arc<MetadataNode>> {
        let life = self.state().life.clone()?;
        lock(&life.node).upgrade()
    }

    /// All rows of its replica of a group.
    pub fn rows(&self, group: GroupId) -> Option<Rows> {
        let path = Path::new(DIR).join(format!("group-{group}")).join("kv");
        self.stores.rows(&self.disk(), &path)
    }

    pub fn status(&self) -> Vec<GroupStatus> {
        self.node().map(|node| node.status()).unwrap_or_default()
    }

    pub fn order(&self, order: Order) {
        if let Some(life) = &self.state().life {
            lock(&life.orders).push(order);
        }
    }

    /// Ends the process in order; it is gone a little later.
    pub fn stop(&self) {
        if let Some(life) = &self.state().life {
            life.stop.notify_one();
        }
    }

    /// From here on nothing of the process reaches the disk.
    pub(crate) fn die(&self) {
        if let Some(life) = &self.state().life {
            life.disk.die();
        }
    }

    /// The power was cut, and the process is gone: what the disk and the stores hold now.
    pub(crate) fn cut_power(&self) {
        let mut state = self.state();
        state.life = None;
        let survivors = match state.seed.below(8) {
            0 => Survivors::None,
            1 => Survivors::All,
            _ => Survivors::Random { seed: state.seed.number() },
        };
        let history = state.disk.history();
        state.disk = SimDisk::with_image(history.crash(history.events.len(), survivors));
        let mut seed = state.seed.fork();
        self.stores.cut_power(&mut seed);
    }

    /// The process was killed; the machine keeps what it had written.
    pub(crate) fn killed(&self) {
        let mut state = self.state();
        state.life = None;
        let history = state.disk.history();
        state.disk = history.kill(history.events.len());
        self.stores.kill();
    }

    /// The process ended by itself; the machine keeps what it had written.
    pub(crate) fn gone(&self) {
        self.die();
        self.killed();
    }

    /// Copies its disk, if it runs.
    pub(crate) fn back_up(&self) {
        let Some(age) = self.node().map(|node| node.log_age()) else { return };
        let image = self.disk().image();
        // A store that has failed has no copy.
        if let Ok(stores) = self.stores.copy() {
            self.state().backup = Some(Backup { image, stores, age });
        }
    }

    /// Puts the copy back while it is down. `false`: there is none that is old.
    pub(crate) fn put_back(&self) -> bool {
        let mut state = self.state();
        let now = lock(&state.ages).last().copied();
        let is_old = |backup: &Backup| {
            now.is_some_and(|now| now.log == backup.age.log && now.batch > backup.age.batch + OLD_BATCHES)
        };
        let Some(backup) = state.backup.take().filter(is_old) else { return false };
        state.disk = SimDisk::with_image(backup.image);
        self.stores.put_back(backup.stores);
        true
    }

    fn is_behind(&self) -> IsBehind {
        let ages = Arc::clone(&self.state().ages);
        Arc::new(move |age| {
            let ages = lock(&ages);
            let Some((last, former)) = ages.split_last() else { return false };
            (last.log == age.log && last.batch > age.batch)
                || former.iter().any(|former| former.log == age.log)
        })
    }

    fn keep_age(&self, age: LogAge) {
        let state = self.state();
        let mut ages = lock(&state.ages);
        match ages.last_mut() {
            Some(last) if last.log == age.log => *last = age,
            Some(_) | None => ages.push(age),
        }
    }

    /// Its metadata directory is gone, while it is down.
    pub(crate) fn wipe(&self) -> io::Result<()> {
        let state = self.state();
        state.disk.remove_tree(Path::new(DIR))?;
        state.disk.sync_dir(Path::new("/"))?;
        if let Some(number) = state.number {
            self.shared.raft.wiped(number);
        }
        Ok(())
    }

    /// The last writes of the process: path, offset, length.
    pub(crate) fn recent_writes(&self) -> Vec<(PathBuf, u64, usize)> {
        self.state().life.as_ref().map(|life| life.disk.recent_writes()).unwrap_or_default()
    }

    /// A group of which it is receiving a snapshot.
    pub fn receives(&self) -> Option<GroupId> {
        self.state().life.as_ref()?.disk.receives()
    }

    /// Snapshots that found no space, as pieces or as tables.
    pub fn snapshots_refused(&self) -> u64 {
        self.stores.refused() + self.state().life.as_ref().map_or(0, |life| life.disk.refused())
    }

    /// Writes fail from the `nth` on.
    pub(crate) fn fill(&self, nth: u64) {
        let on = FaultOn { operation: Operation::Write, path_contains: String::new(), nth };
        self.disk().faults().inject_lasting(Fault { on, kind: FaultKind::Enospc });
        self.stores.set_full(true);
    }

    pub(crate) fn make_space(&self) {
        self.disk().faults().clear();
        self.stores.set_full(false);
    }

    /// The disk, to access its contents while the host is down or to inject faults while it is up.
    pub fn disk(&self) -> SimDisk {
        self.state().disk.clone()
    }

    /// So that a long run does not keep all that was ever written.
    pub(crate) fn forget_history(&self) {
        self.state().disk.forget_history();
    }

    fn boot(&self) -> (Env, Arc<Life>, Option<NodeId>) {
        let mut state = self.state();
        let disk = HostDisk::new(state.disk.clone(), state.seed.fork());
        let env = Env {
            clock: Arc::new(SimClock::new(self.shared.time.clone(), self.skew.clone())),
            rng: Arc::new(SimRng::new(state.seed.fork())),
            tasks: Tasks::new(Arc::new(SimSpawner)),
            disk: Arc::new(disk.clone()),
            net: Arc::new(SimNet { host: self.index, trace: self.shared.trace.clone() }),
        };
        let life = Arc::new(Life {
            disk,
            stop: Notify::new(),
            orders: Mutex::default(),
            node: Mutex::default(),
            client: Mutex::default(),
        });
        state.life = Some(Arc::clone(&life));
        (env, life, state.number)
    }

    /// What turmoil runs on the host. An end by itself is remembered, and no error of the simulation.
    pub(crate) async fn run(self: Arc<Self>) -> turmoil::Result {
        let (env, life, number) = self.boot();
        if let Err(error) = Arc::clone(&self).live(env, &life, number).await {
            let mut text = error.to_string();
            let mut cause = error.source();
            while let Some(error) = cause {
                text.push_str(&format!(": {error}"));
                cause = error.source();
            }
            self.shared.trace.event(format_args!("{} ended: {text}", self.name));
            self.state().ended = Some(text);
        }
        Ok(())
    }

    async fn live(
        self: Arc<Self>,
        env: Env,
        life: &Arc<Life>,
        number: Option<NodeId>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let identity = match number {
            Some(number) => RpcIdentity::of(CLUSTER, number),
            None => RpcIdentity::unformed(),
        };
        let peers = Peers::new(env.clone(), identity.clone());
        let node = match MetadataNode::start(self.config(), env.clone(), peers.clone()).await {
            Err(StartError::Behind(_)) => {
                self.shared.trace.event(format_args!("{}: old metadata is set aside", self.name));
                self.wipe()?;
                self.disk().create_dir_all(Path::new(DIR))?;
                MetadataNode::start(self.config(), env.clone(), peers).await
            }
            started => started,
        }?;
        let known = node.watch_map();
        if let Some(number) = number
            && known.borrow().epoch == MapEpoch(0)
            && let Some(map) = self.state().map.clone()
        {
            node.rejoin(number, ClusterMap::clone(&map))?;
        }
        let listener = env.net.listen(self.address).await?;
        let serving = {
            let (env, routes) = (env.clone(), node.routes());
            env.clone().tasks.spawn("serve", async move {
                serve(&env, listener, routes, identity, std::future::pending()).await;
            })
        };
        let client = MetadataClient::new(Arc::clone(&node));
        *lock(&life.node) = Arc::downgrade(&node);
        *lock(&life.client) = Arc::downgrade(&client);
        if number.is_none() {
            let number = self.shared.setup.enter(&self, &env, &node, &client).await?;
            self.state().number = Some(number);
        }
        let mut owned: Vec<TaskHandle> = Vec::new();
        if self.index == 0 {
            owned.extend(self.shared.setup.complete(&env, &client));
        }
        owned.extend(self.shared.workload.start(self.index, &env, &client));
        loop {
            tokio::select! {
                biased;
                () = life.stop.notified() => break,
                () = env.clock.sleep(ORDERS_POLL) => {}
            }
            self.keep_map(&known.borrow());
            self.keep_age(node.log_age());
            let orders = std::mem::take(&mut *lock(&life.orders));
            for order in orders {
                match order {
                    Order::ChangeMap(change) => {
                        let (client, trace) = (Arc::clone(&client), self.shared.trace.clone());
                        env.tasks
                            .spawn("operator", async move {
                                crate::world::setup::operate(&client, &trace, change).await
                            })
                            .detach();
                    }
                    Order::Recount => {
                        owned.push(self.shared.workload.recount(self.index, &env, &client));
                    }
                    Order::Skip(duration) => tokio::time::advance(duration).await,
                }
            }
        }
        drop(owned);
        drop(client);
        drop(serving);
        node.shutdown().await;
        drop(node);
        self.state().ended = Some("in order".to_owned());
        Ok(())
    }

    fn keep_map(&self, map: &Arc<ClusterMap>) {
        let mut state = self.state();
        if map.epoch > state.map.as_ref().map_or(MapEpoch(0), |kept| kept.epoch) {
            state.map = Some(Arc::clone(map));
        }
    }

    fn config(&self) -> MetadataConfig {
        let mut config = MetadataConfig::new(PathBuf::from(DIR));
        let settings = &self.shared.settings;
        // Which seed catches which planted fault depends on the moments of all timers.
        config.raft.tick = Duration::ZERO;
        config.raft.snapshot_entries = settings.snapshot_entries;
        config.raft.kept_entries = settings.snapshot_entries / 5;
        config.raft.overflow_entries = settings.snapshot_entries / 2;
        config.raft.purge_entries = 10;
        // Small, so that segments are used again and lagging replicas are moved out of them.
        config.log.segment_bytes = settings.segment_bytes;
        config.log.first_segment_bytes = settings.segment_bytes / 2;
        config.log.cache_bytes = 16 << 10;
        config.reconcile_interval = Duration::from_millis(200);
        config.write_epoch = settings.write_epoch;
        config.controller.down_after = Duration::from_secs(3);
        config.controller.dead_after = Duration::from_secs(25);
        config.controller.balance_interval = Duration::from_secs(20);
        config.threads = 2;
        config.ballast = false;
        config.is_behind = Some(self.is_behind());
        config.watch = Some(self.shared.raft.watch());
        let (stores, disk) = (self.stores.clone(), self.state().disk.clone());
        config.open_kv = Arc::new(move |path| stores.open(&disk, path));
        config
    }

    /// How the cluster map tells where it is.
    pub(crate) fn in_map(&self) -> Node {
        Node {
            rpc: self.address.to_string(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        }
    }
}

const ORDERS_POLL: Duration = Duration::from_millis(50);

/// Empty but for the directory that an installation makes.
fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new(DIR)).expect("an empty disk takes a directory");
    disk.sync_dir(Path::new("/")).expect("no fault is planned yet");
    disk
}
