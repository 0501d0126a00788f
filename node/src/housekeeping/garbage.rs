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
use crate::{backup::grace::BackupGrace, compose::running::Running, shards::fill::DriveSeen};
use ashlar_catalog::command::FEATURE_LEVEL_GUARDS;
use ashlar_datapath::{EARLY_GRACE, HoldsTaken};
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
pub(super) async fn keep(node: Weak<Running>) {
    let mut last_pass: Option<Duration> = None;
    let mut refusals = 0;
    while let Some(running) = node.upgrade() {
        let clock = Arc::clone(&running.env.clock);
        let grace = Duration::from_millis(running.map.borrow().read_grace_ms);
        let interval = (grace / LOOKS_PER_GRACE).clamp(INTERVAL_MIN, INTERVAL_MAX);
        if last_pass.is_none_or(|last| clock.monotonic() >= last + interval) {
            collect(&running, grace).await;
            last_pass = Some(clock.monotonic());
        }
        let refused: u64 = running.drives.iter().map(|(_, store)| store.refusals()).sum();
        let has_refused = std::mem::replace(&mut refusals, refused) < refused;
        if grace > EARLY_GRACE && (has_refused || is_short(&running)) {
            collect_early(&running, grace).await;
        }
        drop(running);
        clock.sleep(interval.min(SPACE_INTERVAL)).await;
    }
}

fn led_groups(running: &Running) -> impl Iterator<Item = GroupId> {
    groups(running).into_iter().filter(|group| *group != GroupId::SYSTEM && running.leads(*group))
}

/// Until nothing is due in any group that this node leads.
async fn collect(running: &Running, grace: Duration) {
    for group in led_groups(running) {
        while running.leads(group) {
            // A copy of the metadata that is restored must not name what is gone.
            let Some(grace) = running.copies.grace(grace, running.env.clock.monotonic()) else { return };
            match running.store.collect_garbage(group, grace).await {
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
fn is_short(running: &Running) -> bool {
    let map = running.map.borrow().clone();
    let health = &running.health;
    let in_use =
        map.drives.iter().filter(|(_, drive)| drive.state == DriveState::In && health.is_up(drive.node));
    in_use
        .filter_map(|(id, _)| health.drive(*id))
        .any(|drive| matches!(DriveSeen::of(drive), DriveSeen::NearlyFull | DriveSeen::Full))
}

/// One pass over the groups that have garbage, the one with the oldest first.
async fn collect_early(running: &Running, grace: Duration) {
    let oldest = |group| Some((running.health.work(group)?.oldest_garbage?, group));
    let mut waiting: Vec<(Timestamp, GroupId)> = led_groups(running).filter_map(oldest).collect();
    if waiting.is_empty() || running.map.borrow().feature_level < FEATURE_LEVEL_GUARDS {
        return;
    }
    waiting.sort_unstable();
    running.copies.ask_for_one();
    let waits =
        waiting.into_iter().map(async |(_, group)| (group, running.store.wait_for_holds(group).await));
    for (group, taken) in join_all(waits).await {
        let collected = match taken {
            Ok(Some(taken)) if running.leads(group) => collect_unneeded(running, taken, grace).await,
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
    running: &Running,
    taken: HoldsTaken,
    grace: Duration,
) -> Result<usize, ObjectError> {
    // Another node may just have made a backup.
    running.refresh_upkeep().await;
    let clock = &running.env.clock;
    let (Some(backups), Some(copy_age)) =
        (BackupGrace::of(&running.upkeep), running.copies.needed_for(clock.monotonic()))
    else {
        return Ok(0);
    };
    let taken = taken.older_than(copy_age);
    let taken = backups.needs_garbage_from(grace, clock.wall()).map_or(taken, |began| taken.before(began));
    running.store.collect_garbage_early(taken).await
}
