//! All nodes get new addresses at once, as in a renumbered network. Each is configured with its peers'
//! possible addresses, and the cluster continues to work.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const KNOWN_WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "before", content).await?;

    let ids = cluster.ids();
    let old: Vec<String> = ids.iter().map(|id| cluster.node(*id).rpc_address()).collect();
    for id in &ids {
        cluster.node_mut(*id).stop().await?;
        cluster.node_mut(*id).move_rpc()?;
    }
    let new: Vec<String> = ids.iter().map(|id| cluster.node(*id).rpc_address()).collect();
    ensure!(old.iter().all(|address| !new.contains(address)), "a node has the address of before");
    for id in &ids {
        let node = cluster.node(*id);
        node.write_config(&format!("rpc_peers = {new:?}\n{}", node.config_text(node.drives())))?;
    }
    cluster.restart(&ids).await?;
    check_whole(&cluster.client(2), BUCKET, "before", content).await?;
    client::put_now(&cluster.client(3), BUCKET, "after", content).await?;

    // From here on nobody needs the list.
    until("the map to have the new addresses", KNOWN_WITHIN, async || {
        let known: Vec<String> = cluster.status(1).await?.nodes.into_iter().map(|node| node.rpc).collect();
        Ok(if known == new { Probe::Done(()) } else { Probe::NotYet(format!("{known:?}")) })
    })
    .await?;
    for id in &ids {
        cluster.node_mut(*id).stop().await?;
        let node = cluster.node(*id);
        node.write_config(&node.config_text(node.drives()))?;
    }
    cluster.restart(&ids).await?;
    check_whole(&cluster.client(1), BUCKET, "after", content).await?;
    cluster.stop().await
}
