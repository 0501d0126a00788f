//! Another program briefly fills a node's metadata device. No acknowledged write is lost, objects can be
//! deleted meanwhile, and the node recovers automatically once there is space.
//!
//! The device is a file system in memory of its own, which needs root; skips loudly without it.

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
use aws_sdk_s3::{Client, error::ProvideErrorMetadata, primitives::ByteStream};
use std::{
    fs::File,
    io::{ErrorKind, Write},
    path::Path,
    time::Duration,
};
use tokio::task::JoinSet;

const BUCKET: &str = "kept";
/// Stored inline, so that each object grows the metadata.
const LEN: u64 = 12 << 10;
const WRITERS: u64 = 8;
const REFUSED_WITHIN: Duration = Duration::from_secs(30);
const BACK_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut node = Node::prepare(story.dir().join("node"), 2)?;
    let data_dir = node.data_dir();
    let Some(_device) = Device::mount(&data_dir).await else {
        skip(story.name(), "no file system can be mounted");
        return Ok(());
    };
    node.spawn()?;
    node.wait_ready().await?;
    let mut cluster = Cluster::form(vec![node], GROUPS).await?;
    cluster.settle().await?;
    let client = cluster.exact_client(1);
    create_bucket(&cluster.client(1), BUCKET).await?;
    let content = Content::new(story.random().next(), LEN);
    for key in ["first", "deleted"] {
        client::put_now(&cluster.client(1), BUCKET, key, content).await?;
    }

    let other = data_dir.join("other-program");
    let filling = tokio::task::spawn_blocking({
        let other = other.clone();
        move || fill(&other)
    });
    // Objects come while the last space goes.
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(until_refused(client.clone(), writer, content));
    }
    let stored = writers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    filling.await??;
    // Replicas may be reopening just now, so a request with an unknown outcome is retried, as in every SDK.
    cluster
        .client(1)
        .delete_object()
        .bucket(BUCKET)
        .key("deleted")
        .send()
        .await
        .map_err(client::sdk_error)?;
    let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
    ensure!(status.to_string().contains("no space for metadata"), "nobody is warned: {status}");

    std::fs::remove_file(&other)?;
    until("the node to go on by itself", BACK_WITHIN, async || {
        let put = client.put_object().bucket(BUCKET).key("later").body(ByteStream::from(content.bytes()));
        if let Err(error) = put.send().await {
            return Ok(Probe::NotYet(format!("{error:?}")));
        }
        let groups = cli::admin(&cluster.node(1).admin(), &["group", "list"]).await?;
        let replicas = groups["replicas"].as_array().context("no replicas")?;
        let unsound: Vec<_> = replicas.iter().filter(|replica| replica["condition"] != "sound").collect();
        Ok(if unsound.is_empty() { Probe::Done(()) } else { Probe::NotYet(format!("{unsound:?}")) })
    })
    .await?;
    for key in stored.iter().flatten().map(String::as_str).chain(["first", "later"]) {
        check_whole(&cluster.client(1), BUCKET, key, content).await?;
    }
    let gone = client.get_object().bucket(BUCKET).key("deleted").send().await;
    ensure!(gone.is_err(), "a deleted object is back");
    cluster.stop().await
}

/// Takes all the space that there is.
fn fill(path: &Path) -> Result<()> {
    let mut file = File::create(path)?;
    let mut len = 1 << 20;
    while len > 0 {
        match file.write_all(&vec![1; len]) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => len /= 2,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Puts objects until one is refused for want of space; those that were stored.
async fn until_refused(client: Client, writer: u64, content: Content) -> Result<Vec<String>> {
    let (mut stored, mut heard) = (Vec::new(), String::new());
    let writing = async {
        for number in 0.. {
            let key = format!("{writer}-{number}");
            let put = client.put_object().bucket(BUCKET).key(&key).body(ByteStream::from(content.bytes()));
            match put.send().await {
                Ok(_) => stored.push(key),
                Err(error) if error.code() == Some("StorageFull") => return,
                Err(error) => heard = format!("{:?} {:?}", error.code(), error.message()),
            }
        }
    };
    let refused = tokio::time::timeout(REFUSED_WITHIN, writing).await.is_ok();
    ensure!(refused, "the store did not say that it is full; {} objects, then {heard}", stored.len());
    Ok(stored)
}
