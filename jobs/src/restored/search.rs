//! Searches a drive for shards that the restored metadata has on other drives, and counts those of later writes.

use super::{AGAIN, clean_up, is_stale, publish};
use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Backlog, Batch, Job, JobError, Pacing, Pausing, Record, Schedule, Scope, Spec, Step, Urgency},
};
use ashlar_datapath::{Found, ShardStatus};
use ashlar_member::cluster::hold::{Hold, Searched, drive_setting};
use ashlar_types::{DriveId, ObjectError, ShardId, ShardStat};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

const PAGE: usize = 256;
/// Shards looked up at a time.
const QUESTIONS: usize = 16;

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "after a restore, finds the shards that have moved to other drives since the backup";
    let make = |_: &Context, drive, record: &Record| Search {
        drive: DriveId(drive),
        position: unpack(&record.position),
    };
    Spec {
        schedule: Schedule::OnRequest,
        pacing: Pacing::Share,
        pausing: Pausing::Never,
        is_parallel: true,
        retry_max: AGAIN * 3,
        ..Spec::new("restore-search", purpose, "shards", Scope::LocalDrive, make)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Position {
    after: Option<ShardId>,
    checked: u64,
    result: Searched,
}

struct Search {
    drive: DriveId,
    position: Position,
}

impl Job<Context> for Search {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (drive, member, position) = (self.drive, &context.member, &mut self.position);
        let Hold::Active { id } = member.restore_hold() else {
            *position = Position::default();
            return clean_up(context, drive_setting(drive)).await;
        };
        if position.result.hold != id {
            *position =
                Position { result: Searched { hold: id, ..Searched::default() }, ..Position::default() };
        }
        let (shards, floors) =
            (member.drives.get(drive)?.list(position.after, PAGE).await?, member.store.floors().await?);
        let next = shards.last().map(|shard| shard.meta.id).filter(|_| shards.len() == PAGE);
        let judged = stream::iter(shards).map(async |shard: ShardStat| {
            let found = member.store.relocate(drive, &shard).await?;
            let is_later = found == Found::Unreferenced
                && !shard.meta.id.chunk.blob.is_archive()
                && member.store.standing(drive, &shard.meta, &floors).await? == ShardStatus::BeforeRestore;
            Ok::<_, ObjectError>((found, is_later.then_some(shard.len)))
        });
        let judged: Vec<_> = judged.buffered(QUESTIONS).try_collect().await?;
        batch.done = judged.len() as u64;
        for (found, later) in judged {
            position.result.relocated += u64::from(found == Found::Relocated);
            position.result.later_shards += u64::from(later.is_some());
            position.result.later_bytes += later.unwrap_or(0);
        }
        (position.after, position.checked) = (next, position.checked + batch.done);
        if next.is_some() {
            return Ok(Step::More);
        }
        publish(context, drive_setting(drive), &std::mem::take(position).result).await
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, context: &Context) -> Backlog {
        let store = context.member.drives.get(self.drive).ok().filter(|_| self.position.after.is_some());
        Backlog::exactly(store.map_or(0, |store| store.usage().shards.saturating_sub(self.position.checked)))
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        match context.member.restore_hold() {
            Hold::Active { id } => context.member.searched(id, self.drive).is_none(),
            Hold::No | Hold::Unknown => is_stale(context, &drive_setting(self.drive)),
        }
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.position)
    }
}
