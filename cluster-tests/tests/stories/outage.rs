//! Two of six nodes are down while objects are written, and the gateways that wrote them die before the two
//! return. Handed-off shards move to their proper drives automatically, so losing two other nodes loses no
//! data.

use anyhow::Result;
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 20;
const WHOLE_WITHIN: Duration = Duration::from_secs(90);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 6, 2).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    cluster.kill(&[5, 6]).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }
    cluster.kill(&[1, 2, 3, 4]).await?;

    cluster.restart_all().await?;
    until("all shards to be there", WHOLE_WITHIN, async || {
        let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
        let work = &status["verdict"]["work"];
        let is_whole = work["missing_shards"] == 0 && work["crowded_shards"] == 0 && work["walked"] == true;
        Ok(if is_whole { Probe::Done(()) } else { Probe::NotYet(work.to_string()) })
    })
    .await?;
    // Of those that had taken the writes.
    cluster.kill(&[1, 3]).await?;
    for number in 0..OBJECTS {
        check_whole(&cluster.client(2), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}
