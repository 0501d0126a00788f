//! A cluster grows from three nodes to five, and shrinks to four, while a client writes: data follows, and everything reads. Uploads whose
//! clients die on the way leave nothing.

use anyhow::{Context, Result};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::presigning::PresigningConfig;
use std::{collections::BTreeMap, time::Duration};
use tokio::{io::AsyncWriteExt, net::TcpStream};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 24;
/// Shards of each object, which is coded 2+2 over three nodes.
const SHARDS: u64 = 4;
const UPLOADS: u64 = 3;
const UPLOAD_LEN: u64 = 160 << 20;
const SENT: usize = 40 << 20;
const PIECE: usize = 1 << 20;
const MOVED_WITHIN: Duration = Duration::from_secs(240);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    cli::admin(&cluster.node(1).admin(), &["cluster", "set", "background", "fast"]).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    break_off(&cluster).await?;
    until("broken uploads to leave nothing", MOVED_WITHIN, async || {
        let now = cluster.object_shards().await?;
        let wanted = OBJECTS * SHARDS;
        Ok(if now == wanted { Probe::Done(()) } else { Probe::NotYet(format!("{now} shards, not {wanted}")) })
    })
    .await?;

    let mut written = OBJECTS;
    for name in ["n4", "n5"] {
        let node = Node::prepare(story.dir().join(name), 2)?;
        let id = cluster.join(node).await?;
        until("a new node to get its share", MOVED_WITHIN, async || {
            client::put_now(&cluster.client(2), BUCKET, &written.to_string(), content).await?;
            written += 1;
            let shards = shards(&cluster).await?;
            let (own, all) = (shards.get(&id).copied().unwrap_or(0), shards.values().sum::<u64>());
            // A fifth, or a quarter, in the end: half of it shows that old data moves too.
            Ok(if 10 * own >= all { Probe::Done(()) } else { Probe::NotYet(format!("{shards:?}")) })
        })
        .await?;
    }
    safe(&cluster).await?;

    cli::admin(&cluster.node(1).admin(), &["node", "drain", "2", "--yes"]).await?;
    until("the second node to be empty", MOVED_WITHIN, async || {
        client::put_now(&cluster.client(3), BUCKET, &written.to_string(), content).await?;
        written += 1;
        let removed = cli::admin(&cluster.node(1).admin(), &["node", "remove", "2", "--yes"]).await;
        Ok(removed.map_or_else(|error| Probe::NotYet(error.to_string()), |_| Probe::Done(())))
    })
    .await?;
    cluster.kill(&[2]).await?;
    safe(&cluster).await?;
    cluster.kill(&[4]).await?;
    for number in 0..written {
        check_whole(&cluster.client(5), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}

/// On the drives of each node.
async fn shards(cluster: &Cluster) -> Result<BTreeMap<u32, u64>> {
    let mut shards = BTreeMap::new();
    for drive in cluster.status(1).await?.drives {
        *shards.entry(drive.node).or_default() += drive.shards;
    }
    Ok(shards)
}

async fn safe(cluster: &Cluster) -> Result<()> {
    until("everything to be whole", MOVED_WITHIN, async || {
        let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
        let verdict = &status["verdict"];
        Ok(if verdict["level"] == "safe" { Probe::Done(()) } else { Probe::NotYet(verdict.to_string()) })
    })
    .await
}

/// Large uploads whose clients die when a part of them was sent.
async fn break_off(cluster: &Cluster) -> Result<()> {
    let piece = vec![7; PIECE];
    for number in 0..UPLOADS {
        let put = cluster.client(1).put_object().bucket(BUCKET).key(format!("broken-{number}"));
        let signed = put.presigned(PresigningConfig::expires_in(MOVED_WITHIN)?).await?;
        let target = signed.uri().strip_prefix("http://").context("a store in the clear")?;
        let (host, path) = target.split_once('/').context("a path")?;
        let mut connection = TcpStream::connect(host).await?;
        let head = format!("PUT /{path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {UPLOAD_LEN}\r\n\r\n");
        connection.write_all(head.as_bytes()).await?;
        for _ in 0..SENT / PIECE {
            connection.write_all(&piece).await.context("the store does not take the upload")?;
        }
    }
    Ok(())
}
