//! One machine: its disks, which outlive its processes, and the node that runs on it.
//!
//! Lifecycle: made -> boots -> (dies by power cut or kill, or ends in order) -> boots again.

mod devices;
pub mod operator;
mod restoring;
pub mod shared;

pub(crate) use devices::{CALLS, ail};
pub use restoring::{AtBoot, recovery_key};

use crate::{
    buckets::DAY,
    features::Feature,
    machine::{
        operator::Operator,
        shared::{BACKUPS, Shared},
    },
    mounts::Mounts,
};
use ashlar_admin::running::Running;
use ashlar_member::{
    budgets::Budgets,
    cluster::{entry::Entry, identity::Identity, twin::Start},
    config::{Config, DriveConfig, Times},
    member::start::Secured,
    sizing::{self, Sizing, Tuning},
    tls::Renewal,
};
use ashlar_metadata::{MetadataConfig, node::newest_map};
use ashlar_node::compose::start::start;
use ashlar_rpc::{Peers, RpcIdentity};
use ashlar_runtime::{Disk, Env, SimDisk, Tasks, disk::sim::Survivors, sync::lock};
use ashlar_sim::world::{
    Seed,
    clock::{SimClock, Skew},
    coroutine,
    disk::HostDisk,
    kv::Stores,
    net::SimNet,
    rng::SimRng,
    tasks::SimSpawner,
};
use std::{
    error::Error,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};
use tokio::sync::Notify;

/// Where a node keeps its metadata.
pub const DATA: &str = "/data";
/// Of each drive.
pub const CAPACITY: u64 = 1 << 30;
/// Of a machine that joins later, at most: each drive costs threads.
const JOINER_DRIVES: usize = 3;
const ORDERS_POLL: Duration = Duration::from_millis(50);

pub type Failure = Box<dyn Error + Send + Sync>;

/// What is asked of the node that runs, in its own process.
pub type Order = Box<dyn FnOnce(Arc<Running>) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

pub struct Machine {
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
    data: SimDisk,
    drives: Vec<Disks>,
    /// The paths in the node's configuration.
    configured: Vec<PathBuf>,
    /// The command that runs before the node starts next.
    at_boot: Option<AtBoot>,
    restored_until: Option<ashlar_types::Timestamp>,
    life: Option<Arc<Life>>,
    ended: Option<String>,
}

/// A drive's device and where it is mounted.
#[derive(Clone)]
pub struct Disks {
    pub path: PathBuf,
    pub disk: SimDisk,
}

/// One process.
struct Life {
    mounts: Mounts,
    stop: Notify,
    orders: Mutex<Vec<Order>>,
    running: Mutex<Weak<Running>>,
}

/// An empty file system at a path.
fn new_disk(path: &Path, device: u64) -> SimDisk {
    let disk = SimDisk::new().with_device(device).with_capacity(2 * CAPACITY).with_delay(coroutine::pass);
    disk.create_dir_all(path).expect("an empty disk takes a directory");
    disk.sync_dir(Path::new("/")).expect("no fault is planned yet");
    disk
}

impl Machine {
    pub fn new(index: usize, name: String, address: SocketAddr, shared: Arc<Shared>, mut seed: Seed) -> Self {
        let skew = Skew::default();
        skew.set(i64::try_from(seed.below(200)).unwrap_or(0) - 100);
        let settings = &shared.settings;
        let count =
            if index < settings.founders { settings.drives } else { settings.drives.min(JOINER_DRIVES) };
        let drives = (0..count).map(|number| {
            let path = PathBuf::from(format!("/d{number}"));
            Disks { disk: new_disk(&path, device(index, number)), path }
        });
        let drives: Vec<Disks> = drives.collect();
        let state = State {
            configured: drives.iter().map(|drive| drive.path.clone()).collect(),
            at_boot: None,
            restored_until: None,
            drives,
            data: new_disk(Path::new(DATA), device(index, 999)),
            seed,
            life: None,
            ended: None,
        };
        let stores = Stores::default();
        Self { index, name, address, skew, shared, stores, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Why the last process exited on its own; returned only once.
    pub fn take_ended(&self) -> Option<String> {
        self.state().ended.take()
    }

    /// The node as it runs now. Not to be kept.
    pub fn running(&self) -> Option<Arc<Running>> {
        let life = self.state().life.clone()?;
        lock(&life.running).upgrade()
    }

    pub fn drives(&self) -> Vec<Disks> {
        self.state().drives.clone()
    }

    pub fn data_disk(&self) -> SimDisk {
        self.state().data.clone()
    }

    /// One more, empty device. Gives where it is mounted.
    pub fn add_device(&self) -> PathBuf {
        let number = self.state().drives.len();
        let path = PathBuf::from(format!("/d{number}"));
        self.state()
            .drives
            .push(Disks { disk: new_disk(&path, device(self.index, number)), path: path.clone() });
        self.state().configured.push(path.clone());
        self.replace_device(number);
        path
    }

    /// Another, empty device takes the place of a drive, now or at the next start.
    pub fn replace_device(&self, number: usize) {
        let mut state = self.state();
        let seed = state.seed.fork();
        let device = device(self.index, 100 + usize::try_from(state.seed.below(800)).unwrap_or(0));
        let Some(drive) = state.drives.get_mut(number) else { return };
        drive.disk = new_disk(&drive.path, device);
        let (path, disk) = (drive.path.clone(), HostDisk::new(drive.disk.clone(), seed));
        if let Some(life) = &state.life {
            life.mounts.mount(&path, disk);
        }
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

    /// From here on nothing of the process reaches the disks.
    pub fn die(&self) {
        if let Some(life) = &self.state().life {
            life.mounts.die();
        }
    }

    /// The power was cut, and the process is gone: what the disks hold now.
    pub fn cut_power(&self) {
        let mut state = self.state();
        state.life = None;
        let State { seed, data, drives, .. } = &mut *state;
        for disk in drives.iter_mut().map(|drive| &mut drive.disk).chain([data]) {
            let survivors = match seed.below(8) {
                0 => Survivors::None,
                1 => Survivors::All,
                _ => Survivors::Random { seed: seed.number() },
            };
            let (history, usage) = (disk.history(), disk.usage(Path::new("/")));
            *disk =
                with_usage(SimDisk::with_image(history.crash(history.events.len(), survivors)), usage.ok());
        }
        let mut seed = state.seed.fork();
        self.stores.cut_power(&mut seed);
    }

    /// The process is gone; the machine keeps what it had written.
    pub fn killed(&self) {
        let mut state = self.state();
        state.life = None;
        let State { data, drives, .. } = &mut *state;
        for disk in drives.iter_mut().map(|drive| &mut drive.disk).chain([data]) {
            let (history, usage) = (disk.history(), disk.usage(Path::new("/")));
            *disk = with_usage(history.kill(history.events.len()), usage.ok());
        }
        self.stores.kill();
    }

    /// So that a long run does not keep all that was ever written.
    pub fn forget_history(&self) {
        let state = self.state();
        state.data.forget_history();
        state.drives.iter().for_each(|drive| drive.disk.forget_history());
    }

    fn boot(&self) -> (Env, Arc<Life>) {
        let mut state = self.state();
        let mounts = Mounts::default();
        let State { seed, data, drives, .. } = &mut *state;
        mounts.mount(Path::new("/"), HostDisk::new(data.clone(), seed.fork()));
        // Draws nothing from the seed: what a seed does must not depend on a disk that most runs never use.
        mounts.mount(Path::new(BACKUPS), HostDisk::new(self.shared.backups.clone(), Seed::new(0)));
        for drive in drives {
            mounts.mount(&drive.path, HostDisk::new(drive.disk.clone(), seed.fork()));
        }
        let env = Env {
            clock: Arc::new(SimClock::new(self.shared.time.clone(), self.skew.clone())),
            rng: Arc::new(SimRng::new(seed.fork())),
            tasks: Tasks::new(Arc::new(SimSpawner)),
            disk: Arc::new(mounts.clone()),
            net: Arc::new(SimNet { host: self.index, trace: self.shared.trace.clone() }),
        };
        let life = Arc::new(Life {
            mounts,
            stop: Notify::new(),
            orders: Mutex::default(),
            running: Mutex::default(),
        });
        state.life = Some(Arc::clone(&life));
        (env, life)
    }

    /// What turmoil runs on the machine. An end by itself is remembered, and no error of the simulation.
    pub async fn run(self: Arc<Self>) -> turmoil::Result {
        let (env, life) = self.boot();
        let ended = match Arc::clone(&self).live(env, &life).await {
            Ok(()) => "in order".to_owned(),
            Err(error) => with_causes(&*error),
        };
        self.shared.trace.event(format_args!("{} ended: {ended}", self.name));
        self.state().ended = Some(ended);
        Ok(())
    }

    async fn live(self: Arc<Self>, env: Env, life: &Arc<Life>) -> Result<(), Failure> {
        let (config, data) = (self.config(), Path::new(DATA));
        if !Box::pin(self.run_offline_command(&env)).await? {
            return Ok(());
        }
        let identity = match Identity::load(&*env.disk, data)? {
            Some(identity) => identity,
            None => self.shared.operator.enter(&self, &env, &config).await?,
        };
        let rpc = RpcIdentity::of(identity.cluster, identity.node);
        let listener = env.net.listen(self.address).await?;
        let renewal = Renewal::begin(&env, data, &rpc, identity.cluster, identity.node)?;
        let newest_map = match Entry::load(&*env.disk, data)?.into_map() {
            Some(map) => {
                let peers = Peers::new(env.clone(), rpc.clone());
                Some(newest_map(&peers, map, identity.node, Duration::from_secs(1)).await)
            }
            None => None,
        };
        let secured = Secured {
            identity: rpc,
            renewal: Arc::new(renewal),
            start: Arc::new(Start::new(&env, self.address.to_string())),
            newest_map,
        };
        let budgets = Budgets::of(config.memory_limit);
        let running = start(&config, &env, &budgets, secured, self.metadata(), identity, listener).await?;
        *lock(&life.running) = Arc::downgrade(&running);
        let mut owned = Vec::new();
        if self.index == 0 {
            owned.push(
                env.tasks
                    .spawn("operator", Operator::complete(Arc::clone(&self.shared), Arc::clone(&running))),
            );
        }
        owned.extend(self.shared.clients.start(self.index, &running));
        owned.extend(self.shared.writers.get().map(|writers| writers.start(&running)));
        if self.shared.settings.moves_ranges {
            let (shared, trace) = (Arc::clone(&self.shared), self.shared.trace.clone());
            // The shard audit of a run with clients needs an idle cluster.
            let is_on = move || {
                shared.operator.is_ready()
                    && (shared.settings.clients_per_machine == 0 || shared.clients.is_open())
            };
            owned.push(
                env.tasks.spawn("ranges", crate::ranges::keep_moving(Arc::clone(&running), trace, is_on)),
            );
        }
        if let Some(site) = &self.shared.site {
            owned.extend(site.start(&running, config.clone()).await?);
        }
        loop {
            tokio::select! {
                biased;
                () = life.stop.notified() => break,
                () = env.clock.sleep(ORDERS_POLL) => {}
            }
            let orders = std::mem::take(&mut *lock(&life.orders));
            for order in orders {
                owned.push(env.tasks.spawn("order", order(Arc::clone(&running))));
            }
            owned.retain(|task| !task.is_finished());
        }
        drop(owned);
        running.shutdown().await;
        Ok(())
    }

    pub(crate) fn config(&self) -> Config {
        let drives = self.state().configured.clone().into_iter();
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        // The least memory and segment size for long pieces, of 512 KiB. Drives that are added later get shorter segments.
        let (memory_limit, segment_bytes_max) = match self.shared.settings.has(Feature::LongWrites) {
            true => (1 << 30, 32 << 20),
            false => (512 << 20, 4 << 20),
        };
        Config {
            data_dir: DATA.into(),
            drives: drives
                .map(|path| DriveConfig { path, capacity: Some(self.shared.settings.capacity) })
                .collect(),
            s3_listen: nowhere,
            rpc_listen: self.address,
            rpc_advertise: None,
            rpc_peers: Vec::new(),
            s3_advertise: None,
            metrics_listen: None,
            website: None,
            console: None,
            labels: self.shared.settings.labels(self.index),
            key_file: self.shared.key_file.as_ref().map(|file| file.path().to_owned()),
            vault: Default::default(),
            outbound: Default::default(),
            memory_limit,
            // So few open files that drives close and reopen segments.
            sizing: Sizing {
                payload_connections: self.shared.settings.payload_connections,
                ..Sizing::new(
                    sizing::Machine { processors: 2, open_files: 256 },
                    memory_limit,
                    0,
                    Tuning::default(),
                )
            },
            segment_bytes_max,
            region: String::new(),
            s3_certificate: None,
            access_log: None,
            s3_domain: None,
            sigv2: None,
            customer_keys_over_http: false,
            sts_over_http: false,
            trusted_proxies: Default::default(),
            conformance: false,
            tag_hashing: ashlar_datapath::TagHashing::default(),
            times: Times {
                repair: Duration::from_secs(2),
                groups: Duration::from_secs(10),
                lost_after: Duration::from_secs(30),
                scrub_after_start: Duration::from_secs(20),
                scrub_pass: Duration::from_secs(60),
                reconcile_interval: Duration::from_secs(20),
                orphan_grace: Duration::from_secs(15),
                day: DAY,
            },
        }
    }

    fn metadata(&self) -> MetadataConfig {
        let mut config = MetadataConfig::new(Path::new(DATA).join("metadata"));
        // Which seed catches which planted fault depends on the moments of all timers.
        config.raft.tick = Duration::ZERO;
        config.raft.snapshot_entries = 500;
        config.raft.kept_entries = 100;
        config.raft.overflow_entries = 200;
        config.log.segment_bytes = 1 << 20;
        config.log.first_segment_bytes = 512 << 10;
        config.log.cache_bytes = 64 << 10;
        config.write_epoch = self.shared.settings.write_epoch;
        config.controller.dead_after = Duration::from_secs(60);
        config.ballast = false;
        let (stores, disk) = (self.stores.clone(), self.state().data.clone());
        config.open_kv = Arc::new(move |path| stores.open(&disk, path));
        config
    }
}

fn device(machine: usize, number: usize) -> u64 {
    (machine * 1000 + number + 1) as u64
}

fn with_usage(disk: SimDisk, usage: Option<ashlar_runtime::DiskUsage>) -> SimDisk {
    let disk = disk.with_delay(coroutine::pass);
    match usage {
        Some(usage) => disk.with_device(usage.device).with_capacity(usage.total_bytes),
        None => disk,
    }
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(&format!(": {error}"));
        cause = error.source();
    }
    text
}
