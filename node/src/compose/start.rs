//! Starts the member, the gateway and the jobs of a node that has an identity.

use super::running::Running;
use crate::metrics;
use ashlar_gateway::{
    audit::{AuditLog, Audited},
    gateway::Gateway,
};
use ashlar_jobs::{context::Context, housekeeping};
use ashlar_member::{
    backup::send::Sessions,
    budgets::Budgets,
    cluster::identity::Identity,
    config::Config,
    member::{
        Member,
        start::{Audit, Parts, Secured},
    },
    start::StartError,
};
use ashlar_metadata::MetadataConfig;
use ashlar_runtime::{Env, Listener, TaskSet};
use std::{sync::Arc, time::Duration};

/// Between two looks at what Prometheus is told of the cluster: it asks about as often.
const CONDITION_INTERVAL: Duration = Duration::from_secs(5);

impl Running {
    /// Opens everything and begins to serve its peers on `rpc`. `metadata`: how its replicas are hosted.
    pub async fn start(
        config: &Config,
        env: &Env,
        budgets: &Budgets,
        secured: Secured,
        metadata: MetadataConfig,
        identity: Identity,
        rpc: Box<dyn Listener>,
    ) -> Result<Arc<Self>, StartError> {
        let log =
            AuditLog::open(Arc::clone(&env.disk), Arc::clone(&env.clock), &config.data_dir, identity.node);
        let log =
            Arc::new(log.map_err(|source| StartError::DataDir { path: config.data_dir.clone(), source })?);
        let written = Arc::clone(&log);
        let audit: Audit = Box::new(|client| Audited::new(client, written));
        let parts = Parts { identity, secured, metadata, rpc, build: env!("ASHLAR_VERSION"), audit };
        let member = Member::start(config, env, budgets, parts).await?;
        let drives = member.identity.drives.iter();
        let drives = drives.filter_map(|drive| Some((drive.uuid.to_string(), drive.path.clone()?)));
        metrics::process::preflight(&config.data_dir, drives);

        let gateway = Arc::new(Gateway::new(Arc::clone(&member), log));
        let jobs = Arc::new(Context::new(Arc::clone(&gateway)));
        let running = &Arc::new(Self {
            member,
            gateway,
            jobs,
            sent_backups: Sessions::default(),
            tasks: TaskSet::new(),
        });
        let tasks = &running.tasks;
        housekeeping::start(&running.jobs, &config.vault, tasks);
        let node = Arc::downgrade(running);
        let clock = Arc::clone(&env.clock);
        tasks.push(env.tasks.spawn("condition", async move {
            while let Some(running) = node.upgrade() {
                metrics::condition(&running);
                if let Ok(usage) = running.env.disk.usage(&running.data_dir) {
                    metrics::metadata_space(running.identity.node, usage.available_bytes);
                }
                drop(running);
                clock.sleep(CONDITION_INTERVAL).await;
            }
        }));

        Ok(Arc::clone(running))
    }
}
