//! A backup of the metadata is written by the command, where its caller sees it, and only for root.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    binary,
    dev::Dev,
    operator::Operator,
    process::Signal,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;
use tokio::process::Command;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &[])?.start().await?;
    let operator = Operator::at_socket(&store)?;
    // Every group changes shortly after the start, until its first base is in the archive.
    until("the first metadata archive", Duration::from_secs(60), async || {
        let archive = operator.json(&["status"]).await?["archive"].take();
        Ok(if archive["is_complete"] == true { Probe::Done(()) } else { Probe::NotYet(archive.to_string()) })
    })
    .await?;
    // As with a private /tmp, this path means another directory to the node than to the command.
    let output = Command::new(binary::ashlar()?)
        .args(["backup", "metadata", "/proc/self/cwd/first", "--admin"])
        .arg(&store.node()?.admin)
        .current_dir(story.dir())
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    let dir = story.dir().join("first");
    ensure!(dir.join("backup.json").is_file(), "the command has no backup: {output:?}");

    let (access_key, secret_key) = store.keys();
    let backup = ["backup", "metadata", dir.to_str().context("a path is text")?];
    let again = Operator::with_keys(&store, access_key, secret_key)?.json(&backup).await?;
    ensure!(
        again["copied_bytes"].as_u64() < again["bytes"].as_u64(),
        "unchanged groups were sent again: {again}"
    );

    for flags in [&[][..], &["--on-node"]] {
        for file in std::fs::read_dir(&dir)? {
            let file = file?.path();
            if file.extension().is_some_and(|extension| extension == "tables") {
                let mut bytes = std::fs::read(&file)?;
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                std::fs::write(&file, bytes)?;
            }
        }
        let anew = operator.json(&[&backup, flags].concat()).await?;
        ensure!(anew["copied_bytes"] == anew["bytes"], "damaged files were kept with {flags:?}: {anew}");
    }
    let deputy = operator.hire(story, &store, "deputy", &["admin:*"]).await?;
    let text = deputy.text(&backup).await?;
    ensure!(text.contains("on the node"), "somebody else than root received the secret keys: {text}");
    operator
        .refused(
            &["backup", "metadata", story.dir().to_str().context("a path is text")?],
            "is not a metadata backup",
        )
        .await?;
    store.stop(Signal::Term).await
}
