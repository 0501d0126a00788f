//! A node is permanently lost. An operator gives it up, and its shards are rebuilt on the others while
//! clients write. After the loss of two more nodes, everything is still readable.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::{fs, time::Duration};

const BUCKET: &str = "kept";
const LEN: u64 = 1 << 20;
const OBJECTS: u64 = 20;
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
const WHOLE_WITHIN: Duration = Duration::from_secs(120);

pub(crate) async fn run(story: &Story) -> Result<()> {
    // A slot of each object is on every node but one, so that the others can take what is lost.
    let mut cluster = Cluster::start_with(story, 6, 1, &["--profile", "3+2"]).await?;
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    for number in 0..OBJECTS {
        client::put_now(&cluster.client(1), BUCKET, &number.to_string(), content).await?;
    }

    cluster.kill(&[3]).await?;
    until("the lost node to be given up", NOTICED_WITHIN, async || {
        let given_up = cli::admin(&cluster.node(1).admin(), &["node", "remove", "3", "--yes"]).await;
        // For a moment it is still taken for one that answers.
        Ok(given_up.map_or_else(|error| Probe::NotYet(error.to_string()), |_| Probe::Done(())))
    })
    .await?;
    let mut objects = OBJECTS;
    until("everything to be whole", WHOLE_WITHIN, async || {
        client::put_now(&cluster.client(2), BUCKET, &objects.to_string(), content).await?;
        objects += 1;
        let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
        let verdict = &status["verdict"];
        Ok(if verdict["level"] == "safe" { Probe::Done(()) } else { Probe::NotYet(verdict.to_string()) })
    })
    .await?;
    // Somebody switches it on again.
    let returned = cluster.node_mut(3);
    returned.spawn()?;
    until("the removed node to end by itself", NOTICED_WITHIN, async || {
        Ok(if returned.check_alive().is_err() { Probe::Done(()) } else { Probe::NotYet("it runs".into()) })
    })
    .await?;
    let log = fs::read_to_string(returned.log())?;
    ensure!(log.contains("was removed from the cluster"), "it does not say why: {log}");
    drop(returned.take_process()?);
    cluster.kill(&[1, 5]).await?;
    for number in 0..objects {
        check_whole(&cluster.client(2), BUCKET, &number.to_string(), content).await?;
    }
    cluster.stop().await
}
