//! The cluster map: the cluster's members and where chunks may be placed. Replicated by group 0; every node
//! has a copy.
//!
//! A value, not a service: to change it, a caller builds the next map and proposes it with the epoch it is
//! based on.

mod difference;
mod kept;

pub use difference::MapDifference;

use ashlar_types::{
    ClusterId, DriveId, DriveUuid, FEATURE_LEVEL_FIRST, FailureDomain, Feature, GroupId, Incarnation,
    Interval, MapEpoch, MissingFeature, NodeId, PgId, Profile, ProfileId, ReplicaId, StorageClass,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One version of the map. `kept` has its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMap {
    pub cluster: ClusterId,
    pub epoch: MapEpoch,
    pub phase: Phase,
    pub nodes: BTreeMap<NodeId, Node>,
    pub drives: BTreeMap<DriveId, Drive>,
    pub profiles: BTreeMap<ProfileId, Profile>,
    /// The profile of STANDARD; set by bootstrap.
    pub default_profile: Option<ProfileId>,
    pub pgs: BTreeMap<PgId, PlacementGroup>,
    pub groups: BTreeMap<GroupId, Group>,
    /// What commands and formats the whole cluster understands.
    pub feature_level: u32,
    /// How long garbage stays readable, in milliseconds.
    pub read_grace_ms: u64,
    /// Empty below feature level 4.
    pub classes: Classes,
    /// Empty below feature level 5.
    pub growth: Growth,
}

/// The state of changes to what `bootstrap` chose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The labels in the configuration of each node that an operator has given other labels.
    pub configured_labels: BTreeMap<NodeId, Labels>,
    /// Profiles whose data is being re-encoded, or has been.
    pub retiring: BTreeMap<ProfileId, Retiring>,
    /// The highest number of a placement group when some were last removed.
    pub last_pg: u32,
    /// Metadata groups that are starting. They hold nothing until they are opened, which moves them to `groups`.
    pub new_groups: BTreeMap<GroupId, Group>,
    /// The highest number that an added metadata group has had.
    pub last_group: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retiring {
    pub stage: Stage,
    /// The profile that the operator chose. Objects of other classes go to their own.
    pub successor: ProfileId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// No class has the profile, and its data is re-encoded. A class can still get it back.
    Closed,
    /// The same for good: groups may refuse writes that name it.
    Sealed,
    /// Its placement groups are gone. The entry stays, because garbage and running reads name it.
    Retired,
}

/// Storage classes with their own profiles, and the drives that are reserved for profiles.
///
/// A profile uses the drives with its label; a profile without a label uses the unlabelled drives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Classes {
    /// `None`: the class once had a profile, so it may still hold versions. STANDARD uses `default_profile`.
    pub profiles: BTreeMap<StorageClass, Option<ProfileId>>,
    pub profile_labels: BTreeMap<ProfileId, String>,
    pub drive_labels: BTreeMap<DriveId, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Nodes join; there is no profile and no data yet.
    Forming,
    Ready,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// `host:port` of node-to-node calls.
    pub rpc: String,
    /// `http://host:port` of the S3 front end, for status and for tools.
    pub s3: String,
    pub labels: Labels,
    pub state: NodeState,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Labels {
    /// Empty: not set.
    pub rack: String,
    pub zone: String,
}

impl Labels {
    /// `None` if it is not set, or the level has no labels.
    pub fn of(&self, level: FailureDomain) -> Option<&str> {
        let label = match level {
            FailureDomain::Drive | FailureDomain::Node => "",
            FailureDomain::Rack => &self.rack,
            FailureDomain::Zone => &self.zone,
        };
        (!label.is_empty()).then_some(label)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    Member,
    /// Being emptied by an operator.
    Draining,
    /// Given up: nothing is placed here, what was here is repaired elsewhere.
    Out,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drive {
    pub uuid: DriveUuid,
    pub node: NodeId,
    pub capacity_bytes: u64,
    pub state: DriveState,
}

impl Drive {
    /// It is out, and a complete scan has found no shard that depends on it. It counts for nothing any more.
    pub fn is_emptied(&self) -> bool {
        self.state == DriveState::Out && self.capacity_bytes == 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DriveState {
    In,
    Draining,
    /// Given up for good: its number never comes back.
    Out,
    /// Unresponsive for a long time: its shards are rebuilt elsewhere, and it is taken back when it responds.
    Lost,
}

/// A set of chunks placed alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementGroup {
    pub profile: ProfileId,
    /// Raised by every change of this group.
    pub interval: Interval,
    /// k+m slots.
    pub slots: Vec<Slot>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// `None`: no drive is left to give it.
    pub current: Option<DriveId>,
    /// Where the slot is moving to: takes new shards.
    pub next: Option<DriveId>,
}

/// A metadata group and its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    pub voters: Vec<ReplicaId>,
    pub learners: Vec<ReplicaId>,
}

impl ClusterMap {
    /// The map of a cluster that has just been made: its first node is the only voter of group 0.
    pub fn forming(cluster: ClusterId, first: Node) -> Self {
        let id = NodeId(1);
        Self {
            cluster,
            epoch: MapEpoch(1),
            phase: Phase::Forming,
            nodes: BTreeMap::from([(id, first)]),
            drives: BTreeMap::new(),
            profiles: BTreeMap::new(),
            default_profile: None,
            pgs: BTreeMap::new(),
            groups: BTreeMap::from([(
                GroupId::SYSTEM,
                Group { voters: vec![ReplicaId { node: id, incarnation: Incarnation(1) }], learners: vec![] },
            )]),
            feature_level: FEATURE_LEVEL_FIRST,
            read_grace_ms: READ_GRACE_MS,
            classes: Classes::default(),
            growth: Growth::default(),
        }
    }

    /// Whether all nodes understand the feature. A metadata group reaches the map's level a moment later.
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_enabled_at(self.feature_level)
    }

    pub fn require(&self, feature: Feature) -> Result<(), MissingFeature> {
        feature.require(self.feature_level)
    }

    pub fn drive_node(&self, drive: DriveId) -> Option<(NodeId, &Node)> {
        let id = self.drives.get(&drive)?.node;
        Some((id, self.nodes.get(&id)?))
    }

    /// Drives that may be given slots.
    pub fn placeable(&self) -> impl Iterator<Item = (DriveId, &Drive)> {
        self.drives.iter().filter_map(|(id, drive)| {
            let node = self.nodes.get(&drive.node)?;
            (drive.state == DriveState::In && node.state == NodeState::Member).then_some((*id, drive))
        })
    }

    /// Whether a drive has the label that a profile asks for.
    pub fn suits(&self, drive: DriveId, profile: ProfileId) -> bool {
        self.classes.drive_labels.get(&drive) == self.classes.profile_labels.get(&profile)
    }

    /// Drives that may be given shards of a profile.
    pub fn drives_of(&self, profile: ProfileId) -> impl Iterator<Item = DriveId> {
        self.placeable().map(|(id, _)| id).filter(move |id| self.suits(*id, profile))
    }

    /// The profile that a class was given; `None`: the class is a name, and stored like STANDARD.
    pub fn class_profile(&self, class: StorageClass) -> Option<ProfileId> {
        if class == StorageClass::Standard {
            return self.default_profile;
        }
        self.classes.profiles.get(&class).copied().flatten()
    }

    /// Whether versions that get this class now have to be restored before they are read.
    pub fn is_archive(&self, class: StorageClass) -> bool {
        class.can_archive() && self.class_profile(class).is_some()
    }

    /// The failure domain in which margins are stated: nodes as soon as there are two, whatever the profile says.
    pub fn margin_domain(&self) -> FailureDomain {
        if self.nodes.values().filter(|node| node.state != NodeState::Out).count() < 2 {
            return FailureDomain::Drive;
        }
        self.failure_domain().max(FailureDomain::Node)
    }

    /// The level over which shards and voters are spread.
    pub fn failure_domain(&self) -> FailureDomain {
        let standard = self.default_profile.and_then(|id| self.profiles.get(&id));
        standard.map_or(FailureDomain::Node, |profile| profile.domain)
    }

    /// Nodes that were not removed.
    pub fn nodes_in_service(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        self.nodes.iter().filter(|(_, node)| node.state != NodeState::Out).map(|(id, node)| (*id, node))
    }

    /// The number of nodes in service that have the host of this node's address, at least 1. They may share its devices.
    pub fn nodes_on_host(&self, node: NodeId) -> u64 {
        fn host(node: &Node) -> Option<&str> {
            node.rpc.rsplit_once(':').map(|(host, _)| host)
        }
        let here = self.nodes.get(&node).and_then(host);
        self.nodes_in_service().filter(|(_, node)| host(node) == here).count().max(1) as u64
    }

    /// Whether the drive was removed, by itself or with its node, or is not in the map at all.
    pub fn is_removed(&self, drive: DriveId) -> bool {
        self.drives.get(&drive).is_none_or(|known| known.state == DriveState::Out)
            || self.drive_node(drive).is_none_or(|(_, node)| node.state == NodeState::Out)
    }

    /// What a drive shares its fate with at a level; nodes that carry no label of that level stand alone.
    pub fn domain_of(&self, drive: DriveId, level: FailureDomain) -> Option<Domain> {
        let (node, _) = self.drive_node(drive)?;
        Some(if level == FailureDomain::Drive { Domain::Drive(drive) } else { self.node_domain(node, level) })
    }

    /// The same for a node, which is its own domain below the level of racks.
    pub fn node_domain(&self, id: NodeId, level: FailureDomain) -> Domain {
        let label = self.nodes.get(&id).and_then(|node| node.labels.of(level));
        label.map_or(Domain::Node(id), |label| Domain::Label(label.to_owned()))
    }
}

/// One failure domain of some level.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Domain {
    Drive(DriveId),
    Node(NodeId),
    Label(String),
}

/// Map epochs of one history: more than a cluster has changes of its map.
pub const HISTORY_EPOCHS: u64 = 1 << 20;

/// One hour: longer than any GET that makes progress.
pub const READ_GRACE_MS: u64 = 3_600_000;
