//! The state of a node before and after it joins a cluster, and the step from one to the other.

use ashlar_admin::running::Running;
use ashlar_gateway::gateway::Gateway;
use ashlar_member::{
    budgets::Budgets,
    cluster::{
        address::{self, Advertised},
        entry::Entry,
        identity::Identity,
        removed::{self, is_removed},
        seek::seek,
        twin::Start,
    },
    config::Config,
    member::start::Secured,
    start::StartError,
    tls::Renewal,
};
use ashlar_metadata::{MetadataConfig, node::newest_map};
use ashlar_placement::ClusterMap;
use ashlar_rpc::{Peers, RpcIdentity};
use ashlar_runtime::{Env, Listener};
use ashlar_s3api::S3Service;
use std::{
    fmt::Debug,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::sync::{Mutex, watch};

/// How long a starting node waits for its peers' maps.
const MAP_WITHIN: Duration = Duration::from_secs(1);

/// What admin calls work on.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) env: Env,
    pub(crate) budgets: Budgets,
    pub(crate) rpc_identity: RpcIdentity,
    pub(crate) running: Arc<OnceLock<Arc<Running>>>,
    /// The gateway of `running`, for the S3 port.
    pub(crate) gateway: Arc<OnceLock<Arc<Gateway>>>,
    /// The S3 port, through which jobs store logs.
    pub(crate) s3: OnceLock<Weak<S3Service>>,
    pub(crate) tenants: Arc<ashlar_s3api::tenants::Tenants>,
    pub(crate) addresses: Addresses,
    /// The RPC listener. The task that forms the node takes it and holds the lock, so that only one task does.
    pub(crate) rpc: Mutex<Option<Box<dyn Listener>>>,
    /// Set to the reason when the node must stop.
    pub(crate) superseded: watch::Sender<Option<String>>,
}

/// Where a node really listens.
#[derive(Clone, Debug)]
pub struct Addresses {
    pub s3: SocketAddr,
    /// `http` or `https`.
    pub s3_scheme: &'static str,
    pub rpc: SocketAddr,
    pub admin: PathBuf,
    pub metrics: Option<SocketAddr>,
    /// With its scheme.
    pub website: Option<(&'static str, SocketAddr)>,
    pub console: Option<(&'static str, SocketAddr)>,
}

impl Addresses {
    pub fn console_url(&self) -> Option<String> {
        self.console.map(|(scheme, address)| format!("{scheme}://{address}"))
    }

    pub fn s3_url(&self) -> String {
        format!("{}://{}", self.s3_scheme, self.s3)
    }
}

impl Shared {
    /// `host:port` under which other nodes reach this one.
    pub(crate) fn advertised_rpc(&self) -> String {
        self.config.rpc_advertise.clone().unwrap_or_else(|| self.addresses.rpc.to_string())
    }

    /// URL under which clients reach this node.
    pub(crate) fn advertised_s3(&self) -> String {
        if let Some(url) = &self.config.s3_advertise {
            return url.clone();
        }
        let rpc = self.advertised_rpc();
        match rpc.rsplit_once(':') {
            Some((host, _)) if self.addresses.s3.ip().is_unspecified() => {
                format!("{}://{host}:{}", self.addresses.s3_scheme, self.addresses.s3.port())
            }
            Some(_) | None => self.addresses.s3_url(),
        }
    }
}

impl Shared {
    /// Starts the node under an identity. Succeeds at most once.
    pub(crate) async fn run(&self, identity: Identity) -> Result<Arc<Running>, StartError> {
        let mut slot = self.rpc.lock().await;
        let Some(listener) = slot.take() else {
            return Err(StartError::DataDirLocked { path: self.config.data_dir.clone() });
        };
        // The identity never changes: this point is reached once.
        let _ = self.rpc_identity.set(identity.cluster, identity.node);
        let (data_dir, rpc_identity) = (&self.config.data_dir, &self.rpc_identity);
        let renewal = Renewal::begin(&self.env, data_dir, rpc_identity, identity.cluster, identity.node)?;
        let advertised = Advertised {
            rpc: self.advertised_rpc(),
            s3: self.advertised_s3(),
            labels: self.config.labels.clone(),
        };
        let start = Arc::new(Start::new(&self.env, advertised.rpc.clone()));
        let newest_map = self.newest_map(&identity).await;
        if let Some(address) = self.twin(&identity, &start, newest_map.as_ref()).await {
            return Err(StartError::Twin { node: identity.node, address });
        }
        let mut metadata =
            MetadataConfig::new(data_dir.join("metadata")).with_tables(self.budgets.tables.clone());
        metadata.log.cache_bytes = self.budgets.log_cache;
        if newest_map.as_ref().is_some_and(|map| is_removed(map, identity.node)) {
            return Err(StartError::Removed { node: identity.node });
        }
        let running = super::start::start(
            &self.config,
            &self.env,
            &self.budgets,
            Secured {
                identity: self.rpc_identity.clone(),
                renewal: Arc::new(renewal),
                start: Arc::clone(&start),
                newest_map,
            },
            metadata,
            identity,
            listener,
        )
        .await?;
        let announcing =
            address::announce(Arc::downgrade(&running.member), advertised, start, self.superseded.clone());
        running.begin("address", announcing);
        let (map, node) = (running.map.clone(), running.identity.node);
        running.begin("removed", removed::stop_when_removed(map, node, self.superseded.clone()));
        if !self.config.rpc_peers.is_empty() {
            running.begin("seek", seek(Arc::downgrade(&running.member), self.config.rpc_peers.clone()));
        }
        if let Some(service) = self.s3.get() {
            running.gateway.s3.get_or_init(|| Weak::clone(service));
        }
        running.gateway.tenants.get_or_init(|| Arc::clone(&self.tenants));
        self.gateway.get_or_init(|| Arc::clone(&running.gateway));
        Ok(Arc::clone(self.running.get_or_init(|| running)))
    }
}

impl Shared {
    /// The newest map known to this node or its peers; `None` if the node has not been a member yet.
    async fn newest_map(&self, identity: &Identity) -> Option<ClusterMap> {
        let map = Entry::load(&*self.env.disk, &self.config.data_dir).ok()?.into_map()?;
        let peers = Peers::new(self.env.clone(), self.rpc_identity.clone());
        Some(newest_map(&peers, map, identity.node, MAP_WITHIN).await)
    }

    /// The address of another machine that runs as this node, if any.
    async fn twin(&self, identity: &Identity, start: &Start, map: Option<&ClusterMap>) -> Option<String> {
        let known = map?.nodes.get(&identity.node)?.rpc.clone();
        let peers = Peers::new(self.env.clone(), self.rpc_identity.clone());
        start.has_twin_at(&known, identity.node, &self.env, &peers).await.then_some(known)
    }
}
