//! A full store frees deleted objects long before its read grace of an hour ends, but not the one that is being downloaded.
//! `ashlar bench` then keeps to the space that is free.

use anyhow::{Context, Result, bail, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{create_bucket, put_now, sdk_error as told_by},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{Client, error::ProvideErrorMetadata, primitives::ByteStream};
use serde_json::Value;
use std::time::Duration;

const BUCKET: &str = "short";
const DRIVES: usize = 6;
const DRIVE_CAPACITY: &str = "48 MiB";
/// Far more than sockets and buffers on the way hold. One chunk, 4+2.
const READ_LEN: u64 = 48 << 20;
const READ_SHARDS: u64 = 6;
const READ_ON_DRIVES: u64 = READ_LEN / 4 * 6;
const FILLER_LEN: u64 = 4 << 20;
const FILLERS_MAX: u64 = 60;
const WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut node = Node::prepare(story.dir().join("node"), DRIVES)?.with_drive_capacity(DRIVE_CAPACITY)?;
    node.spawn()?;
    node.wait_ready().await?;
    let mut cluster = Cluster::form(vec![node], 1).await?;
    cluster.settle().await?;
    let client = cluster.once_client(1);
    create_bucket(&client, BUCKET).await?;
    let content = Content::new(story.random().next(), READ_LEN);
    put_now(&client, BUCKET, "read", content).await?;
    let fillers = fill(&client, Content::new(1, FILLER_LEN)).await?;

    let mut body = client.get_object().bucket(BUCKET).key("read").send().await.map_err(told_by)?.body;
    let mut bytes = body.next().await.context("an object has bytes")??.to_vec();
    for key in ["read".to_owned()].into_iter().chain((0..fillers).map(|number| number.to_string())) {
        client.delete_object().bucket(BUCKET).key(key).send().await.map_err(told_by)?;
    }
    until("all but the download to be freed", WITHIN, async || {
        let status = status(&cluster).await?;
        let shards = cluster.object_shards().await?;
        ensure!(shards >= READ_SHARDS, "{shards} shards are left of the object that is being read");
        let waiting = status["verdict"]["work"]["garbage_bytes"].as_u64();
        let has_room = status["free_bytes"].as_u64() >= Some(8 * FILLER_LEN);
        Ok(if (shards, waiting, has_room) == (READ_SHARDS, Some(READ_ON_DRIVES), true) {
            Probe::Done(())
        } else {
            Probe::NotYet(format!(
                "{shards} shards, {waiting:?} bytes of garbage, {} free",
                status["free_bytes"]
            ))
        })
    })
    .await?;
    put_now(&client, BUCKET, "after", Content::new(2, FILLER_LEN)).await?;
    while let Some(piece) = body.next().await {
        bytes.extend_from_slice(&piece.context("the download broke off")?);
    }
    ensure!(bytes == content.bytes(), "wrong bytes, {} of {READ_LEN}", bytes.len());

    bench_keeps_to_the_free_space(&cluster).await?;
    cluster.stop().await
}

async fn status(cluster: &Cluster) -> Result<Value> {
    cli::admin(&cluster.node(1).admin(), &["status"]).await
}

/// Puts objects until the store is full; how many fitted.
async fn fill(client: &Client, content: Content) -> Result<u64> {
    let bytes = content.bytes();
    for number in 0..FILLERS_MAX {
        let put = client.put_object().bucket(BUCKET).key(number.to_string());
        let Err(error) = put.body(ByteStream::from(bytes.clone())).send().await else { continue };
        // The second is the answer where the drives fill up in the middle of the object.
        let is_full = matches!(error.code(), Some("StorageFull" | "ServiceUnavailable"));
        ensure!(is_full, "object {number}: {:?}", error.code());
        return Ok(number);
    }
    bail!("{FILLERS_MAX} objects fit, which is more than such drives hold")
}

async fn bench_keeps_to_the_free_space(cluster: &Cluster) -> Result<()> {
    let endpoint = cluster.node(1).s3_url();
    let root = cli::admin(&cluster.node(1).admin(), &["user", "create", "--id", "root"]).await?;
    let (access_key, secret_key) = (cli::text(&root, "access_key")?, cli::text(&root, "secret_key")?);
    let keys = [("AWS_ACCESS_KEY_ID", access_key.as_str()), ("AWS_SECRET_ACCESS_KEY", secret_key.as_str())];
    let bench = async |load: &str| {
        let words = ["bench", "--endpoint", &endpoint, "--clients", "2", "--warm-up", "0s"];
        let output = cli::run_with(&keys, words.into_iter().chain(load.split(' '))).await?;
        anyhow::Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned()))
    };
    let (is_ok, said) = bench("--mix get --size 256MiB").await?;
    ensure!(!is_ok && said.contains("nothing was written"), "{said}");
    // A thousand of these would not fit, and neither would a minute of writing.
    let (is_ok, said) = bench("--mix get,put --size 1MiB --time 1min").await?;
    ensure!(is_ok && said.contains("objects to read), then up to"), "{said}");
    let status = status(cluster).await?;
    ensure!(status["verdict"]["writes"] == true, "the benchmark has filled the store: {status}");
    Ok(())
}
