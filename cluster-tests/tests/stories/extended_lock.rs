//! A lock is extended after a backup, and the backup is restored when the old lock has expired. Lifecycle rules wait
//! for `restore confirm`, so the operator can extend the lock again.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::judge,
    content::Content,
    dev::Dev,
    process::Signal,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{
    Client,
    primitives::{ByteStream, DateTime},
    types::{
        BucketLifecycleConfiguration, ExpirationStatus, LifecycleRule, LifecycleRuleFilter,
        NoncurrentVersionExpiration, ObjectLockMode, ObjectLockRetention, ObjectLockRetentionMode,
    },
};
use serde_json::json;
use std::time::{Duration, SystemTime};

const BUCKET: &str = "locked";
/// Longer than it takes to make the backup and stop the store.
const FIRST_LOCK: Duration = Duration::from_secs(15);
const WITHIN: Duration = Duration::from_secs(90);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let flags = ["--lifecycle-day", "1s"];
    let dev = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &flags)?;
    let running = dev.start().await?;
    let (client, admin) = (running.client()?, running.node()?.admin.clone());
    judge(client.create_bucket().bucket(BUCKET).object_lock_enabled_for_bucket(true).send().await)?
        .acked()?;
    let (content, expiry) = (Content::new(story.random().next(), 1 << 20), SystemTime::now() + FIRST_LOCK);
    let extended = put_twice(&client, "extended", content, expiry).await?;
    let expiring = put_twice(&client, "expiring", content, expiry).await?;
    let rule = LifecycleRule::builder()
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().prefix("").build())
        .noncurrent_version_expiration(NoncurrentVersionExpiration::builder().noncurrent_days(1).build());
    let rules = BucketLifecycleConfiguration::builder().rules(rule.build()?).build()?;
    let putting = client.put_bucket_lifecycle_configuration().bucket(BUCKET).lifecycle_configuration(rules);
    judge(putting.send().await)?.acked()?;
    let backup = story.dir().join("backup");
    let backup = backup.to_str().context("a path is text")?;
    cli::admin(&admin, &["backup", "metadata", backup]).await?;
    extend(&client, &extended).await?;
    running.stop(Signal::Term).await?;

    until("the first lock to expire", WITHIN, async || {
        Ok(if SystemTime::now() > expiry { Probe::Done(()) } else { Probe::NotYet("it holds".into()) })
    })
    .await?;
    let data_dir = story.dir().join("data/node-1/data");
    let data_dir = data_dir.to_str().context("a path is text")?;
    let restored = cli::run(["restore", "metadata", backup, "--replace", "--data-dir", data_dir]).await?;
    ensure!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let running = dev.start().await?;
    let client = running.client()?;
    cli::until_verdict(&admin, "the report", |verdict| {
        verdict["restore"]["drives_left"] == json!([]) && verdict["restore"]["groups_left"] == json!([])
    })
    .await?;
    cli::refused(&admin, &["jobs", "run", "lifecycle"], "ashlar restore confirm").await?;
    ensure!(
        read(&client, "expiring", &expiring).await?.is_some(),
        "a rule deleted it before the confirmation"
    );

    extend(&client, &extended).await?;
    cli::admin(&admin, &["restore", "confirm"]).await?;
    until("the rule to delete the other version", WITHIN, async || {
        let is_gone = read(&client, "expiring", &expiring).await?.is_none();
        Ok(if is_gone { Probe::Done(()) } else { Probe::NotYet("it exists".into()) })
    })
    .await?;
    let kept = read(&client, "extended", &extended).await?.context("the locked version was deleted")?;
    ensure!(kept.collect().await?.into_bytes() == content.bytes(), "it has other bytes");
    running.stop(Signal::Term).await
}

/// Returns the older version, which is locked.
async fn put_twice(client: &Client, key: &str, content: Content, expiry: SystemTime) -> Result<String> {
    let put = || client.put_object().bucket(BUCKET).key(key).body(ByteStream::from(content.bytes()));
    let locked =
        put().object_lock_mode(ObjectLockMode::Compliance).object_lock_retain_until_date(expiry.into());
    let version = judge(locked.send().await)?.acked()?.version_id.context("no version")?;
    judge(put().send().await)?.acked()?;
    Ok(version)
}

async fn extend(client: &Client, version: &str) -> Result<()> {
    let retention = ObjectLockRetention::builder()
        .mode(ObjectLockRetentionMode::Compliance)
        .retain_until_date(DateTime::from(SystemTime::now() + Duration::from_secs(3600)));
    let put = client.put_object_retention().bucket(BUCKET).key("extended").version_id(version);
    judge(put.retention(retention.build()).send().await)?.acked().map(drop)
}

async fn read(client: &Client, key: &str, version: &str) -> Result<Option<ByteStream>> {
    match client.get_object().bucket(BUCKET).key(key).version_id(version).send().await {
        Ok(object) => Ok(Some(object.body)),
        Err(error) if error.raw_response().is_some_and(|answer| answer.status().as_u16() == 404) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
