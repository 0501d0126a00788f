//! The operator's commands, as an operator would type them.

use crate::binary;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{
    ffi::OsStr,
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};
use tokio::{io::AsyncWriteExt, process::Command};

/// Bootstrapping elects leaders and waits for every node; everything else is quicker.
const COMMAND_WITHIN: Duration = Duration::from_secs(60);

/// Runs `ashlar` to its end.
pub async fn run(args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Result<Output> {
    run_with(&[], args).await
}

/// The same for a command that asks, with what a person types.
pub async fn run_typing(args: impl IntoIterator<Item = impl AsRef<OsStr>>, typed: &str) -> Result<Output> {
    let mut command = Command::new(binary::ashlar()?);
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    child.stdin.take().context("the command has a standard input")?.write_all(typed.as_bytes()).await?;
    let ended = tokio::time::timeout(COMMAND_WITHIN, child.wait_with_output()).await;
    Ok(ended.with_context(|| format!("a command did not end within {COMMAND_WITHIN:?}"))??)
}

/// The same with variables in its environment.
pub async fn run_with(
    variables: &[(&str, &str)],
    args: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Result<Output> {
    let mut command = Command::new(binary::ashlar()?);
    command
        .args(args)
        .envs(variables.iter().copied())
        .env("RUST_BACKTRACE", "1")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let shown = format!("{:?}", command.as_std());
    tokio::time::timeout(COMMAND_WITHIN, command.output())
        .await
        .with_context(|| format!("{shown} did not end within {COMMAND_WITHIN:?}"))?
        .with_context(|| format!("cannot run {shown}"))
}

/// Runs a command on a node's admin socket and parses what it prints.
pub async fn admin(socket: &Path, args: &[&str]) -> Result<Value> {
    let mut all: Vec<&OsStr> = args.iter().map(OsStr::new).collect();
    all.extend([OsStr::new("--admin"), socket.as_os_str(), OsStr::new("--json")]);
    let output = run(all).await?;
    ensure!(
        output.status.success(),
        "ashlar {} failed ({}): {}",
        args.join(" "),
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    serde_json::from_slice(&output.stdout).with_context(|| {
        format!(
            "ashlar {} --json printed no JSON: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stdout)
        )
    })
}

/// The shards on a node's drives, without those of the metadata archive.
pub async fn object_shards(socket: &Path) -> Result<u64> {
    let output =
        run([OsStr::new("check"), OsStr::new("--json"), OsStr::new("--admin"), socket.as_os_str()]).await?;
    ensure!(!output.stdout.is_empty(), "ashlar check failed: {}", String::from_utf8_lossy(&output.stderr));
    let mut shards = 0;
    for drive in serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>() {
        let drive = drive?;
        for kind in ["live", "young", "unnamed", "before_restore"] {
            shards += number(&drive[kind], "shards")?;
        }
    }
    Ok(shards)
}

/// A text field of a reply.
pub fn text(reply: &Value, field: &str) -> Result<String> {
    Ok(reply[field].as_str().with_context(|| format!("no text `{field}` in {reply}"))?.to_owned())
}

/// A number field of a reply.
pub fn number(reply: &Value, field: &str) -> Result<u64> {
    reply[field].as_u64().with_context(|| format!("no number `{field}` in {reply}"))
}

/// Fails unless the command fails for this reason.
pub async fn refused(socket: &Path, args: &[&str], reason: &str) -> Result<()> {
    let result = admin(socket, args).await.map_err(|error| format!("{error:#}"));
    ensure!(
        result.as_ref().is_err_and(|error| error.contains(reason)),
        "{args:?} was not refused with `{reason}`: {result:?}"
    );
    Ok(())
}

/// Waits until the verdict of `status` is as wanted, and returns it.
pub async fn until_verdict(socket: &Path, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    use crate::until::{Probe, until};
    until(what, std::time::Duration::from_secs(120), async || {
        let verdict = admin(socket, &["status"]).await?["verdict"].take();
        Ok(if is_wanted(&verdict) { Probe::Done(verdict) } else { Probe::NotYet(verdict.to_string()) })
    })
    .await
}

/// Waits until the drives and groups have been searched after a restore, and returns the report.
pub async fn restore_report(socket: &Path) -> Result<Value> {
    let is_complete = |verdict: &Value| {
        let report = &verdict["restore"];
        verdict["level"] == "restored"
            && report["drives_left"] == json!([])
            && report["groups_left"] == json!([])
    };
    Ok(until_verdict(socket, "the report of the restore", is_complete).await?["restore"].take())
}
