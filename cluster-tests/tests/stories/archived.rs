//! An operator sets drives apart for an archive. A rule moves an object there, a restore outlasts a kill and ends with its days, and
//! what had the class before stays readable.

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
    primitives::ByteStream,
    types::{
        BucketLifecycleConfiguration, ExpirationStatus, LifecycleRule, LifecycleRuleFilter, RestoreRequest,
        StorageClass, Transition, TransitionStorageClass,
    },
};
use std::{path::Path, time::Duration};

pub(super) const BUCKET: &str = "films";
pub(super) const SLOW: [u64; 3] = [4, 5, 6];
pub(super) const FAST: [u64; 3] = [1, 2, 3];
pub(super) const WITHIN: Duration = Duration::from_secs(120);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let flags = ["--lifecycle-day", "8s", "--profile", "1+1"];
    let dev = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &flags)?;
    let running = dev.start().await?;
    let (client, admin) = (running.client()?, running.node()?.admin.clone());
    let content = Content::new(story.random().next(), 3 << 20);
    client::create_bucket(&client, BUCKET).await?;
    let put = client.put_object().bucket(BUCKET).key("earlier").storage_class(StorageClass::Glacier);
    judge(put.body(ByteStream::from(content.bytes())).send().await)?.acked()?;
    client::put_now(&client, BUCKET, "film", content).await?;

    set_apart(&admin).await?;
    let audit = std::fs::read_to_string(story.dir().join("data/node-1/data/audit.log"))?;
    ensure!(
        audit.contains(r#""to":{"class.GLACIER":"2+1 on hdd"}"#) && audit.contains(r#""label":"hdd""#),
        "{audit}"
    );
    put_rule(&client, "", TransitionStorageClass::Glacier).await?;
    lies_on(&admin, "film", SLOW).await?;
    is_archived(&client).await?;
    restore(&client, 7).await?;
    running.kill().await?;

    let running = dev.start().await?;
    let client = running.client()?;
    restore_says(&client, |header| header.is_some_and(|text| text.contains("expiry-date"))).await?;
    client::check_whole(&client, BUCKET, "film", content).await?;
    restore(&client, 1).await?;
    restore_says(&client, |header| header.is_none()).await?;
    is_archived(&client).await?;
    lies_on(&admin, "earlier", FAST).await?;
    client::check_whole(&client, BUCKET, "earlier", content).await?;
    running.stop(Signal::Term).await
}

async fn set_apart(admin: &Path) -> Result<()> {
    for (command, words) in [
        ("cluster set class.GLACIER 2+1 on hdd", "needs 3 drives with the label `hdd`"),
        ("cluster set class.GLACIER 2+0", "--force"),
        ("cluster set class.GLACIER cold", "k+m"),
        ("cluster set class.COLD 2+1", "class.DEEP_ARCHIVE"),
        ("drive label hdd 2 3 4 5 6", "needs 2 drives without a label"),
        ("drive label hdd 7", "no drive 7"),
        ("drive label 4 5", "not a valid label"),
    ] {
        let refused =
            cli::admin(admin, &command.split(' ').collect::<Vec<_>>()).await.err().context(command)?;
        ensure!(format!("{refused:#}").contains(words), "{command}: {refused:#}");
    }
    cli::admin(admin, &["drive", "label", "HDD", "4,5", "6"]).await?;
    let set = cli::admin(admin, &["cluster", "set", "class.archive", "2 + 1", "on", "Hdd"]).await?;
    ensure!(set["key"] == "class.GLACIER" && set["value"] == "2+1 on hdd", "{set}");
    Ok(())
}

pub(super) async fn put_rule(client: &Client, prefix: &str, class: TransitionStorageClass) -> Result<()> {
    let transition = Transition::builder().days(0).storage_class(class).build();
    let rule = LifecycleRule::builder().filter(LifecycleRuleFilter::builder().prefix(prefix).build());
    let rule = rule.status(ExpirationStatus::Enabled).transitions(transition).build()?;
    let rules = BucketLifecycleConfiguration::builder().rules(rule).build()?;
    let put = client.put_bucket_lifecycle_configuration().bucket(BUCKET).lifecycle_configuration(rules);
    judge(put.send().await)?.acked().map(drop)
}

/// Waits until all shards of an object are on these drives: three on the slow ones, two on the others.
pub(super) async fn lies_on(admin: &Path, key: &str, drives: [u64; 3]) -> Result<()> {
    until("an object to lie on its drives", WITHIN, async || {
        let explained = cli::admin(admin, &["explain", BUCKET, key]).await?;
        let slots = explained["chunks"][0]["slots"].as_array().context("no slots")?;
        let is_there = slots.len() == if drives == SLOW { 3 } else { 2 }
            && slots
                .iter()
                .all(|slot| slot["state"] == "ok" && drives.iter().any(|drive| slot["drive"] == *drive));
        Ok(if is_there { Probe::Done(()) } else { Probe::NotYet(explained.to_string()) })
    })
    .await
}

async fn is_archived(client: &Client) -> Result<()> {
    let refused = client.get_object().bucket(BUCKET).key("film").send().await.err().context("it was read")?;
    ensure!(refused.code() == Some("InvalidObjectState"), "{refused:?}");
    Ok(())
}

async fn restore(client: &Client, days: i32) -> Result<()> {
    let request = RestoreRequest::builder().days(days).build();
    judge(client.restore_object().bucket(BUCKET).key("film").restore_request(request).send().await)?
        .acked()
        .map(drop)
}

async fn restore_says(client: &Client, is_wanted: fn(Option<&str>) -> bool) -> Result<()> {
    until("a restore to go on", WITHIN, async || {
        let head = judge(client.head_object().bucket(BUCKET).key("film").send().await)?.acked()?;
        Ok(if is_wanted(head.restore()) {
            Probe::Done(())
        } else {
            Probe::NotYet(format!("{:?}", head.restore()))
        })
    })
    .await
}
