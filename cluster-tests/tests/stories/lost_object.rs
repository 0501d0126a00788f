//! Bit rot destroys one object: it is named, and keeps neither the store from serving nor a drain from ending. Drives that
//! hang or vanish are noticed without a write, and removing one that objects need takes `--accept-loss`.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
};
use serde_json::Value;
use std::{fs, os::unix::fs::FileExt, path::Path};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

const BUCKET: &str = "kept";
const OBJECTS: usize = 8;

pub(crate) async fn run(story: &Story) -> Result<()> {
    // 2+2, so every object has a shard on each drive.
    let cluster = Cluster::start_alone(story, 4, 1024).await?;
    let (socket, drives) = (cluster.node(1).admin(), cluster.node(1).drives().to_vec());
    let admin = async |args: &[&str]| cli::admin(&socket, args).await;
    let content = Content::new(story.random().next(), 1 << 20);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    cli::until_verdict(&socket, "SAFE", |verdict| verdict["level"] == "safe").await?;
    hang(&socket, &drives[0]).await?;

    for slot in cluster.explain(1, BUCKET, "0").await?.chunks[0].slots.iter().filter(|slot| slot.drive != 4) {
        fs::OpenOptions::new()
            .write(true)
            .open(&slot.file)?
            .write_all_at(&[0x55; 64], slot.offset + slot.len / 2)?;
        ensure!(
            admin(&["drive", "verify", &slot.drive.to_string()]).await.is_err(),
            "no damage on drive {}",
            slot.drive
        );
    }
    cli::until_verdict(&socket, "the lost object", |verdict| verdict["lost_chunks"] == 1).await?;
    ensure!(unreadable(&socket).await? == ["0"]);
    let mut route = TcpStream::connect(cluster.node(1).s3_address()).await?;
    route.write_all(b"GET /-/health/cluster HTTP/1.0\r\nHost: node\r\n\r\n").await?;
    let mut answer = String::new();
    route.read_to_string(&mut answer).await?;
    ensure!(answer.contains(" 200 ") && answer.contains("1 object is unreadable"), "{answer}");

    // Its only good shard moves too.
    let new = story.dir().join("new");
    admin(&["drive", "replace", "4", new.to_str().context("a path is text")?, "--same-device", "--yes"])
        .await?;
    cli::until_verdict(&socket, "the drain to end", |verdict| {
        !verdict["warnings"].to_string().contains("drained")
    })
    .await?;
    admin(&["drive", "remove", "4", "--yes", "--wait"]).await?;
    let slots = cluster.explain(1, BUCKET, "0").await?.chunks.remove(0).slots;
    ensure!(slots.iter().any(|slot| slot.drive == 5 && slot.state == "ok"), "{slots:?}");
    check_whole(&cluster.client(1), BUCKET, "1", content).await?;

    let spare = story.dir().join("spare");
    drives[..3].iter().try_for_each(fs::remove_dir_all)?;
    cli::until_verdict(&socket, "three failed drives", |verdict| {
        verdict["warnings"].to_string().matches("has failed").count() == 3
    })
    .await?;
    let replace =
        ["drive", "replace", "1", spare.to_str().context("a path is text")?, "--same-device", "--yes"];
    cli::refused(&socket, &replace, "7 objects are unreadable without it").await?;
    ensure!(unreadable(&socket).await?.len() == OBJECTS);
    let status = admin(&["status"]).await?;
    ensure!(status["drives"][0]["condition"] == "failed", "{status}");
    cluster.stop().await
}

/// A FIFO in the place of a file blocks the probe that opens it, as a frozen file system would.
async fn hang(socket: &Path, drive: &Path) -> Result<()> {
    let (fifo, link) = (drive.join("metadata-age"), drive.with_extension("fifo"));
    ensure!(tokio::process::Command::new("mkfifo").arg(&link).status().await?.success());
    fs::hard_link(&link, drive.join("fifo"))?;
    fs::rename(drive.join("fifo"), &fifo)?;
    cli::until_verdict(socket, "the drive to hang", |verdict| {
        verdict["warnings"].to_string().contains("hanging")
    })
    .await?;
    fs::remove_file(&fifo)?;
    let _writer = fs::OpenOptions::new().write(true).open(&link)?;
    cli::until_verdict(socket, "the drive to return", |verdict| verdict["level"] == "safe").await.map(drop)
}

async fn unreadable(socket: &Path) -> Result<Vec<Value>> {
    let listed = cli::admin(socket, &["objects", "--unreadable", BUCKET]).await?;
    Ok(listed["objects"].as_array().context("no list")?.iter().map(|object| object["key"].clone()).collect())
}
