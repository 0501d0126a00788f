//! The metadata archive as the rest of a node sees it: its window, the waits of everything that deletes, and its state.
//!
//! `jobs/src/archive/` writes the archive, and `node/src/restore/` reads it. Decision 0026 has the design.

pub mod freed;
pub mod recovery_key;

pub use crate::shards::health::ArchiveHealth;
use crate::{
    cluster::{error::ChangeError, settings::duration::parse_duration},
    member::Member,
    warning::Warning,
};
use ashlar_catalog::{
    Ask, MetadataError,
    archive::{ArchiveState, PublicKey},
    ask,
};
use ashlar_datapath::planted::{Plant, planted};
pub use ashlar_metadata::node::archive::{BaseReader, rewrite_entry};
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, GroupId, NodeId};
use std::time::Duration;

/// The setting with the time for which earlier states can be restored.
pub const WINDOW: &str = "archive-window";
pub const WINDOW_DEFAULT: Duration = Duration::from_secs(24 * 3600);
pub const OFF: &str = "off";
const AGE_WARNING: Duration = Duration::from_secs(60);
/// The settings with the public half of the recovery key, and with an operator's last confirmation.
pub const KEY: &str = "recovery-key";
pub const CONFIRMED_KEY: &str = "recovery-key-confirmed";
const DEADLINE: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("the metadata archive of group {0} is behind, and may still need the data; see `ashlar status`")]
    Behind(GroupId),
    #[error("cannot read the state of the metadata archive: {0}")]
    Metadata(#[from] MetadataError),
    #[error("the metadata archive is off: run `ashlar cluster set {WINDOW} 24h` first")]
    Off,
    #[error("this is not the cluster's current recovery key; `ashlar backup new-key FILE` creates a new one")]
    OtherKey,
    #[error("the metadata archive does not use the key yet; see `ashlar status`, and try again")]
    KeyUnused,
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl Member {
    /// `None`: there is no archive. Until the settings are read, it counts as on.
    pub fn archive_window(&self) -> Option<Duration> {
        let text = self.upkeep.get(WINDOW);
        (self.has(Feature::MetadataArchive) && text.as_deref() != Some(OFF))
            .then(|| text.and_then(|text| parse_duration(&text).ok()).unwrap_or(WINDOW_DEFAULT))
    }

    pub fn recovery_key(&self) -> Option<PublicKey> {
        recovery_key::parse_public(&self.upkeep.get(KEY)?)
    }

    /// Whether an operator has ever confirmed a recovery key.
    pub fn has_confirmed_key(&self) -> bool {
        self.upkeep.get(CONFIRMED_KEY).is_some()
    }

    /// It ends with its history, because a restore may bring back a key that was replaced since.
    fn confirmation(&self, key: &PublicKey) -> String {
        format!("{} {}", recovery_key::show_public(key), self.history())
    }

    /// A linearizable read.
    pub async fn archive_of(&self, group: GroupId) -> Result<ArchiveState, MetadataError> {
        Ok(*self.metadata.ask(group, ask::Archive, DEADLINE).await?)
    }

    /// The state at this node's replica, which may lag.
    pub fn local_archive_of(&self, group: GroupId) -> Option<ArchiveState> {
        Some(self.metadata_node.tables(group)?.archive())
    }

    /// Returns once a restore from the drives would have every change that was acknowledged before the call.
    #[ashlar_runtime::boxed]
    pub async fn wait_for_archive(&self) -> Result<(), ArchiveError> {
        let is_off = || self.archive_window().is_none();
        if is_off() || planted(Plant::ArchiveNotAwaited) {
            return Ok(());
        }
        let (map, clock) = (self.map.borrow().clone(), &self.env.clock);
        let (end, mut wanted) = (clock.monotonic() + WAIT_MAX, Vec::new());
        for group in map.groups.keys().filter(|group| !map.growth.new_groups.contains_key(group)) {
            wanted.push((*group, self.archive_of(*group).await?.changes.count));
        }
        for (group, changes) in wanted {
            loop {
                let lineage = self.archive_of(group).await?.archive.lineage;
                let head = self.archive_of(GroupId::SYSTEM).await?.archive.head;
                let position = head.and_then(|head| head.position(group, lineage));
                if position.is_some_and(|is| is.cut.changes >= changes) || is_off() {
                    break;
                }
                if clock.monotonic() >= end {
                    return Err(ArchiveError::Behind(group));
                }
                clock.sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Sets the key that secrets are sealed for from now on, or confirms that an operator has its private half.
    #[ashlar_runtime::boxed]
    pub async fn set_recovery_key(&self, key: PublicKey, confirms: bool) -> Result<(), ArchiveError> {
        self.refresh_upkeep().await;
        self.archive_window().ok_or(ArchiveError::Off)?;
        if !confirms {
            return Ok(self.put_setting(KEY.to_owned(), Some(recovery_key::show_public(&key))).await?);
        }
        if self.recovery_key() != Some(key) {
            return Err(ArchiveError::OtherKey);
        }
        let end = self.env.clock.monotonic() + WAIT_MAX;
        loop {
            let archive = self.archive_of(GroupId::SYSTEM).await?.archive;
            let position = archive.head.and_then(|head| head.position(GroupId::SYSTEM, archive.lineage));
            if position.is_some_and(|position| position.base.key == Some(key)) {
                return Ok(self.put_setting(CONFIRMED_KEY.to_owned(), Some(self.confirmation(&key))).await?);
            }
            if self.env.clock.monotonic() >= end {
                return Err(ArchiveError::KeyUnused);
            }
            self.env.clock.sleep(POLL).await;
        }
    }

    /// The worst state that a node that is up has reported.
    pub fn archive_health(&self) -> ArchiveHealth {
        let nodes: Vec<NodeId> = self.map.borrow().nodes.keys().copied().collect();
        let up = nodes.into_iter().filter(|node| self.health.is_up(*node));
        up.map(|node| self.health.archive(node)).fold(ArchiveHealth::default(), |all, one| ArchiveHealth {
            age: all.age.max(one.age),
            is_overtaken: all.is_overtaken || one.is_overtaken,
            lacks_space: all.lacks_space || one.lacks_space,
        })
    }

    /// `None`: there is no archive.
    pub fn archive_status(&self) -> Option<wire::ArchiveStatus> {
        self.archive_window()?;
        let recovery_key = match self.recovery_key() {
            None => "none",
            Some(key) if Some(self.confirmation(&key)) == self.upkeep.get(CONFIRMED_KEY) => "confirmed",
            Some(_) => "unconfirmed",
        };
        Some(wire::ArchiveStatus {
            is_complete: self.local_archive_of(GroupId::SYSTEM).is_some_and(|is| is.archive.head.is_some()),
            age_ms: u64::try_from(self.archive_health().age.as_millis()).unwrap_or(u64::MAX),
            recovery_key: recovery_key.to_owned(),
        })
    }

    pub fn archive_warning(&self) -> Option<Warning> {
        let ArchiveHealth { age, is_overtaken, .. } = self.archive_window().map(|_| self.archive_health())?;
        let what = format!("the metadata archive on the drives is {} s behind", age.as_secs());
        if is_overtaken {
            let what =
                format!("{what}, and deleted data that it still references was freed for lack of space");
            return Some(Warning::new("archive-overtaken", what, "free space on the drives, or add drives"));
        }
        let to_do = "`ashlar jobs` shows why. If the drives are full, add drives, or free the archive's space with \
            `ashlar cluster set archive-window off --force` and set it back";
        (age >= AGE_WARNING).then(|| Warning::new("archive-behind", what, to_do))
    }
}
