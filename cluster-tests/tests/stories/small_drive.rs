//! A node with one drive of 64 MiB joins nodes with drives of 512 MiB. It gets data but does not fill, and a large
//! drive is rebuilt beside it.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::{Cluster, GROUPS},
    content::Content,
    node::Node,
    story::Story,
};
use serde_json::Value;
use std::fs;

const BUCKET: &str = "kept";
/// With a shard of every object, the small drive would need 80 MiB.
const OBJECTS: usize = 160;
const SMALL: u32 = 7;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let prepare = |id: u32, drives, capacity| {
        Node::prepare(story.dir().join(format!("n{id}")), drives)?.with_drive_capacity(capacity)
    };
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut node = prepare(id, 2, "512 MiB")?;
        node.spawn()?;
        node.wait_ready().await?;
        nodes.push(node);
    }
    let mut cluster = Cluster::form_with(nodes, GROUPS, &["--profile", "2+2"]).await?;
    cluster.settle().await?;
    let (socket, content) = (cluster.node(1).admin(), Content::new(story.random().next(), 1 << 20));
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }

    cluster.join(prepare(4, 1, "64 MiB")?).await?;
    let is_safe = |verdict: &Value| verdict["level"] == "safe";
    cli::until_verdict(&socket, "the rebalance to begin", |verdict| !is_safe(verdict)).await?;
    cli::until_verdict(&socket, "the rebalance to end", is_safe).await?;
    check_small(&cluster).await?;

    fs::remove_dir_all(&cluster.node(1).drives()[0])?;
    cli::until_verdict(&socket, "the drive to fail", |verdict| !is_safe(verdict)).await?;
    cli::admin(&socket, &["drive", "remove", "1", "--yes"]).await?;
    cli::until_verdict(&socket, "the rebuild to end", is_safe).await?;
    check_small(&cluster).await?;
    for number in 0..OBJECTS {
        check_whole(&cluster.client(4), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}

async fn check_small(cluster: &Cluster) -> Result<()> {
    let drives = cluster.status(4).await?.drives;
    let small = drives.iter().find(|drive| drive.id == SMALL).context("the small drive is not listed")?;
    ensure!(small.condition == "ok" && small.shards > 0, "{small:?}");
    Ok(())
}
