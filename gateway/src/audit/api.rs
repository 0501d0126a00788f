//! A metadata client that writes every requested change to the audit log.

use super::{AuditLog, history, map, redact};
use ashlar_catalog::{
    Ask, MetadataApi, MetadataError, ask,
    command::{Command, Done, Outcome, PartitionCommand, SystemCommand},
    query::{Answer, Query},
};
use ashlar_metadata::ranges::Router;
use ashlar_placement::ClusterMap;
use ashlar_s3api::actor::actor;
use ashlar_types::{BucketId, Feature, GroupId, RequestId};
use async_trait::async_trait;
use std::{fmt, sync::Arc, time::Duration};

/// The actor of changes that the node makes on its own.
const NODE: &str = "node";
const DEADLINE: Duration = Duration::from_secs(5);

pub struct Audited {
    inner: Arc<Router>,
    log: Arc<AuditLog>,
}

impl fmt::Debug for Audited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Audited").finish_non_exhaustive()
    }
}

impl AuditLog {
    /// Logs a change that is not a metadata command.
    pub fn note(&self, change: serde_json::Value) {
        self.write(actor().as_deref().unwrap_or(NODE), change);
    }
}

impl Audited {
    pub fn new(inner: Arc<Router>, log: Arc<AuditLog>) -> Arc<Self> {
        Arc::new(Self { inner, log })
    }

    /// This node's copy may lack the latest change, which would then be logged twice.
    async fn newest_map(&self) -> Arc<ClusterMap> {
        match self.inner.ask(GroupId::SYSTEM, ask::Map, DEADLINE).await {
            Ok(Some(map)) => map.into(),
            Ok(None) | Err(_) => self.inner.map(),
        }
    }

    /// Replaces a bucket id with the bucket's name.
    async fn name_bucket(&self, change: &mut serde_json::Value) {
        let Some(bucket) = redact::bucket(change) else { return };
        let Some(id) = bucket.as_u64().map(BucketId) else { return };
        let row = if self.inner.map().has(Feature::BucketQueries) {
            self.inner.ask_local(ask::BucketById { bucket: id }, DEADLINE).await
        } else {
            let rows = self.inner.ask_local(ask::BucketRows, DEADLINE).await;
            rows.map(|rows| rows.into_iter().find(|row| row.info.id == id))
        };
        if let Ok(Some(row)) = row {
            *bucket = row.info.name.as_str().into();
        }
    }
}

#[async_trait]
impl MetadataApi for Audited {
    fn map(&self) -> Arc<ClusterMap> {
        self.inner.map()
    }

    async fn begin(&self, group: GroupId) -> Result<RequestId, MetadataError> {
        self.inner.begin(group).await
    }

    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        deadline: Duration,
    ) -> Result<Outcome, MetadataError> {
        let by = actor();
        let mut changes = redact::changes(&command, by.is_some());
        for change in &mut changes {
            self.name_bucket(change).await;
            if let Command::System(SystemCommand::UpdateMap { map: after, .. }) = &command {
                change["UpdateMap"]["to"] = map::difference(&*self.newest_map().await, after);
            } else if let Command::System(SystemCommand::ChangeMap(difference)) = &command {
                let before = self.newest_map().await;
                change["UpdateMap"]["to"] =
                    map::difference(&before, &difference.apply(ClusterMap::clone(&before)));
            }
        }
        let of_history = if let Command::Partition(PartitionCommand::History { bucket, command }) = &command {
            Some((*bucket, command.clone()))
        } else {
            None
        };
        let outcome = crate::standby::propose(&*self.inner, (group, request), command, deadline).await;
        // A change with an unknown outcome is logged too.
        if !matches!(outcome, Ok(Err(_))) {
            if let Some((bucket, command)) = of_history {
                let done = if let Ok(Ok(Done::History(done))) = &outcome { Some(&**done) } else { None };
                changes = history::changes(bucket, &command, done);
                for change in &mut changes {
                    self.name_bucket(change).await;
                }
            }
            changes.into_iter().for_each(|change| self.log.write(by.as_deref().unwrap_or(NODE), change));
        }
        outcome
    }

    async fn query(&self, group: GroupId, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        self.inner.query(group, query, deadline).await
    }

    async fn home(&self, group: GroupId, bucket: BucketId) -> Result<GroupId, MetadataError> {
        self.inner.home(group, bucket).await
    }

    async fn local_system(&self, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        self.inner.local_system(query, deadline).await
    }
}
