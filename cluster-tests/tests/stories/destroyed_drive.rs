//! A drive of a running node is destroyed. One command adopts its replacement; redundancy is restored, every
//! drive passes `ashlar check`, and two more drives may be lost.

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
use std::{fs, time::Duration};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 20;
const MEMORY_MIB: u64 = 1024;
const WHOLE_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start_alone(story, 4, MEMORY_MIB).await?;
    let socket = cluster.node(1).admin();
    let admin = async |args: &[&str]| cli::admin(&socket, args).await;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    let put = async |from: u64| -> Result<()> {
        for number in from..from + OBJECTS {
            client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
        }
        Ok(())
    };
    put(0).await?;

    fs::remove_dir_all(&cluster.node(1).drives()[1])?;
    let replaced = admin(&["drive", "replace", "2", "--same-device", "--yes"]).await?;
    ensure!(replaced["drive"] == 5, "a new drive has a new number: {replaced}");
    put(OBJECTS).await?;
    until("everything to be whole", WHOLE_WITHIN, async || {
        let status = admin(&["status"]).await?;
        let verdict = &status["verdict"];
        Ok(if verdict["level"] == "safe" { Probe::Done(()) } else { Probe::NotYet(verdict.to_string()) })
    })
    .await?;
    for drive in ["1", "3", "4", "5"] {
        let books = admin(&["check", drive]).await?;
        let shards = |of: &str| books[of]["shards"].as_u64().unwrap_or(0);
        // Of four drives and four shards an object, each has one.
        ensure!(shards("live") == 2 * OBJECTS, "drive {drive}: {books}");
        ensure!(shards("young") + shards("unnamed") == 0, "drive {drive}: {books}");
    }
    maintained(&admin).await?;

    let drives = cluster.node(1).drives().to_vec();
    cluster.kill(&[1]).await?;
    fs::remove_dir_all(&drives[0])?;
    fs::remove_dir_all(&drives[2])?;
    let node = cluster.node_mut(1);
    node.spawn()?;
    node.wait_ready().await?;
    for number in 0..2 * OBJECTS {
        check_whole(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}

/// Settings of background work, and maintenance, are kept and shown.
async fn maintained(admin: &impl AsyncFn(&[&str]) -> Result<Value>) -> Result<()> {
    admin(&["cluster", "set", "out-after", "90", "min"]).await?;
    admin(&["cluster", "set", "background", "Gentle"]).await?;
    let settings = admin(&["cluster", "settings"]).await?;
    let settings = settings["settings"].as_array().context("there are settings")?;
    let of =
        |key: &str| settings.iter().find(|setting| setting["key"] == key).map(|setting| &setting["value"]);
    ensure!(of("out-after").is_some_and(|value| value == "90min"), "{settings:?}");
    ensure!(of("background").is_some_and(|value| value == "gentle"), "{settings:?}");
    let started = admin(&["maintenance", "start", "1", "--for", "2h"]).await?;
    ensure!(started["maintained"][0]["node"] == 1, "{started}");
    let ended = admin(&["maintenance", "end", "1"]).await?;
    ensure!(ended["maintained"].as_array().is_some_and(Vec::is_empty), "{ended}");
    Ok(())
}
