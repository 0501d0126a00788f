//! `ashlar dev` again and again in the same directory: it starts what is there whatever the defaults are, refuses flags that
//! would hide data, finds its nodes on other ports, and finishes what a kill interrupted.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{self, check_whole},
    content::Content,
    dev::{Dev, RunningDev},
    process::Signal,
    random::Random,
    story::Story,
    until::{Probe, until},
};
use std::{path::Path, time::Duration};

const BUCKET: &str = "again";
/// With the metadata, in the drives' logs, in their extents.
const LENGTHS: [u64; 3] = [4000, 200_000, 1 << 20];
/// Files that a first start of three nodes makes one after the other: each is a moment to kill it.
const MOMENTS: [&str; 4] = [
    "node-1/data/node.json",
    "node-2/drive-1/superblock.a",
    "node-3/data/node.json",
    "node-1/data/metadata/group-1",
];
const STARTS_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut random = story.random();
    other_flags_are_refused(story, &mut random).await.context("one node")?;
    several_nodes_move(story, &mut random).await.context("three nodes")?;
    for moment in MOMENTS {
        an_interrupted_start_is_completed(story, &mut random, moment).await.context(moment)?;
    }
    Ok(())
}

async fn other_flags_are_refused(story: &Story, random: &mut Random) -> Result<()> {
    let data = story.dir().join("one");
    let dev = Dev::found(data, &story.dir().join("side-one"))?;
    let running = dev.start().await?;
    let written = write(&running, random).await?;
    running.stop(Signal::Interrupt).await?;

    for flags in [["--nodes", "6"], ["--drives", "2"], ["--profile", "2+1"]] {
        let told = dev.refused(&flags).await?;
        for part in ["was created with 1 node of 6 drives, coded 4+2", &flags.join(" "), "--dir"] {
            ensure!(told.contains(part), "{flags:?} was refused without {part:?}: {told}");
        }
    }
    let running = dev.start().await?;
    check(&running, &written).await?;
    running.stop(Signal::Term).await
}

async fn several_nodes_move(story: &Story, random: &mut Random) -> Result<()> {
    let (data, side) = (story.dir().join("three"), story.dir().join("side-three"));
    let dev = Dev::prepare(data, &side, 3, &[])?;
    let running = dev.start().await?;
    let written = write(&running, random).await?;
    running.stop(Signal::Interrupt).await?;

    // Each node but the last has the port now that the next one had before.
    let dev = dev.moved_by(1);
    let running = dev.start().await?;
    check(&running, &written).await?;
    for (key, content) in &written {
        client::put_now(&running.client_of_last()?, BUCKET, &format!("moved/{key}"), *content).await?;
    }
    running.kill().await?;
    let running = dev.start().await?;
    check(&running, &written).await?;
    running.stop(Signal::Term).await
}

async fn an_interrupted_start_is_completed(story: &Story, random: &mut Random, moment: &str) -> Result<()> {
    let (data, side) = (story.dir().join("killed"), story.dir().join("side-killed"));
    let dev = Dev::prepare(data.clone(), &side, 3, &[])?;
    let mut process = dev.spawn()?;
    until(moment, STARTS_WITHIN, async || {
        process.check_alive()?;
        Ok(if data.join(moment).exists() { Probe::Done(()) } else { Probe::NotYet("not there".into()) })
    })
    .await?;
    process.kill().await?;

    let running = dev.start().await?;
    ensure!(running.nodes() == 3, "{} nodes were started", running.nodes());
    let written = write(&running, random).await?;
    check(&running, &written).await?;
    running.stop(Signal::Term).await?;
    remove(&data)
}

fn remove(data: &Path) -> Result<()> {
    std::fs::remove_dir_all(data).with_context(|| format!("cannot remove {}", data.display()))
}

type Written = Vec<(String, Content)>;

async fn write(running: &RunningDev, random: &mut Random) -> Result<Written> {
    let client = running.client()?;
    client::create_bucket(&client, BUCKET).await?;
    let mut written = Vec::new();
    for len in LENGTHS {
        let (key, content) = (format!("{len}"), Content::new(random.next(), len));
        client::put_now(&client, BUCKET, &key, content).await?;
        written.push((key, content));
    }
    Ok(written)
}

/// Through another node than the one that wrote, if there is one.
async fn check(running: &RunningDev, written: &Written) -> Result<()> {
    for (key, content) in written {
        check_whole(&running.client_of_last()?, BUCKET, key, *content).await?;
    }
    Ok(())
}
