//! Checks a restored group once the drives were searched: queues the shards that are gone, and counts the objects that
//! are readable and those that are not.

use super::{AGAIN, clean_up, is_stale, publish};
use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Batch, Job, JobError, Pacing, Pausing, Record, Schedule, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::{Ask, ask, command::Walk};
use ashlar_datapath::CensusAt;
use ashlar_member::{
    cluster::hold::{Checked, Hold, group_setting},
    member::Member,
};
use ashlar_types::{GroupId, ShardOwner};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
/// Unreadable objects that are remembered, so that each is counted once. Beyond that, and after a restart, some may be
/// counted twice.
const REMEMBERED_MAX: usize = 100_000;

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
        let pass = self.pass.get_or_insert_with(|| Pass {
            result: Checked { hold: id, drives, ..Checked::default() },
            compared: Walk::Begin,
            counted: CensusAt::BEGIN,
            unreadable: BTreeSet::new(),
        });
        if pass.compared != Walk::Ended {
            let (compared, next) = member.store.compare(group, pass.compared).await?;
            (batch.done, pass.compared) = (compared.chunks, next);
            return Ok(Step::More);
        }
        let (chunks, next) = member.store.census(group, pass.counted, &|_| true).await?;
        let map = member.map.borrow().clone();
        for chunk in chunks {
            let present = chunk
                .drives
                .iter()
                .filter(|drive| !map.is_removed(**drive) && member.health.answers(&map, **drive));
            if present.count() < chunk.needed && matches!(chunk.owner, ShardOwner::Version(_)) {
                if pass.unreadable.len() >= REMEMBERED_MAX {
                    pass.unreadable.clear();
                }
                pass.result.unreadable += u64::from(pass.unreadable.insert(chunk.owner));
            }
        }
        if let Some(next) = next {
            pass.counted = next;
            return Ok(Step::More);
        }
        let result = pass.result;
        self.pass = None;
        publish(context, group_setting(group), &Checked { objects: objects(member, group).await?, ..result })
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

/// The versions in the buckets of a group, without delete markers.
async fn objects(member: &Member, group: GroupId) -> Result<u64, JobError> {
    let mut objects = 0;
    for row in member.system_query(ask::BucketRows).await?.into_iter().filter(|row| row.info.group == group) {
        let stats = member.metadata.ask(group, ask::BucketStats { bucket: row.info.id }, DEADLINE).await;
        match stats.map_err(ashlar_datapath::query_error) {
            Ok(stats) => objects += stats.counters.objects + stats.counters.noncurrent,
            // The groups of a backup are copied one after the other.
            Err(ashlar_types::ObjectError::NoSuchBucket) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(objects)
}
