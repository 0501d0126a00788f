//! A lifecycle rule deletes no object whose matching tag was removed before, however shortly before.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    client::{self, judge, sdk_error as failed},
    dev::Dev,
    process::Signal,
    story::Story,
    workers::for_each,
};
use aws_sdk_s3::{
    Client,
    error::ProvideErrorMetadata,
    primitives::DateTime,
    types::{
        BucketLifecycleConfiguration, ExpirationStatus, LifecycleExpiration, LifecycleRule,
        LifecycleRuleFilter, Tag,
    },
};

const BUCKET: &str = "racing";
const WRITERS: usize = 16;
/// Objects that a writer tags before it removes their tags again.
const ROUND: usize = 8;
/// A writer ends when the rule has been faster than it in so many rounds.
const ROUNDS_LOST: usize = 3;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let dev =
        Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &["--lifecycle-day", "1s"])?;
    let store = dev.start().await?;
    let client = store.client()?;
    client::create_bucket(&client, BUCKET).await?;
    let rule = LifecycleRule::builder()
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().tag(Tag::builder().key("old").value("yes").build()?).build())
        .expiration(LifecycleExpiration::builder().date(DateTime::from_secs(86_400)).build());
    let rules = BucketLifecycleConfiguration::builder().rules(rule.build()?).build()?;
    let putting = client.put_bucket_lifecycle_configuration().bucket(BUCKET).lifecycle_configuration(rules);
    judge(putting.send().await)?.acked()?;
    for_each(0..WRITERS, WRITERS, move |writer| race(client.clone(), writer)).await?;
    store.stop(Signal::Term).await
}

async fn race(client: Client, writer: usize) -> Result<()> {
    let (mut saved, mut lost) = (Vec::new(), 0);
    for round in 0.. {
        let keys = Vec::from_iter((0..ROUND).map(|number| format!("{writer}/{round}/{number}")));
        for key in &keys {
            client.put_object().bucket(BUCKET).key(key).tagging("old=yes").send().await.map_err(failed)?;
        }
        let before = saved.len();
        for key in keys {
            match client.delete_object_tagging().bucket(BUCKET).key(&key).send().await {
                Ok(_) => saved.push(key),
                Err(error) if error.code() == Some("NoSuchKey") => {}
                Err(error) => return Err(failed(error)),
            }
        }
        lost += usize::from(saved.len() < before + ROUND);
        if lost == ROUNDS_LOST {
            break;
        }
    }
    let mut pages =
        client.list_objects_v2().bucket(BUCKET).prefix(format!("{writer}/")).into_paginator().send();
    while let Some(page) = pages.try_next().await.map_err(failed)? {
        saved.retain(|key| page.contents().iter().all(|object| object.key() != Some(key)));
    }
    ensure!(saved.is_empty(), "deleted after their tag was removed: {saved:?}");
    Ok(())
}
