//! The node's side of the S3 operations for event notifications.

use super::{listener::Listener, targets::DEADLINE};
use crate::{backend::NodeBackend, gateway::Gateway};
use ashlar_catalog::{
    Ask, ask,
    command::{Done, PartitionCommand},
    notify::NotifyCommand,
};
use ashlar_datapath::query_error;
use ashlar_s3api::events::{EventService, Sender, Subscription, TargetInfo};
use ashlar_types::{GroupId, ObjectError, ReadStream, event::EventRule, service::BucketInfo};
use async_trait::async_trait;
use bytes::Bytes;
use std::sync::Arc;

impl Gateway {
    pub fn event_sender(&self) -> Sender {
        let member = &self.member;
        let s3_url = member.map.borrow().nodes.get(&member.identity.node).map(|node| node.s3.clone());
        Sender {
            region: member.region.clone(),
            cluster_id: member.identity.cluster.to_string(),
            s3_url: s3_url.unwrap_or_default(),
        }
    }

    /// Proposes a command about the queues of a group. The cluster map must have feature level 5.
    pub async fn notify(&self, group: GroupId, command: NotifyCommand) -> Result<Done, ObjectError> {
        // Only new rules must not be applied twice: a late repetition would undo newer ones.
        let is_once = matches!(command, NotifyCommand::SetRules { .. });
        self.propose_guarded(group, PartitionCommand::Notify(command), is_once).await
    }
}

#[async_trait]
impl EventService for NodeBackend {
    fn sender(&self) -> Result<Sender, ObjectError> {
        Ok(self.gateway()?.event_sender())
    }

    async fn targets(&self) -> Result<Vec<TargetInfo>, ObjectError> {
        Ok(self.gateway()?.targets.list().await?.iter().map(|target| target.info.clone()).collect())
    }

    async fn test(&self, target: &str, message: Option<Bytes>) -> Result<(), String> {
        let gateway = self.gateway().map_err(|error| error.to_string())?;
        let testing = async { gateway.targets.known(target)?.test(&gateway.member.outbound, message).await };
        testing.await.map_err(|error| format!("{error:#}"))
    }

    async fn call(&self, target: &str, document: Bytes) -> Result<http::Response<ReadStream>, String> {
        let gateway = self.gateway().map_err(|error| error.to_string())?;
        let calling =
            async { gateway.targets.known(target)?.webhook(&gateway.member.outbound)?.call(document).await };
        calling.await.map_err(|error| format!("{error:#}"))
    }

    async fn set_rules(
        &self,
        bucket: &BucketInfo,
        rules: Vec<EventRule>,
        document: Option<String>,
    ) -> Result<(), ObjectError> {
        let gateway = self.gateway()?;
        let set = gateway
            .notify(bucket.group, NotifyCommand::SetRules { bucket: bucket.id, rules, document })
            .await;
        gateway.buckets.settle(bucket, set).await.map(drop)
    }

    async fn document(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError> {
        let gateway = self.gateway()?;
        let read = gateway
            .member
            .metadata
            .ask(bucket.group, ask::NotificationDocument { bucket: bucket.id }, DEADLINE)
            .await;
        gateway.buckets.settle(bucket, read.map_err(query_error)).await
    }

    async fn listen(&self, bucket: Option<&BucketInfo>) -> Result<Box<dyn Subscription>, ObjectError> {
        Ok(Box::new(Listener::begin(Arc::clone(self.gateway()?), bucket).await?))
    }
}
