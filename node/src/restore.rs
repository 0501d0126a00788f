//! Offline restore of a node's metadata from a backup, or from the archive on the drives.
//!
//! Writes acknowledged since the backup are lost, and their shards stay on the drives as orphans. Afterwards
//! only this node has metadata: the others discard theirs and fetch it from this node.

mod choice;
pub mod from_drives;
mod identity;
mod shards;

pub use identity::{ca_warning, node_ca_warning};
pub use shards::{Collected, collect};

use ashlar_gateway::audit::{AuditLog, OPERATOR};
use ashlar_member::{
    backup::{BackupError, Manifest},
    cluster::{age, entry::Entry, hold, identity::Identity},
};
use ashlar_metadata::{
    MetadataConfig,
    node::{
        copying,
        recover::{self, Since, Tables},
    },
};
use ashlar_runtime::{Disk, Env};
use ashlar_types::{BucketId, Feature, GroupId, MapEpoch, NodeId, Timestamp};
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
    /// Everything that was acknowledged before this time is back.
    pub made: Timestamp,
    /// Where the previous metadata was moved.
    pub aside: Option<PathBuf>,
    /// Nothing is deleted until the restore is confirmed. Needs feature level 4.
    pub is_held: bool,
    /// Its feature level allows bucket history.
    pub may_have_history: bool,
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

/// The facts about restored tables that they do not have themselves.
struct Source {
    made: Timestamp,
    split: Vec<BucketId>,
    archive: Option<hold::FromArchive>,
}

/// Locks the data directory until the result is dropped.
fn lock(disk: &dyn Disk, data_dir: &Path) -> Result<Box<dyn Send + Sync>, BackupError> {
    let unusable = |source| BackupError::Io { path: data_dir.to_owned(), source };
    disk.create_dir_all(data_dir).map_err(unusable)?;
    match disk.lock(&data_dir.join("lock")) {
        Ok(lock) => Ok(Box::new(lock)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(BackupError::NodeRuns { path: data_dir.to_owned() })
        }
        Err(error) => Err(unusable(error)),
    }
}

fn open(
    disk: &dyn Disk,
    data_dir: &Path,
    from: &Path,
) -> Result<(Manifest, Box<dyn Send + Sync>), BackupError> {
    let manifest = Manifest::load(disk, from)?.ok_or_else(|| BackupError::None { path: from.to_owned() })?;
    Ok((manifest, lock(disk, data_dir)?))
}

fn has_metadata(disk: &dyn Disk, data_dir: &Path) -> bool {
    disk.list_dir(&data_dir.join("metadata")).is_ok_and(|names| !names.is_empty())
}

/// Gives a node that has lost its data directory its identity back, so that it can rejoin with its drives.
pub fn restore_node(env: &Env, home: Home<'_>, from: &Path) -> Result<Identity, BackupError> {
    let (manifest, _lock) = open(&*env.disk, home.data_dir, from)?;
    match Identity::load(&*env.disk, home.data_dir)? {
        None => identity::reissue(env, home, from),
        Some(known) if manifest.groups.is_empty() && manifest.cluster == known.cluster.to_string() => {
            follow_restore(env, home, from, &known).map(|()| known)
        }
        Some(known) => Err(BackupError::HasIdentity { path: home.data_dir.to_owned(), node: known.node.0 }),
    }
}

/// For a node that still has its identity, after another one was restored from the drives. That may have created a new CA.
/// The node's metadata is moved aside, because it would serve the old state until it hears of the restore.
fn follow_restore(env: &Env, home: Home<'_>, from: &Path, known: &Identity) -> Result<(), BackupError> {
    let (disk, data_dir, restored) = (&*env.disk, home.data_dir, Entry::load(&*env.disk, from)?);
    if has_metadata(disk, data_dir) {
        let history = |entry: Entry| entry.into_map().map(|map| recover::history_of(map.epoch));
        if history(Entry::load(disk, data_dir)?) >= history(restored.clone()) {
            return Err(BackupError::AlreadyRestored { path: data_dir.join("metadata") });
        }
        age::set_aside(disk, data_dir, &data_dir.join("metadata"))
            .map_err(|source| BackupError::Io { path: data_dir.to_owned(), source })?;
    }
    identity::certify(env, known, home, from)?;
    Ok(restored.store(known, disk, data_dir)?)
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
    let (manifest, _lock) = open(disk, data_dir, from)?;
    if has_metadata(disk, data_dir) && present == Present::Refuse {
        return Err(BackupError::MetadataThere { path: data_dir.join("metadata") });
    }
    let identity = match Identity::load(disk, data_dir)? {
        Some(identity) => identity,
        None => identity::recover(env, home, from)?,
    };
    if identity.cluster.to_string() != manifest.cluster {
        return Err(BackupError::OtherCluster { path: from.to_owned(), found: manifest.cluster });
    }

    let mut copies = Vec::with_capacity(manifest.groups.len());
    for group in &manifest.groups {
        let path = from.join(&group.file);
        let pieces = copying::pieces(disk, &path).map_err(|source| BackupError::Io { path, source })?;
        copies.push((GroupId(group.group), Tables::Pieces(pieces)));
    }
    let source = Source { made: Timestamp(manifest.made_ms), split: Vec::new(), archive: None };
    install(env, home, (from, identity), copies, source, hosting).await
}

/// Makes the tables this node's metadata, in a new history. `from` has a roster.
async fn install(
    env: &Env,
    home: Home<'_>,
    (from, identity): (&Path, Identity),
    copies: Vec<(GroupId, Tables)>,
    Source { made, split, archive }: Source,
    hosting: MetadataConfig,
) -> Result<Restored, BackupError> {
    let (disk, data_dir, groups) = (&*env.disk, home.data_dir, copies.len());
    let unusable = |source| BackupError::Io { path: data_dir.to_owned(), source };
    let (metadata, new, is_there) =
        (data_dir.join("metadata"), data_dir.join("metadata.new"), has_metadata(disk, data_dir));
    if disk.list_dir(&new).is_ok() {
        disk.remove_tree(&new).map_err(unusable)?;
    }
    let roster = identity::roster(disk, &identity, home, from);
    let settings = |epoch: MapEpoch| hold::settings(epoch.0, archive);
    let since = Since {
        highest: roster.highest(),
        complete: &|map| roster.complete(map),
        settings: &settings,
        split: &split,
    };
    let map =
        recover::restore(MetadataConfig { dir: new.clone(), ..hosting }, env, identity.node, copies, since)
            .await?;
    let (is_held, may_have_history) = (map.has(Feature::RestoreHold), map.has(Feature::History));
    let mut event = json!({ "made_ms": made.0 });
    if let Some(archive) = archive {
        event["from_drives"] = json!(archive);
    }
    AuditLog::open(Arc::clone(&env.disk), Arc::clone(&env.clock), data_dir, identity.node)
        .map_err(unusable)?
        .write(OPERATOR, json!({ "RestoreMetadata": event }));
    let aside =
        if is_there { Some(age::set_aside(disk, data_dir, &metadata).map_err(unusable)?) } else { None };
    disk.rename(&new, &metadata).and_then(|()| disk.sync_dir(data_dir)).map_err(unusable)?;
    Entry::Member(Box::new(map)).store(&identity, disk, data_dir)?;
    Ok(Restored {
        cluster: identity.cluster.to_string(),
        node: identity.node,
        groups,
        made,
        aside,
        is_held,
        may_have_history,
    })
}
