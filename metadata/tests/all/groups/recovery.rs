//! A group that was restored or recovered on one node, beside a working majority of its earlier members.

use super::cluster::{Cluster, GROUP, make_bucket, partition, put, until, versions};
use ashlar_catalog::state::Restart;
use ashlar_metadata::node::Role;
use ashlar_placement::Group;
use ashlar_types::{Incarnation, NodeId};
use std::sync::Arc;

/// The one of these nodes that leads the group, and its term.
fn leader(cluster: &Cluster, among: &[u32]) -> Option<(NodeId, u64)> {
    let mut statuses = among.iter().filter_map(|number| cluster.member(*number).status(GROUP));
    statuses.find(|status| status.role == Role::Leader).map(|status| (status.replica.node, status.term))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_of_the_earlier_members_does_not_overwrite_the_recovered_replica() {
    let mut cluster = Cluster::of_three(super::usual).await;
    let (node, client) = (Arc::clone(&cluster.member(1).node), Arc::clone(&cluster.member(1).client));
    make_bucket(&client).await;
    partition(&client, put("kept", 1)).await.unwrap();
    cluster.settle(GROUP).await;
    let recovered = node.recover_group(GROUP, Incarnation(2), Restart::default()).await.unwrap();
    node.open_recovered(GROUP, recovered).await.unwrap();
    let recovered_term = until("the recovered replica leads", async || leader(&cluster, &[1])).await.1;

    // Raft accepts a leader only with a higher term.
    loop {
        let (number, term) = until("nodes 2 and 3 have a leader", async || leader(&cluster, &[2, 3])).await;
        if term > recovered_term {
            break;
        }
        cluster.stop(number).await;
        cluster.restart(number).await;
    }
    cluster
        .update_map(|map| drop(map.groups.insert(GROUP, Group { voters: vec![recovered], learners: vec![] })))
        .await;

    until("the earlier members retire", async || {
        [2, 3].iter().all(|number| cluster.member(*number).status(GROUP).is_none()).then_some(())
    })
    .await;
    let status = cluster.member(1).status(GROUP).unwrap();
    assert_eq!((status.term, status.voters), (recovered_term, vec![recovered]));
    assert_eq!(versions(&client).await, 1);
    partition(&client, put("later", 2)).await.unwrap();
    assert_eq!(versions(&client).await, 2);
}
