//! The S3 side of a member: the bucket directory, users and the audit log.

use crate::{
    audit::AuditLog, buckets::Buckets, events::targets::Targets, identities::Identities, remotes::Remotes,
};
use ashlar_member::member::Member;
use std::sync::Arc;
use tokio::sync::Mutex;

pub struct Gateway {
    pub member: Arc<Member>,
    pub buckets: Buckets,
    pub identities: Identities,
    pub targets: Targets,
    pub remotes: Remotes,
    pub audit: Arc<AuditLog>,
    /// Held while users are read and written back, which takes two steps below feature level 5.
    pub(crate) changing_users: Mutex<()>,
}

impl Gateway {
    pub fn new(member: Arc<Member>, audit: Arc<AuditLog>) -> Self {
        let buckets = Buckets::new(Arc::clone(&member.metadata), member.env.clone());
        let identities = Identities::new(Arc::clone(&member), Arc::clone(&audit));
        let targets = Targets::new(Arc::clone(&member));
        let remotes = Remotes::new(Arc::clone(&member));
        Self { member, buckets, identities, targets, remotes, audit, changing_users: Mutex::new(()) }
    }
}
