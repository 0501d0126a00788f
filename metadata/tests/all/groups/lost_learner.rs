//! A former voter that has lost its files must not come back under its id, whatever map its node gets first.

use super::{
    cluster::{Cluster, GROUP, has_voters, replica, until},
    usual,
};
use ashlar_placement::{
    Group,
    planted::{Plant, plant},
};
use ashlar_types::{FEATURE_LEVEL, NodeId};

async fn returns_under_its_id(is_promoted: bool) -> bool {
    let mut cluster = Cluster::of_three(usual).await;
    let list = async |cluster: &Cluster, voters| {
        let group = Group {
            voters: (1..=voters).map(replica).collect(),
            learners: (voters + 1..=3).map(replica).collect(),
        };
        cluster.update_map(|map| drop(map.groups.insert(GROUP, group.clone()))).await;
    };
    cluster.update_map(|map| map.feature_level = FEATURE_LEVEL).await;
    list(&cluster, 2).await;
    until("node 3 is demoted", async || {
        cluster.live().all(|member| has_voters(member, GROUP, 2)).then_some(())
    })
    .await;
    let mut map = until("node 1 has that map", async || {
        Some((**cluster.member(1).node.watch_map().borrow()).clone())
            .filter(|map| map.groups[&GROUP].voters.len() == 2)
    })
    .await;
    cluster.stop(NodeId(3)).await;
    std::fs::remove_dir_all(cluster.dirs[2].path()).unwrap();
    cluster.restart(NodeId(3)).await;
    // Only this node hears of the promotion, so Raft cannot follow it first.
    if is_promoted {
        map.groups.insert(GROUP, Group { voters: (1..=3).map(replica).collect(), learners: vec![] });
    }
    // The node must not follow a later map, which lists the replacement.
    map.epoch.0 += 100;
    cluster.member(3).node.set_map_hint(map);
    until("node 3 decides", async || cluster.member(3).status(GROUP)).await;
    // Its status would not show this for long: the leader's first message reveals the missing entries.
    cluster.dir(NodeId(3), GROUP).exists()
}

/// One test, because a planted bug is in the whole process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_learner_is_replaced_also_if_it_is_promoted_or_unknown_at_the_start() {
    for (is_promoted, bug) in [(true, Plant::PromotedLearnerReturns), (false, Plant::UnknownLearnerReturns)] {
        plant(Some(bug));
        assert!(returns_under_its_id(is_promoted).await, "{bug:?} is not caught");
        plant(None);
        assert!(!returns_under_its_id(is_promoted).await, "as with {bug:?}");
    }
}
