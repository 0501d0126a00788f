//! Repairs the damaged small objects of a replica with copies from other replicas, while it keeps serving.
//!
//! The store verifies each copy by its digest. So the other replica may lag, be a learner or be reinstalling, and no quorum is needed.

use super::{
    MetadataNode,
    peer::{Answer, Question, ask, ask_other},
};
use crate::raft::replica::Replica;
use ashlar_catalog::state::DamagedVersions;
use ashlar_placement::{ClusterMap, Group};
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, NodeId};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};

/// Their values have at most 4 MiB.
const KEYS_MAX: usize = 256;
const ASK_LIMIT: Duration = Duration::from_secs(2);
/// The deadline for a replica's list of damaged versions, which may need thousands of lookups.
const LIST_LIMIT: Duration = Duration::from_secs(10);

pub(super) async fn repair(node: &MetadataNode, map: &ClusterMap, group: &Group, replica: &Replica) {
    for other in group.voters.iter().chain(&group.learners).filter(|other| other.node != replica.id.node) {
        // All of them, because the first ones may be damaged on every replica. The store limits their number.
        for keys in replica.state().damaged_values(usize::MAX).chunks(KEYS_MAX) {
            let question = Question::Values { group: replica.group, keys: keys.to_vec() };
            let Some(Answer::Values(rows)) = ask_other(node, map, other.node, &question, ASK_LIMIT).await
            else {
                break;
            };
            let state = replica.state_shared();
            // A store that fails logs that itself.
            let repairing = node.shared.query_pool.run(move || {
                rows.iter().filter(|(key, value)| matches!(state.repair_value(key, value), Ok(true))).count()
            });
            if let Ok(objects @ 1..) = repairing.await {
                replica.metrics().digest_mismatches.increment(1);
                let (group, from) = (replica.group, other.node);
                tracing::warn!(%group, %from, objects, "repaired damaged small objects; check the metadata disk");
            }
        }
    }
}

/// The rows among `keys` that this node can read.
pub(super) async fn read(node: &MetadataNode, group: GroupId, keys: Vec<Bytes>) -> Answer {
    let replaced = || lock(&node.reinstalling).get(&group)?.upgrade();
    let Some(state) = node.replica(group).map(|replica| replica.state_shared()).or_else(replaced) else {
        return Answer::NotHere;
    };
    let reading = node.shared.query_pool.run(move || {
        let keys = keys.into_iter().take(KEYS_MAX);
        keys.filter_map(|key| state.value_for_repair(&key).map(|value| (key, value))).collect()
    });
    reading.await.map_or(Answer::NotHere, Answer::Values)
}

pub(super) async fn damaged(node: &MetadataNode, group: GroupId) -> Answer {
    let Some(state) = node.replica(group).map(|replica| replica.state_shared()) else {
        return Answer::NotHere;
    };
    let listing = node.shared.query_pool.run(move || state.damaged_versions());
    listing.await.ok().and_then(Result::ok).map_or(Answer::NotHere, Answer::Damaged)
}

impl MetadataNode {
    /// The small objects that are damaged on all of `nodes`. Fails with a node that gave no list, and may have good copies.
    pub async fn damaged_on_all(
        self: &Arc<Self>,
        group: GroupId,
        nodes: &[NodeId],
    ) -> Result<DamagedVersions, NodeId> {
        let map = Arc::clone(&self.map.borrow());
        let mut common: Option<DamagedVersions> = None;
        for node in nodes {
            let answer = ask(self, &map, *node, &Question::Damaged { group }, LIST_LIMIT).await;
            let Some(Answer::Damaged(mut own)) = answer else { return Err(*node) };
            if let Some(earlier) = common {
                // A lagging replica may call a version visible that is hidden by now, and whose id is its successor's.
                own.versions.retain(|row, version| earlier.versions.get(row) == Some(version));
                own.is_truncated |= earlier.is_truncated;
                own.not_in_archive.extend(earlier.not_in_archive);
            }
            common = Some(own);
        }
        Ok(common.unwrap_or_default())
    }
}
