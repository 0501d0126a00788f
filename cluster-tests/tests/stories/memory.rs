//! A node that is sent more at a time than it has memory for takes all of it in turns and never has more than it was given.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{Answer, check_whole, create_bucket, judge},
    cluster::Cluster,
    content::Content,
    story::Story,
};
use aws_sdk_s3::primitives::ByteStream;
use std::time::Duration;
use tokio::{task::JoinSet, time::timeout};

const BUCKET: &str = "crowded";
const DRIVES: usize = 6;
const MEMORY_LIMIT_MIB: u64 = 1024;
const CONNECTIONS: u64 = 512;
/// With what coding them takes, together more than twice what requests may hold of the limit.
const LEN: u64 = 512 << 10;
const UPLOADED_WITHIN: Duration = Duration::from_mins(5);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let cluster = Cluster::start_alone(story, DRIVES, MEMORY_LIMIT_MIB).await?;
    let client = cluster.client(1);
    create_bucket(&client, BUCKET).await?;

    let content = Content::new(story.random().next(), LEN);
    // Shared, or the clients would need more memory than the server.
    let bytes = content.bytes();
    let mut uploads = JoinSet::new();
    for n in 0..CONNECTIONS {
        let (client, bytes) = (client.clone(), bytes.clone());
        uploads.spawn(async move {
            loop {
                let put = client.put_object().bucket(BUCKET).key(key(n));
                // A server that has no memory for it now says so: that is no failure, and the next turn may be its own.
                if let Answer::Acked(_) = judge(put.body(ByteStream::from(bytes.clone())).send().await)? {
                    return anyhow::Ok(());
                }
            }
        });
    }
    let all = async {
        while let Some(done) = uploads.join_next().await {
            done??;
        }
        anyhow::Ok(())
    };
    timeout(UPLOADED_WITHIN, all).await.context("the uploads take too long")??;

    let peak = cluster.node(1).memory_peak()?;
    ensure!(
        peak <= MEMORY_LIMIT_MIB << 20,
        "{} MiB were in use at a time, of {MEMORY_LIMIT_MIB} MiB",
        peak >> 20
    );
    for n in [0, CONNECTIONS / 2, CONNECTIONS - 1] {
        check_whole(&client, BUCKET, &key(n), content).await?;
    }
    cluster.stop().await
}

fn key(n: u64) -> String {
    format!("{n:03}")
}
