//! Rules move two locked objects to other drives, one before a backup of the metadata and one after. Only the first frees its space,
//! and the restored backup has both, still locked.

use super::archived::{BUCKET, FAST, SLOW, WITHIN, lies_on, put_rule};
use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    content::Content,
    dev::Dev,
    process::Signal,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{
    Client,
    error::ProvideErrorMetadata,
    primitives::{ByteStream, DateTime},
    types::{ObjectLockMode, TransitionStorageClass},
};
use std::time::{Duration, SystemTime};

/// Both objects with 2+1, and one still with 1+1.
const SHARDS_LEFT: u64 = 3 + 3 + 2;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let flags = ["--lifecycle-day", "8s", "--profile", "1+1"];
    let dev = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &flags)?;
    let running = dev.start().await?;
    let (client, admin) = (running.client()?, running.node()?.admin.clone());
    let say = async |words: &str| cli::admin(&admin, &words.split(' ').collect::<Vec<_>>()).await;
    for words in
        ["drive label hdd 4 5 6", "cluster set class.GLACIER_IR 2+1 on hdd", "cluster set read-grace 1s"]
    {
        say(words).await?;
    }
    judge(client.create_bucket().bucket(BUCKET).object_lock_enabled_for_bucket(true).send().await)?
        .acked()?;
    let content = Content::new(story.random().next(), 1 << 20);
    put_locked(&client, "before", content).await?;
    let version = put_locked(&client, "after", content).await?;
    lies_on(&admin, "after", FAST).await?;

    let backup = story.dir().join("backup");
    let backup = backup.to_str().context("a path is text")?;
    put_rule(&client, "before", TransitionStorageClass::GlacierIr).await?;
    lies_on(&admin, "before", SLOW).await?;
    cli::admin(&admin, &["backup", "metadata", backup]).await?;
    put_rule(&client, "after", TransitionStorageClass::GlacierIr).await?;
    lies_on(&admin, "after", SLOW).await?;
    let refused = say("cluster set backup-grace 1ms").await.err().context("a grace of 1ms was taken")?;
    ensure!(format!("{refused:#}").contains("--force"), "{refused:#}");
    say("cluster set backup-grace 1ms --force").await?;
    until("the space of one object to come back", WITHIN, async || {
        let shards = running.object_shards().await?;
        Ok(if shards == SHARDS_LEFT { Probe::Done(()) } else { Probe::NotYet(format!("{shards} shards")) })
    })
    .await?;
    running.stop(Signal::Term).await?;

    let data_dir = story.dir().join("data/node-1/data");
    let data_dir = data_dir.to_str().context("a path is text")?;
    let restored = cli::run(["restore", "metadata", backup, "--replace", "--data-dir", data_dir]).await?;
    ensure!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let audit = std::fs::read_to_string(format!("{data_dir}/audit.log"))?;
    ensure!(audit.contains("RestoreMetadata"), "{audit}");
    let running = dev.start().await?;
    let client = running.client()?;
    let deleted = client.delete_object().bucket(BUCKET).key("after").version_id(version).send().await;
    ensure!(deleted.as_ref().is_err_and(|error| error.code() == Some("AccessDenied")), "{deleted:?}");
    for key in ["before", "after"] {
        client::check_whole(&client, BUCKET, key, content).await?;
    }
    running.stop(Signal::Term).await
}

async fn put_locked(client: &Client, key: &str, content: Content) -> Result<String> {
    let until = DateTime::from(SystemTime::now() + Duration::from_secs(3600));
    let put = client.put_object().bucket(BUCKET).key(key).body(ByteStream::from(content.bytes()));
    let put = put.object_lock_mode(ObjectLockMode::Compliance).object_lock_retain_until_date(until);
    judge(put.send().await)?.acked()?.version_id.context("no version")
}
