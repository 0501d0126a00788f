//! The metadata directory of a node is put back from a backup. It lacks votes and acknowledged entries, so the node must not use
//! it: no majority is made that has forgotten an object.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    files::copy_tree,
    story::Story,
    until::{Probe, until},
};
use std::{fs, time::Duration};

const BUCKET: &str = "kept";
/// With the metadata alone.
const LEN: u64 = 1000;
/// Two of three nodes are there, and one of them has forgotten what it promised: they had a majority within seconds.
const ASKED: u32 = 40;
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
const SOUND_WITHIN: Duration = Duration::from_secs(90);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;

    cluster.node_mut(3).stop().await?;
    let (metadata, backup) = (cluster.node(3).data_dir().join("metadata"), story.dir().join("backup"));
    copy_tree(&metadata, &backup)?;
    cluster.restart(&[3]).await?;

    // Nodes 1 and 3 alone have the object.
    cluster.node_mut(2).stop().await?;
    client::put_now(&cluster.client(1), BUCKET, "acknowledged", content).await?;
    cluster.node_mut(3).stop().await?;
    cluster.node_mut(1).stop().await?;
    fs::remove_dir_all(&metadata)?;
    copy_tree(&backup, &metadata)?;

    for id in [2, 3] {
        cluster.node_mut(id).spawn()?;
        cluster.node_mut(id).wait_ready().await?;
    }
    let mut asked = 0;
    until("node 2 to have been asked often enough", SOUND_WITHIN, async || {
        asked += 1;
        let get = cluster.exact_client(2).get_object().bucket(BUCKET).key("acknowledged").send();
        let answer = tokio::time::timeout(ANSWER_WITHIN, get).await;
        let status =
            answer.ok().and_then(Result::err).and_then(|error| Some(error.raw_response()?.status().as_u16()));
        ensure!(status != Some(404), "an acknowledged object is gone");
        Ok(if asked == ASKED { Probe::Done(()) } else { Probe::NotYet(format!("{asked} times")) })
    })
    .await?;
    let log = fs::read_to_string(cluster.node(3).log())?;
    ensure!(
        log.contains("metadata directory is older"),
        "node 3 does not say that it set its metadata aside"
    );

    cluster.restart(&[1]).await?;
    until("all replicas to be sound", SOUND_WITHIN, async || {
        let groups = cli::admin(&cluster.node(1).admin(), &["group", "list"]).await?;
        let replicas = groups["replicas"].as_array().context("no replicas")?;
        let unsound: Vec<_> = replicas.iter().filter(|replica| replica["condition"] != "sound").collect();
        Ok(if unsound.is_empty() { Probe::Done(()) } else { Probe::NotYet(format!("{unsound:?}")) })
    })
    .await?;
    for id in cluster.ids() {
        check_whole(&cluster.client(id), BUCKET, "acknowledged", content).await?;
    }
    cluster.stop().await
}
