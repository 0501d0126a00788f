//! What background jobs work on, and the state that they share with each other and with `ashlar status`.

use crate::{
    bucket_history_totals::Totals, copies::DriveCopies, progress::Progress, samples::Samples,
    scrub_file::ScrubFile, totals::Sizes, waiting_rules::WaitingRules,
};
use ashlar_catalog::{
    query::{Answer, Query},
    ranges::{RangeAnswer, RangeQuery},
};
use ashlar_gateway::gateway::Gateway;
use ashlar_member::member::Member;
use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::{Feature, GroupId, ObjectError, service::BucketInfo};
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// The most objects that a node rewrites at a time.
pub(crate) const TRANSFER_PERMITS: usize = 8;
const ARCHIVE_PERMITS: usize = 3;

pub struct Context {
    pub member: Arc<Member>,
    pub gateway: Arc<Gateway>,
    pub waiting_rules: WaitingRules,
    pub copies: DriveCopies,
    pub progress: Progress,
    pub(crate) conditions: Mutex<Conditions>,
    pub(crate) samples: Mutex<Samples>,
    pub(crate) scrub_file: ScrubFile,
    pub tenants: crate::tenant_state::State,
    pub(crate) sizes: Mutex<Option<Arc<Sizes>>>,
    /// Shared by the transitions of all groups that run on this node.
    pub(crate) transitions: Semaphore,
    /// The same for the large objects of undeletes, which must not wait behind transitions.
    pub(crate) undeletes: Semaphore,
    pub(crate) bucket_history: Mutex<Option<Arc<Totals>>>,
    pub(crate) archive_ages: crate::archive::Ages,
    /// Limits the objects of the metadata archive that are in memory.
    pub(crate) archive_writes: Semaphore,
}

/// Facts about all drives of the cluster. The monitor computes them once a second, so that not every group does.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conditions {
    /// When a drive was last found short of space, by the monotonic clock.
    pub(crate) short_of_space: Option<Duration>,
    /// The most slots that one placement group has on drives that do not respond.
    pub(crate) dead_slots: usize,
    /// A slot moves off such a drive, so its shards have to be rebuilt.
    pub(crate) is_rebuilding: bool,
    /// How often drives have come back since this node started.
    pub(crate) returns: u64,
}

impl Context {
    pub fn new(gateway: Arc<Gateway>) -> Self {
        let member = Arc::clone(&gateway.member);
        Self {
            scrub_file: ScrubFile::load(Arc::clone(&member.env.disk), &member.data_dir),
            member,
            gateway,
            waiting_rules: WaitingRules::default(),
            copies: DriveCopies::default(),
            progress: Progress::default(),
            conditions: Mutex::default(),
            samples: Mutex::default(),
            tenants: Default::default(),
            sizes: Mutex::default(),
            transitions: Semaphore::new(TRANSFER_PERMITS),
            undeletes: Semaphore::new(TRANSFER_PERMITS),
            bucket_history: Mutex::default(),
            archive_ages: Default::default(),
            archive_writes: Semaphore::new(ARCHIVE_PERMITS),
        }
    }

    pub(crate) fn conditions(&self) -> Conditions {
        *lock(&self.conditions)
    }

    /// As last collected; `None`: not known yet.
    pub fn sizes(&self) -> Option<Arc<Sizes>> {
        lock(&self.sizes).clone()
    }

    /// As last counted; `None`: not known yet, or no bucket has history.
    pub fn bucket_history(&self) -> Option<Arc<Totals>> {
        lock(&self.bucket_history).clone()
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.member.has(feature)
    }

    /// By the monotonic clock.
    pub(crate) fn now(&self) -> Duration {
        self.member.env.clock.monotonic()
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.member.map.borrow().groups.keys().copied().collect()
    }

    /// Group 0 included.
    pub(crate) fn led_groups(&self) -> Vec<GroupId> {
        self.groups().into_iter().filter(|group| self.member.leads(*group)).collect()
    }

    /// The split buckets that have a share in a group, from this node's replica.
    pub(crate) fn split_buckets(&self, group: GroupId) -> Result<Vec<BucketInfo>, ObjectError> {
        let tables = self.member.metadata_node.tables(group);
        match tables.map(|tables| tables.query(&Query::Ranges { query: RangeQuery::Shares })) {
            Some(Ok(Answer::Ranges(RangeAnswer::Shares(buckets)))) => Ok(buckets),
            Some(_) | None => Err(ObjectError::Unavailable("this node cannot read its replica of the group")),
        }
    }

    /// Large shards or objects that a node rewrites at a time.
    pub(crate) fn at_once(&self) -> usize {
        let member = &self.member;
        member
            .upkeep
            .pace()
            .repairs(!member.store.is_background_throttled(), member.sizing.machine.processors)
    }
}
