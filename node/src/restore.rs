//! Offline restore of a node's metadata from a backup.
//!
//! Writes acknowledged since the backup are lost, and their shards stay on the drives as orphans. Afterwards
//! only this node has metadata: the others discard theirs and fetch it from this node.

use ashlar_gateway::audit::{AuditLog, OPERATOR};
use ashlar_member::{
    backup::{BackupError, IDENTITY, Manifest, copy_file},
    cluster::{age, entry::Entry, identity::Identity},
};
use ashlar_metadata::{
    MetadataConfig,
    node::{anew, copying},
};
use ashlar_runtime::Env;
use ashlar_types::{GroupId, NodeId, Timestamp};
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Present {
    Refuse,
    SetAside,
}

/// `hosting`: how the replicas are stored; its directory is ignored.
pub async fn restore(
    env: &Env,
    data_dir: &Path,
    from: &Path,
    present: Present,
    hosting: MetadataConfig,
) -> Result<Restored, BackupError> {
    let disk = &*env.disk;
    let unusable = |source| BackupError::Io { path: data_dir.to_owned(), source };
    let manifest = Manifest::load(disk, from)?.ok_or_else(|| BackupError::None { path: from.to_owned() })?;
    disk.create_dir_all(data_dir).map_err(unusable)?;
    let _lock = disk.lock(&data_dir.join("lock")).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            BackupError::NodeRuns { path: data_dir.to_owned() }
        } else {
            unusable(error)
        }
    })?;
    let metadata = data_dir.join("metadata");
    let is_there = disk.list_dir(&metadata).is_ok_and(|names| !names.is_empty());
    if is_there && present == Present::Refuse {
        return Err(BackupError::MetadataThere { path: metadata });
    }
    let identity = match Identity::load(disk, data_dir)? {
        Some(identity) => identity,
        None => {
            // `node.json` goes last, because it marks the identity as complete.
            for name in IDENTITY.iter().rev() {
                copy_file(disk, &from.join(name), data_dir, name)?;
            }
            Identity::load(disk, data_dir)?.ok_or_else(|| BackupError::Damaged {
                path: from.to_owned(),
                problem: "it contains no node identity".into(),
            })?
        }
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
    let map =
        anew::restore(MetadataConfig { dir: new.clone(), ..hosting }, env, identity.node, copies).await?;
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
    })
}
