//! What a node does unasked: works off the garbage of groups it leads, makes their missing shards again, finishes bucket
//! creates and deletes whose gateway died, carries out lifecycle rules, raises the feature level of groups to the map's, walks them for crowded slots, moves
//! slots off drives that are to be left, reads its drives again, compares what they have with what metadata names, and keeps its health view of itself fresh.

pub mod backup_grace;
mod books;
mod garbage;
mod keys;
mod levels;
pub mod metadata_copy;
mod moves;
mod older_maps;
mod policies;
mod scrub;
pub mod transfers;
mod unnamed;

pub use unnamed::Deleting;

use crate::{context::Context, lifecycle, work};
use ashlar_catalog::command::TransferKind;
use ashlar_member::config::VaultConfig;
use ashlar_runtime::TaskSet;
use ashlar_types::{GroupId, ObjectError};
use std::{sync::Arc, time::Duration};

/// Between two looks at this node's own drives and replicas.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// After each step of a look at many shards, also where no client is.
const STEP_PAUSE: Duration = Duration::from_millis(20);

/// The tasks hold the node weakly: they end with it.
pub fn start(context: &Arc<Context>, vault: &VaultConfig, tasks: &TaskSet) {
    let env = context.member.env.clone();

    let node = Arc::downgrade(context);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("report", async move {
        while let Some(context) = node.upgrade() {
            context.member.measure_drives();
            context.member.report();
            drop(context);
            clock.sleep(REPORT_INTERVAL).await;
        }
    }));

    tasks.push(env.tasks.spawn("garbage", garbage::keep(Arc::downgrade(context))));

    let times = context.member.times;
    let node = Arc::downgrade(context);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("groups", async move {
        loop {
            clock.sleep(times.groups).await;
            let Some(context) = node.upgrade() else { return };
            for group in groups(&context).into_iter().filter(|group| context.member.leads(*group)) {
                if let Err(error) = finish_buckets(&context, group).await {
                    tracing::warn!(%error, group = group.0, "half-made buckets could not be finished; trying again");
                }
            }
        }
    }));

    let node = Arc::downgrade(context);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("repair", async move {
        loop {
            clock.sleep(times.repair).await;
            let Some(context) = node.upgrade() else { return };
            repair(&context).await;
        }
    }));

    tasks.push(env.tasks.spawn("metadata-copies", metadata_copy::keep(Arc::downgrade(context))));
    if context.member.store.keyring().is_locked() {
        tasks.push(env.tasks.spawn("vault", keys::unlock_by_vault(Arc::downgrade(context), vault.clone())));
    }
    if context.member.key_file.is_some() {
        tasks.push(env.tasks.spawn("key-use", keys::note_use(Arc::downgrade(context))));
    }
    tasks.push(env.tasks.spawn("policies", policies::watch(Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("work", work::count(env.clone(), Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("lifecycle", lifecycle::keep(Arc::downgrade(context))));
    for kind in [TransferKind::Transition, TransferKind::Restore, TransferKind::Release] {
        tasks.push(env.tasks.spawn("transfers", transfers::keep(Arc::downgrade(context), kind)));
    }
    tasks.push(env.tasks.spawn("levels", levels::keep(Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("moves", moves::keep(Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("scrub", scrub::keep(Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("books", books::keep(Arc::downgrade(context))));
    tasks.push(env.tasks.spawn("unnamed", unnamed::keep(Arc::downgrade(context))));
}

/// After a step of work that began then: clients come first.
pub(crate) async fn give_way(context: &Context, began: Duration) {
    let clock = &context.member.env.clock;
    context.member.store.rest(clock.monotonic().saturating_sub(began)).await;
    clock.sleep(STEP_PAUSE).await;
}

fn groups(context: &Context) -> Vec<GroupId> {
    context.member.map.borrow().groups.keys().copied().collect()
}

/// Creates are finished where the directory is led, deletes where the bucket is.
async fn finish_buckets(context: &Context, group: GroupId) -> Result<(), ObjectError> {
    if group == GroupId::SYSTEM {
        context.gateway.buckets.finish_reserved().await
    } else {
        context.gateway.buckets.finish_sealed(group).await
    }
}

/// One pass over what is not as it should be in the groups that this node leads: objects that miss most first.
pub async fn repair(context: &Context) {
    for group in groups(context).into_iter().filter(|group| *group != GroupId::SYSTEM) {
        let worst =
            context.member.health.work(group).map_or(1, |work| usize::from(work.worst_missing).max(1));
        for least in (1..=worst).rev() {
            repair_group(context, group, least).await;
        }
    }
}

async fn repair_group(context: &Context, group: GroupId, least: usize) {
    let (mut after, mut repaired) = (None, 0);
    while context.member.leads(group) {
        let at_once = context.member.upkeep.pace().repairs(context.member.store.background_share() == 100);
        match context.member.store.repair(group, after, at_once, least).await {
            Ok(page) => {
                repaired += page.repaired;
                after = page.next;
            }
            Err(error) => {
                tracing::debug!(group = group.0, %error, "repair goes on with the next pass");
                break;
            }
        }
        if after.is_none() {
            break;
        }
    }
    if repaired > 0 {
        tracing::info!(group = group.0, shards = repaired, "missing shards were made again");
    }
}
