//! The admin service. It is served on the Unix socket in the data directory, which grants full access, and as
//! JSON on the S3 port.
//!
//! `admin.proto` declares the rule of each method. `table` enforces it, and calls the file of the method's noun.

mod apply;
mod backup;
mod buckets;
mod ca;
mod cluster;
mod domains;
mod drives;
pub mod explain;
mod groups;
mod history;
pub mod host;
mod import;
mod jobs;
pub mod json;
mod key_use;
mod keys;
mod lifecycle;
mod limits;
mod minio;
mod objects;
mod pages;
mod plan;
mod ranges;
mod refusal;
mod remotes;
mod replication;
mod requests;
pub mod restripe;
pub mod running;
mod scrub;
mod settings;
pub mod status;
pub mod stopping;
mod table;
mod targets;
mod tenants;
mod upgrade;
mod users;
pub mod verdict;

use crate::{host::Host, running::Running};
use ashlar_member::{backup::private_tmp, cluster::error::ChangeError};
use ashlar_proto::admin_server::{AdminServer, IdentityServer};
use ashlar_s3api::administration::{Caller, Signer};
use ashlar_types::{BucketName, NodeId, ObjectError};
use std::{path::Path, sync::Arc};
use tonic::Status;

/// The admin service for one caller.
pub(crate) struct Admin {
    host: Arc<dyn Host>,
    caller: Caller,
    /// `None` on the admin socket.
    signer: Option<Signer>,
}

/// The gRPC services of the admin socket.
pub fn services(host: Arc<dyn Host>) -> (AdminServer, IdentityServer) {
    let admin = Arc::new(Admin { host, caller: Caller::Root, signer: None });
    (AdminServer(admin.clone()), IdentityServer(admin))
}

impl Admin {
    fn running(&self) -> Result<&Arc<Running>, ChangeError> {
        self.host.running().ok_or(ChangeError::Unformed)
    }
}

/// Refuses a directory that is deleted when the service stops.
fn check_lasting(dir: &Path) -> Result<(), Status> {
    if private_tmp::contains(dir) {
        return Err(Status::failed_precondition(format!(
            "{} is in the service's private temporary directory, which is deleted when it stops; choose \
             another directory",
            dir.display()
        )));
    }
    Ok(())
}

/// Resolves a node id; 0 means this node.
fn member(running: &Running, node: u32) -> Result<NodeId, Status> {
    let node = if node == 0 { running.identity.node } else { NodeId(node) };
    if running.map.borrow().nodes.contains_key(&node) {
        Ok(node)
    } else {
        Err(Status::not_found(format!("the cluster has no node {node}; `ashlar status` lists the nodes")))
    }
}

fn bucket(text: &str) -> Result<BucketName, Status> {
    BucketName::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn refused(bucket: &BucketName, error: &ObjectError) -> Status {
    let text = format!("bucket {bucket}: {error}");
    if matches!(error, ObjectError::NoSuchBucket) {
        Status::not_found(text)
    } else if matches!(
        error,
        ObjectError::BucketAlreadyExists | ObjectError::NoSuchUser | ObjectError::Standby(_)
    ) {
        Status::failed_precondition(text)
    } else {
        Status::unavailable(text)
    }
}
