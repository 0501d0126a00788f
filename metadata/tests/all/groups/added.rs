//! Groups that are added to a running cluster.

use super::cluster::{Cluster, LIMIT, until};
use ashlar_catalog::{Ask, MetadataApi, ask};
use ashlar_placement::{Group, more_groups::open_group};
use ashlar_types::{GroupId, Incarnation, NodeId, ReplicaId};
use futures_util::FutureExt;

fn on_first_node() -> Group {
    Group { voters: vec![ReplicaId { node: NodeId(1), incarnation: Incarnation(2) }], learners: vec![] }
}

/// Returns when the new group answers.
async fn start(cluster: &Cluster, id: GroupId) {
    cluster
        .update_map(|map| {
            map.growth.new_groups.insert(id, on_first_node());
            map.growth.last_group = id.0;
        })
        .await;
    cluster.member(1).client.ask(id, ask::GroupState, LIMIT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_waits_for_the_map_that_opens_its_group() {
    let (cluster, id) = (Cluster::form(|_| {}).await, GroupId(1));
    start(&cluster, id).await;
    let mut beginning = cluster.member(1).client.begin(id);
    assert!((&mut beginning).now_or_never().is_none());
    cluster.update_map(|map| open_group(map, id)).await;
    beginning.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_group_without_its_replicas_is_not_initialized_again() {
    let (cluster, lost, later) = (Cluster::form(|_| {}).await, GroupId(1), GroupId(2));
    cluster.update_map(|map| drop(map.groups.insert(lost, on_first_node()))).await;
    // The life of another group shows that the node has followed the map several times.
    start(&cluster, later).await;
    cluster.update_map(|map| map.growth.new_groups.clear()).await;
    until("the replica of a dropped group ends", async || {
        cluster.member(1).status(later).is_none().then_some(())
    })
    .await;
    assert_eq!(cluster.member(1).status(lost).unwrap().last_log, None);
}
