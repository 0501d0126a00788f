//! The client's side of split buckets. Callers address a bucket's home group, and the [`Router`] sends each command
//! and query to the groups that own its keys.
//!
//! A gateway learns that a bucket is split from the first `NotOwner`, so other buckets need no further request. Its copy
//! of a directory is only a hint: every group checks ownership itself.

mod bucket;
mod check;
mod commands;
mod delete;
mod history;
mod lease;
mod listing;
mod moves;
mod queries;
mod quota;
mod slice_pause;
#[cfg(test)]
mod tests;

pub use bucket::{RangeError, SplitBucket};
pub use lease::ScanLease;
pub use moves::Progress;
pub use slice_pause::SlicePause;

use ashlar_catalog::{
    Ask, MetadataApi, MetadataError, ask,
    command::{Command, Done, Outcome, PartitionCommand, Refusal, Scope},
    query::{Answer, Query},
    ranges::{Directory, RangeAnswer, RangeQuery},
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Env, sync::ReadMostly};
use ashlar_types::{BucketId, Feature, GroupId, ObjectKey, RequestId, service::BucketInfo};
use async_trait::async_trait;
use futures_util::{FutureExt, future::BoxFuture};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Buckets in each cache. Beyond that, the oldest bucket is evicted.
const CACHED_MAX: usize = 65_536;
const HOME_DEADLINE: Duration = Duration::from_secs(10);

pub struct Router {
    direct: Arc<dyn MetadataApi>,
    env: Env,
    homes: ReadMostly<BTreeMap<BucketId, GroupId>>,
    directories: ReadMostly<BTreeMap<BucketId, Arc<Directory>>>,
}

fn remember<T>(cache: &ReadMostly<BTreeMap<BucketId, T>>, bucket: BucketId, value: T) {
    let mut cache = cache.write();
    if cache.len() >= CACHED_MAX {
        cache.pop_first();
    }
    cache.insert(bucket, value);
}

impl Router {
    pub fn new(direct: Arc<dyn MetadataApi>, env: Env) -> Arc<Self> {
        Arc::new(Self { direct, env, homes: ReadMostly::default(), directories: ReadMostly::default() })
    }

    /// The client without routing.
    pub fn direct(&self) -> &dyn MetadataApi {
        &*self.direct
    }

    /// A handle for operations that end within the deadline. The bucket need not be split.
    pub fn bucket(&self, home: GroupId, id: BucketId, deadline: Duration) -> SplitBucket<'_> {
        SplitBucket { router: self, home, id, end: self.env.clock.monotonic() + deadline }
    }

    fn can_split(&self) -> bool {
        self.direct.map().has(Feature::SplitBuckets)
    }

    /// The owner according to this node's copy of the directory.
    fn likely_owner(&self, bucket: BucketId, key: &str) -> Option<GroupId> {
        self.directories.read().get(&bucket).filter(|is| !is.is_deleted)?.candidates(key).next()
    }

    fn is_split(&self, bucket: BucketId) -> bool {
        self.directories.read().contains_key(&bucket)
    }

    /// `first`: the outcome that the addressed group has given.
    fn propose_routed(
        &self,
        (group, bucket): (GroupId, BucketId),
        command: PartitionCommand,
        first: Option<Outcome>,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Outcome, MetadataError>> {
        async move {
            let is_partly_done = matches!(first, Some(Ok(_)));
            let home = self.home(group, bucket).await;
            let home = home
                .map_err(|error| if is_partly_done { MetadataError::Ambiguous { group } } else { error })?;
            self.bucket(home, bucket, deadline).propose(command, first).await
        }
        .boxed()
    }

    fn query_routed(
        &self,
        group: GroupId,
        query: Query,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Answer, MetadataError>> {
        async move {
            match (query.scope().bucket(), query) {
                (Some(bucket), query) => {
                    self.bucket(self.home(group, bucket).await?, bucket, deadline).query(query).await
                }
                (None, Query::Chunks { rows }) => self.chunks(group, rows, deadline).await,
                (None, _) => Ok(Answer::NotOwner),
            }
        }
        .boxed()
    }
}

fn is_final(outcome: &Outcome) -> bool {
    match outcome {
        Err(Refusal::NotOwner | Refusal::AllowanceExceeded(_)) => false,
        Ok(Done::Deleted(results)) => !results.contains(&Err(Refusal::NotOwner)),
        _ => true,
    }
}

#[async_trait]
impl MetadataApi for Router {
    fn map(&self) -> Arc<ClusterMap> {
        self.direct.map()
    }

    async fn begin(&self, group: GroupId) -> Result<RequestId, MetadataError> {
        self.direct.begin(group).await
    }

    /// A routed command gets request ids of its own, so `Ambiguous` must not be answered by calling again.
    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        deadline: Duration,
    ) -> Result<Outcome, MetadataError> {
        let Command::Partition(partition) = &command else {
            return self.direct.propose(group, request, command, deadline).await;
        };
        let Some(bucket) = partition.scope().bucket() else {
            return self.direct.propose(group, request, command, deadline).await;
        };
        let (copy, began, mut first) = (partition.clone(), self.env.clock.monotonic(), None);
        if !self.is_split(bucket) {
            let outcome = self.direct.propose(group, request, command, deadline).await?;
            if is_final(&outcome) {
                return Ok(outcome);
            }
            first = Some(outcome);
        }
        let left = (began + deadline).saturating_sub(self.env.clock.monotonic());
        self.propose_routed((group, bucket), copy, first, left).await
    }

    async fn query(&self, group: GroupId, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        if query.scope() == Scope::Group && !matches!(query, Query::Chunks { .. }) {
            return self.direct.query(group, query, deadline).await;
        }
        if !query.scope().bucket().is_some_and(|bucket| self.is_split(bucket)) {
            let answer = self.direct.query(group, query.clone(), deadline).await?;
            if !matches!(answer, Answer::NotOwner) {
                return Ok(answer);
            }
        }
        self.query_routed(group, query, deadline).await
    }

    async fn home(&self, group: GroupId, bucket: BucketId) -> Result<GroupId, MetadataError> {
        let known = self.homes.read().get(&bucket).copied();
        if known.is_some() || !self.can_split() || bucket == BucketId::ARCHIVE {
            return Ok(known.unwrap_or(group));
        }
        let answer =
            self.direct.ask(group, ask::Ranges { query: RangeQuery::Share(bucket) }, HOME_DEADLINE).await?;
        let RangeAnswer::Share(state) = answer else { return Ok(group) };
        remember(&self.homes, bucket, state.home);
        Ok(state.home)
    }

    fn likely_group(&self, bucket: &BucketInfo, key: &ObjectKey) -> GroupId {
        self.likely_owner(bucket.id, key.as_str()).unwrap_or(bucket.group)
    }

    async fn local_system(&self, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        self.direct.local_system(query, deadline).await
    }
}
