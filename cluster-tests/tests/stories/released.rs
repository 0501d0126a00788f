//! Stores of released builds open: all that was acknowledged is there, they take writes, and they are whole after a kill.
//! That holds at the feature level of their release, and after `upgrade finalize`.
//!
//! The images are in `cluster-tests/released`. They include three nodes that were killed while writing, a
//! directory that was started with one node, then with six, and a store whose log makes its own release
//! panic.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    content::Content,
    dev::Dev,
    process::Signal,
    random::Random,
    released::{self, Manifest, Opened, Servers},
    story::Story,
    until::{Probe, until},
};
use std::{path::Path, time::Duration};

/// One with the metadata, one in the drives' logs, one in their extents.
const NEW: [u64; 3] = [5000, 100_000, 2 << 20];
const WHOLE_WITHIN: Duration = Duration::from_secs(120);

/// Their images are a story of their own, so that each of the two ends in time.
const EARLY_RELEASES: [&str; 2] = ["47e26bb", "e9e1db3"];

pub(crate) async fn run(story: &Story) -> Result<()> {
    all_open(story, |manifest| !is_early(manifest)).await
}

pub(super) fn is_early(manifest: &Path) -> bool {
    manifest.parent().is_some_and(|folder| EARLY_RELEASES.iter().any(|release| folder.ends_with(release)))
}

pub(super) async fn all_open(story: &Story, is_chosen: fn(&Path) -> bool) -> Result<()> {
    let mut random = story.random();
    let mut manifests = released::manifests()?;
    manifests.retain(|manifest| is_chosen(manifest));
    ensure!(!manifests.is_empty(), "there is no released store to open");
    for (number, path) in manifests.iter().enumerate() {
        let data = story.dir().join(format!("store-{number}"));
        opens(story, path, &data, &mut random).await.with_context(|| path.display().to_string())?;
        std::fs::remove_dir_all(&data)?;
    }
    Ok(())
}

/// Every shard of every object is there, without a command.
async fn whole(store: &Opened, manifest: &Manifest) -> Result<()> {
    until("all objects to have all their shards", WHOLE_WITHIN, async || {
        for (bucket, key) in manifest.keys() {
            let explained = cli::admin(&store.first.admin, &["explain", bucket, key]).await?;
            let chunks = explained["chunks"].as_array().map(Vec::as_slice).unwrap_or_default();
            let slots = chunks.iter().flat_map(|chunk| chunk["slots"].as_array().into_iter().flatten());
            if let Some(bad) = slots.into_iter().find(|slot| slot["state"] != "ok") {
                return Ok(Probe::NotYet(format!("{bucket}/{key}: {bad}")));
            }
        }
        Ok(Probe::Done(()))
    })
    .await
}

async fn opens(story: &Story, path: &Path, data: &Path, random: &mut Random) -> Result<()> {
    let mut manifest = released::unpack(path, data)?;
    let side = story.dir().join("released");
    if let Some(level) = manifest.feature_level {
        let servers = Servers::start(data, manifest.nodes).await?;
        use_store(&servers.opened, &mut manifest, random).await?;
        manifest.check(&servers.opened).await.context("before finalize")?;
        finalize(&servers.opened, level).await?;
        use_store(&servers.opened, &mut manifest, random).await.context("after finalize")?;
        servers.kill().await?;
    } else {
        // `dev` finalizes when it starts.
        let running = Dev::found(data.to_owned(), &side)?.start().await?;
        ensure!(running.nodes() == manifest.nodes, "{} nodes were started", running.nodes());
        use_store(&Opened::of_dev(&running)?, &mut manifest, random).await?;
        running.kill().await?;
    }

    // On other ports.
    let running = Dev::found(data.to_owned(), &side)?.start().await?;
    ensure!(running.nodes() == manifest.nodes, "{} nodes were started", running.nodes());
    manifest.check(&Opened::of_dev(&running)?).await.context("after it was written to and killed")?;
    running.stop(Signal::Term).await
}

async fn use_store(store: &Opened, manifest: &mut Manifest, random: &mut Random) -> Result<()> {
    manifest.check(store).await.context("before it was written to")?;
    if std::mem::take(&mut manifest.becomes_whole) {
        whole(store, manifest).await?;
    }
    manifest.go_on(store, &NEW.map(|len| Content::new(random.next(), len))).await
}

/// The level is that of the release until the command, and that of this build after it.
async fn finalize(store: &Opened, released: u64) -> Result<()> {
    let before = cli::admin(&store.first.admin, &["upgrade", "status"]).await?;
    ensure!(before["feature_level"] == released, "the level has changed without a command: {before}");
    let after = cli::admin(&store.first.admin, &["upgrade", "finalize"]).await?;
    ensure!(after["feature_level"] == before["nodes"][0]["understands"], "the level was not raised: {after}");
    Ok(())
}
