//! An operator makes a key on each node, where one file should have been copied. The other node's `status` says so, no object is
//! rewrapped meanwhile, and with one file of both keys every node reads every object. A node without the
//! file is not ready.

use super::starting::{Met, ask};
use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{primitives::ByteStream, types::ServerSideEncryption};
use std::{fs, time::Duration};

const BUCKET: &str = "photos";
const NODES: [u32; 2] = [1, 2];
const WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let file = |id: u32| story.dir().join(format!("keys-{id}"));
    let mut nodes = Vec::new();
    for id in NODES {
        let made = cli::run(["key".as_ref(), "new".as_ref(), file(id).as_os_str()]).await?;
        ensure!(made.status.success(), "{made:?}");
        let mut node = Node::prepare(story.dir().join(format!("n{id}")), 1)?;
        node.write_config(&format!("key_file = {:?}\n{}", file(id), fs::read_to_string(node.config())?))?;
        node.spawn()?;
        node.wait_ready().await?;
        nodes.push(node);
    }
    let mut cluster = Cluster::form(nodes, 1).await?;
    cluster.settle().await?;
    let admin = cluster.node(1).admin();
    warnings(&cluster, |said| said.contains("different keys (node 1 / node 2)")).await?;

    client::create_bucket(&cluster.client(1), BUCKET).await?;
    let content = Content::new(story.random().next(), 100_000);
    for id in NODES {
        until("a node to encrypt", WITHIN, async || {
            let put = cluster.client(id).put_object().bucket(BUCKET).key(id.to_string());
            let put = put.body(ByteStream::from(content.bytes()));
            Ok(match put.server_side_encryption(ServerSideEncryption::Aes256).send().await {
                Ok(_) => Probe::Done(()),
                Err(error) => Probe::NotYet(format!("{error:?}")),
            })
        })
        .await?;
    }
    let refused = cli::admin(&admin, &["key", "rewrap"]).await.err().context("objects were rewrapped")?;
    ensure!(refused.to_string().contains("different keys"), "{refused}");
    let read = judge(cluster.exact_client(2).get_object().bucket(BUCKET).key("1").send().await)?;
    ensure!(read.acked().is_err(), "it was read without its key");
    warnings(&cluster, |said| said.contains("a key that is missing on node 2")).await?;

    // Once both nodes know that they lack a key, each serves what it can.
    let read = judge(cluster.exact_client(1).get_object().bucket(BUCKET).key("2").send().await)?;
    ensure!(read.acked().is_err(), "it was read without its key");
    readiness(&cluster, 2, 200).await?;

    cluster.kill_all().await?;
    let both = fs::read_to_string(file(1))? + &fs::read_to_string(file(2))?;
    NODES.into_iter().try_for_each(|id| fs::write(file(id), &both))?;
    cluster.restart_all().await?;
    cluster.settle().await?;
    for (through, key) in [(1, "2"), (2, "1")] {
        let read = cluster.client(through).get_object().bucket(BUCKET).key(key).send().await?;
        ensure!(read.body.collect().await?.into_bytes() == content.bytes(), "{key} has other bytes");
    }
    warnings(&cluster, |said| !said.contains("different keys") && !said.contains("is missing on")).await?;
    let rewrapped = cli::admin(&admin, &["key", "rewrap"]).await?;
    ensure!(cli::number(&rewrapped, "rewrapped")? == 1, "{rewrapped}");

    cluster.kill(&[2]).await?;
    let config = fs::read_to_string(cluster.node(2).config())?;
    cluster.node(2).write_config(config.split_once('\n').context("the key file is the first line")?.1)?;
    cluster.restart(&[2]).await?;
    let reason = readiness(&cluster, 2, 503).await?;
    ensure!(reason.contains("keys are missing on this node, and node 1 has them"), "{reason}");
    readiness(&cluster, 1, 200).await?;
    cluster.stop().await
}

async fn readiness(cluster: &Cluster, id: u32, wanted: u16) -> Result<String> {
    until(&format!("{wanted} from node {id}"), WITHIN, async || {
        Ok(match ask(cluster.node(id).s3_address(), "/-/health/ready").await? {
            Met::Answer(status, text) if status == wanted => Probe::Done(text),
            other @ (Met::Refused | Met::Answer(..) | Met::Cut) => Probe::NotYet(format!("{other:?}")),
        })
    })
    .await
}

/// Waits until the warnings of the first node are as wanted.
async fn warnings(cluster: &Cluster, are_right: impl Fn(&str) -> bool) -> Result<()> {
    until("the warnings of status", WITHIN, async || {
        let said = cli::admin(&cluster.node(1).admin(), &["status"]).await?["warnings"].to_string();
        Ok(if are_right(&said) { Probe::Done(()) } else { Probe::NotYet(said) })
    })
    .await
}
