//! A node that belongs to a cluster: its drives, its metadata replicas, its data path, and the tasks that keep them.

use crate::{
    admin::{earlier_policies::EarlierPolicies, keys},
    audit::{AuditLog, Audited},
    backup::on_drives::{self, DriveCopies},
    budgets::Budgets,
    cluster::{
        added_drives, age, capacity,
        entry::{self, Entry},
        identity::Identity,
        node_service::NodeService,
        twin::Start,
        upkeep::{self, Upkeep},
    },
    config::{Config, Times},
    housekeeping,
    lifecycle::WaitingRules,
    progress::Progress,
    s3::buckets::Buckets,
    shards::{
        client::ShardClient,
        drives::Drives,
        endpoint::ShardEndpoint,
        health::{GroupView, Health},
        service::ShardService,
    },
    start::StartError,
    tls::Renewal,
    work,
};
use ashlar_catalog::{MetadataApi, query::Query};
use ashlar_datapath::{ObjectStore, Settings};
use ashlar_metadata::{MetadataClient, MetadataConfig, MetadataNode, node::Condition};
use ashlar_placement::{ClusterMap, Phase};
use ashlar_proto::node::node_service_server::NodeServiceServer;
use ashlar_rpc::{MapEpochs, Peers, Routes, RpcIdentity};
use ashlar_runtime::{Env, Listener, TaskSet};
use ashlar_types::{DriveId, DriveUuid, GroupId, MapEpoch};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::{Mutex, watch};

pub use crate::shards::drives::recognise;

/// One try of a group that may still be electing.
const READY_STEP: Duration = Duration::from_secs(5);
const READY_PAUSE: Duration = Duration::from_millis(50);

pub struct Running {
    pub identity: Identity,
    pub data_dir: PathBuf,
    /// Of the keys of the store.
    pub(crate) key_file: Option<PathBuf>,
    /// The reason why Vault has not opened the keys, once it was asked.
    pub(crate) vault_trouble: watch::Sender<Option<String>>,
    pub env: Env,
    pub metadata: Arc<Audited>,
    pub metadata_node: Arc<MetadataNode>,
    pub map: watch::Receiver<Arc<ClusterMap>>,
    pub drives: Drives,
    pub health: Health,
    pub shards: ShardClient,
    pub store: ObjectStore,
    pub buckets: Buckets,
    pub peers: Peers,
    pub renewal: Arc<Renewal>,
    pub earlier_policies: Arc<EarlierPolicies>,
    pub waiting_rules: WaitingRules,
    pub(crate) copies: DriveCopies,
    /// Held by whoever adds a drive.
    pub(crate) adding: Mutex<()>,
    /// Held while users are read and written back, which takes two steps below feature level 5.
    pub(crate) changing_users: Mutex<()>,
    pub(crate) sent_backups: crate::backup::send::Sessions,
    /// Of drives that are formatted here.
    pub(crate) segment_bytes_max: u64,
    pub(crate) times: Times,
    /// What operators say of background work.
    pub upkeep: Upkeep,
    pub progress: Progress,
    ages: Arc<age::Recorder>,
    stop: watch::Sender<bool>,
    tasks: TaskSet,
}

/// Who this node is to others, and how it goes on proving it.
pub struct Secured {
    pub identity: RpcIdentity,
    pub renewal: Arc<Renewal>,
    pub start: Arc<Start>,
    /// What other nodes knew when this one started.
    pub newest_map: Option<ClusterMap>,
}

impl Running {
    /// Opens everything and begins to serve its peers on `rpc`. `metadata`: how its replicas are hosted.
    pub async fn start(
        config: &Config,
        env: &Env,
        budgets: &Budgets,
        secured: Secured,
        metadata: MetadataConfig,
        mut identity: Identity,
        rpc: Box<dyn Listener>,
    ) -> Result<Arc<Self>, StartError> {
        let keyring =
            config.key_file.as_deref().map(crate::store_keys::read).transpose()?.unwrap_or_default();
        let joined_with: Vec<DriveUuid> = identity.drives.iter().map(|drive| drive.uuid).collect();
        let config = &added_drives::with_added(&*env.disk, config, &mut identity)?;
        let Secured { identity: rpc_identity, renewal, start, newest_map } = secured;
        let recognised = recognise(config, env, &identity, newest_map.as_ref())?;
        for found in &recognised.present {
            if let Some(drive) = identity.drives.iter_mut().find(|drive| drive.id == found.id) {
                drive.path = Some(found.config.path.clone());
            }
        }
        let drive_paths: Vec<PathBuf> =
            recognised.present.iter().map(|drive| drive.config.path.clone()).collect();
        let known = identity.drives.iter();
        let known = known.filter_map(|drive| Some((drive.uuid.to_string(), drive.path.clone()?)));
        crate::metrics::process::preflight(&config.data_dir, known);
        let new_drives = recognised.new.clone();
        let drives = Drives::open(config, env, recognised).await?;
        let peers = Peers::new(env.clone(), rpc_identity.clone());
        let metadata_config = MetadataConfig { newest_map, ..metadata };
        let metadata_node =
            age::start(&config.data_dir, drive_paths.clone(), metadata_config, env, &peers, identity.node)
                .await?;
        let ages = Arc::new(age::Recorder::new(env, drive_paths));
        let map = metadata_node.watch_map();
        let epochs = MapEpochs::of(map.clone(), |map| map.epoch);
        peers.map_epoch(epochs.clone());
        let health = Health::new(identity.node);
        drives.report(&health);

        let shard_service = ShardService {
            drives: drives.clone(),
            map: map.clone(),
            env: env.clone(),
            writes: budgets.shard_writes.clone(),
            reads: budgets.shard_reads.clone(),
        };
        let earlier_policies = Arc::new(EarlierPolicies::load(&env.disk, &config.data_dir));
        let node_service = NodeService {
            node: identity.node,
            drives: drives.clone(),
            health: health.clone(),
            metadata: Arc::clone(&metadata_node),
            map: map.clone(),
            renewal: Arc::clone(&renewal),
            earlier_policies: Arc::clone(&earlier_policies),
            start,
            keyring: keyring.clone(),
        };
        let audit =
            AuditLog::open(Arc::clone(&env.disk), Arc::clone(&env.clock), &config.data_dir, identity.node);
        let audit = audit.map_err(|source| StartError::DataDir { path: config.data_dir.clone(), source })?;
        // Objects change by the thousand, and none of that is audited.
        let of_objects = MetadataClient::new(Arc::clone(&metadata_node));
        let metadata = Audited::new(Arc::clone(&of_objects), audit);
        let api: Arc<dyn MetadataApi> = Arc::clone(&metadata) as Arc<dyn MetadataApi>;
        let routes = Routes::new()
            .add(ShardEndpoint::new(shard_service))
            // Shards are placed by the map; all else here brings it or does not look at it.
            .map_epoch(&epochs)
            .add(NodeServiceServer::new(node_service))
            .add_open(crate::cluster::join::service(
                Arc::clone(&api),
                env.clone(),
                identity.cluster,
                Arc::clone(&renewal),
            ))
            .merge(metadata_node.routes());

        let (stop, stopped) = watch::channel(false);
        let tasks = TaskSet::new();
        {
            let env = env.clone();
            let served = env.clone();
            tasks.push(env.tasks.spawn("rpc", async move {
                ashlar_rpc::serve(&served, rpc, routes, rpc_identity, until(stopped)).await;
            }));
        }
        if map.borrow().epoch == MapEpoch(0) {
            // Forming or joining has not come to its end, now or before a crash.
            match Entry::load(&*env.disk, &config.data_dir)? {
                Entry::Form(first) => {
                    earlier_policies.enter();
                    metadata_node.form(*first).await?;
                }
                Entry::Joined(first) => {
                    earlier_policies.enter();
                    metadata_node.join(identity.node, *first).await?;
                }
                Entry::Member(last) => metadata_node.rejoin(identity.node, *last)?,
            }
        }

        let shards = ShardClient {
            drives: drives.clone(),
            map: map.clone(),
            peers: peers.clone(),
            health: health.clone(),
            env: env.clone(),
        };
        let settings = Settings {
            node: identity.node,
            keyring,
            tag_hashing: config.tag_hashing,
            ..Settings::new(budgets.requests.clone())
        };
        let store = ObjectStore::new(env.clone(), of_objects, Arc::new(shards.clone()), settings);
        let buckets = Buckets::new(api, env.clone());
        let running = Arc::new(Self {
            identity,
            data_dir: config.data_dir.clone(),
            key_file: config.key_file.clone(),
            vault_trouble: watch::Sender::new(None),
            env: env.clone(),
            metadata,
            metadata_node,
            map: map.clone(),
            drives,
            health: health.clone(),
            shards,
            store,
            buckets,
            peers: peers.clone(),
            renewal: Arc::clone(&renewal),
            earlier_policies,
            waiting_rules: WaitingRules::default(),
            copies: DriveCopies::default(),
            adding: Mutex::new(()),
            changing_users: Mutex::new(()),
            sent_backups: Default::default(),
            segment_bytes_max: config.segment_bytes_max,
            times: config.times,
            upkeep: Upkeep::default(),
            progress: Progress::default(),
            ages: Arc::clone(&ages),
            stop,
            tasks,
        });
        let keeping = age::keep(Arc::clone(&env.clock), Arc::downgrade(&running.metadata_node), ages);
        running.tasks.push(env.tasks.spawn("metadata-age", keeping));
        running.tasks.push(env.tasks.spawn("health", health.watch(env.clone(), peers, map)));
        running.tasks.push(env.tasks.spawn("certificate", renewal.run()));
        running.tasks.push(env.tasks.spawn("metadata-copies", on_drives::keep(Arc::downgrade(&running))));
        running.begin("new-drives", added_drives::take(Arc::downgrade(&running), new_drives));
        running.begin("upkeep", upkeep::follow(Arc::downgrade(&running)));
        if running.store.keyring().is_locked() {
            running.begin("vault", keys::unlock_by_vault(Arc::downgrade(&running), config.vault.clone()));
        }
        if running.key_file.is_some() {
            running.begin("key-use", keys::note_use(Arc::downgrade(&running)));
        }
        housekeeping::start(&running, &running.tasks);
        let watching = EarlierPolicies::watch(Arc::downgrade(&running));
        running.tasks.push(env.tasks.spawn("policies", watching));
        running.tasks.push(env.tasks.spawn("work", work::count(env.clone(), Arc::downgrade(&running))));
        // Those that were added since are in a file of their own.
        let mut joined = running.identity.clone();
        joined.drives.retain(|drive| joined_with.contains(&drive.uuid));
        let following = entry::follow(env.clone(), config.data_dir.clone(), joined, running.map.clone());
        running.tasks.push(env.tasks.spawn("entry", following));
        Ok(running)
    }

    /// Runs a task for as long as the node.
    pub(crate) fn begin(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(self.env.tasks.spawn(name, task));
    }

    /// Waits until the cluster is bootstrapped and every group answers this node. The caller sets the deadline.
    pub async fn wait_until_ready(&self) {
        let mut map = self.map.clone();
        // An error means that the node is being stopped, which ends the wait as well.
        let _ = map.wait_for(|map| map.phase == Phase::Ready).await;
        let groups: Vec<_> = self.map.borrow().groups.keys().copied().collect();
        for group in groups {
            while self.metadata.query(group, Query::GroupState, READY_STEP).await.is_err() {
                self.env.clock.sleep(READY_PAUSE).await;
            }
        }
        self.refresh_upkeep().await;
    }

    /// Where a drive of this node is.
    pub(crate) fn drive_path(&self, id: DriveId) -> Option<PathBuf> {
        let known = self.identity.drives.iter().find(|drive| drive.id == id);
        known.and_then(|drive| drive.path.clone()).or_else(|| self.drives.added().remove(&id))
    }

    /// Tells the drives what their devices have left.
    pub fn measure_drives(&self) {
        for (id, store) in self.drives.iter() {
            let left = self.drive_path(id).map(|path| capacity::left(&*self.env.disk, &path, &self.data_dir));
            // A device that cannot be asked has what the capacity says.
            if let Some(Ok(left)) = left {
                store.set_left(left);
            }
        }
    }

    /// What this node knows of the groups, for peers and for status.
    pub fn report(&self) {
        self.drives.report(&self.health);
        let status = self.metadata_node.status();
        self.health.set_short(self.identity.node, self.metadata_node.is_short_of_space());
        self.health.set_share(self.identity.node, self.store.background_share());
        self.store.set_background(self.upkeep.pace().background(), self.health.others_share());
        let this = Some(self.identity.node);
        let leads = status.iter().filter(|group| group.leader == this).map(|group| group.group);
        self.health.set_leads(self.identity.node, &leads.collect());
        for group in status {
            let view = GroupView {
                leader: group.leader,
                term: group.term,
                last_applied: group.last_applied.unwrap_or(0),
            };
            self.health.set_group(group.group, view);
            self.health.set_replica(group.group, self.identity.node, group.condition == Condition::Failed);
        }
    }

    /// Whether this node's replica leads the group now.
    pub fn leads(&self, group: GroupId) -> bool {
        let this = Some(self.identity.node);
        self.metadata_node.status().iter().any(|status| status.group == group && status.leader == this)
    }

    /// Leads away, stops serving, closes what is open; in this order, so that nothing acknowledged is in flight.
    pub async fn shutdown(&self) {
        let _ = self.stop.send(true);
        self.metadata_node.shutdown().await;
        self.tasks.abort_all();
        self.ages.record(self.metadata_node.log_age()).await;
        self.drives.close().await;
    }
}

/// Ends when the flag is raised or its owner is gone.
pub async fn until(mut flag: watch::Receiver<bool>) {
    // An error means that the owner was dropped, which ends the wait as well.
    let _ = flag.wait_for(|raised| *raised).await;
}
