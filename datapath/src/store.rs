//! The object store of one gateway: what its operations share.
//!
//! Owns the handles (metadata, drives, memory, workers) and the calls to metadata that every operation makes. The
//! operations are in files of their own.

use crate::{
    metrics::Metrics,
    refusal,
    reports::Reporter,
    rows::{Row, RowMemory, coded_len},
    settings::Settings,
    shard_io::ShardIo,
    speeds::Speeds,
    upkeep::{
        left_rows::LeftRows,
        outlook::Outlook,
        throttle::{Background, OperationKind, Throttle},
    },
};
use ashlar_catalog::{
    Ask, MetadataApi,
    ask::{self, Question},
    command::{Command, Done, PartitionCommand},
    ranges::{RangeAnswer, RangeQuery},
};
use ashlar_erasure::Geometry;
use ashlar_hashing::Lanes;
use ashlar_placement::{ClusterMap, PgSizes, Space};
use ashlar_runtime::{
    BufPool, ByteBudget, ClockExt, Env, Pool, Reservation,
    cause::current_cause,
    request::metadata_turn,
    sync::{ReadMostly, lock},
};
use ashlar_types::{
    Archived, BucketId, DriveId, Feature, GroupId, ObjectError, ObjectKey, ProfileId, RequestId,
    StorageClass, limits::INLINE_MAX, service::BucketInfo,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// Writes that may wait for their slots to be completed; of further ones the repair rows take care. A few KiB each.
const INCOMPLETE_MAX: usize = 4096;
/// Shared by all repairs of a node: enough for eight large objects at a time.
pub(crate) const REPAIR_PERMITS: u32 = 128;
/// Memory of rebuilt units that is kept for the next.
const UNITS_IDLE: usize = 8 << 20;
/// Jobs that may wait for a coding thread beyond those that run; more wait asynchronously, with their rows reserved.
const CODING_QUEUE: usize = 64;

/// Reads and writes objects. Cheap to clone; clones share everything.
///
/// Unless an operation says otherwise, dropping its future abandons the request: a write leaves nothing visible
/// unless its commit was already under way, and cleans up after itself in the background.
#[derive(Clone)]
pub struct ObjectStore(pub(crate) Arc<Core>);

pub(crate) struct Core {
    pub(crate) env: Env,
    pub(crate) metadata: Arc<dyn MetadataApi>,
    pub(crate) shards: Arc<dyn ShardIo>,
    pub(crate) settings: Settings,
    pub(crate) coding: Pool,
    pub(crate) metrics: Metrics,
    pub(crate) reporter: Reporter,
    /// Limits the log lines about unreadable chunks, which repair meets in every pass.
    pub(crate) logged: Reporter,
    pub(crate) lanes: Lanes,
    pub(crate) rows: RowMemory,
    /// Places of writes that wait for missing slots, and of those being rebuilt.
    pub(crate) incomplete: Arc<Semaphore>,
    pub(crate) rebuilds: Semaphore,
    pub(crate) repairs: Arc<Semaphore>,
    pub(crate) left_rows: Mutex<BTreeMap<GroupId, LeftRows>>,
    /// By group: held while a page of garbage is read and deleted.
    collecting: Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<()>>>>,
    /// See [`ObjectStore::keep_all_shards`].
    pub(crate) keeps_all_shards: AtomicBool,
    /// See [`ObjectStore::set_inline_max`].
    inline_max: ReadMostly<BTreeMap<GroupId, u64>>,
    /// See [`ObjectStore::set_pg_sizes`].
    pub(crate) pg_sizes: ReadMostly<Arc<PgSizes>>,
    pub(crate) outlook: Outlook,
    pub(crate) accounts: crate::accounts::Accounts,
    pub(crate) throttle: Throttle,
    /// Of units that are read, and of shards that are made durable.
    pub(crate) reading: Speeds,
    pub(crate) writing: Speeds,
    /// For units that are made from others.
    pub(crate) units: BufPool,
}

impl ObjectStore {
    pub fn new(
        env: Env,
        metadata: Arc<dyn MetadataApi>,
        shards: Arc<dyn ShardIo>,
        settings: Settings,
    ) -> Self {
        let threads = settings.coding_threads.max(1);
        let coding = Pool::new(&env.tasks, "coding", threads, CODING_QUEUE);
        let metrics = Metrics::new(settings.node);
        let lanes = Lanes::new(&env.tasks, threads);
        let rows = RowMemory::new(settings.memory.writes.clone(), metrics.row_bytes.clone());
        let [reporter, logged] =
            [(); 2].map(|()| Reporter::new(settings.reports_per_second, settings.report_again));
        let incomplete = Arc::new(Semaphore::new(INCOMPLETE_MAX));
        let rebuilds = Semaphore::new(settings.rebuilds.max(1));
        Self(Arc::new(Core {
            env,
            metadata,
            shards,
            settings,
            coding,
            metrics,
            reporter,
            logged,
            lanes,
            rows,
            incomplete,
            rebuilds,
            repairs: Arc::new(Semaphore::new(REPAIR_PERMITS as usize)),
            left_rows: Mutex::default(),
            collecting: Mutex::default(),
            keeps_all_shards: AtomicBool::new(false),
            inline_max: ReadMostly::default(),
            pg_sizes: ReadMostly::default(),
            outlook: Outlook::default(),
            accounts: Default::default(),
            throttle: Throttle::default(),
            reading: Speeds::default(),
            writing: Speeds::default(),
            units: BufPool::new(UNITS_IDLE),
        }))
    }

    /// Sets how background work yields to clients. `others_share`: the smallest share another node reported.
    pub fn set_background(&self, background: Background, others_share: u32) {
        self.0.throttle.set(background, others_share);
    }

    /// While a restore is not confirmed, repair deletes no shard that the metadata refuses: it may have replaced the
    /// copy that a newer backup references.
    pub fn keep_all_shards(&self, keeps: bool) {
        self.0.keeps_all_shards.store(keeps, Ordering::Relaxed);
    }

    /// The size up to which each group stores objects in its metadata, at most [`INLINE_MAX`], which is also the default.
    pub fn set_inline_max(&self, by_group: BTreeMap<GroupId, u64>) {
        *self.0.inline_max.write() = by_group;
    }

    /// Jobs wait for a placement group to be spread only if the drives have space for that.
    pub fn set_space(&self, space: Space) {
        self.0.outlook.set_space(space);
    }

    /// Writes prefer the lighter placement groups.
    pub fn set_pg_sizes(&self, sizes: Arc<PgSizes>) {
        *self.0.pg_sizes.write() = sizes;
    }

    pub fn pg_sizes(&self) -> Arc<PgSizes> {
        Arc::clone(&self.0.pg_sizes.read())
    }

    /// Percent of its time that background work may take for the clients of this node: 100 while there are none.
    pub fn background_share(&self) -> u32 {
        self.0.throttle.own_share(self.0.now())
    }

    /// Whether the clients of any node slow background work down.
    pub fn is_background_throttled(&self) -> bool {
        self.0.throttle.is_throttling(self.0.now())
    }

    /// Rests after a step of background work that took so long, the longer the more clients feel.
    pub async fn rest(&self, took: Duration) {
        self.0.rest(took).await;
    }

    /// Bytes of rows being written that are in memory now, wherever they wait.
    pub fn live_row_bytes(&self) -> u64 {
        self.0.rows.live()
    }
}

impl Core {
    /// Drives to avoid for reading or writing. Also shares this gateway's findings, if they have changed.
    pub(crate) fn slow_drives(&self, speeds: &Speeds) -> BTreeSet<DriveId> {
        if speeds.take_change() {
            self.shards.report_slow(&self.reading.shared() | &self.writing.shared());
        }
        &speeds.slow(self.now()) | &self.shards.confirmed_slow()
    }

    pub(crate) fn inline_max(&self, bucket: &BucketInfo, key: &ObjectKey) -> u64 {
        let group = self.metadata.likely_group(bucket, key);
        self.inline_max.read().get(&group).map_or(INLINE_MAX, |max| INLINE_MAX.min(*max))
    }

    pub(crate) fn map(&self) -> Arc<ClusterMap> {
        self.metadata.map()
    }

    /// Waits until this node deletes no garbage of the group, and keeps it from doing so.
    pub(crate) async fn exclude_collection(&self, group: GroupId) -> OwnedMutexGuard<()> {
        let turn = Arc::clone(lock(&self.collecting).entry(group).or_default());
        turn.lock_owned().await
    }

    /// The profile of new blobs of a class.
    pub(crate) fn profile(&self, class: StorageClass) -> Result<ProfileId, ObjectError> {
        let map = self.map();
        let profile = map.class_profile(class).or(map.default_profile);
        profile.ok_or(ObjectError::Unavailable("the cluster has no profile yet"))
    }

    /// The state that a new version of a class begins with.
    pub(crate) fn archived(&self, class: StorageClass) -> Option<Archived> {
        self.map().is_archive(class).then_some(Archived::Stored)
    }

    pub(crate) fn now(&self) -> Duration {
        self.env.clock.monotonic()
    }

    pub(crate) async fn rest(&self, took: Duration) {
        let rest = self.throttle.rest(took, self.now());
        if !rest.is_zero() {
            self.env.clock.sleep(rest).await;
        }
    }

    /// A client has waited for this since `began`.
    pub(crate) fn felt(&self, kind: OperationKind, began: Duration) {
        let now = self.now();
        self.throttle.felt(kind, now.saturating_sub(began), now);
    }

    /// Memory for a request, in turn with all others that wait for the same budget.
    pub(crate) async fn turn(&self, budget: &ByteBudget, bytes: u64) -> Result<Reservation, ObjectError> {
        if let Ok(at_once) = budget.try_reserve(bytes) {
            return Ok(at_once);
        }
        self.metrics.turns_waited.increment(1);
        let turn = self.env.clock.timeout(self.settings.turn_deadline, budget.reserve(bytes)).await;
        turn.map_err(|_| ObjectError::SlowDown("timed out waiting for gateway memory"))?
            .map_err(|_| ObjectError::Internal("a stripe row is larger than the gateway's memory budget"))
    }

    /// An empty row for a write, in turn.
    pub(crate) async fn row(&self, geometry: &Geometry, capacity: usize) -> Result<Row, ObjectError> {
        let reservation =
            self.turn(&self.settings.memory.writes, coded_len(geometry, capacity) as u64).await?;
        Ok(self.rows.row(geometry, capacity, reservation))
    }

    pub(crate) async fn begin(&self, group: GroupId) -> Result<RequestId, ObjectError> {
        let _timer = ashlar_runtime::request::timer(ashlar_runtime::request::Wait::Metadata);
        self.metadata.begin(group).await.map_err(refusal::query_error)
    }

    /// The group under whose write epoch shards are written for rows that are in `group`.
    pub(crate) async fn home(&self, group: GroupId, bucket: BucketId) -> Result<GroupId, ObjectError> {
        self.metadata.home(group, bucket).await.map_err(refusal::query_error)
    }

    /// `Absent` below the feature level of split buckets.
    pub(crate) async fn ask_ranges(
        &self,
        group: GroupId,
        query: RangeQuery,
    ) -> Result<RangeAnswer, ObjectError> {
        if !self.map().has(Feature::SplitBuckets) {
            return Ok(RangeAnswer::Absent);
        }
        self.ask(group, ask::Ranges { query }).await
    }

    /// A linearizable query with a typed answer.
    pub(crate) async fn ask<Q: Question>(
        &self,
        group: GroupId,
        question: Q,
    ) -> Result<Q::Answer, ObjectError> {
        let _turn = metadata_turn().await;
        self.metadata.ask(group, question, self.settings.request_deadline).await.map_err(refusal::query_error)
    }

    /// Adds the request that this task works for, which the command's events name.
    pub(crate) fn with_cause(&self, command: PartitionCommand) -> Command {
        Command::Partition(match current_cause().filter(|_| self.map().has(Feature::Events)) {
            Some(cause) => PartitionCommand::Caused { cause, command: Box::new(command) },
            None => command,
        })
    }

    /// Proposes a command that carries no blobs.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        request: Option<RequestId>,
        command: PartitionCommand,
    ) -> Result<Done, ObjectError> {
        let (command, _turn) = (self.with_cause(command), metadata_turn().await);
        let outcome = self.metadata.propose(group, request, command, self.settings.request_deadline).await;
        outcome.map_err(refusal::propose_error)?.map_err(refusal::object_error)
    }
}

/// The outcome belongs to another kind of command: metadata and the data path disagree about the protocol.
pub(crate) const WRONG_OUTCOME: ObjectError =
    ObjectError::Internal("metadata returned an outcome of the wrong type");
