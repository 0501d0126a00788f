//! Cluster settings outside the map: the pace of repair and rebalancing, when a down drive counts as lost,
//! maintenance windows, public access to new buckets and default encryption.
//!
//! Stored as text in group 0. Each node has a copy that may be a few seconds old.

use crate::{cluster::settings::duration::parse_duration, size::parse_size};
use ashlar_catalog::notify::QUEUE_BYTES_DEFAULT;
use ashlar_datapath::Background;
use ashlar_runtime::sync;
use ashlar_s3api::settings::{
    of_store::{OFF, StoreSetting},
    with_acls,
};
use ashlar_types::NodeId;
use std::{
    collections::BTreeMap,
    sync::{Arc, RwLock},
    time::Duration,
};

pub(crate) const OUT_AFTER: &str = "out-after";
pub(crate) const BACKGROUND: &str = "background";
pub(crate) const NEW_BUCKET_ACCESS: &str = "new-bucket-access";
/// A duration, or `off`.
pub const NEW_BUCKET_HISTORY: &str = "new-bucket-history";
pub(crate) const DEFAULT_ENCRYPTION: &str = "default-encryption";
pub(crate) const LIST_BUCKETS: &str = "list-buckets";
pub(crate) const EVENT_QUEUE: &str = "event-queue";
pub(crate) const USABLE: &str = "usable";
pub(crate) const OWNED: &str = "owned";
pub(crate) const AES256: &str = "aes256";
/// The bucket that gets a copy of the audit log.
pub const AUDIT_BUCKET: &str = "audit-bucket";
/// The value that turns copies off. Any user could make a bucket of this name.
pub const NO_BUCKET: &str = "none";
pub const BACKUP_GRACE: &str = "backup-grace";
/// Covers the night before the newest backup, whose predecessor may be the last one stored off-site.
pub const BACKUP_GRACE_DEFAULT: Duration = Duration::from_secs(2 * 24 * 3600);
/// The records of background jobs change often, and are not audited.
pub use ashlar_catalog::state::JOB_RECORD;
/// Followed by a node id, or 0 for all nodes. The value is the end, in milliseconds since 1970.
pub(crate) const MAINTENANCE: &str = "maintenance/";

/// The share of a busy cluster that background work may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    Gentle,
    #[default]
    Normal,
    Fast,
}

impl Pace {
    pub const ALL: [(Self, &str); 3] =
        [(Self::Gentle, "gentle"), (Self::Normal, "normal"), (Self::Fast, "fast")];

    pub fn name(self) -> &'static str {
        Self::ALL.into_iter().find(|(pace, _)| *pace == self).map_or("", |(_, name)| name)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let wanted = text.trim().to_ascii_lowercase();
        Self::ALL.into_iter().find(|(_, name)| *name == wanted).map(|(pace, _)| pace)
    }

    pub fn background(self) -> Background {
        match self {
            Self::Gentle => Background { floor: 5, latency: 115 },
            Self::Normal => Background { floor: 15, latency: 130 },
            Self::Fast => Background { floor: 50, latency: 200 },
        }
    }

    /// Large shards that a node rebuilds concurrently. Every pace but gentle uses idle capacity fully.
    pub fn repairs(self, is_idle: bool, processors: usize) -> usize {
        match (self, is_idle) {
            (Self::Gentle, false) => 1,
            (Self::Gentle, true) => 2,
            // Each keeps about two processors busy, here and on the nodes that it reads from.
            (Self::Normal, false) => (processors / 2).clamp(1, 8),
            (Self::Normal, true) | (Self::Fast, _) => 8,
        }
    }
}

/// Whether policies and ACLs can open a new bucket to the public.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NewBuckets {
    #[default]
    Open,
    /// Until their owner removes the block.
    Blocked,
}

impl NewBuckets {
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Blocked => "blocked",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let wanted = text.trim().to_ascii_lowercase();
        [Self::Open, Self::Blocked].into_iter().find(|access| access.name() == wanted)
    }
}

/// This node's copy and the history that it is from; `None` until it was read once. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ClusterSettings(Arc<RwLock<Option<BTreeMap<String, String>>>>, Arc<RwLock<Option<u64>>>);

/// A window of planned downtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// `None`: any.
    pub node: Option<NodeId>,
    /// In milliseconds since 1970.
    pub until: u64,
}

impl ClusterSettings {
    pub fn get(&self, name: &str) -> Option<String> {
        sync::read(&self.0).as_ref()?.get(name).cloned()
    }

    /// The settings whose names begin with `prefix`, by the rest of their names.
    pub fn below(&self, prefix: &str) -> Vec<(String, String)> {
        let settings = sync::read(&self.0);
        let later = settings.iter().flat_map(|settings| settings.range(prefix.to_owned()..));
        later
            .map_while(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
            .collect()
    }

    pub fn replace(&self, settings: BTreeMap<String, String>, history: u64) {
        *sync::write(&self.0) = Some(settings);
        *sync::write(&self.1) = Some(history);
    }

    pub(crate) fn history(&self) -> Option<u64> {
        *sync::read(&self.1)
    }

    pub fn is_known(&self) -> bool {
        sync::read(&self.0).is_some()
    }

    pub fn pace(&self) -> Pace {
        self.get(BACKGROUND).and_then(|text| Pace::parse(&text)).unwrap_or_default()
    }

    /// `None`: it is off.
    pub fn of_s3_port(&self, setting: StoreSetting) -> Option<String> {
        self.get(setting.key()).filter(|value| value != OFF)
    }

    pub fn lists_usable_buckets(&self) -> bool {
        self.get(LIST_BUCKETS).is_some_and(|value| value == USABLE)
    }

    /// The bytes of events that may wait in each metadata group.
    pub fn event_queue_bytes(&self) -> u64 {
        self.get(EVENT_QUEUE).and_then(|text| parse_size(&text).ok()).unwrap_or(QUEUE_BYTES_DEFAULT)
    }

    pub fn new_buckets(&self) -> NewBuckets {
        self.get(NEW_BUCKET_ACCESS).and_then(|text| NewBuckets::parse(&text)).unwrap_or_default()
    }

    /// The documents that the cluster's settings give to a new bucket.
    pub fn first_documents(&self) -> BTreeMap<String, String> {
        let block = (self.new_buckets() == NewBuckets::Blocked).then(ashlar_s3api::public_access_block);
        block.into_iter().chain(self.of_s3_port(StoreSetting::NewBucketAcls).map(|_| with_acls())).collect()
    }

    /// Whether objects are encrypted with a store key when neither the request nor the bucket specifies
    /// encryption. `None` until the settings were read.
    pub fn encrypts_by_default(&self) -> Option<bool> {
        let known = sync::read(&self.0);
        known.as_ref().map(|settings| settings.get(DEFAULT_ENCRYPTION).is_some_and(|method| method == AES256))
    }

    pub fn out_after(&self, default: Duration) -> Duration {
        self.get(OUT_AFTER).and_then(|text| parse_duration(&text).ok()).unwrap_or(default)
    }

    /// The windows that have not expired.
    pub fn maintenance(&self, now_ms: u64) -> Vec<Maintenance> {
        let settings = sync::read(&self.0);
        let named = settings.iter().flatten().filter_map(|(name, value)| {
            let node: u32 = name.strip_prefix(MAINTENANCE)?.parse().ok()?;
            Some(Maintenance { node: (node > 0).then_some(NodeId(node)), until: value.parse().ok()? })
        });
        named.filter(|maintenance| maintenance.until > now_ms).collect()
    }

    /// Whether the node is in a maintenance window.
    pub fn is_expected(&self, node: NodeId, now_ms: u64) -> bool {
        self.maintenance(now_ms).iter().any(|known| known.node.is_none_or(|known| known == node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repairs_beside_clients_follow_the_processors() {
        assert_eq!(
            [1, 2, 4, 16, 128].map(|processors| Pace::Normal.repairs(false, processors)),
            [1, 1, 2, 8, 8]
        );
    }

    #[test]
    fn maintenance_runs_out_and_is_of_one_node_or_all() {
        let upkeep = ClusterSettings::default();
        let settings = [("maintenance/3", "500"), ("maintenance/0", "200"), (BACKGROUND, "Fast")];
        assert_eq!(upkeep.encrypts_by_default(), None, "nothing was read yet");
        let settings = settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        *upkeep.0.write().unwrap() = Some(settings.collect());
        assert_eq!(upkeep.encrypts_by_default(), Some(false));
        assert!(upkeep.is_expected(NodeId(1), 199) && !upkeep.is_expected(NodeId(1), 200));
        assert!(upkeep.is_expected(NodeId(3), 499) && !upkeep.is_expected(NodeId(3), 500));
        assert_eq!(upkeep.pace(), Pace::Fast);
        assert_eq!(upkeep.out_after(Duration::from_secs(9)), Duration::from_secs(9));
    }
}
