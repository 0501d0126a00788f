//! Logs that are purged before they have the entries for a snapshot.

use super::cluster::{Cluster, GROUP, make_bucket, partition, put, until, versions};
use ashlar_metadata::MetadataConfig;
use ashlar_types::NodeId;

const SEGMENT_BYTES: u64 = 64 << 10;

fn small_segments(config: &mut MetadataConfig) {
    (config.log.segment_bytes, config.log.first_segment_bytes) = (SEGMENT_BYTES, SEGMENT_BYTES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_few_large_entries_are_purged_but_the_leader_keeps_them_for_an_absent_member() {
    let mut cluster = Cluster::of_three(small_segments).await;
    let leader = cluster.leader(GROUP).await;
    let client = cluster.member(leader.0).client.clone();
    make_bucket(&client).await;
    cluster.settle(GROUP).await;
    let away = cluster.live().filter_map(|member| member.node.node()).find(|node| *node != leader).unwrap();
    cluster.stop(away).await;
    for count in 0..500 {
        partition(&client, put(&format!("{count:01000}"), count)).await.unwrap();
    }
    let is_short = |cluster: &Cluster, node: NodeId| {
        (cluster.member(node.0).status(GROUP)?.log_bytes? <= 4 * SEGMENT_BYTES).then_some(())
    };
    let follower = (1..=3).map(NodeId).find(|node| ![leader, away].contains(node)).unwrap();
    until("the follower has purged", async || is_short(&cluster, follower)).await;
    let kept = cluster.member(leader.0).status(GROUP).unwrap();
    assert_eq!((kept.purged, kept.snapshot), (None, None));

    cluster.restart(away).await;
    cluster.settle(GROUP).await;
    until("the leader has purged", async || is_short(&cluster, leader)).await;
    cluster.kill(follower).await;
    cluster.restart(follower).await;
    cluster.settle(GROUP).await;
    assert_eq!(versions(&cluster.member(follower.0).client).await, 500);
}
