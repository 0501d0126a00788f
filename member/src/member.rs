//! A node as a member of its cluster: identity, map, metadata replicas, drives and the data path.
//!
//! Owns the tasks that keep it a member (pings, certificate renewal, settings). Knows nothing of S3 requests
//! or of background jobs. Lifecycle: `start` -> serves its peers -> `shutdown`, or is dropped, which aborts
//! its tasks.

use crate::{
    cluster::{
        age, capacity, earlier_policies::EarlierPolicies, identity::Identity, inline, roster::Roster,
        upkeep::ClusterSettings,
    },
    config::Times,
    shards::{
        client::ShardClient,
        drives::{Absence, AbsentDrive, Drives},
        health::Health,
        replicas::ReplicaReport,
    },
    sizing::Sizing,
    tls::{CertExpiry, Renewal, Tokens},
};
use ashlar_catalog::{Ask, MetadataApi, ask};
use ashlar_datapath::{ObjectStore, ShardError};
use ashlar_metadata::{MetadataNode, ranges::Router};
use ashlar_placement::{ClusterMap, DriveState, NodeState, Phase};
use ashlar_rpc::Peers;
use ashlar_runtime::{Env, TaskSet};
use ashlar_types::{DriveId, FEATURE_LEVEL, Feature, GroupId, MissingFeature, NodeId};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::{Mutex, watch};

mod map_change;
mod roster;
mod settings;
mod space;
pub mod start;
mod system;

/// Deadline of one query to a group that may still be electing.
const READY_STEP: Duration = Duration::from_secs(5);
const READY_PAUSE: Duration = Duration::from_millis(50);

pub struct Member {
    pub identity: Identity,
    /// Version, commit and date of the program.
    pub build: &'static str,
    pub data_dir: PathBuf,
    /// Of buckets without a location.
    pub region: String,
    /// The file with the store's encryption keys.
    pub key_file: Option<PathBuf>,
    /// The error of this node's last request to Vault.
    pub vault_trouble: watch::Sender<Option<String>>,
    pub env: Env,
    pub outbound: ashlar_outbound::Outbound,
    /// Changes made through it are written to the audit log.
    pub metadata: Arc<dyn MetadataApi>,
    /// The same client without the audit log, with the operations on split buckets.
    pub router: Arc<Router>,
    pub metadata_node: Arc<MetadataNode>,
    pub map: watch::Receiver<Arc<ClusterMap>>,
    pub drives: Drives,
    pub health: Health,
    pub shards: ShardClient,
    pub store: ObjectStore,
    pub peers: Peers,
    pub renewal: Arc<Renewal>,
    pub(crate) ca_tokens: Tokens,
    pub earlier_policies: Arc<EarlierPolicies>,
    pub times: Times,
    /// The cluster settings that are not in the map.
    pub upkeep: ClusterSettings,
    /// Held while a drive is added.
    pub adding: Mutex<()>,
    /// For drives that this node formats.
    pub segment_bytes_max: u64,
    pub sizing: Sizing,
    /// Every node and drive that this node has seen in any history.
    pub roster: watch::Sender<Arc<Roster>>,
    stop: watch::Sender<bool>,
    tasks: TaskSet,
}

impl Member {
    /// Runs a task for as long as the node.
    pub fn begin(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(self.env.tasks.spawn(name, task));
    }

    /// Waits until the cluster is bootstrapped and every group answers this node. The caller sets the
    /// deadline.
    #[ashlar_runtime::boxed]
    pub async fn wait_until_ready(&self) {
        let mut map = self.map.clone();
        // An error means that the node is being stopped, which ends the wait as well.
        let _ = map.wait_for(|map| map.phase == Phase::Ready).await;
        let groups: Vec<_> = self.map.borrow().groups.keys().copied().collect();
        for group in groups {
            while self.metadata.ask(group, ask::GroupState, READY_STEP).await.is_err() {
                self.env.clock.sleep(READY_PAUSE).await;
            }
        }
        self.refresh_upkeep().await;
    }

    /// Where a drive of this node is.
    pub fn drive_path(&self, id: DriveId) -> Option<PathBuf> {
        let known = self.identity.drives.iter().find(|drive| drive.id == id);
        known.and_then(|drive| drive.path.clone()).or_else(|| self.drives.added().remove(&id))
    }

    /// Updates each drive with the free space of its device, and notices a metadata disk that is filling up.
    pub fn measure_drives(&self) {
        let (disk, mut free) = (&*self.env.disk, Vec::new());
        // If a device cannot be measured, the configured capacity applies.
        let Ok(metadata) = disk.usage(&self.data_dir) else { return };
        for (id, store) in self.drives.iter() {
            if let Some(Ok(usage)) = self.drive_path(id).map(|path| disk.usage(&path)) {
                store.set_left(capacity::left(usage, metadata, self.metadata_node.spare_bytes()));
                free.push((usage.device, store.usage().free));
            }
        }
        let node = self.identity.node;
        self.health
            .set_filling(node, inline::is_filling(self.health.filling().contains(&node), metadata, &free));
    }

    /// Publishes the state of this node's drives and replicas, for peers and for `status`.
    pub fn report(&self) {
        self.notice_unlisted_drives();
        self.drives.report(&self.health);
        let status = self.metadata_node.status();
        self.health.set_short(self.identity.node, self.metadata_node.is_short_of_space());
        self.health.set_damaged_groups(self.identity.node, self.metadata_node.damaged_groups());
        self.health.set_share(self.identity.node, self.store.background_share());
        self.store.set_background(self.upkeep.pace().background(), self.health.others_share());
        let map = Arc::clone(&self.map.borrow());
        self.store.set_space(self.space(&map));
        self.store.set_inline_max(inline::limits(&map, &self.upkeep, &self.health.filling()));
        let reports = status.into_iter().map(|status| (status.group, ReplicaReport::of(status)));
        self.health.set_replicas(self.identity.node, reports.collect());
    }

    /// Reports the drives as absent that the map assigns to this node, and that the node knows nothing about.
    fn notice_unlisted_drives(&self) {
        // A drive that is being added is in the map before it is open.
        let Ok(_not_adding) = self.adding.try_lock() else { return };
        let map = Arc::clone(&self.map.borrow());
        let own = map
            .drives
            .iter()
            .filter(|(_, drive)| drive.node == self.identity.node && drive.state != DriveState::Out);
        for (id, _) in own.filter(|(id, _)| matches!(self.drives.get(**id), Err(ShardError::NotMine))) {
            self.drives.lose(*id, AbsentDrive { path: None, why: Absence::Unlisted });
        }
    }

    /// Whether this node's replica leads the group now.
    pub fn leads(&self, group: GroupId) -> bool {
        self.metadata_node.leader(group) == Some(self.identity.node)
    }

    /// Stops serving, hands over leadership, then closes the drives, so that no acknowledged write is in
    /// flight.
    #[ashlar_runtime::boxed]
    pub async fn shutdown(&self) {
        let _ = self.stop.send(true);
        self.metadata_node.shutdown().await;
        self.tasks.abort_all();
        let paths = self.drives.iter().filter_map(|(id, _)| self.drive_path(id)).collect();
        age::record_last(&self.env, paths, self.metadata_node.log_age()).await;
        self.drives.close().await;
    }

    /// When a node's certificate expires; `None`: it has not reported that.
    pub fn certificate(&self, node: NodeId) -> Option<CertExpiry> {
        if node == self.identity.node { Some(self.renewal.outlook()) } else { self.health.certificate(node) }
    }

    /// Whether the cluster has the feature, by this node's map.
    pub fn has(&self, feature: Feature) -> bool {
        self.map.borrow().has(feature)
    }

    pub fn require(&self, feature: Feature) -> Result<(), MissingFeature> {
        self.map.borrow().require(feature)
    }

    /// The highest feature level that all members support; `None` if one has not reported it.
    pub fn understood(&self, map: &ClusterMap) -> Option<u32> {
        let members = map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out);
        let level = |id: NodeId| {
            if id == self.identity.node { Some(FEATURE_LEVEL) } else { self.health.feature_level(id) }
        };
        members.map(|(id, _)| level(*id)).try_fold(u32::MAX, |least, level| Some(least.min(level?)))
    }
}

/// Ends when the flag is raised or its owner is gone.
pub async fn until(mut flag: watch::Receiver<bool>) {
    // An error means that the owner was dropped, which ends the wait as well.
    let _ = flag.wait_for(|raised| *raised).await;
}
