//! A cluster at the first feature level refuses what an older build could not read, and keeps the old drive format.
//! `upgrade finalize` enables the features and converts the drives. Every other story runs at the highest level.

use super::jobs::job_when;
use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::{Cluster, DRIVE_FORMAT, NO_FINALIZE},
    content::Content,
    story::Story,
};
use std::fs;

const BUCKET: &str = "finalized";
const OPERATOR_POLICY: &str =
    r#"{"Statement": [{"Effect": "Allow", "Action": "admin:Status", "Resource": "*"}]}"#;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start_with(story, 3, 2, &[NO_FINALIZE]).await?;
    let socket = cluster.node(1).admin();
    let content = Content::new(story.random().next(), 200_000);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "old", content).await?;

    let file = story.dir().join("watch.json");
    fs::write(&file, OPERATOR_POLICY)?;
    let put_policy = ["policy", "put", "watch", file.to_str().context("a path is text")?];
    let gated = [&put_policy[..], &["jobs", "pause", "scrub"]];
    for command in gated {
        cli::refused(&socket, command, "upgrade finalize").await?;
    }
    // The level is checked before the provider is contacted.
    let add_provider = ["idp", "add-oidc", "corp", "--issuer", "https://login.invalid", "--audience", "a"];
    cli::refused(&socket, &add_provider, "upgrade finalize").await?;
    ensure!(cluster.drive_formats()? == [2; 6], "a drive was converted before finalize");
    // At this level the groups do not count the chunks that lack shards, so no margin can be claimed.
    let status = cli::admin(&socket, &["status"]).await?;
    ensure!(status["verdict"]["level"] == "unknown", "{status}");

    cluster.kill(&[3]).await?;
    let admin = socket.to_str().context("a path is text")?;
    let levels = String::from_utf8(cli::run(["upgrade", "status", "--admin", admin]).await?.stdout)?;
    ensure!(levels.contains("cannot be raised now: node 3 does not answer"), "{levels}");
    cluster.restart(&[3]).await?;
    cluster.settle().await?;

    cli::admin(&cluster.node(2).admin(), &["upgrade", "finalize"]).await?;
    job_when(&cluster, "drive-upgrade", |job| job["done"] == 6).await?;
    ensure!(cluster.drive_formats()? == [DRIVE_FORMAT; 6], "a drive was not converted");
    cli::until_verdict(&socket, "SAFE", |verdict| verdict["level"] == "safe").await?;
    for command in gated {
        cli::admin(&socket, command).await?;
    }
    for id in cluster.ids() {
        check_whole(&cluster.client(id), BUCKET, "old", content).await?;
    }
    cluster.stop().await
}
