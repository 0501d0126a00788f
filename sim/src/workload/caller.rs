//! One client: makes calls in sequence and records each with exactly the reply that it received.

use super::{Inner, TestBucket, words::OWNER};
use crate::{
    check::{
        history::{Client, Operation, Outcome, Reply, UploadName, VersionName},
        recorder::Pending,
    },
    world::Seed,
};
use ashlar_catalog::{
    Ask, MetadataApi, MetadataError,
    ask::{self, Question},
    command::{Command, Done, PartitionCommand, Refusal, SystemCommand},
};
use ashlar_runtime::Env;
use ashlar_types::{
    BucketName, GroupId, RequestId, Versioning,
    service::{BucketInfo, User},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// For one call; elections and short faults fit in it.
pub(super) const LIMIT: Duration = Duration::from_secs(6);
/// How often a call with an unknown outcome is retried as the same request.
const RETRIES: u32 = 2;
const CLOSED_POLL: Duration = Duration::from_millis(200);

pub(super) struct Caller {
    pub(super) id: Client,
    pub(super) host: usize,
    pub(super) seed: Seed,
    pub(super) env: Env,
    pub(super) metadata: Arc<dyn MetadataApi>,
    pub(super) shared: Arc<Inner>,
}

/// Why a command has no outcome.
#[derive(Clone, Copy, Debug)]
pub(super) enum Failed {
    /// It surely was not applied and never will be.
    NotDone,
    Unknown,
}

/// How long a client takes between the first step of a call and its proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Usual,
    /// As if the process were suspended meanwhile.
    Suspended(Duration),
}

impl Caller {
    /// Until the process ends.
    pub(super) async fn run(mut self) {
        loop {
            let pause = Duration::from_millis(self.seed.between(5, 120));
            self.env.clock.sleep(if self.shared.is_open() { pause } else { CLOSED_POLL }).await;
            if self.shared.is_open() {
                self.shared.counts.calls.fetch_add(1, Ordering::SeqCst);
                self.call().await;
            }
        }
    }

    async fn call(&mut self) {
        match self.seed.below(100) {
            0 => self.hold().await,
            1..30 => self.get().await,
            30..54 => self.put(Pace::Usual).await,
            54..62 => self.delete().await,
            62..76 => self.multipart().await,
            76..84 => self.list().await,
            84..88 => self.list_versions().await,
            88..90 => self.list_uploads().await,
            90..94 => self.churn().await,
            94..98 => self.quota().await,
            98 => self.move_slot().await,
            _ => {
                let suspended = Pace::Suspended(Duration::from_secs(self.seed.between(5, 90)));
                self.put(suspended).await;
            }
        }
    }

    /// Makes the buckets of the run and their owner.
    pub(super) async fn prepare(&mut self) {
        if !self.shared.levels.is_upgrade() {
            self.raise_levels().await;
        }
        while !self.make_owner().await {
            self.env.clock.sleep(CLOSED_POLL).await;
        }
        for group in 1..=self.shared.groups {
            for versioned in [false, true] {
                let name = format!("{}-{group}", if versioned { "versioned" } else { "plain" });
                if versioned {
                    self.shared.recorder.versioned(&name);
                }
                let info = loop {
                    match self.make_bucket(&name, GroupId(group)).await {
                        Ok(info) => break info,
                        Err(_) => self.env.clock.sleep(CLOSED_POLL).await,
                    }
                };
                while versioned && !self.enable_versioning(&info).await {
                    self.env.clock.sleep(CLOSED_POLL).await;
                }
                self.shared.plan().buckets.push(TestBucket { info, versioned });
            }
        }
    }

    async fn make_owner(&mut self) -> bool {
        let user = User { id: OWNER.to_owned(), display_name: OWNER.to_owned(), email: String::new() };
        let put = Command::System(SystemCommand::PutUser { user });
        matches!(self.propose(GroupId::SYSTEM, put, Pace::Usual).await, Ok(Ok(_)))
    }

    pub(super) async fn make_bucket(&mut self, name: &str, group: GroupId) -> Result<BucketInfo, Failed> {
        let name = BucketName::parse(name).expect("names of the workload are sound");
        let reserve = SystemCommand::ReserveBucket {
            name,
            owner: OWNER.to_owned(),
            location: String::new(),
            group,
            documents: std::collections::BTreeMap::new(),
        };
        let reserved = self.propose(GroupId::SYSTEM, Command::System(reserve), Pace::Usual).await?;
        let Ok(Done::Bucket(info)) = reserved else { return Err(Failed::Unknown) };
        let create = PartitionCommand::CreateBucket { bucket: info.clone() };
        let created = self.propose(info.group, Command::Partition(create), Pace::Usual).await?;
        created.map_err(|_| Failed::Unknown)?;
        let activate = SystemCommand::ActivateBucket { bucket: info.id };
        let activated = self.propose(GroupId::SYSTEM, Command::System(activate), Pace::Usual).await?;
        activated.map(|_| info).map_err(|_| Failed::Unknown)
    }

    async fn enable_versioning(&mut self, info: &BucketInfo) -> bool {
        let enable = PartitionCommand::SetVersioning { bucket: info.id, versioning: Versioning::Enabled };
        matches!(self.propose(info.group, Command::Partition(enable), Pace::Usual).await, Ok(Ok(_)))
    }

    pub(super) fn bucket(&mut self) -> (usize, TestBucket) {
        let plan = self.shared.plan();
        let index = self.seed.index(plan.buckets.len());
        (index, plan.buckets[index].clone())
    }

    pub(super) fn invoke(&self, operation: Operation) -> Pending {
        self.shared.recorder.invoke(self.id, operation, self.shared.now())
    }

    pub(super) fn finish(&self, pending: Pending, outcome: Outcome) {
        pending.finish(outcome, self.shared.now());
    }

    pub(super) fn odd(&self, what: String) {
        self.shared.plan().oddities.push(what);
    }

    /// An answer that nobody expects is worth a look, and tells nothing.
    pub(super) fn unexpected(&self, call: &str, refusal: &Refusal) -> Outcome {
        self.odd(format!("{call} was refused with {refusal:?}"));
        Outcome::Unknown
    }

    /// A command under a request of its own, repeated under it while there is no outcome.
    pub(super) async fn propose(
        &mut self,
        group: GroupId,
        command: Command,
        pace: Pace,
    ) -> Result<Result<Done, Refusal>, Failed> {
        let Ok(request) = self.metadata.begin(group).await else { return Err(Failed::NotDone) };
        if let Pace::Suspended(duration) = pace {
            self.env.clock.sleep(duration).await;
        }
        let too_late = pace != Pace::Usual && self.is_below_floor(group, request).await;
        let mut maybe_done = false;
        for _ in 0..=RETRIES {
            match self.metadata.propose(group, Some(request), command.clone(), LIMIT).await {
                Ok(Err(Refusal::Expired)) => {
                    self.shared.counts.expired.fetch_add(1, Ordering::SeqCst);
                    // An attempt that was not answered may have come before the floor.
                    maybe_done |= !too_late;
                    break;
                }
                Ok(outcome) => {
                    if too_late {
                        self.odd(format!("{request:?} was below the floor and is answered {outcome:?}"));
                    }
                    return Ok(outcome);
                }
                Err(MetadataError::Unavailable { .. } | MetadataError::NoSpace { .. }) => {}
                Err(
                    MetadataError::Ambiguous { .. }
                    | MetadataError::Failed(_)
                    | MetadataError::NoSuchBucket
                    | MetadataError::NotOwner
                    | MetadataError::WrongAnswer,
                ) => maybe_done = true,
            }
            if self.seed.chance(40) {
                break;
            }
            self.shared.counts.retried.fetch_add(1, Ordering::SeqCst);
        }
        Err(if maybe_done { Failed::Unknown } else { Failed::NotDone })
    }

    /// Whether a command under this request is refused from now on, whenever it is applied.
    async fn is_below_floor(&self, group: GroupId, request: RequestId) -> bool {
        self.ask(group, ask::GroupState).await.is_some_and(|state| request.write_epoch < state.floor)
    }

    /// What a refused write says, which may be that its shards are not where they belong any more.
    pub(super) fn refused_write(
        &self,
        call: &str,
        group: GroupId,
        value: crate::check::history::Value,
        refusal: &Refusal,
    ) -> Outcome {
        if *refusal == Refusal::Retry && self.shared.fences.may_refuse(value, group) {
            self.shared.counts.too_few.fetch_add(1, Ordering::SeqCst);
            return Outcome::NotDone;
        }
        refused(refusal).map_or_else(|| self.unexpected(call, refusal), Outcome::Done)
    }

    /// `None`: the group did not answer, or does not know the bucket.
    pub(super) async fn ask<Q: Question>(&self, group: GroupId, question: Q) -> Option<Q::Answer> {
        let answer = self.metadata.ask(group, question, LIMIT).await;
        if matches!(answer, Err(MetadataError::WrongAnswer)) {
            self.odd(format!("{} got an answer of the wrong type", std::any::type_name::<Q>()));
        }
        answer.ok()
    }

    pub(super) fn remember_version(&self, place: &crate::check::history::Place, version: &VersionName) {
        self.shared.plan().versions.entry(place.clone()).or_default().push(version.clone());
    }

    pub(super) fn remember_upload(
        &self,
        bucket: usize,
        place: &crate::check::history::Place,
        upload: &UploadName,
    ) {
        self.shared.plan().uploads.push((bucket, place.clone(), upload.clone(), Vec::new()));
    }
}

impl From<Failed> for Outcome {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::NotDone => Self::NotDone,
            Failed::Unknown => Self::Unknown,
        }
    }
}

/// What the refusal of a write says about what is stored.
#[allow(clippy::wildcard_enum_match_arm, reason = "refusals that are not named are not expected")]
pub(super) fn refused(refusal: &Refusal) -> Option<Reply> {
    match refusal {
        Refusal::PreconditionFailed => Some(Reply::PreconditionFailed),
        Refusal::NoSuchKey { delete_marker } => {
            Some(Reply::NoSuchKey { marker: delete_marker.map(super::words::version_name) })
        }
        Refusal::NoSuchUpload => Some(Reply::NoSuchUpload),
        Refusal::NoSuchBucket => Some(Reply::NoSuchBucket),
        Refusal::BucketNotEmpty => Some(Reply::BucketNotEmpty),
        Refusal::BucketSealed => Some(Reply::BucketBusy),
        Refusal::InvalidPart { .. } => Some(Reply::InvalidPart),
        _ => None,
    }
}
