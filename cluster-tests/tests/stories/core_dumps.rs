//! SIGABRT, the signal of the watchdog, dumps no core of a node or of a key command unless the operator has enabled that.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    binary, cli,
    node::Node,
    story::{Story, skip},
    until::{Probe, until},
};
use std::{ffi::OsString, os::unix::process::ExitStatusExt, path::Path, process::Stdio, time::Duration};
use tokio::{net::unix::pipe, process::Command};

const VARIABLE: &str = "ASHLAR_CORE_DUMPS";
const SIGABRT: i32 = 6;
const WITHIN: Duration = Duration::from_secs(60);
/// Lifts the limit as far as it goes. The filter leaves memory out, so that a dump is small.
const UNLIMITED: &str = r#"ulimit -c "$(ulimit -Hc)"; echo 0 >/proc/self/coredump_filter; exec "$@""#;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mistyped = cli::run_with(&[(VARIABLE, "yes")], ["--version"]).await?;

    // The command waits for the text of its key file.
    let file = story.dir().join("keys");
    ensure!(Command::new("mkfifo").arg(&file).status().await?.success(), "cannot make a pipe");
    let seal: [OsString; 3] = ["key".into(), "seal".into(), file.clone().into()];
    let reads = || pipe::OpenOptions::new().open_sender(&file).ok();
    if !dumps(story.dir(), Some("1"), &seal, reads).await? {
        skip(story.name(), "this machine writes no core dumps");
        return Ok(());
    }
    ensure!(!dumps(story.dir(), None, &seal, reads).await?, "a key command dumped core");

    let node = Node::prepare(story.dir().join("node"), 1)?;
    let listens = || node.admin().exists().then_some(());
    ensure!(!dumps(story.dir(), None, &node.args(), listens).await?, "a node dumped core");
    ensure!(!mistyped.status.success(), "a mistyped {VARIABLE} was accepted");
    Ok(())
}

/// Aborts a command once it runs, and tells whether the kernel has dumped it.
async fn dumps<T>(
    dir: &Path,
    setting: Option<&str>,
    args: &[OsString],
    runs: impl Fn() -> Option<T>,
) -> Result<bool> {
    let mut command = Command::new("sh");
    command.args(["-c", UNLIMITED, "sh"]).arg(binary::ashlar()?).args(args).current_dir(dir);
    command.env_remove(VARIABLE).envs(setting.map(|value| (VARIABLE, value)));
    let mut child = command.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    let _kept = until("the command to run", WITHIN, async || {
        Ok(runs().map_or_else(|| Probe::NotYet(format!("{args:?}")), Probe::Done))
    })
    .await?;
    let pid = child.id().context("the command has ended")?.to_string();
    Command::new("sh").args(["-c", "kill -s ABRT \"$0\"", &pid]).status().await?;
    let status = child.wait().await?;
    ensure!(status.signal() == Some(SIGABRT), "{args:?} ended with {status}");
    Ok(status.core_dumped())
}
