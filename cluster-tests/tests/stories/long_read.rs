//! A download that lasts longer than deleted bytes are kept is whole all the same, and its bytes go afterwards.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{create_bucket, put_now, sdk_error as told_by},
    content::Content,
    dev::{Dev, RunningDev},
    process::Signal,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

const BUCKET: &str = "long";
/// Far more than sockets and buffers on the way hold.
const LEN: u64 = 48 << 20;
const WITNESS_LEN: u64 = 1 << 20;
/// Shards of each of the two objects: one chunk, 2+2 over three nodes.
const SHARDS: u64 = 4;
const WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let side = story.dir().join("dev");
    let dev = Dev::prepare(story.dir().join("data"), &side, 3, &["--read-grace", "2s"])?;
    let running = dev.start().await?;
    let client = running.client()?;
    create_bucket(&client, BUCKET).await?;
    let mut random = story.random();
    let content = Content::new(random.next(), LEN);
    put_now(&client, BUCKET, "read", content).await?;
    put_now(&client, BUCKET, "witness", Content::new(random.next(), WITNESS_LEN)).await?;
    until_shards(&running, 2 * SHARDS).await?;

    let read = client.get_object().bucket(BUCKET).key("read").send().await.map_err(told_by)?;
    let mut body = read.body;
    let mut bytes = body.next().await.context("an object has bytes")??.to_vec();
    for key in ["read", "witness"] {
        client.delete_object().bucket(BUCKET).key(key).send().await.map_err(told_by)?;
    }
    // The witness goes when its grace is over. What is being read was deleted before it.
    until_shards(&running, SHARDS).await?;
    while let Some(piece) = body.next().await {
        bytes.extend_from_slice(&piece.context("the download broke off")?);
    }
    ensure!(bytes == content.bytes(), "wrong bytes, {} of {LEN}", bytes.len());
    until_shards(&running, 0).await?;
    running.stop(Signal::Term).await
}

/// Waits until the drives hold so many shards. Fewer of what is deleted are an error.
async fn until_shards(running: &RunningDev, wanted: u64) -> Result<()> {
    let mut most = 0;
    until(&format!("{wanted} shards on the drives"), WITHIN, async || {
        let found = running.object_shards().await?;
        most = found.max(most);
        ensure!(found >= wanted || most < wanted, "{found} shards are left of {wanted} that are needed");
        Ok(if found == wanted { Probe::Done(()) } else { Probe::NotYet(format!("{found} shards")) })
    })
    .await
}
