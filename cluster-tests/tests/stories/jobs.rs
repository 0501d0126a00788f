//! An operator watches and steers background jobs through any node: a pause stops the work everywhere, shows in
//! `status` and outlasts a restart, as does the time of the weekly pass.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use serde_json::Value;
use std::time::Duration;

const BUCKET: &str = "jobs";
const GARBAGE: &str = "garbage-collection";
const WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start_with(story, 3, 2, &["--read-grace", "1s"]).await?;
    let reconciled =
        job_when(&cluster, "reconcile", |job| job["last_pass_ms"].is_u64() && job["instances"] == 2).await?;

    refused(&cluster, &["jobs", "pause", "scrubb"], "repair, rebalance").await?;
    refused(&cluster, &["jobs", "pause", "placement"], "cannot be paused").await?;
    refused(&cluster, &["jobs", "pause", "repair", "--for", "2d"], "at most 24h").await?;
    refused(&cluster, &["jobs", "resume", "scrub"], "not paused").await?;
    admin(&cluster, 1, &["jobs", "pause", "gc"]).await?;
    refused(&cluster, &["jobs", "run", GARBAGE], "is paused").await?;
    let repair = admin(&cluster, 1, &["jobs", "pause", "repair"]).await?;
    ensure!(repair["job"]["paused_until_ms"].is_u64(), "a pause of repair has no end: {repair}");
    admin(&cluster, 1, &["jobs", "pause", "repair", "--for", "1s"]).await?;
    job_when(&cluster, "repair", |job| job["paused"] == false).await?;

    let client = cluster.client(1);
    client::create_bucket(&client, BUCKET).await?;
    for key in ["kept", "deleted"] {
        client::put_now(&client, BUCKET, key, Content::new(story.random().next(), 1 << 20)).await?;
    }
    judge(client.delete_object().bucket(BUCKET).key("deleted").send().await)?.acked()?;
    cluster.kill_all().await?;
    cluster.restart_all().await?;
    let garbage = job_when(&cluster, GARBAGE, |job| job["backlog"] == 1 && job["state"] == "paused").await?;
    ensure!(garbage["done"] == 0 && garbage["oldest_ms"].is_u64(), "{garbage}");
    let status = admin(&cluster, 2, &["status"]).await?;
    ensure!(status["warnings"].to_string().contains("garbage-collection is paused"), "{status}");
    let again =
        job_when(&cluster, "reconcile", |job| job["last_pass_ms"].is_u64() && job["instances"] == 2).await?;
    ensure!(again["last_pass_ms"].as_u64() >= reconciled["last_pass_ms"].as_u64(), "{again}");

    // Without the request, a scrub begins ten minutes after a start.
    admin(&cluster, 3, &["jobs", "run", "scrub"]).await?;
    let scrub = job_when(&cluster, "scrub", |job| job["last_pass_ms"].is_u64()).await?;
    ensure!(
        scrub["instances"] == 6 && scrub["done"].as_u64() >= Some(8) && cluster.object_shards().await? == 8,
        "the 2+2 shards of both objects are still there: {scrub}"
    );
    admin(&cluster, 3, &["jobs", "resume", GARBAGE]).await?;
    job_when(&cluster, GARBAGE, |job| job["done"] == 1 && job["backlog"] == 0).await?;

    cluster.kill(&[3]).await?;
    let table = admin(&cluster, 1, &["jobs"]).await?;
    ensure!(table["missing_nodes"].to_string().contains("node 3"), "{table}");
    cluster.restart(&[3]).await?;
    let kept =
        job_when(&cluster, "scrub", |job| job["instances"] == 6 && job["last_pass_ms"].is_u64()).await?;
    ensure!(kept["last_pass_ms"] == scrub["last_pass_ms"], "a restart forgot the last scrub: {kept}");
    cluster.stop().await
}

async fn admin(cluster: &Cluster, node: u32, args: &[&str]) -> Result<Value> {
    cli::admin(&cluster.node(node).admin(), args).await
}

async fn refused(cluster: &Cluster, args: &[&str], words: &str) -> Result<()> {
    let error = admin(cluster, 1, args).await.err().with_context(|| format!("{args:?} succeeded"))?;
    ensure!(format!("{error:#}").contains(words), "{args:?}: {error:#}");
    Ok(())
}

/// The job's row as node 2 shows it, once it is as wanted.
pub(super) async fn job_when(
    cluster: &Cluster,
    name: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Value> {
    until(&format!("job {name} to change"), WITHIN, async || {
        let table = admin(cluster, 2, &["jobs"]).await?;
        let jobs = table["jobs"].as_array().context("no jobs")?;
        let job = jobs.iter().find(|job| job["name"] == name).context("no such job")?;
        Ok(if is_wanted(job) { Probe::Done(job.clone()) } else { Probe::NotYet(job.to_string()) })
    })
    .await
}
