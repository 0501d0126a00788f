//! Scrub: reads and verifies every shard of each drive within two weeks, so that bit rot is found while the other
//! shards of its chunk are still good.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Record, Schedule, Scope, Spec, Step},
    scrub_file::Position,
};
use ashlar_member::{config::Times, shards::drives::ReadThrough};
use ashlar_storage::ScrubLimits;
use ashlar_types::{DriveId, ShardId, Timestamp};
use std::time::Duration;

pub(crate) const NAME: &str = "scrub";
/// Bytes a second that no drive and no client notices.
const RATE_MIN: u64 = 4 << 20;
/// Of one step; a pause takes effect after it.
const STEP_SECONDS: u64 = 10;

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "reads and verifies every shard weekly, and queues damaged ones for repair";
    let make = |context: &Context, drive, record: &Record| {
        let scrub =
            Scrub { drive: DriveId(drive), position: record.position(), is_in_pass: record.is_in_pass() };
        scrub.publish(context, record.began, record.before);
        scrub
    };
    Spec {
        schedule: Schedule::Every(times.scrub_pass),
        // The drive limits the rate.
        is_parallel: true,
        start_delay: times.scrub_after_start,
        ..Spec::new(NAME, purpose, "shards", Scope::LocalDrive, make)
    }
}

struct Scrub {
    drive: DriveId,
    position: Position,
    is_in_pass: bool,
}

impl Scrub {
    fn after(&self) -> Option<ShardId> {
        ShardId::decode(self.position.after.as_deref()?)
    }

    /// For `ashlar explain`, which shows since when a shard was verified.
    fn publish(&self, context: &Context, began: Option<Timestamp>, before: Option<Timestamp>) {
        let Some(Timestamp(began_ms)) = began else { return };
        let before_ms = before.map_or(0, |before| before.0);
        let read = ReadThrough { began_ms, before_ms, last: self.after(), is_done: !self.is_in_pass };
        context.member.drives.set_read_through(self.drive, read);
    }
}

impl Job<Context> for Scrub {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if !std::mem::replace(&mut self.is_in_pass, true) {
            // So that the table shows the backlog during the first page.
            self.position = Position::default();
            return Ok(Step::More);
        }
        let (drive, member) = (self.drive, &context.member);
        let rate =
            (member.drives.get(drive)?.usage().live / member.times.scrub_pass.as_secs().max(1)).max(RATE_MIN);
        let limits = ScrubLimits { bytes_per_second: rate, bytes: rate * STEP_SECONDS };
        let verified = context.verify(drive, self.after(), limits).await?;
        batch.done = verified.shards;
        let (shards, damaged) =
            (self.position.shards + verified.shards, self.position.damaged + verified.damaged);
        self.position = Position { after: verified.next.map(|next| next.encode().to_vec()), shards, damaged };
        self.is_in_pass = verified.next.is_some();
        self.publish(context, batch.began, batch.before);
        if self.is_in_pass {
            return Ok(Step::More);
        }
        tracing::info!(%drive, shards, damaged, "scrub of the drive is complete");
        Ok(Step::Passed { again: Duration::ZERO })
    }

    fn backlog(&self, context: &Context) -> Backlog {
        let store = context.member.drives.get(self.drive).ok().filter(|_| self.is_in_pass);
        Backlog::exactly(store.map_or(0, |store| store.usage().shards.saturating_sub(self.position.shards)))
    }

    fn position(&self) -> serde_json::Value {
        serde_json::to_value(&self.position).expect("plain data serialises")
    }
}
