//! Errors that prevent a node from starting. Each says what to do; nothing has changed when one is returned.

use ashlar_types::{ClusterId, DriveUuid};
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "cannot use {} as a data directory; it must be a directory that this user can write",
        path.display()
    )]
    DataDir { path: PathBuf, source: std::io::Error },
    #[error("{} is in use by another ashlar process; stop that one first", path.display())]
    DataDirLocked { path: PathBuf },
    #[error(transparent)]
    Identity(#[from] crate::cluster::identity::IdentityError),
    #[error(transparent)]
    Tls(#[from] crate::tls::TlsError),
    #[error("cannot listen on {address} for {role}; free the port or change `{key}`")]
    Listen { role: &'static str, key: &'static str, address: String, source: std::io::Error },
    #[error("cannot listen for other nodes; change `rpc_listen`")]
    Rpc { source: ashlar_rpc::BindError },
    #[error(transparent)]
    S3Certificate(#[from] crate::config::CertificateFilesError),
    #[error(transparent)]
    StoreKeys(#[from] crate::store_keys::KeyFileError),
    #[error(
        "cannot write the access log {}; create its directory, or change `s3.access_log`",
        path.display()
    )]
    AccessLog { path: PathBuf, source: std::io::Error },
    #[error("cannot use drive {}", path.display())]
    Drive { path: PathBuf, source: ashlar_storage::OpenError },
    #[error(
        "{} holds no drive and is not a separate disk, so its disk may not be mounted: mount it, or \
         remove the path from `drives`. To use the directory anyway, run `ashlar drive add --same-device` \
         while the node is running",
        path.display()
    )]
    DriveMissing { path: PathBuf },
    #[error(
        "{} and {} hold the same drive ({uuid}): one is a copy, and using both would mix old shards with \
         new ones; remove the copy from `drives`",
        path.display(), other.display()
    )]
    DriveTwice { path: PathBuf, other: PathBuf, uuid: DriveUuid },
    #[error(
        "drive {} belongs to cluster {found}, this node to {ours}: mount the right drive there, or empty \
         the directory if its data is not needed",
        path.display()
    )]
    ForeignDrive { path: PathBuf, found: ClusterId, ours: ClusterId },
    #[error(
        "drive {} ({uuid}) is formatted, but this node does not know it. If the data directory was lost, use \
         `ashlar restore node`; if all were, `ashlar restore metadata --from-drives`. Or copy `node.json`, `tls.json` \
         and `entry` (never `metadata/`) from the node that used it into the data directory, or empty the drive's \
         directory if its data is not needed",
        path.display()
    )]
    UnknownDrive { path: PathBuf, uuid: DriveUuid },
    #[error(transparent)]
    Capacity(#[from] crate::cluster::capacity::CapacityError),
    #[error(
        "{} is older than writes that this node has acknowledged: it was restored from a backup, or its \
         device lost writes. Some buckets have their metadata only on this node, so no other node has the \
         missing writes. Restore the newest copy. If this is the newest and you accept losing later \
         writes, remove the file `{file}` from each drive",
        path.display()
    )]
    OldMetadata { path: PathBuf, file: &'static str },
    #[error(
        "another machine runs as node {node} at {address}, so this machine has a copy of its disks and \
         must not start. To move the node here, stop that machine first. To make this a separate node, \
         empty its directories and join it with a token"
    )]
    Twin { node: ashlar_types::NodeId, address: String },
    #[error(
        "node {node} was removed from the cluster, and its id cannot be reused. Empty its directories and \
         join it as a new node, or uninstall it"
    )]
    Removed { node: ashlar_types::NodeId },
    #[error("cannot start the metadata replicas")]
    Metadata(#[from] ashlar_metadata::node::StartError),
}
