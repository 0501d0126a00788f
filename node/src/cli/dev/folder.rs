//! The directory of `ashlar dev`: the nodes and drives that were created in it.
//!
//! Owns `dev.json`. Directories of older releases have none, and their layout is read from the nodes. A store
//! whose setup never finished holds no data, because buckets need the groups that bootstrap creates. It is
//! removed, so that the next run starts over.
//!
//! Invariant: nothing is removed from a directory that has a partition group or a record on a drive.

use anyhow::{Context, bail};
use ashlar_member::{
    cluster::{
        entry::Entry,
        identity::{Identity, write_durably},
    },
    start::StartError,
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Disk, OpenMode};
use serde::{Deserialize, Serialize};
use std::{
    fmt, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

const FILE: &str = "dev.json";
const FORMAT_VERSION: u32 = 1;
/// The file is a few KiB with the maximum number of nodes.
const LEN_MAX: u64 = 1 << 20;
/// Offset in a drive's log segment; see `docs/formats/drive.md`.
const FIRST_BATCH_AT: u64 = 4096;
/// What a node directory holds.
const DATA: &str = "data";
const DRIVE_PREFIX: &str = "drive-";

/// The layout that a directory was created with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DevLayout {
    /// In the order of their numbers, without those that are missing.
    pub(super) nodes: Vec<DevNode>,
    /// k+m, where it is known.
    pub(super) profile: Option<String>,
    /// Numbers of nodes that `dev.json` lists and that are not in the directory any more.
    pub(super) missing: Vec<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DevNode {
    /// The number in its directory's name, starting at 1.
    pub(super) number: u16,
    pub(super) drives: u16,
    /// Its address in the cluster map; `None` for a new node.
    pub(super) rpc: Option<SocketAddr>,
}

/// `dev.json`.
#[derive(Serialize, Deserialize)]
struct Record {
    format_version: u32,
    profile: Option<String>,
    nodes: Vec<RecordNode>,
}

#[derive(Serialize, Deserialize)]
struct RecordNode {
    number: u16,
    drives: u16,
}

/// Directory of a node.
pub(super) fn node_dir(dir: &Path, number: u16) -> PathBuf {
    dir.join(format!("node-{number}"))
}

pub(super) fn data_dir(dir: &Path, number: u16) -> PathBuf {
    node_dir(dir, number).join(DATA)
}

pub(super) fn drive_dir(dir: &Path, number: u16, drive: u16) -> PathBuf {
    node_dir(dir, number).join(format!("{DRIVE_PREFIX}{drive}"))
}

impl DevLayout {
    /// `None` if no cluster was created here yet. Changes nothing.
    pub(super) fn find(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<Self>> {
        let record = Record::load(disk, dir)?;
        if record.is_none() && !holds_data(disk, dir)? {
            return Ok(None);
        }
        let mut identities = Vec::new();
        for number in numbers(disk, dir)? {
            if let Some(identity) = Identity::load(disk, &data_dir(dir, number))? {
                identities.push((number, identity));
            }
        }
        let map = identities.iter().filter_map(|(number, _)| known_map(disk, &data_dir(dir, *number)));
        let map = map.max_by_key(|map| map.epoch);
        let nodes = identities.into_iter().map(|(number, identity)| {
            let known = map.as_ref().and_then(|map| map.nodes.get(&identity.node));
            let drives = u16::try_from(identity.drives.len()).context("a node has too many drives")?;
            Ok(DevNode { number, drives, rpc: known.and_then(|node| node.rpc.parse().ok()) })
        });
        let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
        let listed = record.iter().flat_map(|record| &record.nodes).map(|node| node.number);
        let missing = listed.filter(|number| nodes.iter().all(|node| node.number != *number)).collect();
        if nodes.is_empty() {
            bail!(
                "{} lists nodes, but none of them is in {}: restore their directories, or remove the file \
                 to start over",
                dir.join(FILE).display(),
                dir.display()
            );
        }
        let profile = map.as_ref().and_then(|map| map.profiles.get(&map.default_profile?));
        let profile = profile.map(ToString::to_string).or(record.and_then(|record| record.profile));
        Ok(Some(Self { nodes, profile, missing }))
    }

    /// Durable on return.
    pub(super) fn store(&self, disk: &dyn Disk, dir: &Path) -> anyhow::Result<()> {
        let record = Record {
            format_version: FORMAT_VERSION,
            profile: self.profile.clone(),
            nodes: self
                .nodes
                .iter()
                .map(|node| RecordNode { number: node.number, drives: node.drives })
                .collect(),
        };
        let path = dir.join(FILE);
        let bytes = serde_json::to_vec_pretty(&record)?;
        write_durably(disk, &dir.join(format!("{FILE}.new")), &path, &bytes)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

/// As in "1 node of 6 drives and 5 nodes of 2 drives, coded 4+2".
impl fmt::Display for DevLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |count: usize| if count == 1 { "" } else { "s" };
        for (at, alike) in self.nodes.chunk_by(|one, other| one.drives == other.drives).enumerate() {
            let (nodes, drives) = (alike.len(), usize::from(alike[0].drives));
            let and = if at == 0 { "" } else { " and " };
            write!(f, "{and}{nodes} node{} of {drives} drive{}", plural(nodes), plural(drives))?;
        }
        match &self.profile {
            Some(profile) => write!(f, ", coded {profile}"),
            None => Ok(()),
        }
    }
}

impl Record {
    fn load(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = dir.join(FILE);
        let Some(bytes) = read(disk, &path).with_context(|| format!("cannot read {}", path.display()))?
        else {
            return Ok(None);
        };
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }
        let damaged = || format!("{} is damaged: remove it, and the next run recreates it", path.display());
        let Version { format_version } = serde_json::from_slice(&bytes).with_context(damaged)?;
        if format_version > FORMAT_VERSION {
            bail!(
                "{} was written by a newer version (format {format_version}); start that version",
                path.display()
            );
        }
        serde_json::from_slice(&bytes).with_context(damaged).map(Some)
    }
}

/// Removes the remains of an interrupted first run. Fails while another process uses them.
pub(super) fn reset(disk: &dyn Disk, dir: &Path) -> anyhow::Result<()> {
    for number in numbers(disk, dir)? {
        let (node, data) = (node_dir(dir, number), data_dir(dir, number));
        let ours = |name: &String| name == DATA || name.starts_with(DRIVE_PREFIX);
        let names: Vec<_> = names(disk, &node)?.into_iter().filter(ours).collect();
        let _lock = match names.iter().any(|name| name == DATA) {
            true => Some(lock(disk, &data)?),
            false => None,
        };
        for name in names {
            disk.remove_tree(&node.join(&name)).with_context(|| {
                format!("cannot remove {}, which an interrupted first run left behind", node.display())
            })?;
        }
    }
    Ok(())
}

/// Held for as long as a process uses the directory.
pub(super) fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn fmt::Debug + Send + Sync>, StartError> {
    disk.lock(&dir.join("lock")).map_err(|source| {
        let path = dir.to_owned();
        if source.kind() == io::ErrorKind::WouldBlock {
            StartError::DataDirLocked { path }
        } else {
            StartError::DataDir { path, source }
        }
    })
}

/// Whether a cluster was bootstrapped here: a node has a partition group, or a drive a record.
fn holds_data(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    for number in numbers(disk, dir)? {
        let groups = names(disk, &data_dir(dir, number).join("metadata"))?;
        if groups.iter().any(|name| name.starts_with("group-") && name != "group-0") {
            return Ok(true);
        }
        let node = node_dir(dir, number);
        for drive in names(disk, &node)?.iter().filter(|name| name.starts_with(DRIVE_PREFIX)) {
            if has_records(disk, &node.join(drive))? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether a drive ever stored a shard. Segments are preallocated: an unused one is zero after its header.
fn has_records(disk: &dyn Disk, drive: &Path) -> io::Result<bool> {
    if !names(disk, &drive.join("index"))?.is_empty() {
        return Ok(true);
    }
    let log = drive.join("log");
    for name in names(disk, &log)? {
        let segment = disk.open(&log.join(name), OpenMode::Read)?;
        let mut batch = [0; 8];
        if segment.len()? >= FIRST_BATCH_AT + 8 {
            segment.read_exact_at(&mut batch, FIRST_BATCH_AT)?;
        }
        if batch != [0; 8] {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The numbers of the node directories, sorted.
fn numbers(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<u16>> {
    let number = |name: &String| name.strip_prefix("node-")?.parse().ok();
    let mut numbers: Vec<u16> = names(disk, dir)?.iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Empty if the directory does not exist.
fn names(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    match disk.list_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

/// A node's copy of the cluster map. An unreadable one is skipped: the other nodes have copies too.
fn known_map(disk: &dyn Disk, data_dir: &Path) -> Option<ClusterMap> {
    match Entry::load(disk, data_dir).ok()? {
        Entry::Form(map) | Entry::Joined(map) | Entry::Member(map) => Some(*map),
    }
}

/// `None` if there is no such file.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(LEN_MAX)).expect("bounded by LEN_MAX")];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Labels, Node, NodeState};
    use ashlar_runtime::RealDisk;
    use ashlar_types::{ClusterId, DriveUuid, MapEpoch, NodeId};
    use std::fs;

    /// What a node leaves that formed or joined: its identity, its map and its drives, but no partition group.
    fn join(dir: &Path, number: u16, drives: u16) {
        let node = Node {
            rpc: format!("127.0.0.1:{}", 9099 + number),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let id = NodeId(u32::from(number));
        let mut map = ClusterMap::forming(ClusterId(7), node.clone());
        map.nodes.insert(id, node);
        map.epoch = MapEpoch(u64::from(number));
        let data = data_dir(dir, number);
        fs::create_dir_all(data.join("metadata/group-0")).unwrap();
        let drive = |id| serde_json::json!({ "uuid": DriveUuid(id).to_string(), "id": id });
        let identity = serde_json::json!({
            "format_version": 1,
            "cluster": map.cluster.to_string(),
            "node": number,
            "drives": (1..=u128::from(drives)).map(drive).collect::<Vec<_>>(),
        });
        fs::write(data.join("node.json"), identity.to_string()).unwrap();
        let identity = Identity::load(&RealDisk, &data).unwrap().unwrap();
        Entry::Member(Box::new(map)).store(&identity, &RealDisk, &data).unwrap();
        for drive in 1..=drives {
            fs::create_dir_all(drive_dir(dir, number, drive).join("log")).unwrap();
        }
    }

    fn drives(made: &DevLayout) -> Vec<(u16, u16)> {
        made.nodes.iter().map(|node| (node.number, node.drives)).collect()
    }

    #[test]
    fn nodes_say_what_they_were_made_with_where_no_record_does() {
        let dir = tempfile::tempdir().unwrap();
        join(dir.path(), 1, 6);
        join(dir.path(), 2, 2);
        // The start after a crash has made its directories, and no node there.
        fs::create_dir_all(data_dir(dir.path(), 3)).unwrap();
        fs::create_dir(data_dir(dir.path(), 1).join("metadata/group-1")).unwrap();

        let made = DevLayout::find(&RealDisk, dir.path()).unwrap().unwrap();
        assert_eq!(drives(&made), [(1, 6), (2, 2)]);
        assert_eq!(made.nodes[1].rpc, Some(SocketAddr::from(([127, 0, 0, 1], 9101))));
        assert_eq!(made.to_string(), "1 node of 6 drives and 1 node of 2 drives");
    }

    #[test]
    fn a_record_reveals_missing_nodes() {
        let dir = tempfile::tempdir().unwrap();
        for number in 1..=3 {
            join(dir.path(), number, 2);
        }
        let node = |number| DevNode { number, drives: 2, rpc: None };
        let nodes = (1..=3).map(node).collect();
        let made = DevLayout { nodes, profile: Some("4+2".into()), missing: Vec::new() };
        made.store(&RealDisk, dir.path()).unwrap();
        fs::remove_dir_all(node_dir(dir.path(), 2)).unwrap();

        let found = DevLayout::find(&RealDisk, dir.path()).unwrap().unwrap();
        assert_eq!((drives(&found), found.missing), (vec![(1, 2), (3, 2)], vec![2]));
        assert_eq!(found.profile, made.profile);

        for number in [1, 3] {
            fs::remove_dir_all(node_dir(dir.path(), number)).unwrap();
        }
        DevLayout::find(&RealDisk, dir.path()).unwrap_err();
    }

    #[test]
    fn a_newer_record_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE), r#"{"format_version": 2, "shape": "another"}"#).unwrap();
        let error = DevLayout::find(&RealDisk, dir.path()).unwrap_err().to_string();
        assert!(error.contains("newer version (format 2)"), "{error}");
    }

    #[test]
    fn only_what_never_held_data_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        join(dir.path(), 1, 2);
        fs::write(node_dir(dir.path(), 1).join("notes"), "mine").unwrap();
        assert_eq!(DevLayout::find(&RealDisk, dir.path()).unwrap(), None, "it was never bootstrapped");

        // A node that has lost its metadata still has its shards.
        let segment = drive_dir(dir.path(), 1, 2).join("log/0000000000000001.seg");
        fs::write(&segment, [0; 8192]).unwrap();
        assert_eq!(DevLayout::find(&RealDisk, dir.path()).unwrap(), None, "the segment was made ahead");
        fs::write(&segment, [&[0; 4096], &b"ASHLARBA"[..]].concat()).unwrap();
        assert!(DevLayout::find(&RealDisk, dir.path()).unwrap().is_some());
        fs::remove_file(&segment).unwrap();

        let held = lock(&RealDisk, &data_dir(dir.path(), 1)).unwrap();
        reset(&RealDisk, dir.path()).unwrap_err();
        assert!(data_dir(dir.path(), 1).join("node.json").exists(), "another process forms it");
        drop(held);
        reset(&RealDisk, dir.path()).unwrap();
        assert_eq!(names(&RealDisk, &node_dir(dir.path(), 1)).unwrap(), ["notes"]);
    }
}
