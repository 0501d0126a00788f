//! What waits to be done in the metadata groups, in numbers: each leader counts its own groups' rows, and
//! tells them with the answer to a ping.

use crate::{metrics, running::Running, shards::health::Health};
use ashlar_catalog::{
    MetadataApi,
    command::FEATURE_LEVEL_UPKEEP,
    query::{Answer, Query, Work},
};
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
    let mut led = Work { walked: true, exact: true, ..Work::default() };
    // Older builds do not know the question; a replica of theirs may be asked until the level says that there
    // is none.
    if map.feature_level < FEATURE_LEVEL_UPKEEP {
        return Work::default();
    }
    for group in map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM && running.leads(*group))
    {
        match running.metadata.query(group, Query::Work, COUNT_DEADLINE).await {
            Ok(Answer::Work(work)) => {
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

/// Of two groups together.
pub(crate) fn sum(a: Work, b: Work) -> Work {
    Work {
        missing_slots: a.missing_slots + b.missing_slots,
        crowded_slots: a.crowded_slots + b.crowded_slots,
        worst_missing: a.worst_missing.max(b.worst_missing),
        repair_chunks: a.repair_chunks + b.repair_chunks,
        garbage_rows: a.garbage_rows + b.garbage_rows,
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
        garbage_bytes: None,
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
        oldest_garbage: work.oldest_garbage_ms.map(Timestamp),
        walked: work.walked,
        exact: work.exact,
    }
}
