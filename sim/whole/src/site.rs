//! What each node does in a run with two clusters: serves S3, changes tags, and records recovery points.

use crate::{host::Member, writers::Writers};
use ashlar_admin::{json::JsonCalls, running::Running};
use ashlar_gateway::backend::NodeBackend;
use ashlar_member::config::Config;
use ashlar_runtime::{RngExt, TaskHandle, sync::lock};
use ashlar_s3api::{
    S3Config, S3Service,
    backend::Health,
    health::{Check, Question},
};
use ashlar_types::{
    ListEntry, ObjectError, Timestamp, VersionInfo, VersionQuery,
    lineage::Source,
    service::{BucketInfo, ChangeObject, ObjectChange},
};
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

pub(crate) mod tunnel;

pub(crate) const S3_PORT: u16 = 9000;

pub struct Site {
    /// The address to which the tunnel of each node leads.
    pub(crate) other: Arc<Mutex<Option<SocketAddr>>>,
    pub(crate) writers: Arc<Writers>,
    /// The latest recovery point that this site has reported, and that of the other one.
    pub(crate) claims: [Arc<Mutex<Timestamp>>; 2],
    /// A recovery point of the other site, and how many replicas from before it were here just after it was reported.
    pub(crate) seen: Mutex<Vec<(Timestamp, usize)>>,
}

struct Serving;

impl Health for Serving {
    fn refusal(&self) -> Option<&'static str> {
        None
    }

    fn check(&self, _: Question) -> Check {
        Check::well("it runs")
    }
}

pub(crate) fn is_replica(info: &VersionInfo) -> bool {
    info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.source == Source::Replica)
}

pub(crate) async fn versions(node: &Running, bucket: &BucketInfo) -> Result<Vec<VersionInfo>, ObjectError> {
    let (mut all, mut query) = (Vec::new(), VersionQuery { max_entries: 1000, ..VersionQuery::default() });
    loop {
        let page = node.store.list_versions(bucket, query.clone()).await?;
        all.extend(
            page.entries
                .into_iter()
                .filter_map(|entry| if let ListEntry::Object(info) = entry { Some(*info) } else { None }),
        );
        let Some(next) = page.next else { return Ok(all) };
        (query.key_after, query.version_after) = next;
    }
}

impl Site {
    pub(crate) async fn start(
        self: &Arc<Self>,
        running: &Arc<Running>,
        config: Config,
    ) -> io::Result<[TaskHandle; 3]> {
        let (env, site, node) = (&running.env, Arc::clone(self), Arc::clone(running));
        let backend = Arc::new(NodeBackend::new(
            Arc::new(OnceLock::from(Arc::clone(&running.gateway))),
            Arc::new(Serving),
        ));
        let listener = env.net.listen(SocketAddr::new(config.rpc_listen.ip(), S3_PORT)).await?;
        let admin = Arc::new(JsonCalls::new(Arc::new(Member(Arc::clone(running), config))));
        let config = S3Config {
            replication: Some(backend.clone()),
            administration: Some(admin),
            ..S3Config::default()
        };
        let service = Arc::new(S3Service::new(backend, env.clone(), config));
        let serving = service.serve(Box::new(tunnel::Exit(listener)), std::future::pending());
        let observing = async move {
            loop {
                node.env.clock.sleep(Duration::from_millis(node.env.rng.below(1000))).await;
                let Some(bucket) = lock(&site.writers.bucket).clone() else { continue };
                drop(Box::pin(site.observe(&node, bucket)).await);
            }
        };
        Ok([
            env.tasks.spawn("s3", serving),
            env.tasks.spawn("observer", observing),
            tunnel::open(env, Arc::clone(&self.other)).await?,
        ])
    }

    async fn observe(&self, node: &Running, bucket: Arc<BucketInfo>) -> Result<(), ObjectError> {
        if let Some(point) = node.gateway.lanes(&bucket).await?.first().and_then(|lane| lane.recovery_point())
        {
            let mut claim = lock(&self.claims[0]);
            *claim = point.max(*claim);
        }
        let point = *lock(&self.claims[1]);
        let all = versions(node, &bucket).await?;
        lock(&self.seen)
            .push((point, all.iter().filter(|info| is_replica(info) && info.last_modified < point).count()));
        // The newest may still be pending, and both sites choose the same oldest one.
        let chosen = if node.env.rng.below(2) == 0 {
            all.iter().find(|info| !info.delete_marker)
        } else {
            all.iter().rfind(|info| !info.delete_marker)
        };
        let Some(info) = chosen else { return Ok(()) };
        let change = ObjectChange::Tags(vec![("tag".to_owned(), node.env.rng.u64().to_string())]);
        node.store
            .change_object(ChangeObject {
                bucket,
                key: info.key.clone(),
                version: Some(info.version_id),
                seen: None,
                change,
            })
            .await
            .map(drop)
    }
}
