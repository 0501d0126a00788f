//! A machine dies for good, and a new one gets its address: the new one is a node of its own, and the dead one stays dead.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use serde_json::json;
use std::time::Duration;

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
/// It takes seconds to call a node down.
const SEEN_WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "before", content).await?;
    cluster.kill(&[3]).await?;

    let address = cluster.node(3).rpc_address();
    let mut new = Node::prepare(story.dir().join("new"), 2)?;
    new.write_config(&new.config_text(new.drives()).replace(&new.rpc_address(), &address))?;
    new.spawn()?;
    new.wait_ready().await?;
    let token = cli::text(&cli::admin(&cluster.node(1).admin(), &["cluster", "token"]).await?, "join_token")?;
    let join = ["cluster", "join", "--peer", &cluster.node(1).rpc_address(), "--token", &token];
    let joined = cli::admin(&new.admin(), &join).await?;
    ensure!(joined["node"] == 4, "the new machine became {joined}");

    // Who asks how the replicas are, as the node does that replaces dead voters, hears nothing for node 3.
    until("the new node to be up, and the dead one to be silent", SEEN_WITHIN, async || {
        let groups = cli::admin(&cluster.node(1).admin(), &["group", "list"]).await?;
        let nodes = cluster.status(1).await?.nodes;
        let is_up = |id: u32| nodes.iter().any(|node| node.id == id && node.up);
        let is_right = groups["silent_nodes"] == json!([3]) && is_up(4) && !is_up(3);
        Ok(if is_right { Probe::Done(()) } else { Probe::NotYet(format!("{groups}, {nodes:?}")) })
    })
    .await?;
    check_whole(&cluster.client(2), BUCKET, "before", content).await?;
    client::put_now(&cluster.client(2), BUCKET, "after", content).await?;
    new.stop().await?;
    cluster.stop().await
}
