//! A node with six drives loses one, first from its configuration, then by an unmounted directory. It still
//! starts, reports the missing drive and the remedy, serves reads and writes, and uses the drive again once
//! it is back.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    node::Node,
    random::Random,
    story::Story,
    until::{Probe, until},
};
use serde_json::Value;
use std::{fs, path::PathBuf, time::Duration};

const BUCKET: &str = "missing-drive";
/// One chunk of a few stripes, and one of many.
const SIZES: [u64; 2] = [1 << 20, 20 << 20];
/// One node that replays its log and elects itself.
const UP_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut random = story.random();
    let mut node = Node::prepare(story.dir().join("node"), 6)?;
    node.spawn()?;
    node.wait_ready().await?;
    let mut cluster = Cluster::form(vec![node], 1).await?;
    cluster.settle().await?;
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    let mut written = Vec::new();
    use_it(&cluster, &mut written, "with all six", &mut random).await?;

    // The operator takes a drive's line out of the configuration.
    let drives = cluster.node(1).drives().to_vec();
    let others: Vec<PathBuf> = drives.iter().filter(|path| **path != drives[2]).cloned().collect();
    restart(&mut cluster, &others).await?;
    let named = [drives[2].display().to_string(), "`drives`".into()];
    use_it(&cluster, &mut written, "without one", &mut random).await?;
    let missing = one_failed(&cluster, &named).await.context("a drive out of the configuration")?;

    restart(&mut cluster, &drives).await?;
    all_are_back(&cluster).await?;
    use_it(&cluster, &mut written, "with the one back", &mut random).await?;

    // Another one is not mounted when the node starts: its mount point is an empty directory.
    let (mount_point, device) = (&drives[4], cluster.node(1).dir().join("device"));
    cluster.node_mut(1).stop().await?;
    fs::rename(mount_point, &device)?;
    fs::create_dir(mount_point)?;
    start(&mut cluster).await?;
    let named = [mount_point.display().to_string(), "mount".into()];
    use_it(&cluster, &mut written, "without the other", &mut random).await?;
    let unmounted = one_failed(&cluster, &named).await.context("an empty directory")?;
    ensure!(unmounted != missing, "status names drive {missing} again");
    let left: Vec<_> = fs::read_dir(mount_point)?.collect();
    ensure!(left.is_empty(), "the node wrote into the mount point: {left:?}");

    cluster.node_mut(1).stop().await?;
    fs::remove_dir(mount_point)?;
    fs::rename(&device, mount_point)?;
    start(&mut cluster).await?;
    all_are_back(&cluster).await?;
    use_it(&cluster, &mut written, "with all again", &mut random).await?;
    cluster.stop().await
}

/// Writes an object of each size and reads all that there are.
async fn use_it(
    cluster: &Cluster,
    written: &mut Vec<(String, Content)>,
    when: &str,
    random: &mut Random,
) -> Result<()> {
    let client = cluster.exact_client(1);
    for len in SIZES {
        let (key, content) = (format!("{when}/{len}"), Content::new(random.next(), len));
        client::put_now(&client, BUCKET, &key, content)
            .await
            .with_context(|| format!("{key}, written {when}"))?;
        written.push((key, content));
    }
    for (key, content) in written {
        check_whole(&client, BUCKET, key, *content).await.with_context(|| format!("{key}, read {when}"))?;
    }
    Ok(())
}

async fn restart(cluster: &mut Cluster, drives: &[PathBuf]) -> Result<()> {
    cluster.node_mut(1).stop().await?;
    let node = cluster.node(1);
    node.write_config(&node.config_text(drives))?;
    start(cluster).await
}

/// Not `Cluster::restart`, which waits for every drive.
async fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.node_mut(1).spawn()?;
    cluster.node_mut(1).wait_ready().await?;
    until("the groups to have a leader", UP_WITHIN, async || {
        let status = cluster.status(1).await?;
        let leaderless = status.groups.iter().find(|group| group.leader == 0);
        Ok(leaderless.map_or(Probe::Done(()), |group| Probe::NotYet(format!("group {} has none", group.id))))
    })
    .await
}

/// The number of the one drive that `status` calls failed, in a warning that has these words.
async fn one_failed(cluster: &Cluster, words: &[String]) -> Result<u64> {
    let status = cli::admin(&cluster.node(1).admin(), &["status"]).await?;
    let drives = status["drives"].as_array().context("no drives")?;
    ensure!(drives.len() == 6, "status lists {} drives", drives.len());
    let failed: Vec<&Value> = drives.iter().filter(|drive| drive["condition"] != "ok").collect();
    ensure!(failed.len() == 1 && failed[0]["condition"] == "failed", "not one failed drive: {failed:?}");
    let id = cli::number(failed[0], "id")?;
    let warnings = status["warnings"].as_array().context("no warnings")?;
    let named = warnings.iter().filter_map(Value::as_str).any(|warning| {
        warning.contains(&format!("drive {id} ")) && words.iter().all(|word| warning.contains(word))
    });
    ensure!(named, "no warning names drive {id} with {words:?}: {warnings:?}");
    Ok(id)
}

async fn all_are_back(cluster: &Cluster) -> Result<()> {
    let status = cluster.status(1).await?;
    let away: Vec<_> = status.drives.iter().filter(|drive| drive.condition != "ok").collect();
    ensure!(away.is_empty() && status.drives.len() == 6, "not all drives are back: {away:?}");
    Ok(())
}
