//! Two of three nodes are lost. An operator recovers the metadata groups from the third. Later the two return
//! and rejoin, and writes acknowledged in the meantime are kept.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::{Cluster, GROUPS},
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

const BUCKET: &str = "kept";
/// With the metadata alone.
const SMALL: u64 = 1000;
const LARGE: u64 = 3 << 20;
const RECOVERED_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let (small, large) =
        (Content::new(story.random().next(), SMALL), Content::new(story.random().next(), LARGE));
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "small", small).await?;
    client::put_now(&cluster.client(1), BUCKET, "large", large).await?;

    cluster.kill(&[2, 3]).await?;
    // Group 0 first: it has the map that the others are listed in.
    for group in 0..=GROUPS {
        recover(&cluster, group).await?;
    }
    check_whole(&cluster.client(1), BUCKET, "small", small).await?;
    client::put_now(&cluster.client(1), BUCKET, "meanwhile", small).await?;

    // A majority of the old voters.
    cluster.restart(&[2, 3]).await?;
    cluster.until_grown(2, 3).await?;
    for id in cluster.ids() {
        for (key, content) in [("small", small), ("large", large), ("meanwhile", small)] {
            check_whole(&cluster.client(id), BUCKET, key, content).await?;
        }
    }
    client::put_now(&cluster.client(3), BUCKET, "after", large).await?;
    cluster.stop().await
}

async fn recover(cluster: &Cluster, group: u32) -> Result<()> {
    let (socket, number) = (cluster.node(1).admin(), group.to_string());
    let args =
        ["group".as_ref(), "recover".as_ref(), number.as_ref(), "--admin".as_ref(), socket.as_os_str()];
    until(&format!("group {group} to go on"), RECOVERED_WITHIN, async || {
        let refused = cli::run_typing(args, "yes\n").await?;
        ensure!(!refused.status.success(), "it was recovered without the words");
        let output = cli::run_typing(args, &format!("recover group {group}\n")).await?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        // For a moment the lost leader is still taken for one.
        Ok(if output.status.success() { Probe::Done(()) } else { Probe::NotYet(said) })
    })
    .await?;
    let audit = std::fs::read_to_string(cluster.node(1).data_dir().join("audit.log"))?;
    ensure!(audit.contains(&format!(r#"{{"RecoverGroup":{{"group":{group}}}}}"#)), "{audit}");
    Ok(())
}
