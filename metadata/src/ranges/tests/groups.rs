//! Groups without Raft. Every call yields first, so that concurrent operations interleave.

use ashlar_catalog::{
    MetadataApi, MetadataError,
    command::{Command, Entry, Outcome, PartitionCommand},
    query::{Answer, Query},
    state::{Restart, StateMachine},
};
use ashlar_kv::MemKv;
use ashlar_placement::{ClusterMap, Group, Labels, Node, NodeState};
use ashlar_types::{
    BucketId, BucketName, ClusterId, FEATURE_LEVEL, GroupId, RequestId, SessionId, Timestamp,
    service::BucketInfo,
};
use async_trait::async_trait;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

pub(super) const HOME: GroupId = GroupId(1);
pub(super) const BUCKET: BucketId = BucketId(7);
pub(super) const GROUPS: [GroupId; 3] = [HOME, GroupId(2), GroupId(3)];

pub(super) struct Groups(Arc<ClusterMap>, Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    tables: BTreeMap<GroupId, StateMachine>,
    pub(super) log: Vec<(GroupId, Entry)>,
    requests: u64,
    random: u64,
    /// Commands from before a recovery are not repeated.
    recovered_at: usize,
    /// So many more proposals are applied; then the caller's node is dead.
    pub(super) proposals_left: Option<usize>,
    pub(super) down: Option<GroupId>,
}

impl State {
    pub(super) fn below(&mut self, count: usize) -> usize {
        self.random += 1;
        usize::try_from(xxhash_rust::xxh3::xxh3_64(&self.random.to_le_bytes()) % count as u64).unwrap()
    }

    pub(super) fn apply(&mut self, group: GroupId, request: Option<RequestId>, command: Command) -> Outcome {
        let entry = Entry { request, stamp: Timestamp(1000 + self.log.len() as u64), command };
        self.log.push((group, entry.clone()));
        self.tables[&group].apply(&[entry], b"").unwrap().remove(0)
    }

    /// Recovers the group from a replica that has only its entries before this place in the log.
    pub(super) fn recover(&mut self, group: GroupId, before: usize) {
        let tables = StateMachine::open(group, Arc::new(MemKv::new())).unwrap();
        let entries =
            self.log[..before].iter().filter(|(of, _)| *of == group).map(|(_, entry)| entry.clone());
        tables.apply(&Vec::from_iter(entries), b"").unwrap();
        let split = Vec::from_iter((group == HOME).then_some(BUCKET));
        tables.recover_group(b"", Restart { split, ..Restart::default() }).unwrap();
        self.tables.insert(group, tables);
        self.recovered_at = self.log.len();
    }
}

pub(super) fn bucket() -> BucketInfo {
    BucketInfo {
        id: BUCKET,
        name: BucketName::parse("bucket").unwrap(),
        owner: "me".into(),
        created: Timestamp(1),
        location: String::new(),
        group: HOME,
        etags: Default::default(),
        settings: Default::default(),
        past: None,
    }
}

impl Groups {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let (mut map, mut state) =
            (ClusterMap::forming(ClusterId(1), node), State { random: seed << 32, ..State::default() });
        map.feature_level = FEATURE_LEVEL;
        for group in GROUPS {
            map.groups.insert(group, Group { voters: vec![], learners: vec![] });
            state.tables.insert(group, StateMachine::open(group, Arc::new(MemKv::new())).unwrap());
            state.apply(group, None, Command::SetFeatureLevel { level: FEATURE_LEVEL }).unwrap();
        }
        let bucket = bucket();
        state.apply(HOME, None, Command::Partition(PartitionCommand::CreateBucket { bucket })).unwrap();
        Arc::new(Self(Arc::new(map), Mutex::new(state)))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.1.lock().unwrap()
    }

    pub(super) fn below(&self, count: usize) -> usize {
        self.state().below(count)
    }

    async fn reach(&self, group: GroupId) -> Result<(), MetadataError> {
        for _ in 0..=self.below(3).pow(3) {
            tokio::task::yield_now().await;
        }
        if self.state().down == Some(group) {
            Err(MetadataError::Unavailable { group, reason: "it is down" })
        } else {
            Ok(())
        }
    }
}

#[async_trait]
impl MetadataApi for Groups {
    fn map(&self) -> Arc<ClusterMap> {
        Arc::clone(&self.0)
    }

    async fn begin(&self, group: GroupId) -> Result<RequestId, MetadataError> {
        let mut state = self.state();
        state.requests += 1;
        let write_epoch = state.tables[&group].group_state().write_epoch;
        Ok(RequestId { write_epoch, session: SessionId(1), sequence: state.requests })
    }

    /// Each proposal is followed by a late copy of a recent one.
    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        _: Duration,
    ) -> Result<Outcome, MetadataError> {
        self.reach(group).await?;
        let mut state = self.state();
        if let Some(left) = &mut state.proposals_left {
            *left = left.checked_sub(1).ok_or(MetadataError::Ambiguous { group })?;
        }
        let (outcome, age) = (state.apply(group, request, command), state.below(60));
        if let Some((group, entry)) = state.log[state.recovered_at..].iter().rev().nth(age).cloned() {
            drop(state.apply(group, entry.request, entry.command));
        }
        Ok(outcome)
    }

    async fn query(&self, group: GroupId, query: Query, _: Duration) -> Result<Answer, MetadataError> {
        self.reach(group).await?;
        Ok(self.state().tables[&group].query(&query).unwrap())
    }
}
