//! Lifecycle rules delete what is over, over a kill too, and nothing else: not what no rule names, not what is locked.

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
    primitives::{ByteStream, DateTime},
    types::{
        BucketLifecycleConfiguration, ExpirationStatus, LifecycleExpiration, LifecycleRule,
        LifecycleRuleFilter, NoncurrentVersionExpiration, ObjectLockMode,
    },
};
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

const LOGS: &str = "logs";
const PAPERS: &str = "papers";
/// Of which a day is short.
const DAY: &str = "3s";
const OLD: u64 = 30;
const OVER_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut random = story.random();
    let side = story.dir().join("dev");
    let dev = Dev::prepare(story.dir().join("data"), &side, 2, &["--lifecycle-day", DAY])?;
    let running = dev.start().await?;
    let client = running.client()?;
    client::create_bucket(&client, LOGS).await?;
    let kept = Content::new(random.next(), 100_000);
    client::put_now(&client, LOGS, "kept/a", kept).await?;
    for number in 0..OLD {
        let content = Content::new(random.next(), number * 1000);
        client::put_now(&client, LOGS, &format!("old/{number}"), content).await?;
    }
    judge(client.create_bucket().bucket(PAPERS).object_lock_enabled_for_bucket(true).send().await)?
        .acked()?;
    for _ in 0..2 {
        put_locked(&client, "locked").await?;
        client::put_now(&client, PAPERS, "free", kept).await?;
    }

    let file = story.dir().join("rules.json");
    std::fs::write(
        &file,
        r#"{"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 1}}]}"#,
    )?;
    let file = file.to_str().context("a path is text")?;
    let admin = running.node()?.admin.clone();
    until("the plan to name all old objects", OVER_WITHIN, async || {
        let plan = cli::admin(&admin, &["bucket", "lifecycle", "plan", LOGS, "--rules", file]).await?;
        let found = cli::number(&plan, "versions")?;
        Ok(if found == OLD { Probe::Done(()) } else { Probe::NotYet(format!("{found} of {OLD}")) })
    })
    .await?;
    ensure!(keys(&client, LOGS).await?.len() as u64 == OLD + 1, "a plan deletes nothing");

    let days = LifecycleExpiration::builder().days(1).build();
    put_rule(&client, LOGS, "old/", |rule| rule.expiration(days)).await?;
    let noncurrent = NoncurrentVersionExpiration::builder().noncurrent_days(1).build();
    put_rule(&client, PAPERS, "", |rule| rule.noncurrent_version_expiration(noncurrent)).await?;
    running.kill().await?;

    let running = dev.start().await?;
    let client = running.client()?;
    // Found by the age that it gets with its write.
    client::put_now(&client, LOGS, "old/late", kept).await?;
    holds(&client, LOGS, &[("kept/a", 1)]).await?;
    holds(&client, PAPERS, &[("free", 1), ("locked", 2)]).await?;
    client::check_whole(&client, LOGS, "kept/a", kept).await?;
    running.stop(Signal::Term).await
}

async fn put_locked(client: &Client, key: &str) -> Result<()> {
    let until = DateTime::from(SystemTime::now() + Duration::from_secs(3600));
    let put = client.put_object().bucket(PAPERS).key(key).body(ByteStream::from_static(b"a paper"));
    let put = put.object_lock_mode(ObjectLockMode::Compliance).object_lock_retain_until_date(until);
    judge(put.send().await)?.acked().map(drop)
}

async fn put_rule(
    client: &Client,
    bucket: &str,
    prefix: &str,
    action: impl FnOnce(
        aws_sdk_s3::types::builders::LifecycleRuleBuilder,
    ) -> aws_sdk_s3::types::builders::LifecycleRuleBuilder,
) -> Result<()> {
    let filter = LifecycleRuleFilter::builder().prefix(prefix).build();
    let rule = action(LifecycleRule::builder().filter(filter).status(ExpirationStatus::Enabled)).build()?;
    let rules = BucketLifecycleConfiguration::builder().rules(rule).build()?;
    let put = client.put_bucket_lifecycle_configuration().bucket(bucket).lifecycle_configuration(rules);
    judge(put.send().await)?.acked().map(drop)
}

/// The keys of a bucket with the number of their versions.
async fn keys(client: &Client, bucket: &str) -> Result<BTreeMap<String, usize>> {
    let listed = judge(client.list_object_versions().bucket(bucket).send().await)?.acked()?;
    let mut keys = BTreeMap::new();
    for key in listed.versions().iter().filter_map(|version| version.key()) {
        *keys.entry(key.to_owned()).or_default() += 1;
    }
    Ok(keys)
}

async fn holds(client: &Client, bucket: &str, wanted: &[(&str, usize)]) -> Result<()> {
    let wanted: BTreeMap<String, usize> =
        wanted.iter().map(|(key, versions)| ((*key).to_owned(), *versions)).collect();
    until("the rules to be carried out", OVER_WITHIN, async || {
        let now = keys(client, bucket).await?;
        ensure!(
            wanted.keys().all(|key| now.contains_key(key)),
            "too much went: {now:?} is left of {wanted:?}"
        );
        Ok(if now == wanted { Probe::Done(()) } else { Probe::NotYet(format!("{} keys", now.len())) })
    })
    .await
}
