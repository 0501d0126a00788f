//! Proposals and linearizable queries from this node to any group, wherever its leader is.
//!
//! A proposal goes to the leader that answered last, a query to this node's own replica; both follow hints and
//! otherwise try the group's replicas in turn (see `ask`), until there is an answer or the deadline is over. A
//! proposal keeps its request id over all attempts, so the group applies it at most once; whether some attempt may
//! have reached a leader decides between `Ambiguous` and `Unavailable`.

mod ask;
mod attempt;
mod local;
mod turn;

use crate::node::MetadataNode;
use ashlar_catalog::{
    Ask as _, MetadataApi, MetadataError,
    ask::GroupState,
    command::{Command, Outcome, Refusal},
    query::{Answer, Query},
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{ClockExt, Env, RngExt, sync::ReadMostly};
use ashlar_types::{FEATURE_LEVEL_FIRST, GroupId, NodeId, RequestId, SessionId, WriteEpoch};
use async_trait::async_trait;
use attempt::{Ask, AskPropose, AskQuery};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{oneshot, watch};

/// For the write epoch that `begin` needs.
const BEGIN_LIMIT: Duration = Duration::from_secs(10);
/// A write epoch heard longer ago is asked for again. Any answer of the group renews it; a gateway that was idle or
/// suspended must not begin under an epoch that has expired meanwhile.
const EPOCH_FRESH: Duration = Duration::from_secs(60);

/// Answers renew an unchanged write epoch no more often, so that most of them take no exclusive lock.
const EPOCH_RENEWAL: Duration = Duration::from_secs(1);

const LATELY: Duration = Duration::from_secs(5);

/// Cheap to share; all clones of the `Arc` are one session.
#[derive(Debug)]
pub struct MetadataClient(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    node: Arc<MetadataNode>,
    map: watch::Receiver<Arc<ClusterMap>>,
    session: SessionId,
    sequence: AtomicU64,
    known: ReadMostly<BTreeMap<GroupId, Known>>,
    /// The other nodes that did not answer their last attempt, in any group.
    silent: ReadMostly<BTreeSet<NodeId>>,
}

/// The facts about a group that earlier replies gave.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    leader: Option<NodeId>,
    write_epoch: Option<LastReport>,
    /// The group has reached at least this feature level.
    feature_level: u32,
    /// Since when no node of the group could answer, by the monotonic clock.
    silent_since: Option<Duration>,
}

/// A write epoch, and when the group last reported it.
#[derive(Clone, Copy, Debug)]
struct LastReport {
    epoch: WriteEpoch,
    at: Duration,
}

impl MetadataClient {
    /// A new session over the node's own replicas and its peers.
    pub fn new(node: Arc<MetadataNode>) -> Arc<Self> {
        let session = SessionId(node.env().rng.u128());
        let map = node.watch_map();
        let (sequence, known) = (AtomicU64::new(0), ReadMostly::default());
        Arc::new(Self(Arc::new(Inner { node, map, session, sequence, known, silent: ReadMostly::default() })))
    }

    pub fn watch_map(&self) -> watch::Receiver<Arc<ClusterMap>> {
        self.0.map.clone()
    }

    /// An added group lacks the fences from before it was opened. It needs none, because no write to it places shards by
    /// an older map: this waits for a map in which the group is open.
    async fn until_open(&self, group: GroupId) -> Result<(), MetadataError> {
        if group == GroupId::SYSTEM || self.0.map.borrow().groups.contains_key(&group) {
            return Ok(());
        }
        let mut map = self.watch_map();
        let opened = async { map.wait_for(|map| map.groups.contains_key(&group)).await.is_ok() };
        match self.0.env().clock.timeout(self.0.node.patience().min(BEGIN_LIMIT), opened).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(MetadataError::Unavailable {
                group,
                reason: "the group is not open in this node's cluster map",
            }),
        }
    }

    /// Raises the group to the feature level of the map if the command needs that. The group's leader does the same
    /// within a second, but in a new or just finalized cluster a command can come first, and would be refused.
    async fn raise_for(
        &self,
        command: &Command,
        group: GroupId,
        deadline: Duration,
    ) -> Result<(), MetadataError> {
        let (needed, level) = (command.feature_level(), self.0.map.borrow().feature_level);
        if needed <= self.0.known(group).feature_level.max(FEATURE_LEVEL_FIRST) || needed > level {
            return Ok(());
        }
        if self.ask(group, GroupState, deadline).await?.feature_level < level {
            let raise = AskPropose::new(group, None, Command::SetFeatureLevel { level });
            // Whatever became of it, the command itself was not proposed.
            let unavailable =
                MetadataError::Unavailable { group, reason: "its feature level could not be raised" };
            self.0.ask(group, raise, deadline).await.ok().and_then(Result::ok).ok_or(unavailable)?;
        }
        self.0.learn(group, |known| known.feature_level = level);
        Ok(())
    }
}

#[async_trait]
impl MetadataApi for MetadataClient {
    fn map(&self) -> Arc<ClusterMap> {
        Arc::clone(&self.0.map.borrow())
    }

    async fn begin(&self, group: GroupId) -> Result<RequestId, MetadataError> {
        self.until_open(group).await?;
        let now = self.0.env().clock.monotonic();
        let known = self.0.known(group).write_epoch;
        let write_epoch = match known.filter(|heard| now.saturating_sub(heard.at) < EPOCH_FRESH) {
            Some(heard) => heard.epoch,
            None => self.ask(group, GroupState, BEGIN_LIMIT).await?.write_epoch,
        };
        let sequence = self.0.sequence.fetch_add(1, Ordering::Relaxed);
        Ok(RequestId { write_epoch, session: self.0.session, sequence })
    }

    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        deadline: Duration,
    ) -> Result<Outcome, MetadataError> {
        self.raise_for(&command, group, deadline).await?;
        let (answer, answered) = oneshot::channel();
        let inner = Arc::clone(&self.0);
        let ask = AskPropose::new(group, request, command);
        let task = async move {
            // The caller may be gone; the proposal continues without it.
            let _ = answer.send(inner.ask(group, ask, deadline).await);
        };
        self.0.env().tasks.spawn("metadata-propose", task).detach();
        let gone = MetadataError::Ambiguous { group };
        let outcome = answered.await.map_err(|_| gone)??;
        if outcome == Err(Refusal::Expired) {
            self.0.learn(group, |known| known.write_epoch = None);
        }
        // A restored group can be at a lower level than before.
        if outcome == Err(Refusal::NotUnderstood) {
            self.0.learn(group, |known| known.feature_level = 0);
        }
        Ok(outcome)
    }

    async fn query(&self, group: GroupId, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        self.0.ask(group, AskQuery::new(group, query), deadline).await
    }

    fn has_answered_lately(&self, group: GroupId) -> bool {
        self.0
            .known(group)
            .write_epoch
            .is_some_and(|heard| self.0.env().clock.monotonic() < heard.at + LATELY)
    }

    async fn local_system(&self, query: Query, deadline: Duration) -> Result<Answer, MetadataError> {
        match self.0.local_system(&query).await? {
            Some(answer) => Ok(answer),
            None => self.query(GroupId::SYSTEM, query, deadline).await,
        }
    }
}

impl Inner {
    fn env(&self) -> &Env {
        self.node.env()
    }

    fn known(&self, group: GroupId) -> Known {
        self.known.read().get(&group).copied().unwrap_or_default()
    }

    fn learn(&self, group: GroupId, change: impl FnOnce(&mut Known)) {
        change(self.known.write().entry(group).or_default());
    }

    fn answered<A: Ask>(&self, group: GroupId, target: NodeId, write_epoch: WriteEpoch) {
        let (at, known) = (self.env().clock.monotonic(), self.known(group));
        let is_current = |heard: LastReport| heard.epoch >= write_epoch && at < heard.at + EPOCH_RENEWAL;
        if known.write_epoch.is_some_and(is_current)
            && known.silent_since.is_none()
            && (!A::CHANGES || known.leader == Some(target))
        {
            return;
        }
        self.learn(group, |known| {
            if A::CHANGES {
                known.leader = Some(target);
            }
            known.silent_since = None;
            let epoch = known.write_epoch.map_or(write_epoch, |heard| heard.epoch.max(write_epoch));
            known.write_epoch = Some(LastReport { epoch, at });
        });
    }
}
