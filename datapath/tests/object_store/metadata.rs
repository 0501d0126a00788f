//! Metadata without Raft: one state machine in memory, whose calls can fail.

use crate::cluster::WATCHDOG;
use ashlar_catalog::{
    MetadataApi, MetadataError,
    ask::Question,
    command::{Command, Done, Entry, Outcome, PartitionCommand},
    query::{Answer, Query},
    state::StateMachine,
};
use ashlar_kv::MemKv;
use ashlar_placement::ClusterMap;
use ashlar_types::{FEATURE_LEVEL, GroupId, RequestId, SessionId, Timestamp};
use async_trait::async_trait;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::watch;

/// How proposals that carry a request id go wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProposalFault {
    #[default]
    None,
    Unavailable,
    /// Applied, but nobody says so.
    AppliedInSilence,
    /// Wait until there is no trouble.
    Held,
    /// Questions are not answered either.
    Silent,
}

pub struct Metadata {
    state: StateMachine,
    map: Mutex<Arc<ClusterMap>>,
    clock: Mutex<u64>,
    sequence: Mutex<u64>,
    pub trouble: watch::Sender<ProposalFault>,
    /// Proposals that have arrived.
    pub proposals: watch::Sender<Vec<Command>>,
    /// What the next question is answered: as things were before the last change.
    pub earlier: Mutex<Option<Answer>>,
    /// The encoded length of each answer so far.
    pub answers: Mutex<Vec<usize>>,
}

impl Metadata {
    pub fn new(group: GroupId, map: ClusterMap) -> Self {
        Self {
            state: StateMachine::open(group, Arc::new(MemKv::new())).unwrap(),
            map: Mutex::new(Arc::new(map)),
            clock: Mutex::new(1_000_000),
            sequence: Mutex::new(0),
            trouble: watch::Sender::new(ProposalFault::None),
            proposals: watch::Sender::new(Vec::new()),
            earlier: Mutex::default(),
            answers: Mutex::default(),
        }
    }

    /// Advances the group clock and applies an entry, so that the group sees the new time.
    pub fn pass(&self, time: Duration) {
        let mut clock = self.clock.lock().unwrap();
        *clock += u64::try_from(time.as_millis()).unwrap();
        let entry = Entry { request: None, stamp: Timestamp(*clock), command: Command::Nothing };
        self.state.apply(&[entry], b"").unwrap().remove(0).unwrap();
    }

    pub fn set_map(&self, change: impl FnOnce(&mut ClusterMap)) {
        let mut map = self.map.lock().unwrap();
        change(Arc::make_mut(&mut map));
    }

    /// The whole cluster understands what this release does.
    pub fn raise_level(&self) {
        self.set_map(|map| map.feature_level = FEATURE_LEVEL);
        let command = Command::SetFeatureLevel { level: FEATURE_LEVEL };
        let entry = Entry { request: None, stamp: Timestamp(*self.clock.lock().unwrap()), command };
        self.state.apply(&[entry], b"").unwrap().remove(0).unwrap();
    }

    /// As if so many times ten minutes had passed.
    pub fn advance_write_epoch(&self, times: usize) {
        for _ in 0..times {
            let command = Command::AdvanceWriteEpoch { from: self.state.group_state().write_epoch };
            let entry = Entry { request: None, stamp: Timestamp(*self.clock.lock().unwrap()), command };
            self.state.apply(&[entry], b"").unwrap().remove(0).unwrap();
        }
    }

    pub fn apply(&self, request: Option<RequestId>, command: PartitionCommand) -> Outcome {
        let mut clock = self.clock.lock().unwrap();
        *clock += 1;
        let entry = Entry { request, stamp: Timestamp(*clock), command: Command::Partition(command) };
        self.state.apply(&[entry], b"").unwrap().remove(0)
    }

    pub fn answer<Q: Question>(&self, question: Q) -> Q::Answer {
        Q::unpack(self.state.query(&question.into()).unwrap()).unwrap()
    }

    /// Waits until so many proposals of a kind have arrived.
    pub async fn until_proposed(&self, wanted: impl Fn(&Command) -> bool, count: usize) {
        let mut proposals = self.proposals.subscribe();
        let enough =
            |proposals: &Vec<Command>| proposals.iter().filter(|command| wanted(command)).count() >= count;
        let waiting = tokio::time::timeout(WATCHDOG, proposals.wait_for(enough)).await;
        waiting.expect("the command is proposed").unwrap();
    }
}

#[async_trait]
impl MetadataApi for Metadata {
    fn map(&self) -> Arc<ClusterMap> {
        Arc::clone(&self.map.lock().unwrap())
    }

    async fn begin(&self, _group: GroupId) -> Result<RequestId, MetadataError> {
        let mut sequence = self.sequence.lock().unwrap();
        *sequence += 1;
        let write_epoch = self.state.group_state().write_epoch;
        Ok(RequestId { write_epoch, session: SessionId(1), sequence: *sequence })
    }

    async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: Command,
        _deadline: Duration,
    ) -> Result<Outcome, MetadataError> {
        assert_eq!(group, self.state.group());
        let Command::Partition(partition) = command.clone() else {
            assert_eq!(command, Command::Nothing);
            self.pass(Duration::ZERO);
            return Ok(Ok(Done::Nothing));
        };
        if request.is_none() {
            let outcome = self.apply(request, partition);
            self.proposals.send_modify(|proposals| proposals.push(command));
            return Ok(outcome);
        }
        let mut trouble = self.trouble.subscribe();
        self.proposals.send_modify(|proposals| proposals.push(command));
        let now = *trouble.wait_for(|trouble| *trouble != ProposalFault::Held).await.unwrap();
        match now {
            ProposalFault::Unavailable | ProposalFault::Silent => {
                Err(MetadataError::Unavailable { group, reason: "planned" })
            }
            ProposalFault::AppliedInSilence => {
                let _ = self.apply(request, partition);
                Err(MetadataError::Ambiguous { group })
            }
            ProposalFault::None | ProposalFault::Held => Ok(self.apply(request, partition)),
        }
    }

    async fn query(
        &self,
        group: GroupId,
        query: Query,
        _deadline: Duration,
    ) -> Result<Answer, MetadataError> {
        if (group, &query) == (GroupId::SYSTEM, &Query::BucketRows) {
            return Ok(Answer::Buckets(Vec::new()));
        }
        if group == GroupId::SYSTEM && matches!(query, Query::Limits { .. }) {
            return Ok(Answer::Limits(ashlar_types::tenant::Limits::default()));
        }
        assert_eq!(group, self.state.group());
        if *self.trouble.borrow() == ProposalFault::Silent {
            return Err(MetadataError::Unavailable { group, reason: "planned" });
        }
        let earlier = self.earlier.lock().unwrap().take();
        let answer = earlier.unwrap_or_else(|| self.state.query(&query).unwrap());
        self.answers.lock().unwrap().push(ashlar_catalog::encoding::encode(&answer).len());
        Ok(answer)
    }
}
