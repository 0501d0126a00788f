//! `status` and `explain` name the losses that are survived in truth: those of nodes, where nodes fail together.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use serde_json::Value;
use std::{ffi::OsString, path::Path, time::Duration};

const BUCKET: &str = "margins";
const KEY: &str = "two shards a node";
/// The groups have to count their chunks, and the nodes to notice a failure.
const KNOWN_WITHIN: Duration = Duration::from_secs(120);

pub(crate) async fn run(story: &Story) -> Result<()> {
    // 4+2 over three nodes: each has two shards of an object.
    let mut cluster = Cluster::start(story, 3, 3).await?;
    cluster.settle().await?;
    let content = Content::new(story.random().next(), 1 << 20);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, KEY, content).await?;
    let explained = cluster.explain(1, BUCKET, KEY).await?;
    ensure!(explained.margin == 1, "an object of which one node may go has margin {}", explained.margin);
    ensure!(explained.chunks[0].margin == 1, "its chunk has margin {}", explained.chunks[0].margin);

    reach(&cluster, 0, "survives the loss of 1 more node").await?;

    cluster.kill(&[3]).await?;
    reach(&cluster, 2, "one more node").await?;
    let explained = cluster.explain(1, BUCKET, KEY).await?;
    ensure!(explained.margin == 0, "with a node away the object has margin {}", explained.margin);
    check_whole(&cluster.client(1), BUCKET, KEY, content).await?;
    let levels = ashlar(&cluster.node(1).admin(), &["upgrade", "status"]).await?.1;
    ensure!(levels.contains("node 3    is unreachable\nthere is nothing to finalize"), "{levels}");

    cluster.restart(&[3]).await?;
    reach(&cluster, 0, "survives").await?;
    let admin = cluster.node(1).admin();
    cluster.stop().await?;
    let (code, _) = ashlar(&admin, &["status", "--check"]).await?;
    ensure!(code == 3, "without a node the check exits with {code}");
    Ok(())
}

/// Waits until the check of node 1 exits so, with a first line that has these words; `--json` agrees.
async fn reach(cluster: &Cluster, code: i32, words: &str) -> Result<()> {
    until(&format!("`status --check` to exit with {code}: {words}"), KNOWN_WITHIN, async || {
        let (found, told) = check(cluster, 1).await?;
        let first = told.lines().next().unwrap_or_default();
        ensure!(!first.is_empty() && first.len() <= 80, "{found}, and the first line is {first:?}");
        let is_reached = found == code && first.contains(words);
        Ok(if is_reached { Probe::Done(()) } else { Probe::NotYet(format!("{found}: {told}")) })
    })
    .await?;
    let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
    let verdict = &status["verdict"];
    let level = ["safe", "look", "danger"][usize::try_from(code)?];
    ensure!(verdict["level"] == level && verdict["reads"] == Value::Bool(true), "{verdict}");
    Ok(())
}

async fn check(cluster: &Cluster, node: u32) -> Result<(i32, String)> {
    ashlar(&cluster.node(node).admin(), &["status", "--check"]).await
}

/// Exit code and standard output.
async fn ashlar(admin: &Path, args: &[&str]) -> Result<(i32, String)> {
    let args = args.iter().map(OsString::from).chain(["--admin".into(), admin.into()]);
    let output = cli::run(args).await?;
    let code = output.status.code().context("it was killed")?;
    Ok((code, String::from_utf8_lossy(&output.stdout).into_owned()))
}
