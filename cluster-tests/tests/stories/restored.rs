//! A cluster loses its metadata, all of it on two nodes, and is restored from a backup. The third node
//! discards the old metadata that it still has.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, check_whole},
    cluster::Cluster,
    content::Content,
    story::Story,
};
use std::{ffi::OsStr, fs};

const BUCKET: &str = "kept";
const SMALL: u64 = 1000;
const LARGE: u64 = 3 << 20;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 3, 2).await?;
    let (small, large) =
        (Content::new(story.random().next(), SMALL), Content::new(story.random().next(), LARGE));
    client::create_bucket(&cluster.client(1), BUCKET).await?;
    client::put_now(&cluster.client(1), BUCKET, "small", small).await?;
    let dir = story.dir().join("backup");
    let backup = ["backup", "metadata", dir.to_str().unwrap_or_default()];
    let first = cli::admin(&cluster.node(1).admin(), &backup).await?;
    client::put_now(&cluster.client(2), BUCKET, "large", large).await?;
    // Into the same directory, from another node.
    let second = cli::admin(&cluster.node(2).admin(), &backup).await?;
    ensure!(first["groups"] == second["groups"], "{first}, then {second}");
    client::put_now(&cluster.client(2), BUCKET, "later", large).await?;

    for id in cluster.ids() {
        cluster.node_mut(id).stop().await?;
    }
    for id in [1, 2] {
        fs::remove_dir_all(cluster.node(id).data_dir().join("metadata"))?;
    }
    let config = cluster.node(1).config();
    let restore: [&OsStr; 5] =
        ["restore".as_ref(), "metadata".as_ref(), dir.as_os_str(), "--config".as_ref(), config.as_os_str()];
    let restored = cli::run(restore).await?;
    ensure!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let again = cli::run(restore).await?;
    ensure!(!again.status.success(), "metadata was replaced without a flag that allows it");

    cluster.restart(&[1]).await?;
    check_whole(&cluster.client(1), BUCKET, "small", small).await?;
    cluster.restart(&[2, 3]).await?;
    cluster.until_grown(3, 3).await?;
    let report = cli::restore_report(&cluster.node(1).admin()).await?;
    ensure!(report["readable_objects"] == 2 && report["later_shards"] == 4, "{report}");
    client::put_now(&cluster.client(3), BUCKET, "after", large).await?;
    let socket = cluster.node(1).admin();
    cli::refused(&socket, &["check", "--delete-before-restore", "--yes"], "ashlar restore confirm").await?;
    cli::admin(&socket, &["restore", "confirm"]).await?;
    // Even then, the shards of "later" are kept for a newer backup until the operator deletes them.
    for id in cluster.ids() {
        let check = async |flags: &[&str]| {
            let socket = cluster.node(id).admin();
            let words = ["check", "--admin", socket.to_str().unwrap_or_default()];
            cli::run([&words, flags].concat()).await
        };
        ensure!(!check(&[]).await?.status.success(), "node {id} has nothing from before the restore");
        let asked = check(&["--delete-before-restore"]).await?;
        let told = String::from_utf8_lossy(&asked.stderr).into_owned();
        ensure!(told.contains("nothing was changed"), "{told}");
        let deleted = check(&["--delete-before-restore", "--yes"]).await?;
        let told = String::from_utf8_lossy(&deleted.stdout).into_owned();
        ensure!(told.contains("orphan shards") && deleted.status.success(), "{deleted:?}");
        ensure!(check(&[]).await?.status.success(), "node {id} still has shards from before the restore");
    }
    for id in cluster.ids() {
        for (key, content) in [("small", small), ("large", large), ("after", large)] {
            check_whole(&cluster.client(id), BUCKET, key, content).await?;
        }
        let lost = cluster.exact_client(id).get_object().bucket(BUCKET).key("later").send().await;
        ensure!(lost.is_err(), "node {id} has an object that the backup does not know");
    }
    cluster.stop().await
}
