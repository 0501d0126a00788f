//! A node that belongs to a cluster: its member, its gateway and its background jobs.

use ashlar_gateway::gateway::Gateway;
use ashlar_jobs::{context::Context, runner::Runner};
use ashlar_member::{backup::send::Sessions, member::Member};
use std::{ops::Deref, sync::Arc};

pub struct Running {
    pub member: Arc<Member>,
    pub gateway: Arc<Gateway>,
    pub jobs: Arc<Context>,
    pub runner: Arc<Runner<Context>>,
    pub sent_backups: Sessions,
}

/// Administration and status mostly read the member.
impl Deref for Running {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.member
    }
}

impl Running {
    /// Stops the jobs, then the member.
    pub async fn shutdown(&self) {
        self.runner.stop();
        ashlar_jobs::tenants::usage::save(&self.jobs).await;
        self.member.shutdown().await;
    }
}
