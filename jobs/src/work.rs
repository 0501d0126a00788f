//! Counts the rows that wait in the groups that this node leads. The counts reach the other nodes with pings.

mod old_copies;
mod recent;

pub use recent::include_earlier;

use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{Ask, ask, query::Work};
use ashlar_member::{
    member::Member,
    shards::work::{none, sum},
};
use ashlar_placement::Exposure;
use ashlar_types::{Feature, GroupId, NodeId};
use metrics::gauge;
use old_copies::OldCopies;
use recent::RecentCounts;
use std::{collections::BTreeMap, time::Duration};

/// An operator sees changes soon, and the groups hardly notice.
const INTERVAL: Duration = Duration::from_secs(2);
const DEADLINE: Duration = Duration::from_secs(5);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "counts the shards to repair and the garbage of each group, for `ashlar status`";
    Spec {
        pausing: Pausing::Never,
        retry_max: INTERVAL,
        ..Spec::new("counts", purpose, "groups", Scope::Node, |_, _, _| Counts::default())
    }
}

#[derive(Default)]
struct Counts {
    recent: BTreeMap<GroupId, RecentCounts>,
    old_copies: BTreeMap<GroupId, OldCopies>,
}

impl Job<Context> for Counts {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let member = &context.member;
        // Older builds do not know the query, and a replica of theirs may be asked until the level is raised.
        if !context.has(Feature::WorkCounts) {
            record(member.identity.node, &Work::default());
            return Ok(Step::Idle { again: INTERVAL });
        }
        let (mut led, mut result) = (none(), Ok(Step::Passed { again: INTERVAL }));
        // New groups too, so that `status` has their counts when they open.
        let groups: Vec<GroupId> = member.map.borrow().hosted_groups().map(|(id, _)| *id).collect();
        self.old_copies.retain(|group, _| member.leads(*group));
        self.recent.retain(|group, _| member.leads(*group));
        for group in groups.into_iter().filter(|group| *group != GroupId::SYSTEM && member.leads(*group)) {
            let recent = self.recent.entry(group).or_insert_with(|| {
                RecentCounts::succeeding(
                    context.now(),
                    member.health.work(group),
                    member.health.exposure(group),
                )
            });
            member.health.set_table_bytes(group, member.metadata_node.table_bytes(group).await);
            match member.metadata.ask(group, ask::Work, DEADLINE).await {
                Ok(work) => {
                    let mut work = Work { garbage_bytes: garbage_bytes(member, group).await, ..work };
                    let mut exposure = exposure(member, group).await;
                    if let Some(exposure) = &mut exposure {
                        self.old_copies.entry(group).or_default().subtract(member, group, exposure).await;
                    }
                    led = sum(led, work);
                    // Every count is recorded, because a bucket's first slice may leave before the next.
                    recent.add(context.now(), work, exposure.clone());
                    if context.split_buckets(group).is_ok_and(|buckets| !buckets.is_empty()) {
                        recent.include_in(&mut work, &mut exposure);
                    }
                    member.health.set_work(group, Some(work), exposure);
                    batch.done += 1;
                }
                Err(error) => {
                    member.health.set_work(group, None, None);
                    (led.walked, result) = (false, Err(error));
                }
            }
        }
        record(member.identity.node, &led);
        Ok(result?)
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

/// The margin of the group's chunks that have repair rows; `None`: not known.
pub async fn exposure(member: &Member, group: GroupId) -> Option<Exposure> {
    if !member.has(Feature::ChunkLayouts) {
        return None;
    }
    let layouts = member.metadata.ask(group, ask::Layouts, DEADLINE).await.ok()??;
    let map = member.map.borrow().clone();
    Some(Exposure::of(&map, &layouts, member.health.absent_drives(&map)))
}

/// Space on drives that the garbage of a group takes; `None`: not known.
async fn garbage_bytes(member: &Member, group: GroupId) -> Option<u64> {
    let map = member.map.borrow().clone();
    if !map.has(Feature::GarbageSizes) {
        return None;
    }
    let sizes = member.metadata.ask(group, ask::GarbageSize, DEADLINE).await.ok()??;
    sizes.into_iter().try_fold(0_u64, |sum, (profile, size)| {
        Some(sum.saturating_add(size / u64::from(map.profiles.get(&profile)?.k())))
    })
}

/// What waits in the groups that this node leads; the sum over all nodes is the cluster's.
fn record(node: NodeId, work: &Work) {
    let node = node.to_string();
    let repair = |reason| gauge!("node_repair_slots", "node" => node.clone(), "reason" => reason);
    repair("missing").set(work.missing_slots as f64);
    repair("crowded").set(work.crowded_slots as f64);
    gauge!("node_garbage_rows", "node" => node.clone()).set(work.garbage_rows as f64);
    gauge!("node_work_unknown", "node" => node).set(f64::from(u8::from(!work.walked)));
}
