//! A drive of a single node is gone. An operator gives the node another one while it runs and gives up the old one: everything is whole
//! again, also after a restart, and two more drives may be lost.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::{fs, time::Duration};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 20;
const MEMORY_MIB: u64 = 1024;
const WHOLE_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start_alone(story, 4, MEMORY_MIB).await?;
    let admin = cluster.node(1).admin();
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    let drives = cluster.node(1).drives().to_vec();
    cluster.kill(&[1]).await?;
    fs::remove_dir_all(&drives[1])?;
    start(&mut cluster).await?;

    // In the place of the old one.
    let path = drives[1].to_str().context("a path that is no text")?;
    let refused = cli::admin(&admin, &["drive", "add", path]).await;
    ensure!(
        refused.is_err_and(|error| format!("{error:#}").contains("--same-device")),
        "it is not a separate disk"
    );
    let added = cli::admin(&admin, &["drive", "add", path, "--same-device"]).await?;
    ensure!(added["drive"] == 5, "a new drive has a new number: {added}");
    cli::admin(&admin, &["drive", "remove", "2", "--yes"]).await?;
    let is_whole = async || {
        let status = cli::admin(&admin, &["status"]).await?;
        let verdict = &status["verdict"];
        Ok(if verdict["level"] == "safe" { Probe::Done(()) } else { Probe::NotYet(verdict.to_string()) })
    };
    until("everything to be whole", WHOLE_WITHIN, is_whole).await?;
    // What was written down at the first start decides at the next.
    for _ in 0..2 {
        cluster.kill(&[1]).await?;
        start(&mut cluster).await?;
    }

    cluster.kill(&[1]).await?;
    fs::remove_dir_all(&drives[0])?;
    fs::remove_dir_all(&drives[2])?;
    start(&mut cluster).await?;
    for number in 0..OBJECTS {
        check_whole(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}

/// Without waiting for drives that are gone.
async fn start(cluster: &mut Cluster) -> Result<()> {
    let node = cluster.node_mut(1);
    node.spawn()?;
    node.wait_ready().await?;
    Ok(())
}
