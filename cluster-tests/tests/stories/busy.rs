//! Eight large files at once through little memory: nobody is refused, and every shard of every part is there.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{self, check_whole, create_bucket},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{
    Client,
    primitives::ByteStream,
    types::{CompletedMultipartUpload, CompletedPart},
};
use std::time::Duration;
use tokio::task::JoinSet;

const BUCKET: &str = "busy";
const DRIVES: usize = 6;
/// Half of what the parts would need that are under way at a time, if each took what it can use.
const MEMORY_LIMIT_MIB: u64 = 512;
const FILES: u64 = 8;
/// boto3 and the AWS CLI cut files like this, and send ten parts of each at a time.
const PARTS: i32 = 10;
const PART_LEN: u64 = 8 << 20;
/// A slot that a write did not wait for is completed afterwards.
const WHOLE_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let cluster = Cluster::start_alone(story, DRIVES, MEMORY_LIMIT_MIB).await?;
    let client = cluster.once_client(1);
    create_bucket(&client, BUCKET).await?;
    let content = Content::new(story.random().next(), PART_LEN * u64::from(PARTS.unsigned_abs()));
    let mut uploads = JoinSet::new();
    for file in 0..FILES {
        uploads.spawn(upload(client.clone(), key(file), content));
    }
    while let Some(uploaded) = uploads.join_next().await {
        uploaded??;
    }
    until("every slot to be in order", WHOLE_WITHIN, async || {
        for file in 0..FILES {
            if let Some(short) = short(&cluster, &key(file)).await? {
                return Ok(Probe::NotYet(short));
            }
        }
        Ok(Probe::Done(()))
    })
    .await?;
    check_whole(&client, BUCKET, &key(0), content).await?;
    cluster.stop().await
}

fn key(file: u64) -> String {
    format!("file-{file}")
}

/// All parts at once, each sent once.
async fn upload(client: Client, key: String, content: Content) -> Result<()> {
    let created = client.create_multipart_upload().bucket(BUCKET).key(&key).send().await;
    let created = created.map_err(client::sdk_error)?;
    let upload = created.upload_id().context("an upload has an id")?.to_owned();
    let mut sending = JoinSet::new();
    for number in 1..=PARTS {
        let start = PART_LEN * u64::from((number - 1).unsigned_abs());
        let body = ByteStream::from(content.range(start, start + PART_LEN));
        let part = client.upload_part().bucket(BUCKET).key(&key).upload_id(&upload).part_number(number);
        sending.spawn(async move { (number, part.body(body).send().await) });
    }
    let mut parts = Vec::new();
    while let Some(sent) = sending.join_next().await {
        let (number, sent) = sent?;
        let sent = sent.map_err(client::sdk_error).with_context(|| format!("part {number} of {key}"))?;
        parts.push(CompletedPart::builder().part_number(number).set_e_tag(sent.e_tag).build());
    }
    parts.sort_by_key(CompletedPart::part_number);
    let parts = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
    let complete = client.complete_multipart_upload().bucket(BUCKET).key(&key).upload_id(&upload);
    complete.multipart_upload(parts).send().await.map_err(client::sdk_error)?;
    Ok(())
}

/// Says how many shards an object lacks; `None`: it has all of them.
async fn short(cluster: &Cluster, key: &str) -> Result<Option<String>> {
    let explained = cluster.explain(1, BUCKET, key).await?;
    ensure!(!explained.chunks.is_empty(), "{key} has no bytes on drives");
    let slots = explained.chunks.iter().flat_map(|chunk| &chunk.slots);
    let lacking = slots.filter(|slot| slot.state != "ok").count();
    Ok((lacking > 0).then(|| format!("{key} lacks {lacking} shards")))
}
