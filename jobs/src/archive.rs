//! Writes the metadata archive: one instance for each group that this node leads, and one for group 0 and the heads.
//!
//! `chain` stores a group's bases and entries, `head` joins the groups' positions, `expiry` deletes what no restore can
//! need, `blocking` replaces an archive that has filled the drives, and `ages` measures how far behind all that is.
//! `trend` decides when a new base is smaller, `removals` gets purged data out of the archive, and `salvage` repairs from it.
//! Decision 0026 has the design.

mod ages;
mod blocking;
mod chain;
mod expiry;
mod head;
mod removals;
mod salvage;
mod trend;
mod waiting;

pub(crate) use expiry::{delete_other_lineages, superseded};
pub(crate) use waiting::Ages;

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::archive::ArchiveState;
use ashlar_placement::Phase;
use ashlar_types::{Feature, GroupId};
use blocking::Blocking;
use chain::Chain;
use expiry::Expiry;
use head::Heads;
use std::time::Duration;

/// Between two looks at the replica's counts, which are in memory.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The same while slices arrive, each of which waits for the archive.
const SLICE_INTERVAL: Duration = Duration::from_millis(10);
const SLICES_END_AFTER: Duration = Duration::from_secs(5);
/// The pause between two steps of a search for damaged small objects.
const SALVAGE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "copies each metadata group and its changes to the drives, for a restore without a backup";
    spec_of("metadata-archive", purpose, Scope::LedGroup)
}

pub(crate) fn heads_spec() -> Spec<Context> {
    let purpose = "archives metadata group 0, and records the states that can be restored from the drives";
    spec_of("archive-heads", purpose, Scope::SystemLeader)
}

fn spec_of(name: &'static str, purpose: &'static str, scope: Scope) -> Spec<Context> {
    let make = |_: &Context, group, _: &Record| Archiver { group: GroupId(group), ..Archiver::default() };
    Spec {
        // Garbage collection and slices wait for it.
        pausing: Pausing::Never,
        is_parallel: true,
        retry_max: Duration::from_secs(2),
        ..Spec::new(name, purpose, "bytes", scope, make)
    }
}

#[derive(Default)]
struct Archiver {
    group: GroupId,
    chain: Chain,
    heads: Heads,
    expiry: Expiry,
    blocking: Blocking,
    salvage: salvage::Search,
    /// The count of the last `Take`, and when it was first seen.
    last_take: Option<(u64, Duration)>,
}

impl Job<Context> for Archiver {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (group, member) = (self.group, &context.member);
        let (map, idle) = (member.map.borrow().clone(), Step::Idle { again: CHECK_INTERVAL });
        let tables = member.metadata_node.tables(group);
        let is_ready = map.phase == Phase::Ready
            && !map.growth.new_groups.contains_key(&group)
            && tables.is_some_and(|tables| {
                Feature::MetadataArchive.is_enabled_at(tables.group_state().feature_level)
            });
        let Some(state) = member.local_archive_of(group).filter(|_| is_ready && member.upkeep.is_known())
        else {
            return Ok(idle);
        };
        context.archive_ages.observe(context, group, &state);
        // After a start, group 0 may have its leader before the others. `status` reports groups that stay without one.
        if group == GroupId::SYSTEM && chain::host(context).is_err() {
            return Ok(idle);
        }
        let again = self.interval(context, &state);
        let written = match member.archive_window() {
            None => self.chain.end(context, group, state).await,
            Some(_) if group == GroupId::SYSTEM => {
                Box::pin(self.heads.step(context, &mut self.chain, state)).await
            }
            Some(_) => Box::pin(self.chain.step(context, group, state)).await.map(drop),
        };
        context.archive_ages.note_space(group, self.chain.is_full);
        batch.done = self.chain.take_written();
        // A damaged small object fails a base, so this runs after a failed write too.
        Box::pin(self.salvage.step(context, group)).await;
        // Full drives fail the write, and only expiry makes room.
        let expired = if group == GroupId::SYSTEM { Ok(()) } else { Box::pin(self.expire(context)).await };
        written.and(expired)?;
        let again = if self.salvage.is_running() { again.min(SALVAGE_INTERVAL) } else { again };
        Ok(match self.chain.next_part_in(context) {
            Some(pause) => Step::Idle { again: pause.min(again) },
            None => Step::Passed { again },
        })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }

    fn backlog(&self, context: &Context) -> Backlog {
        context.archive_ages.backlog(context, self.group)
    }
}

impl Archiver {
    async fn expire(&mut self, context: &Context) -> Result<(), JobError> {
        let (group, chain) = (self.group, &self.chain);
        let (sizes, is_idle) = (chain.sizes, chain.is_full || chain.next_part_in(context).is_none());
        self.expiry.step(context, group, sizes.archive, self.salvage.is_running()).await?;
        self.chain.trend.is_pressed = self.expiry.is_pressed;
        self.blocking.step(context, group, sizes, self.expiry.is_trimmed && is_idle).await
    }

    fn interval(&mut self, context: &Context, state: &ArchiveState) -> Duration {
        let (now, take) = (context.now(), state.changes.last_take);
        if take > 0 && self.last_take.is_none_or(|(known, _)| known != take) {
            self.last_take = Some((take, now));
        }
        if self.last_take.is_some_and(|(_, at)| now < at + SLICES_END_AFTER) {
            SLICE_INTERVAL
        } else {
            CHECK_INTERVAL
        }
    }
}
