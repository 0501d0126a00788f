//! Writes cluster settings to group 0, and keeps this node's copy of them current.

use super::Member;
use crate::cluster::{
    error::ChangeError,
    hold::Hold,
    settings::duration::show_duration,
    upkeep::{LIST_BUCKETS, MAINTENANCE, Maintenance, USABLE},
};
use ashlar_catalog::{Ask, ask, command::SystemCommand};
use ashlar_metadata::node::recover::history_of;
use ashlar_runtime::{ClockExt, OpenMode};
use ashlar_types::{Feature, GroupId, NodeId};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

const NEW_CLUSTER: &str = "new-cluster";
const REFRESH: Duration = Duration::from_secs(3);
/// Short, because objects are encrypted as a precaution until the settings have been read once.
const FIRST_READ_AGAIN: Duration = Duration::from_millis(100);
const DEADLINE: Duration = Duration::from_secs(5);
/// Anything longer is an outage, not maintenance.
const MAINTENANCE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

impl Member {
    /// Marks the cluster as new. It cannot store settings yet, so a file in the data directory keeps that until it can.
    pub fn mark_new_cluster(&self) -> std::io::Result<()> {
        self.env.disk.open(&self.data_dir.join(NEW_CLUSTER), OpenMode::Create)?.sync_data()?;
        self.env.disk.sync_dir(&self.data_dir)
    }

    /// Stores the settings in which a new cluster differs from an upgraded one.
    async fn set_new_defaults(&self) -> Result<(), ChangeError> {
        let marker = self.data_dir.join(NEW_CLUSTER);
        if !self.has(Feature::NewClusterDefaults) || self.env.disk.open(&marker, OpenMode::Read).is_err() {
            return Ok(());
        }
        if !self.system_query(ask::Settings).await?.contains_key(LIST_BUCKETS) {
            self.put_setting(LIST_BUCKETS.to_owned(), Some(USABLE.to_owned())).await?;
        }
        // If it stays, the next call finds the setting and changes nothing.
        drop(self.env.disk.unlink(&marker));
        Ok(())
    }

    /// Durable on return. `None`: the default.
    #[ashlar_runtime::boxed]
    pub async fn put_setting(&self, name: String, value: Option<String>) -> Result<(), ChangeError> {
        self.require(Feature::Settings)?;
        // Otherwise the group would reach the map's level only a moment later.
        self.raise_level(GroupId::SYSTEM).await?;
        self.system(SystemCommand::PutSetting { name, value }).await?;
        self.refresh_upkeep().await;
        Ok(())
    }

    /// Until a starting node knows the setting, it encrypts if it can: an object wrongly stored unencrypted
    /// would stay so.
    pub fn encrypts_by_default(&self) -> bool {
        let can = || self.store.has_keys() && self.has(Feature::Encryption);
        self.upkeep.encrypts_by_default().unwrap_or_else(can)
    }

    #[ashlar_runtime::boxed]
    pub async fn refresh_upkeep(&self) {
        if !self.has(Feature::Settings) {
            self.store.keep_all_shards(false);
            return;
        }
        // An old copy is better than none. The map comes first: after a restore, the local replica may be an old one.
        if let Ok(Some(map)) = self.metadata.ask_local(ask::Map, DEADLINE).await
            && let Ok(settings) = self.metadata.ask_local(ask::Settings, DEADLINE).await
        {
            self.upkeep.replace(settings, history_of(map.epoch));
        }
        self.store.keep_all_shards(self.restore_hold() != Hold::No);
    }

    /// Starts a maintenance window for one node or for all, or ends it if `time` is `None`. Returns the open
    /// windows.
    pub async fn maintain(
        &self,
        node: Option<NodeId>,
        time: Option<Duration>,
    ) -> Result<Vec<Maintenance>, ChangeError> {
        if time.is_some_and(|time| time > MAINTENANCE_MAX) {
            return Err(ChangeError::TooLong(show_duration(MAINTENANCE_MAX)));
        }
        let until = time.map(|time| self.env.clock.wall().plus(time).0.to_string());
        self.put_setting(format!("{MAINTENANCE}{}", node.map_or(0, |node| node.0)), until).await?;
        Ok(self.upkeep.maintenance(self.env.clock.wall().0))
    }
}

/// Runs until the node is gone.
pub(super) async fn follow(node: Weak<Member>) {
    while let Some(member) = node.upgrade() {
        let mut map = member.map.clone();
        let level = map.borrow().feature_level;
        member.refresh_upkeep().await;
        if let Err(error) = member.set_new_defaults().await {
            tracing::debug!(%error, "cannot store the settings of a new cluster; retrying");
        }
        let is_missed = member.restore_hold() == Hold::Unknown;
        let clock = Arc::clone(&member.env.clock);
        drop(member);
        let raised = async { map.wait_for(|map| map.feature_level != level).await.is_ok() };
        if let Ok(false) = clock.timeout(if is_missed { FIRST_READ_AGAIN } else { REFRESH }, raised).await {
            return;
        }
    }
}
