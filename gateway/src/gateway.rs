//! The S3 side of a member: the bucket directory, users and the audit log.

use crate::{
    audit::AuditLog, buckets::Buckets, events::targets::Targets, identities::Identities, remotes::Remotes,
};
use ashlar_catalog::command::{Command, Done, PartitionCommand, Refusal};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_member::member::Member;
use ashlar_s3api::{S3Service, bucket_log::VersionLine};
use ashlar_types::{GroupId, ObjectError, service::BucketInfo};
use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::sync::Mutex;

const DEADLINE: Duration = Duration::from_secs(10);

pub struct Gateway {
    pub member: Arc<Member>,
    pub buckets: Buckets,
    pub identities: Identities,
    pub targets: Targets,
    pub remotes: Remotes,
    pub audit: Arc<AuditLog>,
    /// Writes the logs of buckets. Not set on a node without an S3 port, as in the simulation.
    pub s3: OnceLock<Weak<S3Service>>,
    /// The clients of the S3 port. Like `s3`, it is not set on a node without one.
    pub tenants: OnceLock<Arc<ashlar_s3api::tenants::Tenants>>,
    /// Held while users are read and written back, which takes two steps below feature level 5.
    pub(crate) changing_users: Mutex<()>,
}

impl Gateway {
    pub fn new(member: Arc<Member>, audit: Arc<AuditLog>) -> Self {
        let buckets = Buckets::new(Arc::clone(&member.metadata), member.env.clone(), member.health.clone());
        let identities = Identities::new(Arc::clone(&member), Arc::clone(&audit));
        let targets = Targets::new(Arc::clone(&member));
        let remotes = Remotes::new(Arc::clone(&member));
        Self {
            member,
            buckets,
            identities,
            targets,
            remotes,
            audit,
            s3: OnceLock::new(),
            tenants: OnceLock::new(),
            changing_users: Mutex::new(()),
        }
    }

    /// Adds a line to the bucket's access log, if it has one. `user` is empty for an operator's work.
    pub async fn log_version(&self, bucket: &BucketInfo, user: &str, line: VersionLine<'_>) {
        if let Some(s3) = self.s3.get().and_then(Weak::upgrade) {
            // Only the directory has the current revision of the bucket's settings.
            let current = self.buckets.get(&bucket.name).await.ok().filter(|found| found.id == bucket.id);
            s3.log_versions(current.as_ref().unwrap_or(bucket), user, &[line]).await;
        }
    }

    /// The pair of sites by this node's copy of group 0.
    pub(crate) async fn site_nearby(&self) -> Result<Option<Box<ashlar_catalog::site::Site>>, ObjectError> {
        crate::standby::site(&*self.member.metadata, DEADLINE).await.map_err(query_error)
    }

    /// The metadata groups that hold buckets: all but group 0.
    pub fn bucket_groups(&self) -> Vec<GroupId> {
        self.member.map.borrow().groups.keys().copied().filter(|group| *group != GroupId::SYSTEM).collect()
    }

    /// Proposes a command of feature level 5. With `is_once` it has a request id, so that a retry is not applied again.
    pub(crate) async fn propose_guarded(
        &self,
        group: GroupId,
        command: PartitionCommand,
        is_once: bool,
    ) -> Result<Done, ObjectError> {
        let (metadata, command) = (&self.member.metadata, Command::Partition(command));
        let propose = async || {
            let request =
                if is_once { Some(metadata.begin(group).await.map_err(query_error)?) } else { None };
            metadata.propose(group, request, command.clone(), DEADLINE).await.map_err(propose_error)
        };
        match propose().await? {
            // The group follows the map a moment after `upgrade finalize`.
            Err(Refusal::NotUnderstood) => {
                self.member.raise_level(group).await?;
                propose().await?
            }
            outcome => outcome,
        }
        .map_err(object_error)
    }
}
