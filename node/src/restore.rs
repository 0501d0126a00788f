//! Offline restore of a node's metadata from a backup.
//!
//! Writes acknowledged since the backup are lost, and their shards stay on the drives as orphans. Afterwards
//! only this node has metadata: the others discard theirs and fetch it from this node.

mod identity;

use ashlar_gateway::audit::{AuditLog, OPERATOR};
use ashlar_member::{
    backup::{BackupError, Manifest},
    cluster::{age, entry::Entry, hold, identity::Identity},
};
use ashlar_metadata::{
    MetadataConfig,
    node::{
        anew::{self, Since},
        copying,
    },
};
use ashlar_runtime::{Disk, Env};
use ashlar_types::{Feature, GroupId, MapEpoch, NodeId, Timestamp};
use serde_json::json;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    pub cluster: String,
    pub node: NodeId,
    pub groups: usize,
    /// When the backup was made.
    pub made: Timestamp,
    /// Where the previous metadata was moved.
    pub aside: Option<PathBuf>,
    /// Nothing is deleted until the restore is confirmed. Needs feature level 4.
    pub is_held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Present {
    Refuse,
    SetAside,
}

/// The directories of a node.
#[derive(Clone, Copy, Debug)]
pub struct Home<'a> {
    pub data_dir: &'a Path,
    /// As configured; empty if the configuration is not known.
    pub drives: &'a [PathBuf],
}

/// Locks the data directory until the second result is dropped.
fn open(
    disk: &dyn Disk,
    data_dir: &Path,
    from: &Path,
) -> Result<(Manifest, Box<dyn Send + Sync>), BackupError> {
    let unusable = |source| BackupError::Io { path: data_dir.to_owned(), source };
    let manifest = Manifest::load(disk, from)?.ok_or_else(|| BackupError::None { path: from.to_owned() })?;
    disk.create_dir_all(data_dir).map_err(unusable)?;
    match disk.lock(&data_dir.join("lock")) {
        Ok(lock) => Ok((manifest, Box::new(lock))),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(BackupError::NodeRuns { path: data_dir.to_owned() })
        }
        Err(error) => Err(unusable(error)),
    }
}

/// Gives a node that has lost its data directory its identity back, so that it can rejoin with its drives.
pub fn restore_node(env: &Env, home: Home<'_>, from: &Path) -> Result<Identity, BackupError> {
    let (_, _lock) = open(&*env.disk, home.data_dir, from)?;
    if let Some(identity) = Identity::load(&*env.disk, home.data_dir)? {
        return Err(BackupError::HasIdentity { path: home.data_dir.to_owned(), node: identity.node.0 });
    }
    identity::reissue(env, home, from)
}

/// `hosting`: how the replicas are stored; its directory is ignored.
pub async fn restore(
    env: &Env,
    home: Home<'_>,
    from: &Path,
    present: Present,
    hosting: MetadataConfig,
) -> Result<Restored, BackupError> {
    let (disk, data_dir) = (&*env.disk, home.data_dir);
    let unusable = |source| BackupError::Io { path: data_dir.to_owned(), source };
    let (manifest, _lock) = open(disk, data_dir, from)?;
    let metadata = data_dir.join("metadata");
    let is_there = disk.list_dir(&metadata).is_ok_and(|names| !names.is_empty());
    if is_there && present == Present::Refuse {
        return Err(BackupError::MetadataThere { path: metadata });
    }
    let identity = match Identity::load(disk, data_dir)? {
        Some(identity) => identity,
        None => identity::recover(env, home, from)?,
    };
    if identity.cluster.to_string() != manifest.cluster {
        return Err(BackupError::OtherCluster { path: from.to_owned(), found: manifest.cluster });
    }

    let new = data_dir.join("metadata.new");
    if disk.list_dir(&new).is_ok() {
        disk.remove_tree(&new).map_err(unusable)?;
    }
    let mut copies = Vec::with_capacity(manifest.groups.len());
    for group in &manifest.groups {
        let path = from.join(&group.file);
        let pieces = copying::pieces(disk, &path).map_err(|source| BackupError::Io { path, source })?;
        copies.push((GroupId(group.group), pieces));
    }
    let roster = identity::roster(disk, &identity, home, from);
    let hold = |epoch: MapEpoch| vec![(hold::SETTING.to_owned(), epoch.0.to_string())];
    let since = Since { highest: roster.highest(), complete: &|map| roster.complete(map), settings: &hold };
    let map =
        anew::restore(MetadataConfig { dir: new.clone(), ..hosting }, env, identity.node, copies, since)
            .await?;
    let is_held = map.has(Feature::RestoreHold);
    AuditLog::open(Arc::clone(&env.disk), Arc::clone(&env.clock), data_dir, identity.node)
        .map_err(unusable)?
        .write(OPERATOR, json!({ "RestoreMetadata": { "made_ms": manifest.made_ms } }));
    let aside =
        if is_there { Some(age::set_aside(disk, data_dir, &metadata).map_err(unusable)?) } else { None };
    disk.rename(&new, &metadata).and_then(|()| disk.sync_dir(data_dir)).map_err(unusable)?;
    Entry::Member(Box::new(map)).store(&identity, disk, data_dir)?;
    Ok(Restored {
        cluster: manifest.cluster,
        node: identity.node,
        groups: manifest.groups.len(),
        made: Timestamp(manifest.made_ms),
        aside,
        is_held,
    })
}
