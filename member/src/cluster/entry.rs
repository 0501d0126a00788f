//! The `entry` file: how this node entered its cluster, and later the newest cluster map.
//!
//! It is written next to the identity, and before it, so a node that dies between the two steps of forming or
//! joining resumes at its next start. Afterwards it holds the newest map, for a node that loses its metadata:
//! that node finds its peers by it, and neither forms the cluster again nor restarts groups in which it has
//! voted. The file is ignored while the replica of group 0 has a map.

use crate::cluster::identity::{Identity, IdentityError, write_durably};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Disk, Env, OpenMode};
use ashlar_types::MapEpoch;
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::watch;

const FILE: &str = "entry";
/// First byte of the file, as `shards::wire` writes it.
const FORMAT_VERSION: u8 = 1;

/// Longest file that is read: a map of the largest cluster is a tenth of it.
const LEN_MAX: u64 = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// This node forms the cluster.
    Form(Box<ClusterMap>),
    /// This node joined under this map; the leader will send the rest.
    Joined(Box<ClusterMap>),
    /// This node has had its replicas of this map.
    Member(Box<ClusterMap>),
}

/// Writes every new map to the file, until the map's sender is dropped.
pub(crate) async fn follow(
    env: Env,
    data_dir: PathBuf,
    identity: Identity,
    mut map: watch::Receiver<Arc<ClusterMap>>,
) {
    loop {
        let known = Arc::clone(&map.borrow_and_update());
        if known.epoch > MapEpoch(0) {
            let entry = Entry::Member(Box::new(ClusterMap::clone(&known)));
            if let Err(error) = entry.store(&identity, &*env.disk, &data_dir) {
                tracing::warn!(
                    %error,
                    "cannot save the cluster map in the data directory; retrying at its next change"
                );
            }
        }
        if map.changed().await.is_err() {
            return;
        }
    }
}

impl Entry {
    pub fn into_map(self) -> Option<ClusterMap> {
        match self {
            Self::Form(_) | Self::Joined(_) => None,
            Self::Member(map) => Some(*map),
        }
    }

    /// Durable on return. The identity is written last, so a node with an identity always has this file.
    pub fn store(&self, identity: &Identity, disk: &dyn Disk, data_dir: &Path) -> Result<(), IdentityError> {
        let path = data_dir.join(FILE);
        let temporary = data_dir.join(format!("{FILE}.new"));
        write_durably(disk, &temporary, &path, &crate::shards::wire::encode(self))
            .map_err(|source| IdentityError::Io { path, source })?;
        identity.store(disk, data_dir)
    }

    pub fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Self, IdentityError> {
        let path = data_dir.join(FILE);
        let failed = |source| IdentityError::Io { path: path.clone(), source };
        let file = disk.open(&path, OpenMode::Read).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        let damaged = |problem: &str| IdentityError::Damaged { path: path.clone(), problem: problem.into() };
        if len > LEN_MAX {
            return Err(damaged("it is too large to be a cluster map"));
        }
        let len = usize::try_from(len).map_err(|_| failed(io::ErrorKind::FileTooLarge.into()))?;
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, 0).map_err(failed)?;
        if let Some(found) = bytes.first().filter(|found| **found > FORMAT_VERSION) {
            return Err(IdentityError::Newer { path, found: u32::from(*found) });
        }
        crate::shards::wire::decode(&bytes).map_err(|status| damaged(status.message()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Labels, Node, NodeState};
    use ashlar_runtime::RealDisk;
    use ashlar_types::{ClusterId, NodeId};

    #[test]
    fn an_entry_comes_back_with_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let first = Node {
            rpc: "127.0.0.1:1".into(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let entry = Entry::Form(Box::new(ClusterMap::forming(ClusterId(7), first)));
        let identity = Identity { cluster: ClusterId(7), node: NodeId(1), drives: vec![] };
        entry.store(&identity, &RealDisk, dir.path()).unwrap();
        assert_eq!(Entry::load(&RealDisk, dir.path()).unwrap(), entry);
        assert_eq!(Identity::load(&RealDisk, dir.path()).unwrap(), Some(identity));

        let path = dir.path().join(FILE);
        assert_eq!(std::fs::read(&path).unwrap()[0], FORMAT_VERSION);
        std::fs::write(&path, [FORMAT_VERSION, 9]).unwrap();
        assert!(matches!(Entry::load(&RealDisk, dir.path()), Err(IdentityError::Damaged { .. })));
        std::fs::write(&path, [FORMAT_VERSION + 1, 9]).unwrap();
        assert!(matches!(Entry::load(&RealDisk, dir.path()), Err(IdentityError::Newer { found: 2, .. })));
    }
}
