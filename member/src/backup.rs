//! Metadata backups: a copy of every group, and the node's identity.
//!
//! ```text
//! DIR/backup.json                     names the files that belong to it; replaced once they are durable
//! DIR/group-<id>-<number>.tables      a group; see `ashlar_metadata::node::copying`
//! DIR/node.json, tls.json, entry, drives.json   of the node that made it
//! DIR/roster.json                     the nodes and drives of the cluster
//! ```
//! The next backup reuses the directory and copies only the groups that changed. A backup gives full access
//! to the cluster, so only its owner may read its files.

pub mod private_tmp;
pub mod receive;
pub mod send;
pub mod verify;

use crate::{
    cluster::{
        hold::UNTIL_CONFIRMED,
        identity::{IdentityError, write_durably},
        roster,
    },
    member::Member,
};
use ashlar_catalog::{Ask, MetadataApi, MetadataError, ask};
pub use ashlar_metadata::node::copying::Kept;
use ashlar_metadata::node::copying::{Copy, EMPTY_BYTES};
use ashlar_metadata::ranges::{Router, SlicePause};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Disk, OpenMode};
use ashlar_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

const MAP_DEADLINE: Duration = Duration::from_secs(20);
const MANIFEST: &str = "backup.json";
const FORMAT_VERSION: u32 = 1;
const LOCK: &str = "lock";
/// The identity files. Other nodes do not accept the node without them.
pub const IDENTITY: [&str; 5] = ["node.json", CERTIFICATES, "entry", "drives.json", roster::FILE];
pub const CERTIFICATES: &str = "tls.json";
const FILE_MAX: u64 = 256 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub struct Manifest {
    format_version: u32,
    pub cluster: String,
    pub node: u32,
    pub made_ms: u64,
    build: String,
    pub groups: Vec<GroupFile>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct GroupFile {
    pub group: u32,
    pub file: String,
    pub bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(
        "cannot use {}; it must be a directory writable by the user who writes the backup",
        path.display()
    )]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is not empty and is not a metadata backup; choose an empty or new directory", path.display())]
    NotEmpty { path: PathBuf },
    #[error("{} holds a backup of another cluster ({found}); choose another directory", path.display())]
    OtherCluster { path: PathBuf, found: String },
    #[error(
        "placement groups or metadata groups were added during the backup; run it again. Any earlier backup is unchanged"
    )]
    Overtaken,
    #[error(
        "a bucket was split, or a split bucket deleted, during the backup; run it again. Any earlier backup is unchanged"
    )]
    KeysMoved,
    #[error("cannot copy all metadata groups")]
    Groups(#[source] MetadataError),
    #[error("cannot read the cluster map to check the backup")]
    Map(#[source] MetadataError),
    #[error("another backup is being written to {}; wait until it has finished", path.display())]
    Busy { path: PathBuf },
    #[error("cannot store the backup in {}; any earlier backup there is unchanged", path.display())]
    Receive { path: PathBuf, source: io::Error },
    #[error(
        "an existing backup is not overwritten {UNTIL_CONFIRMED}. Back up into a new directory meanwhile"
    )]
    Held,
    #[error("cannot copy metadata group {group}")]
    Group { group: GroupId, source: io::Error },
    #[error("{} is not a metadata backup: `{MANIFEST}` is missing", path.display())]
    None { path: PathBuf },
    #[error("{} is damaged: {problem}; restore from another backup, or write a new one to an empty directory", path.display())]
    Damaged { path: PathBuf, problem: String },
    #[error("{} was written by a newer version (format {found}); use that version", path.display())]
    Newer { path: PathBuf, found: u32 },
    #[error(
        "{} already exists and may hold acknowledged changes; use `--replace` to move it aside and restore",
        path.display()
    )]
    MetadataThere { path: PathBuf },
    #[error("{} is in use by another ashlar process; stop that one first", path.display())]
    NodeRuns { path: PathBuf },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Tls(#[from] crate::tls::TlsError),
    #[error(
        "none of the configured drives is in the backup or in a roster; check `drives`, and that they are mounted"
    )]
    UnknownDrives,
    #[error("{} already has the identity of node {node}; there is nothing to restore", path.display())]
    HasIdentity { path: PathBuf, node: u32 },
    #[error(
        "{} already comes from this restore or another one since; nothing was changed. If you restored on two nodes \
         by mistake, move it away on this one, and try again",
        path.display()
    )]
    AlreadyRestored { path: PathBuf },
    #[error("cannot restore the metadata from the backup")]
    Restore(#[from] ashlar_metadata::node::recover::RestoreError),
}

/// A completed backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub at: Timestamp,
    pub groups: usize,
    pub bytes: u64,
    /// Size of the groups that changed since the previous backup.
    pub copied_bytes: u64,
}

impl From<BackupSummary> for ashlar_proto::admin::BackupMetadataReply {
    fn from(made: BackupSummary) -> Self {
        let BackupSummary { at, groups, bytes, copied_bytes } = made;
        Self { made_ms: at.0, groups: u32::try_from(groups).unwrap_or(u32::MAX), bytes, copied_bytes }
    }
}

impl Member {
    /// Everything that was acknowledged before the call is in the backup when it returns.
    #[ashlar_runtime::boxed]
    pub async fn back_up(&self, dir: &Path, kept: Kept) -> Result<BackupSummary, BackupError> {
        let disk = Arc::clone(&self.env.disk);
        // The caller has no right to the key of a CA that the node gets while the groups are copied.
        let certificates = read(&*disk, &self.data_dir.join(CERTIFICATES))?;
        let cluster = self.identity.cluster.to_string();
        let _lock = claim(&*disk, dir, &cluster)?;
        if Manifest::load(&*disk, dir)?.is_some() && self.is_held().await {
            return Err(BackupError::Held);
        }
        let at = self.env.clock.wall();
        let map = self.map.borrow().clone();
        let groups: Vec<GroupId> = map.groups.keys().copied().collect();
        let still = stand_still(&self.router, &map).await?;
        let mut copies: Vec<Copy> = Vec::with_capacity(groups.len());
        for group in groups {
            let copy = self.metadata_node.copy(group, dir.to_owned(), kept).await;
            copies.push(copy.map_err(|source| BackupError::Group { group, source })?);
        }
        check_layout(&*self.metadata, &map, still).await?;
        for name in IDENTITY.into_iter().filter(|name| *name != CERTIFICATES) {
            copy_file(&*disk, &self.data_dir.join(name), dir, name)?;
        }
        if let Some(bytes) = certificates {
            write_file(&*disk, &bytes, dir, CERTIFICATES)?;
        }
        finish(
            &*disk,
            dir,
            Origin { cluster, node: self.identity.node.0, at, build: self.build.into() },
            copies,
        )
    }
}

/// Keys that moved from a group that is copied late to one that is copied early would be in neither copy.
async fn stand_still(router: &Arc<Router>, map: &ClusterMap) -> Result<SlicePause, BackupError> {
    router.stand_still(map.groups.keys().copied().collect(), MAP_DEADLINE).await.map_err(BackupError::Groups)
}

/// Group 0 is copied first. If placement groups were added since, later copies may name some that its map lacks.
/// A metadata group that was opened since has no copy, although the copied map may list it.
async fn check_layout(
    metadata: &dyn MetadataApi,
    before: &ClusterMap,
    still: SlicePause,
) -> Result<(), BackupError> {
    let now = metadata.ask(GroupId::SYSTEM, ask::Map, MAP_DEADLINE).await.map_err(BackupError::Map)?;
    if now.is_some_and(|now| now.last_pg() == before.last_pg() && now.groups.keys().eq(before.groups.keys()))
    {
        still
            .has_held(MAP_DEADLINE)
            .await
            .map_err(BackupError::Groups)?
            .then_some(())
            .ok_or(BackupError::KeysMoved)
    } else {
        Err(BackupError::Overtaken)
    }
}

/// Who made a backup, and when it began.
#[derive(Clone, Debug)]
pub struct Origin {
    pub cluster: String,
    pub node: u32,
    pub at: Timestamp,
    pub build: String,
}

/// Checks that the directory can take a backup of the cluster, and locks it until the result is dropped.
fn claim(disk: &dyn Disk, dir: &Path, cluster: &str) -> Result<Box<dyn Send + Sync>, BackupError> {
    let failed = |source| BackupError::Io { path: dir.to_owned(), source };
    disk.create_dir_all(dir).map_err(failed)?;
    match Manifest::load(disk, dir)? {
        Some(before) if before.cluster != cluster => {
            return Err(BackupError::OtherCluster { path: dir.to_owned(), found: before.cluster });
        }
        None if disk.list_dir(dir).map_err(failed)?.iter().any(|name| !is_ours(name)) => {
            return Err(BackupError::NotEmpty { path: dir.to_owned() });
        }
        Some(_) | None => {}
    }
    match disk.lock(&dir.join(LOCK)) {
        Ok(lock) => Ok(Box::new(lock)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(BackupError::Busy { path: dir.to_owned() })
        }
        Err(error) => Err(failed(error)),
    }
}

/// Commits the backup by writing its manifest. The files must be durable.
fn finish(
    disk: &dyn Disk,
    dir: &Path,
    origin: Origin,
    copies: Vec<Copy>,
) -> Result<BackupSummary, BackupError> {
    let failed = |source| BackupError::Io { path: dir.to_owned(), source };
    let Origin { cluster, node, at, build } = origin;
    let made = BackupSummary {
        at,
        groups: copies.len(),
        bytes: copies.iter().map(|copy| copy.bytes).sum(),
        copied_bytes: copies.iter().filter(|copy| !copy.kept).map(|copy| copy.bytes).sum(),
    };
    let files = copies.into_iter().map(|Copy { group, name, bytes, kept: _ }| GroupFile {
        group: group.0,
        file: name,
        bytes,
    });
    let manifest = Manifest {
        format_version: FORMAT_VERSION,
        cluster,
        node,
        made_ms: at.0,
        build,
        groups: files.collect(),
    };
    if let Some(problem) = manifest.empty_groups().next() {
        return Err(BackupError::Receive { path: dir.to_owned(), source: io::Error::other(problem) });
    }
    manifest.store(disk, dir)?;
    // Removes files of the previous backup and leftovers of a crash.
    let is_old =
        |name: &String| name.starts_with("group-") && manifest.groups.iter().all(|group| group.file != *name);
    for name in disk.list_dir(dir).map_err(failed)?.iter().filter(|name| is_old(name)) {
        disk.unlink(&dir.join(name)).map_err(failed)?;
    }
    Ok(made)
}

/// Whether an interrupted backup could have left this file.
fn is_ours(name: &str) -> bool {
    name == LOCK || name.starts_with("group-") || IDENTITY.iter().any(|ours| name.starts_with(ours))
}

impl Manifest {
    /// A message for each group that a node of an older build has sent from a new, empty replica.
    pub fn empty_groups(&self) -> impl Iterator<Item = String> {
        let empty = self.groups.iter().filter(|group| group.bytes == EMPTY_BYTES);
        empty.map(|group| {
            format!("{} is empty: the backup lacks all objects of metadata group {}", group.file, group.group)
        })
    }

    /// `None`: there is no backup in the directory.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, BackupError> {
        let path = dir.join(MANIFEST);
        let Some(bytes) = read(disk, &path)? else { return Ok(None) };
        let damaged = |problem: String| BackupError::Damaged { path: path.clone(), problem };
        let manifest: Self = serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        if manifest.format_version > FORMAT_VERSION {
            return Err(BackupError::Newer { path, found: manifest.format_version });
        }
        if manifest.groups.iter().any(|group| !group.file.starts_with("group-") || group.file.contains('/')) {
            return Err(damaged("it lists a file name that is not valid in a backup".into()));
        }
        Ok(Some(manifest))
    }

    /// Marks a directory that has only the identity files, for `ashlar restore node`.
    pub fn store_without_groups(disk: &dyn Disk, dir: &Path, origin: Origin) -> Result<(), BackupError> {
        finish(disk, dir, origin, Vec::new()).map(drop)
    }

    fn store(&self, disk: &dyn Disk, dir: &Path) -> Result<(), BackupError> {
        let path = dir.join(MANIFEST);
        let bytes = serde_json::to_vec_pretty(self).expect("plain data serialises");
        write_durably(disk, &dir.join(format!("{MANIFEST}.new")), &path, &bytes)
            .map_err(|source| BackupError::Io { path, source })
    }
}

pub fn copy_file(disk: &dyn Disk, from: &Path, dir: &Path, name: &str) -> Result<(), BackupError> {
    read(disk, from)?.map_or(Ok(()), |bytes| write_file(disk, &bytes, dir, name))
}

fn write_file(disk: &dyn Disk, bytes: &[u8], dir: &Path, name: &str) -> Result<(), BackupError> {
    let path = dir.join(name);
    write_durably(disk, &dir.join(format!("{name}.new")), &path, bytes)
        .map_err(|source| BackupError::Io { path, source })
}

/// `None`: there is no such file.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, BackupError> {
    let failed = |source| BackupError::Io { path: path.to_owned(), source };
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(failed)?,
    };
    let len = file.len().map_err(failed)?;
    let len = Some(len).filter(|len| *len <= FILE_MAX).and_then(|len| usize::try_from(len).ok());
    let mut bytes = vec![0; len.ok_or_else(|| failed(io::ErrorKind::FileTooLarge.into()))?];
    file.read_exact_at(&mut bytes, 0).map_err(failed)?;
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::state::StateMachine;
    use ashlar_runtime::RealDisk;

    #[test]
    fn the_copy_of_a_new_replica_completes_no_backup() {
        let (dir, group) = (tempfile::tempdir().unwrap(), GroupId(3));
        let state = StateMachine::open(group, Arc::new(ashlar_kv::MemKv::new())).unwrap();
        let mut snapshot = state.snapshot().unwrap();
        let bytes =
            std::iter::from_fn(|| snapshot.next_piece().unwrap()).map(|piece| 4 + piece.len() as u64).sum();
        let origin = Origin { cluster: "c".into(), node: 1, at: Timestamp(1), build: String::new() };
        let copy = Copy { group, name: "group-3-1.tables".into(), bytes, kept: false };
        let error = finish(&RealDisk, dir.path(), origin, vec![copy]).unwrap_err();
        assert!(
            crate::text::with_causes(&error).ends_with("lacks all objects of metadata group 3"),
            "{error}"
        );
        assert!(Manifest::load(&RealDisk, dir.path()).unwrap().is_none());
    }
}
