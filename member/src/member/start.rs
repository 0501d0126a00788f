//! Starts a member: opens its drives and metadata replicas, serves its peers, and enters the cluster.

use super::{Member, roster, settings, until};
use crate::{
    budgets::Budgets,
    cluster::{
        added_drives, age, ca,
        earlier_policies::EarlierPolicies,
        entry::{self, Entry},
        hold::Hold,
        identity::Identity,
        join,
        node_service::NodeService,
        removed,
        roster::Roster,
        twin::Start,
        upkeep::ClusterSettings,
    },
    config::{Config, DriveConfig},
    shards::{
        client::ShardClient,
        drives::{Drives, recognise},
        endpoint::ShardEndpoint,
        health::Health,
        probe::Probe,
        service::ShardService,
    },
    start::StartError,
    store_keys,
    tls::{Renewal, Tokens},
};
use ashlar_catalog::MetadataApi;
use ashlar_datapath::{ObjectStore, Settings};
use ashlar_metadata::{MetadataClient, MetadataConfig, ranges::Router};
use ashlar_placement::ClusterMap;
use ashlar_proto::node::node_service_server::NodeServiceServer;
use ashlar_rpc::{MapEpochs, Peers, Routes, RpcIdentity};
use ashlar_runtime::{Env, Listener, TaskSet};
use ashlar_types::{DriveId, DriveUuid, MapEpoch};
use futures_util::future::BoxFuture;
use std::{path::PathBuf, sync::Arc};
use tokio::sync::{Mutex, watch};

/// This node's identity, and the renewal of its certificate.
pub struct Secured {
    pub identity: RpcIdentity,
    pub renewal: Arc<Renewal>,
    pub start: Arc<Start>,
    /// What other nodes knew when this one started.
    pub newest_map: Option<ClusterMap>,
}

/// Wraps the metadata client so that changes are written to the audit log.
pub type Audit = Box<dyn FnOnce(Arc<Router>) -> Arc<dyn MetadataApi> + Send>;

/// What a member is started from, besides its configuration.
pub struct Parts {
    pub identity: Identity,
    pub secured: Secured,
    /// How its metadata replicas are hosted.
    pub metadata: MetadataConfig,
    /// The port for other nodes.
    pub rpc: Box<dyn Listener>,
    /// Version, commit and date of the program.
    pub build: &'static str,
    pub audit: Audit,
    /// Services for other nodes that the layers above provide.
    pub routes: Routes,
}

impl Member {
    /// Opens everything and begins to serve its peers. Boxed, so that its services are compiled in this crate.
    pub fn start<'a>(
        config: &'a Config,
        env: &'a Env,
        budgets: &'a Budgets,
        parts: Parts,
    ) -> BoxFuture<'a, Result<Arc<Self>, StartError>> {
        Box::pin(Self::open(config, env, budgets, parts))
    }

    async fn open(
        config: &Config,
        env: &Env,
        budgets: &Budgets,
        parts: Parts,
    ) -> Result<Arc<Self>, StartError> {
        let Parts { mut identity, secured, metadata, rpc, build, audit, routes } = parts;
        let Secured { identity: rpc_identity, renewal, start, newest_map } = secured;
        let keyring = config.key_file.as_deref().map(store_keys::read).transpose()?.unwrap_or_default();
        let joined_with: Vec<DriveUuid> = identity.drives.iter().map(|drive| drive.uuid).collect();
        let OpenDrives { drives, paths, new, roster } =
            open_drives(config, env, &mut identity, newest_map.as_ref()).await?;
        let (node, peers) = (identity.node, Peers::new(env.clone(), rpc_identity.clone()));
        peers.set_bulk_connections(config.sizing.peer_connections);
        peers.set_payload_connections(config.sizing.payload_connections);
        let metadata = MetadataConfig { newest_map, threads: config.sizing.metadata_threads, ..metadata };
        let metadata_node = age::start(&config.data_dir, paths, metadata, env, &peers, node).await?;
        let (map, health) = (metadata_node.watch_map(), Health::new(node));
        drives.report(&health);
        let shards = ShardClient {
            drives: drives.clone(),
            map: map.clone(),
            peers: peers.clone(),
            health: health.clone(),
            env: env.clone(),
        };
        let settings = Settings {
            node,
            keyring,
            tag_hashing: config.tag_hashing,
            coding_threads: config.sizing.coding_threads,
            ..Settings::new(budgets.requests.clone())
        };
        // Objects change by the thousand, and none of that is audited.
        let unaudited = Router::new(MetadataClient::new(Arc::clone(&metadata_node)), env.clone());
        let member = Arc::new(Self {
            identity,
            build,
            data_dir: config.data_dir.clone(),
            region: config.region.clone(),
            key_file: config.key_file.clone(),
            outbound: ashlar_outbound::Outbound::new(env, config.outbound.clone()),
            vault_trouble: watch::Sender::new(None),
            env: env.clone(),
            metadata: audit(Arc::clone(&unaudited)),
            router: Arc::clone(&unaudited),
            metadata_node,
            map,
            drives,
            health,
            store: ObjectStore::new(env.clone(), unaudited, Arc::new(shards.clone()), settings),
            shards,
            peers,
            renewal,
            ca_tokens: Tokens::default(),
            earlier_policies: Arc::new(EarlierPolicies::load(&env.disk, &config.data_dir)),
            times: config.times,
            upkeep: ClusterSettings::default(),
            adding: Mutex::new(()),
            segment_bytes_max: config.segment_bytes_max,
            sizing: config.sizing,
            roster: watch::Sender::new(Arc::new(roster)),
            stop: watch::Sender::new(false),
            tasks: TaskSet::new(),
        });
        let routes = routes.payload_connections(config.sizing.payload_connections);
        let (routes, served, stopped) =
            (member.routes(budgets, start).merge(routes), env.clone(), member.stop.subscribe());
        member.begin("rpc", async move {
            ashlar_rpc::serve(&served, rpc, routes, rpc_identity, until(stopped)).await
        });
        // Until the settings are read, a restore may be waiting for its confirmation.
        member.store.keep_all_shards(member.restore_hold() != Hold::No);
        member.enter().await?;
        member.begin_tasks(new, &joined_with);
        Ok(member)
    }

    /// The services for other nodes.
    fn routes(&self, budgets: &Budgets, start: Arc<Start>) -> Routes {
        let epochs = MapEpochs::of(self.map.clone(), |map| map.epoch);
        self.peers.map_epoch(epochs.clone());
        let shards = ShardService {
            drives: self.drives.clone(),
            map: self.map.clone(),
            env: self.env.clone(),
            writes: budgets.shard_writes.clone(),
            reads: budgets.shard_reads.clone(),
        };
        let pings = NodeService {
            node: self.identity.node,
            build: self.build,
            drives: self.drives.clone(),
            health: self.health.clone(),
            metadata: Arc::clone(&self.metadata_node),
            map: self.map.clone(),
            renewal: Arc::clone(&self.renewal),
            earlier_policies: Arc::clone(&self.earlier_policies),
            start,
            keyring: self.store.keyring().clone(),
        };
        let (metadata, renewal) = (Arc::clone(&self.metadata), Arc::clone(&self.renewal));
        ShardEndpoint::new(shards)
            .routes()
            // Only shards are placed by the map; the other services carry it or do not use it.
            .map_epoch(&epochs)
            .add(NodeServiceServer::new(pings))
            .add_open(join::service(metadata, self.env.clone(), self.identity.cluster, renewal))
            .add_open(ca::service(self))
            .merge(self.metadata_node.routes())
            .refuse(removed::refusal(self.map.clone()))
    }

    /// Completes forming or joining, whether it began now or before a crash.
    async fn enter(&self) -> Result<(), StartError> {
        if self.map.borrow().epoch != MapEpoch(0) {
            return Ok(());
        }
        match Entry::load(&*self.env.disk, &self.data_dir)? {
            Entry::Form(first) => {
                self.earlier_policies.enter();
                self.metadata_node.form(*first).await?;
            }
            Entry::Joined(first) => {
                self.earlier_policies.enter();
                self.metadata_node.join(self.identity.node, *first).await?;
            }
            Entry::Member(last) => self.metadata_node.rejoin(self.identity.node, *last)?,
        }
        Ok(())
    }

    fn begin_tasks(self: &Arc<Self>, new_drives: Vec<DriveConfig>, joined_with: &[DriveUuid]) {
        let env = &self.env;
        for drive in self.identity.drives.iter().filter(|drive| self.drives.get(drive.id).is_ok()) {
            self.begin_probe(drive.id, drive.uuid, drive.path.clone().unwrap_or_default());
        }
        self.begin("roster", roster::follow(Arc::downgrade(self)));
        self.begin("health", self.health.clone().watch(env.clone(), self.peers.clone(), self.map.clone()));
        let (renewal, following) =
            (Arc::clone(&self.renewal), ca::follow(Arc::downgrade(self), self.renewal.watch()));
        self.begin("certificate", async move {
            futures_util::future::join(renewal.run(), following).await;
        });
        self.begin("new-drives", added_drives::take(Arc::downgrade(self), new_drives));
        self.begin("settings", settings::follow(Arc::downgrade(self)));
        // Drives that were added since are in a file of their own.
        let mut joined = self.identity.clone();
        joined.drives.retain(|drive| joined_with.contains(&drive.uuid));
        self.begin("entry", entry::follow(env.clone(), self.data_dir.clone(), joined, self.map.clone()));
    }
}

impl Member {
    /// Probes an open drive for as long as it is open.
    pub(crate) fn begin_probe(&self, id: DriveId, uuid: DriveUuid, path: PathBuf) {
        let probe = Probe {
            env: self.env.clone(),
            drives: self.drives.clone(),
            health: self.health.clone(),
            map: self.map.clone(),
            metadata: Arc::downgrade(&self.metadata_node),
            roster: self.roster.subscribe(),
            id,
            uuid,
            path,
        };
        self.begin("drive-probe", probe.run());
    }
}

struct OpenDrives {
    drives: Drives,
    /// Of the drives that are present.
    paths: Vec<PathBuf>,
    /// Configured directories that are not drives yet.
    new: Vec<DriveConfig>,
    roster: Roster,
}

/// Also records in `identity` where each drive was found.
async fn open_drives(
    config: &Config,
    env: &Env,
    identity: &mut Identity,
    map: Option<&ClusterMap>,
) -> Result<OpenDrives, StartError> {
    let (config, mut roster, map) = added_drives::with_added(&*env.disk, config, identity, map)?;
    // This node's own last map may know more than a restored one.
    if let Some(own) = Entry::load(&*env.disk, &config.data_dir).ok().and_then(Entry::into_map) {
        roster.merge(Roster::of(&own, |_| None));
    }
    let recognised = recognise(&config, env, identity, map.as_ref())?;
    for found in &recognised.present {
        if let Some(drive) = identity.drives.iter_mut().find(|drive| drive.id == found.id) {
            drive.path = Some(found.config.path.clone());
        }
    }
    let paths = recognised.present.iter().map(|drive| drive.config.path.clone()).collect();
    let new = recognised.new.clone();
    Ok(OpenDrives { drives: Drives::open(&config, env, recognised).await?, paths, new, roster })
}
