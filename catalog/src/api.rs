//! What the data path and the front end ask of metadata, whatever carries it.

use crate::{
    MetadataError,
    ask::Question,
    command::{Command, Outcome},
    query::{Answer, Query},
};
use ashlar_placement::ClusterMap;
use ashlar_types::{BucketId, GroupId, ObjectKey, RequestId, service::BucketInfo};
use async_trait::async_trait;
use std::{sync::Arc, time::Duration};

/// Proposals and linearizable queries. Implemented by the client over Raft groups and, for tests of the data path,
/// by a single state machine in memory.
#[async_trait]
pub trait MetadataApi: Send + Sync + 'static {
    /// The newest map known here.
    fn map(&self) -> Arc<ClusterMap>;

    /// A fresh request id under the group's present write epoch. Afterwards [`Self::map`] lists the group as open.
    async fn begin(&self, group: GroupId) -> Result<RequestId, MetadataError>;

    /// Proposes until there is an outcome or the deadline is over; retries under the same request id, so the command
    /// is applied at most once. Not cancelled by dropping the future once it was sent.
    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        deadline: Duration,
    ) -> Result<Outcome, MetadataError>;

    /// Linearizable.
    async fn query(&self, group: GroupId, query: Query, deadline: Duration) -> Result<Answer, MetadataError>;

    /// The home group of a bucket that has rows in `group`. Shards are always written under the home's write epoch.
    async fn home(&self, group: GroupId, _bucket: BucketId) -> Result<GroupId, MetadataError> {
        Ok(group)
    }

    /// Whether the group has answered this node in the last few seconds.
    fn has_answered_lately(&self, _group: GroupId) -> bool {
        true
    }

    /// The group that has a key, as far as this node knows without asking.
    fn likely_group(&self, bucket: &BucketInfo, _key: &ObjectKey) -> GroupId {
        bucket.group
    }

    /// From this node's own copy of group 0 where that will do: an active bucket and what was set for it, a user or an
    /// access key, while its leader was heard within a minute. Everything else, and that something is not there, is linearizable.
    async fn local_system(&self, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        self.query(GroupId::SYSTEM, query, deadline).await
    }
}

/// Typed queries for every [`MetadataApi`]: the answer has the type that its [`Question`] names.
#[async_trait]
pub trait Ask: MetadataApi {
    /// [`MetadataApi::query`] with a typed answer.
    async fn ask<Q: Question>(
        &self,
        group: GroupId,
        question: Q,
        deadline: Duration,
    ) -> Result<Q::Answer, MetadataError> {
        Q::unpack(self.query(group, question.into(), deadline).await?)
    }

    /// [`MetadataApi::local_system`] with a typed answer.
    async fn ask_local<Q: Question>(
        &self,
        question: Q,
        deadline: Duration,
    ) -> Result<Q::Answer, MetadataError> {
        Q::unpack(self.local_system(question.into(), deadline).await?)
    }
}

impl<T: MetadataApi + ?Sized> Ask for T {}
