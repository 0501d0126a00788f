//! Nodes of other clusters and of none are refused, and both sides say so. A node that moves is found.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    cluster::Cluster,
    node::Node,
    status::NodeStatus,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

/// Peers are called at least once a second.
const TOLD_WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut home = cluster(story, &["h1", "h2"]).await?;
    let mut abroad = cluster(story, &["a1"]).await?;
    Box::pin(join_with_a_foreign_token(story, &home, &abroad)).await?;

    // A machine of another cluster is given the address of node 2.
    home.node_mut(2).stop().await?;
    abroad.node_mut(1).stop().await?;
    let address = home.node(2).rpc_address();
    let stranger = abroad.node(1);
    let text = stranger.config_text(stranger.drives());
    stranger.write_config(&text.replace(&stranger.rpc_address(), &address))?;
    abroad.restart(&[1]).await?;
    let (ours, theirs) = (name(home.node(1)).await?, name(abroad.node(1)).await?);
    says(home.node(1), &["refused a peer", &address, &theirs]).await?;
    says(abroad.node(1), &["refused a caller", &ours]).await?;
    shows(&home, "node 2 to be down", |nodes| nodes.iter().any(|node| node.id == 2 && !node.up)).await?;

    // The moved node's own cluster has learned its new address.
    moved_to(&abroad, 1, &address).await?;
    abroad.stop().await?;
    home.restart(&[2]).await?;
    let sound = |node: &NodeStatus| node.up && node.certificate == "ok";
    shows(&home, "both nodes to be back", |nodes| nodes.iter().all(sound)).await?;
    home.stop().await
}

/// Waits for what node 1 says of the nodes: it takes some seconds to call one down.
async fn shows(cluster: &Cluster, what: &str, holds: impl Fn(&[NodeStatus]) -> bool) -> Result<()> {
    until(what, TOLD_WITHIN, async || {
        let nodes = cluster.status(1).await?.nodes;
        Ok(if holds(&nodes) { Probe::Done(()) } else { Probe::NotYet(format!("{nodes:?}")) })
    })
    .await
}

async fn cluster(story: &Story, names: &[&str]) -> Result<Cluster> {
    let mut nodes = Vec::new();
    for name in names {
        let mut node = Node::prepare(story.dir().join(name), 2)?;
        node.spawn()?;
        node.wait_ready().await?;
        nodes.push(node);
    }
    let mut cluster = Cluster::form(nodes, 1).await?;
    cluster.settle().await?;
    Ok(cluster)
}

/// A node without a certificate calls a cluster that is not the one that made its token.
async fn join_with_a_foreign_token(story: &Story, home: &Cluster, abroad: &Cluster) -> Result<()> {
    let mut newcomer = Node::prepare(story.dir().join("newcomer"), 1)?;
    newcomer.spawn()?;
    newcomer.wait_ready().await?;
    let token = cli::admin(&abroad.node(1).admin(), &["cluster", "token"]).await?;
    let (peer, token) = (home.node(1).rpc_address(), cli::text(&token, "join_token")?);
    let join = ["cluster", "join", "--peer", &peer, "--token", &token];
    let refused = cli::admin(&newcomer.admin(), &join).await.err().context("it was taken in")?;
    ensure!(format!("{refused:#}").contains("join token"), "{refused:#}");
    says(&newcomer, &["refused a peer", &peer, "join token"]).await?;
    says(home.node(1), &["refused a caller"]).await?;
    newcomer.stop().await
}

async fn name(node: &Node) -> Result<String> {
    cli::text(&cli::admin(&node.admin(), &["status"]).await?, "cluster")
}

/// Waits for a line of a node's log with all these words.
async fn says(node: &Node, words: &[&str]) -> Result<()> {
    until(&format!("a line with {words:?} in {}", node.log().display()), TOLD_WITHIN, async || {
        let log = std::fs::read_to_string(node.log())?;
        let said = log.lines().any(|line| words.iter().all(|word| line.contains(word)));
        Ok(if said { Probe::Done(()) } else { Probe::NotYet("no such line".to_owned()) })
    })
    .await
}

async fn moved_to(cluster: &Cluster, id: u32, address: &str) -> Result<()> {
    until("the map to have the new address", TOLD_WITHIN, async || {
        let status = cluster.status(id).await?;
        let known = status.nodes.iter().find(|node| node.id == id).map(|node| node.rpc.clone());
        Ok(match known {
            Some(known) if known == address => Probe::Done(()),
            known => Probe::NotYet(format!("it has {known:?}")),
        })
    })
    .await
}
