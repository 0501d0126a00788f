//! When the garbage of the groups that this node leads is collected: after the read grace, and earlier while the store is
//! short of space.
//!
//! Early collection leaves out what a reader holds (`datapath/src/garbage/early.rs` has the argument) and what a backup of the
//! metadata needs:
//!  - the copy that a single node keeps on its drives: garbage goes only after a copy that does not name it, and a new copy is
//!    asked for. While copies fail, the full grace holds;
//!  - the newest backup that an operator made: for one read grace, everything that was deleted after it began;
//!  - blobs that transitions replaced are no garbage until the backup grace is over.
//!
//! One task does both kinds of pass. Two passes at once could delete a shard again after its slot was filled on that drive.

use super::groups;
use crate::{context::Context, housekeeping::backup_grace::BackupGrace};
use ashlar_catalog::command::FEATURE_LEVEL_GUARDS;
use ashlar_datapath::{EARLY_GRACE, HoldsTaken};
use ashlar_member::shards::fill::DriveSeen;
use ashlar_placement::DriveState;
use ashlar_types::{GroupId, ObjectError, Timestamp};
use futures_util::future::join_all;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Garbage is looked for this many times within the grace it is kept.
const LOOKS_PER_GRACE: u32 = 4;
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Between two looks at the space and at the grace; drives are reported as often.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let mut last_pass: Option<Duration> = None;
    let mut refusals = 0;
    while let Some(context) = node.upgrade() {
        let clock = Arc::clone(&context.member.env.clock);
        let grace = Duration::from_millis(context.member.map.borrow().read_grace_ms);
        let interval = (grace / LOOKS_PER_GRACE).clamp(INTERVAL_MIN, INTERVAL_MAX);
        if last_pass.is_none_or(|last| clock.monotonic() >= last + interval) {
            collect(&context, grace).await;
            last_pass = Some(clock.monotonic());
        }
        let refused: u64 = context.member.drives.iter().map(|(_, store)| store.refusals()).sum();
        let has_refused = std::mem::replace(&mut refusals, refused) < refused;
        if grace > EARLY_GRACE && (has_refused || is_short(&context)) {
            collect_early(&context, grace).await;
        }
        drop(context);
        clock.sleep(interval.min(SPACE_INTERVAL)).await;
    }
}

fn led_groups(context: &Context) -> impl Iterator<Item = GroupId> {
    groups(context).into_iter().filter(|group| *group != GroupId::SYSTEM && context.member.leads(*group))
}

/// Until nothing is due in any group that this node leads.
async fn collect(context: &Context, grace: Duration) {
    for group in led_groups(context) {
        while context.member.leads(group) {
            // A copy of the metadata that is restored must not name what is gone.
            let Some(grace) = context.copies.grace(grace, context.member.env.clock.monotonic()) else {
                return;
            };
            match context.member.store.collect_garbage(group, grace).await {
                Ok(0) => break,
                Ok(rows) => tracing::debug!(group = group.0, rows, "garbage collected"),
                Err(error) => {
                    tracing::debug!(group = group.0, %error, "garbage stays for the next pass");
                    break;
                }
            }
        }
    }
}

/// Whether a drive of the cluster that is in use is full or nearly so.
fn is_short(context: &Context) -> bool {
    let map = context.member.map.borrow().clone();
    let health = &context.member.health;
    let in_use =
        map.drives.iter().filter(|(_, drive)| drive.state == DriveState::In && health.is_up(drive.node));
    in_use
        .filter_map(|(id, _)| health.drive(*id))
        .any(|drive| matches!(DriveSeen::of(drive), DriveSeen::NearlyFull | DriveSeen::Full))
}

/// One pass over the groups that have garbage, the one with the oldest first.
async fn collect_early(context: &Context, grace: Duration) {
    let oldest = |group| Some((context.member.health.work(group)?.oldest_garbage?, group));
    let mut waiting: Vec<(Timestamp, GroupId)> = led_groups(context).filter_map(oldest).collect();
    if waiting.is_empty() || context.member.map.borrow().feature_level < FEATURE_LEVEL_GUARDS {
        return;
    }
    waiting.sort_unstable();
    context.copies.ask_for_one();
    let waits =
        waiting.into_iter().map(async |(_, group)| (group, context.member.store.wait_for_holds(group).await));
    for (group, taken) in join_all(waits).await {
        let collected = match taken {
            Ok(Some(taken)) if context.member.leads(group) => collect_unneeded(context, taken, grace).await,
            Ok(_) => Ok(0),
            Err(error) => Err(error),
        };
        match collected {
            Ok(0) => {}
            Ok(rows) => {
                tracing::info!(
                    group = group.0,
                    rows,
                    "space is short: garbage was collected before its read grace"
                );
            }
            Err(error) => tracing::debug!(group = group.0, %error, "garbage stays for the next pass"),
        }
    }
}

/// Collects what no backup of the metadata needs; returns how many rows.
async fn collect_unneeded(
    context: &Context,
    taken: HoldsTaken,
    grace: Duration,
) -> Result<usize, ObjectError> {
    // Another node may just have made a backup.
    context.member.refresh_upkeep().await;
    let clock = &context.member.env.clock;
    let (Some(backups), Some(copy_age)) =
        (BackupGrace::of(&context.member.upkeep), context.copies.needed_for(clock.monotonic()))
    else {
        return Ok(0);
    };
    let taken = taken.older_than(copy_age);
    let taken = backups.needs_garbage_from(grace, clock.wall()).map_or(taken, |began| taken.before(began));
    context.member.store.collect_garbage_early(taken).await
}
