//! Repair and rebalance: work off the repair rows of the groups that this node leads. Each shard is written by
//! the node that receives it.
//!
//! `repair` takes the chunks that lack a shard, `rebalance` those whose good shards only have to move. The rows are
//! not ordered by urgency, so repair keeps one scan for each number of lacking shards, and always continues the
//! highest one that is due. A second loss thus overtakes the rebuild of the first.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
    sharing::{Rows, share, workers},
};
use ashlar_member::{config::Times, text::counted};
use ashlar_types::{GroupId, MissingSlot, ObjectError};
use std::{collections::BTreeMap, ops::RangeBounds, time::Duration};

/// Before a scan that repaired something is repeated: more rows are probably being queued.
const SOON: Duration = Duration::from_secs(1);
/// A scan for worse losses that found none waits so many times its duration, so that it slows the others little.
const RESCAN_FACTOR: u32 = 10;
const RETRY_MAX: Duration = Duration::from_secs(10);

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "rebuilds missing and damaged shards, those of the most endangered objects first";
    Spec {
        pausing: Pausing::Limited,
        start_delay: times.repair,
        retry_max: RETRY_MAX,
        ..Spec::new("repair", purpose, "shards", Scope::LedGroup, |_, group, _| Repair::new(GroupId(group)))
    }
}

pub(crate) fn rebalance_spec(times: &Times) -> Spec<Context> {
    let purpose = "moves good shards to new drives, off draining drives, and out of crowded nodes";
    let make = |_: &Context, group, _: &Record| Rebalance { group: GroupId(group), scan: Scan::default() };
    Spec {
        start_delay: times.repair,
        retry_max: RETRY_MAX,
        ..Spec::new("rebalance", purpose, "shards", Scope::LedGroup, make)
    }
}

/// One scan over the rows of a group. Durations are of the monotonic clock.
#[derive(Default)]
struct Scan {
    after: Option<MissingSlot>,
    not_before: Duration,
    took: Duration,
    repaired: u64,
    failed: u64,
    without_space: usize,
    failure: Option<String>,
}

impl Scan {
    /// One page. Returns the scan as it was when it ended, and is then at its beginning again.
    async fn step(
        &mut self,
        context: &Context,
        group: GroupId,
        lacking: impl RangeBounds<usize> + Send,
        batch: &mut Batch,
    ) -> Result<Option<Self>, ObjectError> {
        let began = context.now();
        let (workers, map) = (workers(&context.member), context.member.map.borrow().clone());
        let nodes = u32::try_from(workers.len()).unwrap_or(u32::MAX);
        let page = context.member.store.repair_page(group, self.after, nodes, lacking).await?;
        let slots: Vec<MissingSlot> = page.rows.iter().map(|(_, (_, row))| row.slot).collect();
        let rows = page.rows.into_iter().map(|(drive, row)| {
            let receiver = drive.and_then(|drive| map.drives.get(&drive)).map(|drive| drive.node);
            (receiver.filter(|node| workers.contains(node)).unwrap_or(context.member.identity.node), row)
        });
        let rows = rows.collect();
        let shared = share(context, group, rows, Rows::Repairs).await;
        batch.done = shared.done;
        self.took += context.now().saturating_sub(began);
        (self.repaired, self.failed) = (self.repaired + shared.done, self.failed + shared.failed);
        self.failure = shared.failure.or(self.failure.take());
        self.without_space += page.without_space;
        if let Some(left) = shared.first_left {
            // The rows of a chunk stay together, because they tell how many shards it lacks.
            self.after =
                slots[..left].iter().rfind(|slot| slot.chunk != slots[left].chunk).copied().or(self.after);
            return Ok(None);
        }
        self.after = page.next;
        Ok(page.next.is_none().then(|| std::mem::take(self)))
    }

    /// When to repeat a scan that has ended. One that could have done something and did nothing has failed.
    fn again(self, context: &Context, verb: &str) -> Result<Duration, JobError> {
        match self.failure {
            _ if self.repaired > 0 => Ok(SOON),
            Some(error) => Err(format!(
                "cannot {verb} {} {}: {error}",
                self.failed,
                counted(usize::try_from(self.failed).unwrap_or(usize::MAX), "shard")
            )
            .into()),
            None => Ok(context.member.times.repair),
        }
    }
}

/// Shards to rebuild and shards to move. The group counts the shards of a dead drive among those to move, so
/// during a rebuild all are counted for repair.
fn backlogs(context: &Context, group: GroupId) -> (Backlog, Backlog) {
    let Some(work) = context.member.health.work(group) else { return Default::default() };
    let backlog = if work.exact { Backlog::exactly } else { Backlog::at_least };
    let lost = if context.conditions().is_rebuilding { work.crowded_slots } else { 0 };
    (backlog(work.missing_slots + lost), backlog(work.crowded_slots - lost))
}

/// The repair of one group.
pub struct Repair {
    group: GroupId,
    /// By the number of shards that its chunks lack at least.
    scans: BTreeMap<usize, Scan>,
    /// The last pass only failed, as it does with lost objects, and nothing was repaired since. Other jobs do not yield then.
    is_failing: bool,
}

impl Repair {
    pub fn new(group: GroupId) -> Self {
        Self { group, scans: BTreeMap::new(), is_failing: false }
    }

    /// Which scan the next step continues.
    fn lacking(&self, context: &Context) -> usize {
        let work = context.member.health.work(self.group).filter(|work| work.repair_chunks > 0);
        let worst = work.map_or(0, |work| usize::from(work.worst_missing) + context.conditions().dead_slots);
        let is_due =
            |lacking: &usize| self.scans.get(lacking).is_none_or(|scan| context.now() >= scan.not_before);
        (2..=worst).rev().find(is_due).unwrap_or(1)
    }
}

impl Job<Context> for Repair {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (group, lacking) = (self.group, self.lacking(context));
        let scan = self.scans.entry(lacking).or_default();
        let ended = scan.step(context, group, lacking.., batch).await?;
        self.is_failing &= batch.done == 0;
        let Some(ended) = ended else { return Ok(Step::More) };
        if ended.repaired > 0 {
            tracing::info!(%group, shards = ended.repaired, lacking, "shards were rebuilt");
        }
        if lacking == 1 {
            self.is_failing = ended.repaired == 0 && ended.failed > 0;
            return Ok(Step::Passed { again: ended.again(context, "rebuild or move")? });
        }
        // What it could not repair is part of the last scan too, which reports it.
        let again = if ended.repaired > 0 { SOON } else { (ended.took * RESCAN_FACTOR).max(SOON) };
        scan.not_before = context.now() + again;
        Ok(Step::More)
    }

    fn urgency(&self, context: &Context) -> Urgency {
        if self.backlog(context).items == 0 || self.is_failing {
            Urgency::Routine
        } else {
            Urgency::Rebuild { lacking: self.lacking(context) }
        }
    }

    fn backlog(&self, context: &Context) -> Backlog {
        backlogs(context, self.group).0
    }
}

struct Rebalance {
    group: GroupId,
    scan: Scan,
}

impl Job<Context> for Rebalance {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let group = self.group;
        if context.member.health.work(group).is_some_and(|work| work.exact && work.crowded_slots == 0) {
            self.scan = Scan::default();
            return Ok(Step::Passed { again: SOON });
        }
        let Some(ended) = self.scan.step(context, group, 0..=0, batch).await? else { return Ok(Step::More) };
        if ended.repaired > 0 {
            tracing::info!(%group, shards = ended.repaired, "shards were moved");
        }
        if let (0, waiting @ 1..) = (ended.repaired, ended.without_space) {
            return Err(format!(
                "{waiting} {} wait for space on full drives; free space or add drives",
                counted(waiting, "shard")
            )
            .into());
        }
        Ok(Step::Passed { again: ended.again(context, "move")? })
    }

    fn backlog(&self, context: &Context) -> Backlog {
        backlogs(context, self.group).1
    }
}
