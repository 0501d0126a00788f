//! A store of one node loses the disk with its metadata. Its drives have a copy, and everything that was acknowledged before is
//! there again. The copy is not overwritten until the restore is confirmed.
//!
//! The disk is a file system in memory, which needs root; skips loudly without it.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole, create_bucket},
    cluster::{Cluster, GROUPS},
    content::Content,
    device::Device,
    node::Node,
    story::{Story, skip},
    until::{Probe, until},
};
use std::{
    fs,
    time::{Duration, SystemTime},
};

const BUCKET: &str = "kept";
const LEN: u64 = 3 << 20;
const COPIED_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut node = Node::prepare(story.dir().join("node"), 3)?;
    let data_dir = node.data_dir();
    let Some(disk) = Device::mount(&data_dir).await else {
        skip(story.name(), "no file system can be mounted");
        return Ok(());
    };
    node.spawn()?;
    node.wait_ready().await?;
    let mut cluster = Cluster::form(vec![node], GROUPS).await?;
    cluster.settle().await?;
    let socket = cluster.node(1).admin();
    let content = Content::new(story.random().next(), LEN);
    create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "kept", content).await?;

    let put_at = SystemTime::now();
    let copy = cluster.node(1).drives().first().context("a node has drives")?.join("metadata-copy");
    until("a copy on a drive", COPIED_WITHIN, async || {
        let made = fs::metadata(copy.join("backup.json")).and_then(|file| file.modified());
        // One that began before the put ended may lack it: the second one after it has it.
        let is_new = made.is_ok_and(|made| made > put_at + Duration::from_secs(1));
        Ok(if is_new { Probe::Done(()) } else { Probe::NotYet("none since the object was put".into()) })
    })
    .await?;
    let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
    ensure!(
        cli::text(&status, "metadata")?.contains("with copies on drive"),
        "status says nothing of it: {status}"
    );

    cluster.kill(&[1]).await?;
    drop(disk);
    let Some(_new_disk) = Device::mount(&data_dir).await else {
        anyhow::bail!("nothing can be mounted any more")
    };
    let config = cluster.node(1).config();
    let restored = cli::run([
        "restore".as_ref(),
        "metadata".as_ref(),
        copy.as_os_str(),
        "--config".as_ref(),
        config.as_os_str(),
    ])
    .await?;
    ensure!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let manifest = fs::read(copy.join("backup.json"))?;
    cluster.restart(&[1]).await?;
    check_whole(&cluster.client(1), BUCKET, "kept", content).await?;
    client::put_now(&cluster.client(1), BUCKET, "after", content).await?;

    cli::until_verdict(&socket, "RESTORED", |verdict| verdict["level"] == "restored").await?;
    cli::refused(&socket, &["jobs", "run", "metadata-copy"], "ashlar restore confirm").await?;
    ensure!(fs::read(copy.join("backup.json"))? == manifest, "the copy was replaced before the confirmation");
    cli::admin(&socket, &["restore", "confirm", "--force"]).await?;
    until("a new copy", COPIED_WITHIN, async || {
        let is_new = fs::read(copy.join("backup.json")).is_ok_and(|now| now != manifest);
        Ok(if is_new { Probe::Done(()) } else { Probe::NotYet("it is still the restored one".into()) })
    })
    .await?;
    cluster.stop().await
}
