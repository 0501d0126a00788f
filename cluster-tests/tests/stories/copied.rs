//! The disks of a node are copied, and the copy is started on another machine. Whichever comes second yields, and both say so.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    files::copy_tree,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use std::{fs, time::Duration};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const ENDED_WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "kept", content).await?;

    cluster.node_mut(3).stop().await?;
    let mut copy = Node::prepare(story.dir().join("copy"), 2)?;
    copy_disks(cluster.node(3), &copy)?;

    cluster.restart(&[3]).await?;
    copy.spawn()?;
    yields(&mut copy).await?;
    let log = fs::read_to_string(cluster.node(3).log())?;
    ensure!(
        log.contains("another machine was started as this node"),
        "node 3 does not say that it has a twin"
    );
    cluster.settle().await?;

    // The node moves to the copy, and then its old machine is switched on.
    cluster.node_mut(3).stop().await?;
    copy_disks(cluster.node(3), &copy)?;
    copy.spawn()?;
    copy.wait_ready().await?;
    let address = copy.rpc_address();
    until("the node to have moved", ENDED_WITHIN, async || {
        let nodes = cluster.status(1).await?.nodes;
        let moved = nodes.iter().any(|node| node.id == 3 && node.up && node.rpc == address);
        Ok(if moved { Probe::Done(()) } else { Probe::NotYet(format!("{nodes:?}")) })
    })
    .await?;
    cluster.node_mut(3).spawn()?;
    yields(cluster.node_mut(3)).await?;

    for id in [1, 2] {
        check_whole(&cluster.client(id), BUCKET, "kept", content).await?;
    }
    copy.stop().await?;
    cluster.stop().await
}

/// As they are now.
fn copy_disks(from: &Node, to: &Node) -> Result<()> {
    let dirs = |node: &Node| [node.drives(), &[node.data_dir()]].concat();
    for (from, to) in dirs(from).iter().zip(&dirs(to)) {
        fs::remove_dir_all(to)?;
        copy_tree(from, to)?;
    }
    Ok(())
}

/// Its process ends by itself, and says why.
async fn yields(node: &mut Node) -> Result<()> {
    let status = node.take_process()?.wait(ENDED_WITHIN).await?;
    ensure!(!status.success(), "the second machine ended as if it had been asked to");
    let log = fs::read_to_string(node.log()).context("it has no log")?;
    ensure!(log.contains("another machine runs as node 3"), "it does not say why it ended: {log}");
    Ok(())
}
