//! What waits to be done in the metadata groups, in numbers: each leader counts its own groups' rows, and
//! tells them with the answer to a ping.

use crate::context::Context;
use ashlar_catalog::{
    command::{FEATURE_LEVEL_GUARDS, FEATURE_LEVEL_UPKEEP},
    query::{Answer, Query, Work},
};
use ashlar_member::shards::work::{none, sum};
use ashlar_placement::ClusterMap;
use ashlar_runtime::Env;
use ashlar_types::{GroupId, NodeId};
use metrics::gauge;
use std::{sync::Weak, time::Duration};

/// Between two counts: a person who looks sees what has changed, and the groups hardly notice.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);
const COUNT_DEADLINE: Duration = Duration::from_secs(5);

/// Counts until the node ends.
pub(crate) async fn count(env: Env, node: Weak<Context>) {
    while let Some(context) = node.upgrade() {
        let led = count_once(&context).await;
        record(context.member.identity.node, &led);
        drop(context);
        env.clock.sleep(COUNT_INTERVAL).await;
    }
}

async fn count_once(context: &Context) -> Work {
    let map = context.member.map.borrow().clone();
    let mut led = none();
    // Older builds do not know the question; a replica of theirs may be asked until the level says that there
    // is none.
    if map.feature_level < FEATURE_LEVEL_UPKEEP {
        return Work::default();
    }
    for group in
        map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM && context.member.leads(*group))
    {
        match context.member.metadata.query(group, Query::Work, COUNT_DEADLINE).await {
            Ok(Answer::Work(work)) => {
                let work = Work { garbage_bytes: garbage_bytes(context, &map, group).await, ..work };
                context.member.health.set_work(group, work);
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
async fn garbage_bytes(context: &Context, map: &ClusterMap, group: GroupId) -> Option<u64> {
    if map.feature_level < FEATURE_LEVEL_GUARDS {
        return None;
    }
    let answer = context.member.metadata.query(group, Query::GarbageSize, COUNT_DEADLINE).await;
    let Ok(Answer::GarbageSize(size)) = answer else { return None };
    size?.into_iter().try_fold(0_u64, |sum, (profile, size)| {
        Some(sum.saturating_add(size / u64::from(map.profiles.get(&profile)?.k())))
    })
}

/// What waits in the metadata groups that this node leads; the sum over all nodes is the cluster's.
/// `node_repair_slots` by `reason`: shards that are missing, or that share a failure domain with too many of
/// their object.
/// `node_garbage_rows`: deleted and replaced objects whose shards are still there.
/// `node_work_unknown`: 1 while older data is still being looked at, so that there may be more to repair.
fn record(node: NodeId, work: &Work) {
    let node = node.to_string();
    let repair = |reason| gauge!("node_repair_slots", "node" => node.clone(), "reason" => reason);
    repair("missing").set(work.missing_slots as f64);
    repair("crowded").set(work.crowded_slots as f64);
    gauge!("node_garbage_rows", "node" => node.clone()).set(work.garbage_rows as f64);
    gauge!("node_work_unknown", "node" => node).set(f64::from(u8::from(!work.walked)));
}
