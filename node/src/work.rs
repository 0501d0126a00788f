//! What waits to be done in the metadata groups, in numbers: each leader counts its own groups' rows, and
//! tells them with the answer to a ping.

use crate::{metrics, running::Running, shards::health::Health};
use ashlar_catalog::{
    MetadataApi,
    command::{FEATURE_LEVEL_GUARDS, FEATURE_LEVEL_UPKEEP},
    query::{Answer, Query, Work},
};
use ashlar_placement::ClusterMap;
use ashlar_proto::node::GroupWork;
use ashlar_runtime::Env;
use ashlar_types::{GroupId, Timestamp};
use std::{sync::Weak, time::Duration};

/// Between two counts: a person who looks sees what has changed, and the groups hardly notice.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);
const COUNT_DEADLINE: Duration = Duration::from_secs(5);

/// Counts until the node ends.
pub(crate) async fn count(env: Env, node: Weak<Running>) {
    while let Some(running) = node.upgrade() {
        let led = count_once(&running).await;
        metrics::work(running.identity.node, &led);
        drop(running);
        env.clock.sleep(COUNT_INTERVAL).await;
    }
}

async fn count_once(running: &Running) -> Work {
    let map = running.map.borrow().clone();
    let mut led = none();
    // Older builds do not know the question; a replica of theirs may be asked until the level says that there
    // is none.
    if map.feature_level < FEATURE_LEVEL_UPKEEP {
        return Work::default();
    }
    for group in map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM && running.leads(*group))
    {
        match running.metadata.query(group, Query::Work, COUNT_DEADLINE).await {
            Ok(Answer::Work(work)) => {
                let work = Work { garbage_bytes: garbage_bytes(running, &map, group).await, ..work };
                running.health.set_work(group, work);
                led = sum(led, work);
            }
            Ok(other) => tracing::warn!(?other, group = group.0, "a group gave another answer than asked"),
            // It may be electing; the last count stays until the next one.
            Err(error) => {
                led.walked = false;
                tracing::debug!(%error, group = group.0, "waiting work could not be counted");
            }
        }
    }
    led
}

/// Space on drives that the garbage of a group takes; `None`: not known.
async fn garbage_bytes(running: &Running, map: &ClusterMap, group: GroupId) -> Option<u64> {
    if map.feature_level < FEATURE_LEVEL_GUARDS {
        return None;
    }
    let answer = running.metadata.query(group, Query::GarbageSize, COUNT_DEADLINE).await;
    let Ok(Answer::GarbageSize(size)) = answer else { return None };
    size?.into_iter().try_fold(0_u64, |sum, (profile, size)| {
        Some(sum.saturating_add(size / u64::from(map.profiles.get(&profile)?.k())))
    })
}

/// Of no group: what a sum begins with.
pub(crate) fn none() -> Work {
    Work { walked: true, exact: true, garbage_bytes: Some(0), ..Work::default() }
}

/// Of two groups together.
pub(crate) fn sum(a: Work, b: Work) -> Work {
    Work {
        missing_slots: a.missing_slots + b.missing_slots,
        crowded_slots: a.crowded_slots + b.crowded_slots,
        worst_missing: a.worst_missing.max(b.worst_missing),
        repair_chunks: a.repair_chunks + b.repair_chunks,
        garbage_rows: a.garbage_rows + b.garbage_rows,
        garbage_bytes: a.garbage_bytes.zip(b.garbage_bytes).map(|(a, b)| a.saturating_add(b)),
        oldest_garbage: a.oldest_garbage.into_iter().chain(b.oldest_garbage).min(),
        walked: a.walked && b.walked,
        exact: a.exact && b.exact,
    }
}

pub(crate) fn to_wire(health: &Health, group: GroupId) -> Option<GroupWork> {
    let work = health.work(group)?;
    Some(GroupWork {
        missing_slots: work.missing_slots,
        crowded_slots: work.crowded_slots,
        worst_missing: work.worst_missing.into(),
        repair_chunks: work.repair_chunks,
        garbage_rows: work.garbage_rows,
        garbage_bytes: work.garbage_bytes,
        oldest_garbage_ms: work.oldest_garbage.map(|oldest| oldest.0),
        walked: work.walked,
        exact: work.exact,
    })
}

pub(crate) fn from_wire(work: &GroupWork) -> Work {
    Work {
        missing_slots: work.missing_slots,
        crowded_slots: work.crowded_slots,
        // A chunk has no more than 32 slots.
        worst_missing: u8::try_from(work.worst_missing).unwrap_or(u8::MAX),
        repair_chunks: work.repair_chunks,
        garbage_rows: work.garbage_rows,
        garbage_bytes: work.garbage_bytes,
        oldest_garbage: work.oldest_garbage_ms.map(Timestamp),
        walked: work.walked,
        exact: work.exact,
    }
}
