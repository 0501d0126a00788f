//! What a node does unasked: works off the garbage of groups it leads, makes their missing shards again, finishes bucket
//! creates and deletes whose gateway died, carries out lifecycle rules, raises the feature level of groups to the map's, walks them for crowded slots, moves
//! slots off drives that are to be left, reads its drives again, compares what they have with what metadata names, and keeps its health view of itself fresh.

mod books;
mod garbage;
mod levels;
mod moves;
mod older_maps;
mod scrub;
pub mod transfers;
mod unnamed;

pub(crate) use unnamed::Deleting;

use crate::{compose::running::Running, lifecycle, metrics};
use ashlar_catalog::{
    MetadataApi,
    command::{Command, TransferKind},
    query::{Answer, Query},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_runtime::TaskSet;
use ashlar_types::{GroupId, ObjectError};
use std::{sync::Arc, time::Duration};

/// Between two looks at this node's own drives and replicas.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two looks at what Prometheus is told of the cluster: it asks about as often.
const CONDITION_INTERVAL: Duration = Duration::from_secs(5);
const LEVEL_DEADLINE: Duration = Duration::from_secs(10);
/// After each step of a look at many shards, also where no client is.
const STEP_PAUSE: Duration = Duration::from_millis(20);

/// The tasks hold the node weakly: they end with it.
pub fn start(running: &Arc<Running>, tasks: &TaskSet) {
    let env = running.env.clone();

    let node = Arc::downgrade(running);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("report", async move {
        while let Some(running) = node.upgrade() {
            running.measure_drives();
            running.report();
            drop(running);
            clock.sleep(REPORT_INTERVAL).await;
        }
    }));

    let node = Arc::downgrade(running);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("condition", async move {
        while let Some(running) = node.upgrade() {
            metrics::condition(&running);
            if let Ok(usage) = running.env.disk.usage(&running.data_dir) {
                metrics::metadata_space(running.identity.node, usage.available_bytes);
            }
            drop(running);
            clock.sleep(CONDITION_INTERVAL).await;
        }
    }));

    tasks.push(env.tasks.spawn("garbage", garbage::keep(Arc::downgrade(running))));

    let times = running.times;
    let node = Arc::downgrade(running);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("groups", async move {
        loop {
            clock.sleep(times.groups).await;
            let Some(running) = node.upgrade() else { return };
            for group in groups(&running).into_iter().filter(|group| running.leads(*group)) {
                if let Err(error) = finish_buckets(&running, group).await {
                    tracing::warn!(%error, group = group.0, "half-made buckets could not be finished; trying again");
                }
            }
        }
    }));

    let node = Arc::downgrade(running);
    let clock = Arc::clone(&env.clock);
    tasks.push(env.tasks.spawn("repair", async move {
        loop {
            clock.sleep(times.repair).await;
            let Some(running) = node.upgrade() else { return };
            repair(&running).await;
        }
    }));

    tasks.push(env.tasks.spawn("lifecycle", lifecycle::keep(Arc::downgrade(running))));
    for kind in [TransferKind::Transition, TransferKind::Restore, TransferKind::Release] {
        tasks.push(env.tasks.spawn("transfers", transfers::keep(Arc::downgrade(running), kind)));
    }
    tasks.push(env.tasks.spawn("levels", levels::keep(Arc::downgrade(running))));
    tasks.push(env.tasks.spawn("moves", moves::keep(Arc::downgrade(running))));
    tasks.push(env.tasks.spawn("scrub", scrub::keep(Arc::downgrade(running))));
    tasks.push(env.tasks.spawn("books", books::keep(Arc::downgrade(running))));
    tasks.push(env.tasks.spawn("unnamed", unnamed::keep(Arc::downgrade(running))));
}

/// After a step of work that began then: clients come first.
pub(crate) async fn give_way(running: &Running, began: Duration) {
    let clock = &running.env.clock;
    running.store.rest(clock.monotonic().saturating_sub(began)).await;
    clock.sleep(STEP_PAUSE).await;
}

fn groups(running: &Running) -> Vec<GroupId> {
    running.map.borrow().groups.keys().copied().collect()
}

/// Creates are finished where the directory is led, deletes where the bucket is.
async fn finish_buckets(running: &Running, group: GroupId) -> Result<(), ObjectError> {
    if group == GroupId::SYSTEM {
        running.buckets.finish_reserved().await
    } else {
        running.buckets.finish_sealed(group).await
    }
}

/// The map says what the whole cluster understands; each group is told by its leader.
pub(crate) async fn raise_level(running: &Running, group: GroupId) -> Result<(), ObjectError> {
    let level = running.map.borrow().feature_level;
    let answer = running.metadata.query(group, Query::GroupState, LEVEL_DEADLINE).await;
    let Answer::GroupState(state) = answer.map_err(query_error)? else {
        return Err(ObjectError::Internal("a group gave another answer than asked"));
    };
    if state.feature_level < level {
        let command = Command::SetFeatureLevel { level };
        let outcome = running.metadata.propose(group, None, command, LEVEL_DEADLINE).await;
        outcome.map_err(propose_error)?.map_err(object_error)?;
        tracing::info!(group = group.0, level, "feature level raised");
    }
    Ok(())
}

/// One pass over what is not as it should be in the groups that this node leads: objects that miss most first.
pub async fn repair(running: &Running) {
    for group in groups(running).into_iter().filter(|group| *group != GroupId::SYSTEM) {
        let worst = running.health.work(group).map_or(1, |work| usize::from(work.worst_missing).max(1));
        for least in (1..=worst).rev() {
            repair_group(running, group, least).await;
        }
    }
}

async fn repair_group(running: &Running, group: GroupId, least: usize) {
    let (mut after, mut repaired) = (None, 0);
    while running.leads(group) {
        let at_once = running.upkeep.pace().repairs(running.store.background_share() == 100);
        match running.store.repair(group, after, at_once, least).await {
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
