//! Rollback detection for the metadata directory.
//!
//! A directory restored from a backup has forgotten votes and acknowledged entries, so it could help form a
//! majority that lacks them. Each drive of the node therefore records how far the Raft log was flushed. If
//! the log ends before that mark, the whole directory is moved aside and the node fetches its metadata from
//! the others, as after a loss.
//!
//! A mark behind the log proves nothing, because the log is flushed first.

use crate::{cluster::entry::Entry, start::StartError};
use ashlar_metadata::{
    MetadataConfig, MetadataNode,
    log::LogAge,
    node::{IsBehind, StartError as MetadataStart},
};
use ashlar_placement::ClusterMap;
use ashlar_rpc::Peers;
use ashlar_runtime::{ClockExt, Disk, Env, OpenMode, Pool};
use ashlar_types::NodeId;
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// In each drive's directory.
const FILE: &str = "metadata-age";
/// Overwritten in place with one write: a device does not tear a sector.
const FILE_LEN: usize = 512;
const FORMAT_VERSION: u32 = 1;
/// Number of earlier logs to remember. An old copy of a lost directory turns up soon or never.
const FORMER_MAX: usize = 12;
const LIMIT: Duration = Duration::from_secs(5);
const SET_ASIDE: &str = "metadata.old";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    format_version: u32,
    log: u64,
    batch: u64,
    /// Logs that this node had before.
    former: Vec<u64>,
}

impl Mark {
    /// `None` if there is no readable mark, which proves nothing.
    fn read(disk: &dyn Disk, drive: &Path) -> Option<Self> {
        let mut bytes = [0; FILE_LEN];
        disk.open(&drive.join(FILE), OpenMode::Read).ok()?.read_exact_at(&mut bytes, 0).ok()?;
        serde_json::from_slice(&bytes).ok()
    }

    fn write(&self, disk: &dyn Disk, drive: &Path) -> io::Result<()> {
        let mut bytes = serde_json::to_vec(self)?;
        bytes.resize(FILE_LEN, b' ');
        let is_new = disk.open(&drive.join(FILE), OpenMode::Read).is_err();
        let file = disk.open(&drive.join(FILE), OpenMode::Create)?;
        file.write_all_at(&bytes, 0)?;
        file.sync_data()?;
        if is_new { disk.sync_dir(drive) } else { Ok(()) }
    }

    fn proves_older(&self, age: LogAge) -> bool {
        (self.log == age.log && self.batch > age.batch) || self.former.contains(&age.log)
    }

    /// The mark for a log that has reached `age`.
    fn after(before: Option<Self>, age: LogAge) -> Self {
        let mut former = before.as_ref().map(|mark| mark.former.clone()).unwrap_or_default();
        if let Some(before) = before.filter(|before| before.log != age.log) {
            former.insert(0, before.log);
            former.truncate(FORMER_MAX);
        }
        Self { format_version: FORMAT_VERSION, log: age.log, batch: age.batch, former }
    }
}

fn is_behind(disk: Arc<dyn Disk>, drives: Vec<PathBuf>) -> IsBehind {
    Arc::new(move |age| {
        drives.iter().filter_map(|drive| Mark::read(&*disk, drive)).any(|mark| mark.proves_older(age))
    })
}

/// Moves a metadata directory aside, durably. Nothing is overwritten: an operator may have tried several
/// copies, and any of them may be the newest.
pub fn set_aside(disk: &dyn Disk, data_dir: &Path, metadata: &Path) -> io::Result<PathBuf> {
    let names = disk.list_dir(data_dir)?;
    let free = (1..).map(|number| format!("{SET_ASIDE}-{number}")).find(|name| !names.contains(name));
    let aside = data_dir.join(free.unwrap_or_default());
    disk.rename(metadata, &aside)?;
    disk.sync_dir(data_dir)?;
    Ok(aside)
}

/// Starts this node's replicas, from scratch if their directory was rolled back.
#[ashlar_runtime::boxed]
pub async fn start(
    data_dir: &Path,
    drives: Vec<PathBuf>,
    config: MetadataConfig,
    env: &Env,
    peers: &Peers,
    node: NodeId,
) -> Result<Arc<MetadataNode>, StartError> {
    let config = MetadataConfig { is_behind: Some(is_behind(Arc::clone(&env.disk), drives)), ..config };
    match MetadataNode::start(config.clone(), env.clone(), peers.clone()).await {
        Err(MetadataStart::Behind(dir)) => {
            let others = Entry::load(&*env.disk, data_dir).ok().and_then(Entry::into_map);
            if others.is_none_or(|map| is_alone(&map, node)) {
                return Err(StartError::OldMetadata { path: dir, file: FILE });
            }
            let unusable = |source| StartError::DataDir { path: data_dir.to_owned(), source };
            let aside = set_aside(&*env.disk, data_dir, &dir).map_err(unusable)?;
            tracing::error!(
                aside = %aside.display(),
                "the metadata directory is older than writes that this node has acknowledged: it was \
                 restored from a backup, or its device lost writes; moved it aside, fetching the metadata \
                 from the other nodes"
            );
            Ok(MetadataNode::start(config, env.clone(), peers.clone()).await?)
        }
        started => Ok(started?),
    }
}

/// Whether a group, group 0 among them, has its metadata here and nowhere else.
fn is_alone(map: &ClusterMap, node: NodeId) -> bool {
    map.groups.values().any(|group| group.voters.iter().all(|voter| voter.node == node))
}

/// Writes the mark to a drive, durably. Blocks.
pub(crate) fn record(disk: &dyn Disk, drive: &Path, age: LogAge) -> io::Result<()> {
    Mark::after(Mark::read(disk, drive), age).write(disk, drive)
}

/// Writes the mark to every drive when the node stops. Waits at most `LIMIT` for a drive that hangs.
pub(crate) async fn record_last(env: &Env, drives: Vec<PathBuf>, age: LogAge) {
    let (pool, disk) = (Pool::new(&env.tasks, "metadata-age", 1, 1), Arc::clone(&env.disk));
    let recording = pool.run(move || {
        for drive in &drives {
            if let Err(error) = record(&*disk, drive, age) {
                tracing::warn!(%error, drive = %drive.display(), "cannot record the metadata age on a drive; skipping it");
            }
        }
    });
    let _ = env.clock.timeout(LIMIT, recording).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Labels, Node, NodeState};
    use ashlar_runtime::RealDisk;
    use ashlar_types::{ClusterId, Incarnation, ReplicaId};

    #[test]
    fn a_group_of_this_node_alone_has_its_only_copy_here() {
        let first = Node {
            rpc: "127.0.0.1:1".into(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        // Of two nodes, one has group 0.
        let mut map = ClusterMap::forming(ClusterId(7), first.clone());
        map.nodes.insert(NodeId(2), first);
        assert!(is_alone(&map, NodeId(1)) && !is_alone(&map, NodeId(2)));
        for group in map.groups.values_mut() {
            group.voters.push(ReplicaId { node: NodeId(2), incarnation: Incarnation(1) });
        }
        assert!(!is_alone(&map, NodeId(1)));
    }

    #[test]
    fn a_log_that_ends_before_its_mark_is_old() {
        let age = |log, batch| LogAge { log, batch };
        let first = Mark::after(None, age(1, 10));
        assert!(
            first.proves_older(age(1, 9))
                && !first.proves_older(age(1, 10))
                && !first.proves_older(age(1, 11))
        );
        // Another log proves nothing until it has replaced this one.
        assert!(!first.proves_older(age(2, 1)));
        let second = Mark::after(Some(first), age(2, 1));
        assert!(second.proves_older(age(1, 99)) && !second.proves_older(age(2, 1)));
        assert_eq!(Mark::after(Some(second.clone()), age(2, 5)).former, [1]);

        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Mark::read(&RealDisk, dir.path()), None);
        let longest =
            (0..40).fold(second, |mark, log| Mark::after(Some(mark), age(u64::MAX - log, u64::MAX)));
        longest.write(&RealDisk, dir.path()).unwrap();
        assert_eq!(Mark::read(&RealDisk, dir.path()), Some(longest));
        std::fs::write(dir.path().join(FILE), [b'x'; FILE_LEN]).unwrap();
        assert_eq!(Mark::read(&RealDisk, dir.path()), None);
    }
}
