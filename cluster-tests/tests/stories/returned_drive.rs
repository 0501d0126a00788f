//! A node that merely restarts causes no reconcile. One whose drive comes back from an old copy has that drive checked
//! and repaired at once.

use super::jobs::job_when;
use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::{fs, process::Command, time::Duration};

const BUCKET: &str = "returned";
const OBJECTS: u64 = 12;
const WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let content = Content::new(story.random().next(), 200_000);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "old", content).await?;
    let (drive, copy) = (cluster.node(3).drives()[0].clone(), cluster.node(3).dir().join("copy"));
    let weekly = job_when(&cluster, "reconcile", |job| job["last_pass_ms"].is_u64()).await?;

    let record = cluster.node(3).data_dir().join("jobs/drive-watch-0.json");
    cluster.node_mut(3).stop().await?;
    ensure!(Command::new("cp").arg("-a").args([&drive, &copy]).status()?.success(), "cannot copy the drive");
    cluster.restart(&[3]).await?;
    cli::until_verdict(&cluster.node(1).admin(), "SAFE", |verdict| verdict["level"] == "safe").await?;
    let before = fs::read(&record).ok();
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    until("the node to record how far its drives are", WITHIN, async || {
        Ok(if fs::read(&record).ok() == before { Probe::NotYet("unchanged".into()) } else { Probe::Done(()) })
    })
    .await?;
    job_when(&cluster, "drive-reconcile", |job| job["done"] == 0).await?;
    job_when(&cluster, "reconcile", |job| job["last_pass_ms"] == weekly["last_pass_ms"]).await?;

    cluster.kill(&[3]).await?;
    fs::remove_dir_all(&drive)?;
    fs::rename(&copy, &drive)?;
    cluster.restart(&[3]).await?;
    job_when(&cluster, "repair", |job| job["done"].as_u64() > Some(0) && job["backlog"] == 0).await?;
    job_when(&cluster, "drive-reconcile", |job| job["done"].as_u64() > Some(0) && job["backlog"] == 0)
        .await?;
    cli::until_verdict(&cluster.node(1).admin(), "SAFE", |verdict| verdict["level"] == "safe").await?;
    // Node 2 has up to two of each object's four shards, so these reads need the rebuilt ones.
    cluster.kill(&[2]).await?;
    for key in (0..OBJECTS).map(|number| number.to_string()).chain(["old".into()]) {
        check_whole(&cluster.client(1), BUCKET, &key, content).await?;
    }
    cluster.stop().await
}
