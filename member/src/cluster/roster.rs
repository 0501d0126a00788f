//! The roster: every node and drive that the cluster has ever had, and its newest history (`docs/formats/roster.md`).
//!
//! It is kept outside `metadata/`, in the data directory and on every drive, so a restore does not roll it back. A
//! restored map gets what it lacks from it: from the restoring node's roster at once, from the others' when they start.

use super::identity::{IdentityDrive, write_durably};
use ashlar_metadata::node::recover::history_of;
use ashlar_placement::{ClusterMap, Drive, DriveState, Labels, Node, NodeState};
use ashlar_runtime::{Disk, OpenMode};
use ashlar_types::{ClusterId, DriveId, DriveUuid, Feature, MapEpoch, NodeId};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    path::{Path, PathBuf},
};

pub const FILE: &str = "roster.json";
const FORMAT_VERSION: u32 = 1;
const LEN_MAX: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    format_version: u32,
    cluster: String,
    /// Of the newest map that changed it.
    epoch: u64,
    feature_level: u32,
    nodes: BTreeMap<u32, RosterNode>,
    drives: BTreeMap<u32, RosterDrive>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RosterNode {
    rpc: String,
    s3: String,
    rack: String,
    zone: String,
    removed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RosterDrive {
    uuid: String,
    node: u32,
    capacity_bytes: u64,
    label: Option<String>,
    path: Option<PathBuf>,
    removed: bool,
}

impl Roster {
    fn empty(cluster: ClusterId) -> Self {
        let (nodes, drives) = Default::default();
        Self {
            format_version: FORMAT_VERSION,
            cluster: cluster.to_string(),
            epoch: 0,
            feature_level: 0,
            nodes,
            drives,
        }
    }

    pub fn of(map: &ClusterMap, path: impl Fn(DriveId) -> Option<PathBuf>) -> Self {
        let node = |(id, node): (&NodeId, &Node)| {
            let (Labels { rack, zone }, removed) = (node.labels.clone(), node.state == NodeState::Out);
            (id.0, RosterNode { rpc: node.rpc.clone(), s3: node.s3.clone(), rack, zone, removed })
        };
        let drive = |(id, drive): (&DriveId, &Drive)| {
            let listed = RosterDrive {
                uuid: drive.uuid.to_string(),
                node: drive.node.0,
                capacity_bytes: drive.capacity_bytes,
                label: map.classes.drive_labels.get(id).cloned(),
                path: path(*id),
                removed: map.is_removed(*id),
            };
            (id.0, listed)
        };
        Self {
            epoch: map.epoch.0,
            feature_level: map.feature_level,
            nodes: map.nodes.iter().map(node).collect(),
            drives: map.drives.iter().map(drive).collect(),
            ..Self::empty(map.cluster)
        }
    }

    /// All rosters of the cluster in these directories together. One that cannot be read is skipped: there are many.
    pub fn gather<'a>(disk: &dyn Disk, cluster: ClusterId, dirs: impl IntoIterator<Item = &'a Path>) -> Self {
        let mut all = Self::empty(cluster);
        dirs.into_iter().filter_map(|dir| Self::load(disk, dir)).for_each(|found| all.merge(found));
        all
    }

    /// `None`: it is missing or damaged.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let file = disk.open(&dir.join(FILE), OpenMode::Read).ok()?;
        let mut bytes = vec![0; usize::try_from(file.len().ok()?.min(LEN_MAX)).ok()?];
        file.read_exact_at(&mut bytes, 0).ok()?;
        serde_json::from_slice(&bytes).ok()
    }

    /// Where both have an entry, the newer one counts. A removal is never undone.
    pub fn merge(&mut self, mut other: Self) {
        if other.cluster != self.cluster || other.format_version > FORMAT_VERSION {
            return;
        }
        if other.epoch >= self.epoch {
            std::mem::swap(self, &mut other);
        }
        self.feature_level = self.feature_level.max(other.feature_level);
        for (id, older) in other.nodes {
            let was_removed = older.removed;
            self.nodes.entry(id).or_insert(older).removed |= was_removed;
        }
        for (id, older) in other.drives {
            let known = self.drives.entry(id).or_insert_with(|| older.clone());
            if known.uuid == older.uuid {
                known.removed |= older.removed;
                known.path = known.path.take().or(older.path);
            }
        }
    }

    pub fn highest(&self) -> MapEpoch {
        MapEpoch(self.epoch)
    }

    /// Adds the nodes and drives that the map lacks, and removes those that were removed. An older map also gets the
    /// newer addresses.
    pub fn complete(&self, map: &mut ClusterMap) {
        let is_newer = self.epoch > map.epoch.0;
        for (id, listed) in self.nodes.clone() {
            let RosterNode { rpc, s3, rack, zone, removed } = listed;
            let node = Node { rpc, s3, labels: Labels { rack, zone }, state: NodeState::Member };
            let known = map.nodes.entry(NodeId(id)).or_insert_with(|| node.clone());
            if is_newer {
                (known.rpc, known.s3) = (node.rpc, node.s3);
            }
            if removed {
                known.state = NodeState::Out;
            }
        }
        for (id, listed) in self.drives.iter().map(|(id, listed)| (DriveId(*id), listed)) {
            let Ok(uuid) = listed.uuid.parse::<DriveUuid>() else { continue };
            if let Entry::Vacant(place) = map.drives.entry(id) {
                // No manifest of a map without the drive references it, so a removed one is empty.
                let capacity_bytes = if listed.removed { 0 } else { listed.capacity_bytes };
                place.insert(Drive {
                    uuid,
                    node: NodeId(listed.node),
                    capacity_bytes,
                    state: DriveState::In,
                });
                let label = listed.label.clone().filter(|_| !map.classes.profiles.is_empty());
                map.classes.drive_labels.extend(label.map(|label| (id, label)));
            }
            if let Some(known) = map.drives.get_mut(&id).filter(|known| listed.removed && known.uuid == uuid)
            {
                known.state = DriveState::Out;
            }
        }
    }

    pub fn drives_of(&self, node: NodeId) -> impl Iterator<Item = IdentityDrive> {
        self.drives.iter().filter(move |(_, drive)| drive.node == node.0).filter_map(|(id, drive)| {
            Some(IdentityDrive { uuid: drive.uuid.parse().ok()?, id: DriveId(*id), path: drive.path.clone() })
        })
    }

    pub fn drives_in_use(&self) -> impl Iterator<Item = (DriveUuid, NodeId)> {
        let in_use = self.drives.values().filter(|drive| !drive.removed);
        in_use.filter_map(|drive| Some((drive.uuid.parse().ok()?, NodeId(drive.node))))
    }

    /// The paths of the other drives in use on the node of this one.
    pub fn paths_beside(&self, uuid: DriveUuid) -> impl Iterator<Item = PathBuf> {
        let own = self.drives.values().find(|drive| drive.uuid == uuid.to_string());
        let is_beside =
            move |drive: &&RosterDrive| own.is_some_and(|own| own.node == drive.node && own != *drive);
        self.drives
            .values()
            .filter(is_beside)
            .filter(|drive| !drive.removed)
            .filter_map(|drive| drive.path.clone())
    }

    /// The file exists from feature level 5 on.
    pub fn is_stored(&self) -> bool {
        Feature::Roster.is_enabled_at(self.feature_level)
    }

    /// Durable on return.
    pub fn store(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        write_durably(disk, &dir.join(format!("{FILE}.new")), &dir.join(FILE), &serde_json::to_vec(self)?)
    }

    /// Most maps differ only in their slots and voters, which is not worth a write to every drive.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let key = |roster: &Self| (history_of(roster.highest()), roster.feature_level);
        key(self) != key(other) || self.nodes != other.nodes || self.drives != other.drives
    }

    pub(crate) fn knows_more_than(&self, other: &Self) -> bool {
        let node = |(id, node): (&u32, &RosterNode)| {
            other.nodes.get(id).is_none_or(|known| node.removed && !known.removed)
        };
        let drive = |(id, drive): (&u32, &RosterDrive)| {
            other
                .drives
                .get(id)
                .is_none_or(|known| drive.removed && !known.removed && drive.uuid == known.uuid)
        };
        self.nodes.iter().any(node) || self.drives.iter().any(drive)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;

    fn node(id: u32) -> Node {
        Node {
            rpc: format!("10.0.0.{id}:9100"),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        }
    }

    fn drive(id: u32, node: u32, state: DriveState) -> (DriveId, Drive) {
        (DriveId(id), Drive { uuid: DriveUuid(id.into()), node: NodeId(node), capacity_bytes: 100, state })
    }

    #[test]
    fn a_restored_map_gets_later_nodes_and_drives_but_no_removed_one_back() {
        let mut backup = ClusterMap::forming(ClusterId(7), node(1));
        backup.drives.extend([drive(1, 1, DriveState::In)]);
        let mut later = backup.clone();
        later.epoch = MapEpoch(9);
        later.nodes.insert(NodeId(2), node(2));
        later.drives.extend([
            drive(1, 1, DriveState::Out),
            drive(2, 2, DriveState::In),
            drive(3, 2, DriveState::Out),
        ]);
        let dir = tempfile::tempdir().unwrap();
        Roster::of(&later, |id| Some(format!("/d{id}").into())).store(&RealDisk, dir.path()).unwrap();
        assert_eq!(Roster::gather(&RealDisk, ClusterId(8), [dir.path()]), Roster::empty(ClusterId(8)));

        let mut roster = Roster::gather(&RealDisk, ClusterId(7), [dir.path()]);
        backup.epoch = MapEpoch(1 << 20);
        roster.merge(Roster::of(&backup, |_| None));
        assert!(roster.knows_more_than(&Roster::of(&backup, |_| None)));
        roster.complete(&mut backup);
        let states: Vec<_> = backup.drives.values().map(|drive| (drive.state, drive.is_emptied())).collect();
        assert_eq!(states, [(DriveState::Out, false), (DriveState::In, false), (DriveState::Out, true)]);
        assert_eq!(backup.nodes, later.nodes);
        assert_eq!(roster.drives_of(NodeId(1)).next().unwrap().path, Some("/d1".into()));
        assert!(!roster.knows_more_than(&Roster::of(&backup, |_| None)));
    }
}
