//! A store that is full says so, can be emptied, and then takes as much as before.

use anyhow::{Result, bail, ensure};
use ashlar_cluster_tests::{
    client::{check_whole, create_bucket, sdk_error as told_by},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{Client, error::ProvideErrorMetadata, primitives::ByteStream};
use std::time::Duration;

const BUCKET: &str = "full";
const DRIVES: usize = 6;
const DRIVE_CAPACITY: &str = "192 MiB";
const LEN: u64 = 4 << 20;
/// More than 4+2 over six such drives can hold.
const OBJECTS_MAX: u64 = 200;
/// The read grace is a second; garbage is collected and its space given back behind it.
const EMPTY_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut node = Node::prepare(story.dir().join("node"), DRIVES)?.with_drive_capacity(DRIVE_CAPACITY)?;
    node.spawn()?;
    node.wait_ready().await?;
    let mut cluster = Cluster::form_with(vec![node], 1, &["--read-grace", "1s"]).await?;
    cluster.settle().await?;
    let client = cluster.once_client(1);
    create_bucket(&client, BUCKET).await?;
    let content = Content::new(story.random().next(), LEN);
    let first = fill(&client, content).await?;
    ensure!(first * LEN > 300 << 20, "only {first} objects fit");
    check_whole(&client, BUCKET, &key(first - 1), content).await?;

    for round in 0..2 {
        for number in 0..OBJECTS_MAX {
            client.delete_object().bucket(BUCKET).key(key(number)).send().await.map_err(told_by)?;
        }
        until("the drives to take shards again", EMPTY_WITHIN, async || {
            let drives = cluster.status(1).await?.drives;
            let left = cluster.object_shards().await?;
            let full = drives.iter().filter(|drive| drive.condition != "ok").count();
            let empty = left == 0 && full == 0;
            Ok(if empty {
                Probe::Done(())
            } else {
                Probe::NotYet(format!("{left} shards, {full} full drives"))
            })
        })
        .await?;
        let again = fill(&client, content).await?;
        ensure!(again + 2 >= first, "{first} objects fitted at first, {again} in round {round}");
    }
    cluster.stop().await
}

fn key(number: u64) -> String {
    format!("{number:03}")
}

/// Puts objects until the store is full; how many fitted.
async fn fill(client: &Client, content: Content) -> Result<u64> {
    let bytes = content.bytes();
    for number in 0..OBJECTS_MAX {
        let put = client.put_object().bucket(BUCKET).key(key(number)).body(ByteStream::from(bytes.clone()));
        let Err(error) = put.send().await else { continue };
        let status = error.raw_response().map(|response| response.status().as_u16());
        ensure!(
            (status, error.code()) == (Some(507), Some("StorageFull")),
            "object {number}: {status:?} {:?} {:?}",
            error.code(),
            error.message()
        );
        return Ok(number);
    }
    bail!("{OBJECTS_MAX} objects fit, which is more than such drives hold")
}
