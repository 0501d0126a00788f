//! All data directories are lost. The operator restores the older of two backups, sees what is missing, and restores the
//! newer one. Nothing that the newer one needs was deleted in between.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    files::copy_tree,
    story::Story,
};
use serde_json::Value;
use std::{fs, path::Path};

const BUCKET: &str = "kept";

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let socket = cluster.node(1).admin();
    let content = Content::new(story.random().next(), 1 << 20);
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    let (monday, tuesday) = (story.dir().join("monday"), story.dir().join("tuesday"));
    for (key, dir) in [("monday", &monday), ("tuesday", &tuesday)] {
        client::put_now(&cluster.client(1), BUCKET, key, content).await?;
        cli::admin(&socket, &["backup", "metadata", text(dir)?]).await?;
    }
    verify(story, &monday).await?;

    cluster.kill_all().await?;
    for id in cluster.ids() {
        fs::remove_dir_all(cluster.node(id).data_dir())?;
    }
    // Node 1 made the backups. The others are recognised by their drives.
    for id in [1, 3] {
        let restored =
            offline(&["restore", "node", text(&monday)?, "--config", text(&cluster.node(id).config())?])
                .await?;
        ensure!(restored["node"] == id, "{restored}");
    }
    let report = restore(&mut cluster, &monday).await?;
    ensure!(report["readable_objects"] == 1 && report["later_shards"].as_u64() > Some(0), "{report}");
    for command in [
        &["jobs", "run", "gc"][..],
        &["check", "--delete-before-restore", "--yes"],
        &["backup", "metadata", text(&tuesday)?],
    ] {
        cli::refused(&socket, command, "ashlar restore confirm").await?;
    }

    cluster.kill_all().await?;
    let report = restore(&mut cluster, &tuesday).await?;
    ensure!(report["readable_objects"] == 2 && report["later_shards"] == 0, "{report}");
    cli::admin(&cluster.node(2).admin(), &["restore", "confirm"]).await?;
    cli::refused(&socket, &["restore", "confirm"], "no restore is waiting").await?;
    cli::until_verdict(&socket, "SAFE", |verdict| verdict["level"] == "safe").await?;
    for key in ["monday", "tuesday"] {
        check_whole(&cluster.client(3), BUCKET, key, content).await?;
    }
    cluster.stop().await
}

/// Restores on node 2, and returns the report when it is complete.
async fn restore(cluster: &mut Cluster, backup: &Path) -> Result<Value> {
    let config = cluster.node(2).config();
    let restored =
        offline(&["restore", "metadata", text(backup)?, "--replace", "--config", text(&config)?]).await?;
    ensure!(restored["node"] == 2, "{restored}");
    for id in [2, 1, 3] {
        cluster.node_mut(id).spawn()?;
        cluster.node_mut(id).wait_ready().await?;
    }
    let report = cli::restore_report(&cluster.node(2).admin()).await?;
    cli::restore_report(&cluster.node(1).admin()).await.context("on another node")?;
    ensure!(report["unreadable_objects"] == 0, "{report}");
    Ok(report)
}

async fn verify(story: &Story, backup: &Path) -> Result<()> {
    ensure!(offline(&["backup", "verify", text(backup)?]).await?["intact"] == true);
    let copy = story.dir().join("damaged");
    copy_tree(backup, &copy)?;
    let mut files = fs::read_dir(&copy)?.filter_map(|entry| Some(entry.ok()?.path()));
    let tables =
        files.find(|path| path.extension().is_some_and(|end| end == "tables")).context("no tables")?;
    let mut bytes = fs::read(&tables)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&tables, bytes)?;
    fs::remove_file(copy.join("tls.json"))?;
    fs::write(copy.join("roster.json"), "x")?;
    let error = offline(&["backup", "verify", text(&copy)?])
        .await
        .err()
        .context("a damaged backup passed")?
        .to_string();
    let problems = ["does not match its digest", "tls.json is missing", "roster.json is damaged"];
    ensure!(problems.iter().all(|problem| error.contains(problem)), "{error}");
    Ok(())
}

async fn offline(args: &[&str]) -> Result<Value> {
    let output = cli::run([args, &["--json"]].concat()).await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path is text")
}
