//! A backup on a node without a replica of a group has all changes that were acknowledged before it.

use super::{
    cluster::{Cluster, GROUP, make_bucket, partition, put},
    usual,
};
use ashlar_metadata::node::copying::Kept;
use ashlar_types::NodeId;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_is_behind_is_not_backed_up() {
    let (mut cluster, dir) = (Cluster::of_three(usual).await, tempfile::tempdir().unwrap());
    make_bucket(&cluster.member(1).client).await;
    cluster.settle(GROUP).await;
    cluster.join().await;
    cluster.stop(NodeId(2)).await;
    partition(&cluster.member(1).client, put("latest-key", 1)).await.unwrap();
    cluster.stop(NodeId(1)).await;
    cluster.stop(NodeId(3)).await;
    cluster.restart(NodeId(2)).await;
    let back_up =
        async |cluster: &Cluster| cluster.member(4).node.copy(GROUP, dir.path().into(), Kept::Verified).await;
    back_up(&cluster).await.unwrap_err();

    cluster.restart(NodeId(3)).await;
    cluster.leader(GROUP).await;
    let copy = std::fs::read(dir.path().join(back_up(&cluster).await.unwrap().name)).unwrap();
    assert!(String::from_utf8_lossy(&copy).contains("latest-key"));
}
