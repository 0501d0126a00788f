//! Checks a restored group once the drives were searched: queues the shards that are gone, and counts the objects that
//! are readable and those that are not.

use super::{AGAIN, clean_up, is_stale, publish};
use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Batch, Job, JobError, Pacing, Pausing, Record, Schedule, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{Ask, ask, command::Walk, query::Holder};
use ashlar_datapath::CensusAt;
use ashlar_member::{
    census::{Census, Position, Wanted},
    cluster::hold::{Checked, GroupResult, Hold, group_setting},
    member::Member,
    ranges::Note,
};
use ashlar_types::{BucketId, Feature, GroupId, ShardOwner};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

/// Unreadable objects that are remembered, so that each is counted once. Beyond that, and after a restart, some may be
/// counted twice.
const REMEMBERED_MAX: usize = 100_000;
const DEADLINE: Duration = Duration::from_secs(10);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "after a restore, counts the objects that are readable and those that are not";
    let make =
        |_: &Context, group, record: &Record| Check { group: GroupId(group), pass: unpack(&record.position) };
    Spec {
        schedule: Schedule::OnRequest,
        pacing: Pacing::Share,
        pausing: Pausing::Never,
        retry_max: AGAIN * 3,
        ..Spec::new("restore-check", purpose, "chunks", Scope::LedGroup, make)
    }
}

struct Check {
    group: GroupId,
    pass: Option<Pass>,
}

#[derive(Serialize, Deserialize)]
struct Pass {
    result: Checked,
    /// The positions of the comparison with the drives, and of the census that follows it.
    compared: Walk,
    counted: CensusAt,
    unreadable_hidden: u64,
    #[serde(skip)]
    unreadable: BTreeSet<ShardOwner>,
}

/// The number of drives that were searched; `None` while a drive that responds is left.
fn searched(member: &Member, hold: u64) -> Option<usize> {
    let ((done, left), map) = (member.search_progress(hold), member.map.borrow().clone());
    left.into_iter().all(|drive| !member.health.answers(&map, drive)).then_some(done.len())
}

impl Job<Context> for Check {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (group, member) = (self.group, &context.member);
        let Hold::Active { id } = member.restore_hold() else {
            self.pass = None;
            return clean_up(context, group_setting(group)).await;
        };
        let Some(drives) = searched(member, id) else { return Ok(Step::Idle { again: AGAIN }) };
        self.pass.take_if(|pass| (pass.result.hold, pass.result.drives) != (id, drives));
        if self.pass.is_none() {
            Box::pin(crate::archive::delete_other_lineages(context, group)).await?;
            if !are_ranges_decided(context, group).await? {
                return Ok(Step::Idle { again: AGAIN });
            }
        }
        let pass = self.pass.get_or_insert_with(|| Pass {
            result: Checked { hold: id, drives, ..Checked::default() },
            compared: Walk::Begin,
            counted: CensusAt::BEGIN,
            unreadable_hidden: 0,
            unreadable: BTreeSet::new(),
        });
        if pass.compared != Walk::Ended {
            let (compared, next) = member.store.compare(group, pass.compared).await?;
            (batch.done, pass.compared) = (compared.chunks, next);
            return Ok(Step::More);
        }
        let census = Census {
            member,
            absent: member.health.absent_drives(&member.map.borrow()),
            wanted: Wanted::Unreadable,
        };
        let page = census.page(Position { group, at: pass.counted }).await?;
        let of_clients = page.found.iter().filter(|found| !found.is_metadata_archive());
        for found in of_clients.filter(|found| !found.is_old_copy() && found.holder != Some(Holder::Upload)) {
            if pass.unreadable.len() >= REMEMBERED_MAX {
                pass.unreadable.clear();
            }
            let is_hidden = matches!(found.holder, Some(Holder::Hidden(_)));
            let count = if is_hidden { &mut pass.unreadable_hidden } else { &mut pass.result.unreadable };
            *count += u64::from(pass.unreadable.insert(found.object()));
        }
        if let Some(next) = page.next.filter(|next| next.group == group) {
            pass.counted = next.at;
            return Ok(Step::More);
        }
        let (result, hidden) = (pass.result, pass.unreadable_hidden);
        self.pass = None;
        let checked = Checked { objects: objects(context, group).await?, ..result };
        let first = ask::Histories { from: BucketId(0), limit: 1 };
        let has_history =
            member.has(Feature::History) && !member.metadata.ask(group, first, DEADLINE).await?.is_empty();
        publish(
            context,
            group_setting(group),
            &GroupResult { checked, unreadable_hidden: has_history.then_some(hidden) },
        )
        .await
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        let member = &context.member;
        match member.restore_hold() {
            Hold::Active { id } => searched(member, id)
                .is_some_and(|drives| member.checked(id, self.group).is_none_or(|done| done.drives < drives)),
            Hold::No | Hold::Unknown => is_stale(context, &group_setting(self.group)),
        }
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.pass)
    }
}

/// Whether every key in the group has one owner, and `status` knows the ranges that have none.
async fn are_ranges_decided(context: &Context, group: GroupId) -> Result<bool, JobError> {
    for bucket in context.split_buckets(group)? {
        let (ranges, lost) =
            (context.member.ranges_of(&bucket), context.member.range_notes(Note::Lost, bucket.group));
        let Some(directory) = ranges.directory().await?.filter(|directory| !directory.is_deleted) else {
            continue;
        };
        let is_noted = directory.owners.has(None) == lost.contains_key(&bucket.id);
        if !is_noted || !directory.is_settled() || ranges.needs_check(&directory).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The versions whose keys are in a group, without delete markers.
async fn objects(context: &Context, group: GroupId) -> Result<u64, JobError> {
    let (member, mut objects) = (&context.member, 0);
    let shared = BTreeSet::from_iter(context.split_buckets(group)?.into_iter().map(|bucket| bucket.id));
    for row in member.system_query(ask::BucketRows).await? {
        // The groups of a backup are copied one after the other, so this one may lack the bucket.
        if (row.info.group == group || shared.contains(&row.info.id))
            && let Some(state) = member.ranges_of(&row.info).state(group).await?
        {
            objects += state.counters.objects + state.counters.noncurrent;
        }
    }
    Ok(objects)
}
