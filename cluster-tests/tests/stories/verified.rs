//! A drive's data is corrupted. An operator starts a scrub, which finds each damaged shard before a reader
//! does; the shard is rebuilt in place.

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
use std::{fs::OpenOptions, os::unix::fs::FileExt, time::Duration};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 30;
const MEMORY_MIB: u64 = 1024;
const DRIVE: usize = 2;
const REPAIRED_WITHIN: Duration = Duration::from_secs(40);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let cluster = Cluster::start_alone(story, 4, MEMORY_MIB).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    let mut random = story.random();
    let dir = &cluster.node(1).drives()[DRIVE - 1];
    for number in 0..OBJECTS {
        let key = number.to_string();
        client::put_now(&cluster.client(1), BUCKET, &key, content).await?;
        let explain = cluster.explain(1, BUCKET, &key).await?;
        let chunk = explain.chunks.first().context("it has a chunk")?;
        let slot =
            chunk.slots.iter().find(|slot| slot.file.starts_with(dir)).context("each drive has a shard")?;
        let file = OpenOptions::new().read(true).write(true).open(&slot.file)?;
        let (mut byte, place) = ([0], slot.offset + random.below(slot.len));
        file.read_exact_at(&mut byte, place)?;
        file.write_all_at(&[!byte[0]], place)?;
        file.sync_all()?;
    }
    let found = verify(&cluster).await?;
    ensure!(found["damaged"] == OBJECTS, "not all damage was found: {found}");
    until("damaged shards to be repaired", REPAIRED_WITHIN, async || {
        // The count of `status` is up to two seconds old, so its 0 alone may be from before the damage was found.
        let repair = cli::admin(&cluster.node(1).admin(), &["jobs"]).await?["jobs"][0].clone();
        if repair["name"] != "repair" || repair["done"] != OBJECTS {
            return Ok(Probe::NotYet(repair.to_string()));
        }
        let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
        let work = &status["verdict"]["work"];
        Ok(if work["missing_shards"] == 0 { Probe::Done(()) } else { Probe::NotYet(work.to_string()) })
    })
    .await?;
    let again = verify(&cluster).await?;
    ensure!(again["damaged"] == 0 && again["shards"].as_u64() >= Some(OBJECTS), "it is not whole: {again}");
    ensure!(cluster.object_shards().await? == 4 * OBJECTS, "shards are missing");
    for number in 0..OBJECTS {
        check_whole(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}

/// Its exit code says whether anything was damaged.
async fn verify(cluster: &Cluster) -> Result<Value> {
    let (socket, number) = (cluster.node(1).admin(), DRIVE.to_string());
    let args = ["drive".as_ref(), "verify".as_ref(), number.as_ref(), "--json".as_ref(), "--admin".as_ref()];
    let output = cli::run(args.into_iter().chain([socket.as_os_str()])).await?;
    let found: Value = serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    ensure!(output.status.success() == (found["damaged"] == 0), "{:?}: {found}", output.status);
    Ok(found)
}
