//! The sizes of placement groups, for the plan and for writers. From feature level 5 on.
//!
//! The leader of each group has it count the chunks that are older than the counters. The leader of group 0 adds the
//! groups up, and the other nodes fetch that sum. Sizes steer choices and pace re-striping, so old ones lose no data.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pacing, Pausing, Record, Scope, Spec, Step, Urgency},
    totals::{GroupSizes, Sizes},
};
use ashlar_catalog::{
    Ask, ask,
    command::{Command, PartitionCommand},
    encoding::{decode, encode},
};
use ashlar_member::member::Member;
use ashlar_placement::ClusterMap;
use ashlar_proto::node::{SizesReply, SizesRequest, job_service_client::JobServiceClient};
use ashlar_rpc::{Class, Target};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{Feature, GroupId, PgId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
/// While there are no sizes yet, and while data is re-striped.
const SOON: Duration = Duration::from_secs(2);
/// Between two collections so many times the duration of one, up to the usual interval.
const PAUSE_FACTOR: u32 = 20;
const PAGE: u32 = 8192;

pub(crate) fn count_spec() -> Spec<Context> {
    let purpose = "counts the bytes of each placement group once, after `upgrade finalize`";
    let make = |_: &Context, group, _: &Record| Count { group: GroupId(group), is_done: None };
    Spec {
        pacing: Pacing::Scan,
        retry_max: SOON,
        ..Spec::new("size-count", purpose, "batches", Scope::LedGroup, make)
    }
}

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "collects the sizes of the placement groups, by which drives are balanced";
    Spec {
        pausing: Pausing::Never,
        retry_max: DEADLINE,
        ..Spec::new("sizes", purpose, "passes", Scope::Node, |_, _, _| Collect::default())
    }
}

struct Count {
    group: GroupId,
    is_done: Option<bool>,
}

impl Job<Context> for Count {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let member = &context.member;
        if !context.has(Feature::PgSizes) {
            return Ok(Step::Idle { again: SOON });
        }
        if self.is_done != Some(true) {
            let first = ask::PgSizes { from: PgId(0), limit: 1 };
            self.is_done = Some(member.metadata.ask(self.group, first, DEADLINE).await?.is_some());
        }
        if self.is_done == Some(true) {
            return Ok(Step::Passed { again: member.times.groups });
        }
        let count = Command::Partition(PartitionCommand::CountSizes);
        // It is refused until the group has reached the level of the map.
        if member.metadata.propose(self.group, None, count, DEADLINE).await?.is_err() {
            return Ok(Step::Idle { again: SOON });
        }
        batch.done = 1;
        Ok(Step::More)
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::at_least((self.is_done == Some(false)).into())
    }
}

#[derive(Default)]
struct Collect {
    /// When the last pass ended, by the monotonic clock.
    ended: Option<Duration>,
    /// The duration of the last collection. A single slow one has probably waited for an election.
    took: Duration,
}

impl Job<Context> for Collect {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, began) = (&context.member, context.now());
        if !context.has(Feature::PgSizes) {
            return Ok(Step::Idle { again: SOON });
        }
        let is_restriping = member.map.borrow().closed_profiles().next().is_some();
        let is_recent = self.ended.is_some_and(|ended| began < ended + member.times.groups);
        if is_recent && !is_restriping && !batch.is_requested {
            return Ok(Step::Idle { again: SOON });
        }
        let (sizes, pause) = if member.leads(GroupId::SYSTEM) {
            let sizes = collect_verified(context).await?;
            let before = std::mem::replace(&mut self.took, context.now().saturating_sub(began));
            let pause = (before.min(self.took) * PAUSE_FACTOR).min(member.times.groups);
            (sizes.map(|sizes| Sizes { pause, ..sizes }), pause)
        } else {
            let sizes = fetch(member).await?;
            let pause = sizes.as_ref().map_or(SOON, |sizes| sizes.pause);
            (sizes, pause)
        };
        let Some(sizes) = sizes else {
            return Ok(Step::Idle { again: SOON.max(pause) });
        };
        if sizes.pgs.differs_from(&member.store.pg_sizes()) {
            member.store.set_pg_sizes(Arc::new(sizes.pgs.clone()));
        }
        *lock(&context.sizes) = Some(Arc::new(sizes));
        (batch.done, self.ended) = (1, Some(context.now()));
        Ok(Step::Passed { again: SOON.max(pause) })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

/// The margin in `status` leaves out a profile without objects. Keys that move between two reads are in neither, so
/// that finding is repeated while no keys move.
async fn collect_verified(context: &Context) -> Result<Option<Sizes>, JobError> {
    let (member, sizes) = (&context.member, collect(&context.member).await?);
    let map = member.map.borrow().clone();
    let emptied = |sizes: Option<&Sizes>| sizes.map(|sizes| sizes.only_old_copies(&map)).unwrap_or_default();
    if emptied(sizes.as_ref()).is_subset(&emptied(context.sizes().as_deref())) {
        return Ok(sizes);
    }
    let still = member.router.stand_still(map.groups.keys().copied().collect(), DEADLINE).await?;
    let sizes = collect(member).await?;
    Ok(if still.has_held(DEADLINE).await? { sizes } else { None })
}

/// Asks all groups now. `None`: one is still counting.
#[ashlar_runtime::boxed]
pub async fn collect(member: &Member) -> Result<Option<Sizes>, JobError> {
    let (map, mut sizes) = (member.map.borrow().clone(), Sizes::default());
    for group in map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
        let added = add_group(member, &map, group, &mut sizes).await;
        if !added.map_err(|error| format!("cannot read the sizes of group {group}: {error}"))? {
            return Ok(None);
        }
    }
    Ok(Some(sizes))
}

async fn add_group(
    member: &Member,
    map: &ClusterMap,
    group: GroupId,
    sizes: &mut Sizes,
) -> Result<bool, JobError> {
    let (mut next, mut bytes) = (Some(PgId(0)), BTreeMap::new());
    while let Some(from) = next {
        let Some(page) = member.metadata.ask(group, ask::PgSizes { from, limit: PAGE }, DEADLINE).await?
        else {
            return Ok(false);
        };
        for (pg, size) in page.sizes {
            let Some(profile) = map.pgs.get(&pg).map(|pg| pg.profile) else { continue };
            *sizes.pgs.bytes.entry(pg).or_default() += size.bytes;
            *bytes.entry(profile).or_default() += size.bytes;
            *sizes.pgs.squares.entry(profile).or_default() += size.squares;
        }
        next = page.next;
    }
    let old = member.metadata.ask(group, ask::OldCopies, DEADLINE).await?;
    sizes.groups.insert(group, GroupSizes { bytes, old });
    Ok(true)
}

/// `None`: group 0 has no leader, or that has no sizes yet.
async fn fetch(member: &Member) -> Result<Option<Sizes>, JobError> {
    let Some(leader) = member.health.group(GroupId::SYSTEM).and_then(|view| view.leader) else {
        return Ok(None);
    };
    let address = member.map.borrow().nodes.get(&leader).map(|node| node.rpc.clone()).unwrap_or_default();
    let mut client =
        JobServiceClient::new(member.peers.service(Target::node(leader, &address), Class::Fetch(0)));
    let call = client.sizes(ashlar_rpc::request(SizesRequest {}, DEADLINE));
    match member.env.clock.timeout(DEADLINE, call).await {
        Ok(Ok(reply)) => Ok(decode(&reply.into_inner().sizes)?),
        Ok(Err(_)) | Err(_) => {
            Err(format!("node {leader} does not send the sizes of placement groups").into())
        }
    }
}

pub(crate) fn serve(context: &Context) -> SizesReply {
    SizesReply { sizes: encode(&context.sizes().as_deref()).into() }
}
