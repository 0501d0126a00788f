//! The configuration of a bucket's replication, and the commands and queries of its group.

use super::link::{Failure, Link};
use crate::{backend::NodeBackend, gateway::Gateway};
use ashlar_catalog::{
    Ask, ask,
    command::{Command, Done, PartitionCommand},
    replication::{
        DESTINATIONS_MAX, HomeSettings, LaneState, ReplicationAnswer, ReplicationCommand, ReplicationQuery,
    },
};
use ashlar_datapath::{propose_error, query_error};
use ashlar_runtime::ClockExt;
use ashlar_s3api::{
    error::{ErrorCode, S3Error, S3Result},
    replication::{Arrival, ReplicationService},
};
use ashlar_types::{
    Feature, GroupId, ObjectError, Versioning,
    replication::{Destination, Handshake, Receipt, Rules},
    service::BucketInfo,
};
use async_trait::async_trait;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);
const PROBE_TIME_MAX: Duration = Duration::from_secs(15);

impl Gateway {
    /// The cluster map must have feature level 5.
    pub async fn replicate(
        &self,
        bucket: &BucketInfo,
        command: ReplicationCommand,
    ) -> Result<Done, ObjectError> {
        self.replicate_in(bucket.group, bucket, command).await
    }

    /// For commands about the queue of one group of a split bucket.
    pub async fn replicate_in(
        &self,
        group: GroupId,
        bucket: &BucketInfo,
        command: ReplicationCommand,
    ) -> Result<Done, ObjectError> {
        // A late repetition of the others changes nothing.
        use ReplicationCommand::{Configure, Meet, Pair, Resend, Version};
        let is_once = matches!(command, Configure(_) | Resend(..) | Meet(..) | Pair(_) | Version(..));
        self.propose_guarded(group, PartitionCommand::Replication { bucket: bucket.id, command }, is_once)
            .await
    }

    /// Commits an empty entry, so that recovery points are current. They never use a node's own clock, which may be fast.
    pub async fn advance_clock(&self, group: GroupId) -> Result<(), ObjectError> {
        self.member
            .metadata
            .propose(group, None, Command::Nothing, DEADLINE)
            .await
            .map(drop)
            .map_err(propose_error)
    }

    pub async fn ask_replication(
        &self,
        group: GroupId,
        query: ReplicationQuery,
    ) -> Result<ReplicationAnswer, ObjectError> {
        self.member.metadata.ask(group, ask::Replication { query }, DEADLINE).await.map_err(query_error)
    }

    pub async fn replication_rules(&self, bucket: &BucketInfo) -> Result<Option<Rules>, ObjectError> {
        let answer = self.ask_replication(bucket.group, ReplicationQuery::Rules(bucket.id)).await?;
        Ok(if let ReplicationAnswer::Rules(rules) = answer { rules } else { None })
    }

    /// Needs feature level 6.
    pub async fn home_settings(&self, bucket: &BucketInfo) -> Result<Box<HomeSettings>, ObjectError> {
        let answer = self.ask_replication(bucket.group, ReplicationQuery::Settings(bucket.id)).await?;
        let ReplicationAnswer::Settings(Some(settings)) = answer else {
            return self.buckets.settle(bucket, Err(ObjectError::NoSuchBucket)).await;
        };
        Ok(settings)
    }

    pub async fn replication_document(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError> {
        let answer = self.ask_replication(bucket.group, ReplicationQuery::Document(bucket.id)).await?;
        Ok(if let ReplicationAnswer::Document(document) = answer { document } else { None })
    }

    /// Those that are not removed, summed over all groups of the bucket.
    pub async fn lanes(&self, bucket: &BucketInfo) -> Result<Vec<LaneState>, ObjectError> {
        let lanes = Box::pin(self.member.router.bucket(bucket.group, bucket.id, DEADLINE).lanes())
            .await
            .map_err(query_error)?;
        Ok(lanes.into_iter().filter(|state| !state.lane.is_removed).collect())
    }

    /// Says what keeps these rules from sending to a destination. `None`: the destination has no handshake.
    #[ashlar_runtime::boxed]
    pub async fn probe(
        &self,
        bucket: &BucketInfo,
        rules: &Rules,
        to: &Destination,
    ) -> Result<Option<Handshake>, Failure> {
        let probing = Box::pin(async { Link::open(self, bucket, rules, to).await?.probe().await });
        let probed = self.member.env.clock.timeout(PROBE_TIME_MAX, probing).await;
        probed.unwrap_or_else(|_| Err(ashlar_s3client::Error::Timeout.into()))
    }

    /// A destination that the bucket has already may be down, so that another one can be added or removed meanwhile.
    #[ashlar_runtime::boxed]
    pub async fn configure_replication(
        &self,
        bucket: &BucketInfo,
        mut configuration: Option<(Rules, String)>,
    ) -> S3Result<()> {
        let invalid = |why: String| S3Error::new(ErrorCode::InvalidRequest).message(why);
        if let Some((rules, document)) = &mut configuration {
            if self.buckets.versioning(bucket).await? != Versioning::Enabled {
                return Err(invalid(
                    "Versioning must be 'Enabled' on the bucket to apply a replication configuration".into(),
                ));
            }
            if rules.has_later_fields() {
                self.member.require(Feature::VerifiedReplication).map_err(ObjectError::from)?;
            }
            if rules.destinations().len() > DESTINATIONS_MAX {
                return Err(invalid(format!("A bucket can have at most {DESTINATIONS_MAX} destinations.")));
            }
            let before = self.replication_rules(bucket).await?.unwrap_or_default();
            self.pin(bucket, (rules, document), &before)
                .await
                .map_err(|failure| invalid(format!("Cannot replicate: {failure}")))?;
            for to in &Vec::from_iter(rules.destinations().into_iter().cloned()) {
                match self.probe(bucket, rules, to).await {
                    Err(failure) if !failure.is_outage || !before.destinations().contains(&to) => {
                        return Err(invalid(format!("Cannot replicate to {to}: {failure}")));
                    }
                    // Apply keeps the peer of a destination that the bucket has already.
                    Ok(Some(answer)) => rules.route_mut(to).peer = Some(answer.peer),
                    Ok(None) | Err(_) => {}
                }
                let warnings = self.check_accounts(document, to).await;
                for warning in
                    warnings.map_err(|failure| invalid(format!("Cannot replicate to {to}: {failure}")))?
                {
                    tracing::warn!(bucket = %bucket.name, warning, "a replication rule has an unknown account");
                }
            }
        }
        let configured = self.replicate(bucket, ReplicationCommand::Configure(configuration)).await;
        Ok(self.buckets.settle(bucket, configured).await.map(drop)?)
    }
}

#[async_trait]
impl ReplicationService for NodeBackend {
    async fn configure(&self, bucket: &BucketInfo, configuration: Option<(Rules, String)>) -> S3Result<()> {
        self.gateway()?.configure_replication(bucket, configuration).await
    }

    async fn configuration(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError> {
        self.gateway()?.replication_document(bucket).await
    }

    async fn receive(&self, arrival: Arrival) -> Result<Receipt, ObjectError> {
        self.gateway()?.receive(arrival).await
    }
}
