//! `ashlar bench` loads a store with all kinds of requests: none fails, every byte is right, and nothing of it is left.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{cli, dev::Dev, process::Signal, story::Story};
use serde_json::Value;

const KINDS: [&str; 6] = ["put", "get", "head", "list", "delete", "multipart"];

pub(crate) async fn run(story: &Story) -> Result<()> {
    let running =
        Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &["--tls"])?.start().await?;
    let (access_key, secret_key) = running.keys();
    let (endpoint, bundle) = (&running.node()?.s3, story.dir().join("data/s3-cert.pem"));
    let variables = [
        ("AWS_ACCESS_KEY_ID", access_key),
        ("AWS_SECRET_ACCESS_KEY", secret_key),
        ("AWS_CA_BUNDLE", bundle.to_str().context("a path is text")?),
    ];
    let page = story.dir().join("page.html");
    let page = page.to_str().context("a path is text")?;
    let load = [
        "bench",
        "--endpoint",
        endpoint,
        "--mix",
        &KINDS.join(","),
        "--size",
        "4KiB=9,6MiB=1",
        "--part-size",
    ];
    let more =
        ["5MiB", "--clients", "8", "--time", "4s", "--warm-up", "0s", "--verify", "--json", "--html", page];
    let output = cli::run_with(&variables, [&load[..], &more[..]].concat()).await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let found: Value = serde_json::from_slice(&output.stdout)?;
    let rows = found["runs"][0]["operations"].as_array().context("no rows")?;
    for kind in KINDS {
        let row = rows.iter().find(|row| row["operation"] == kind).with_context(|| format!("no {kind}"))?;
        ensure!(row["requests"].as_u64() > Some(0), "no {kind} succeeded: {row}");
        ensure!(
            row["errors"].as_object().is_some_and(serde_json::Map::is_empty),
            "{kind}: {}",
            row["errors"]
        );
    }
    ensure!(std::fs::read_to_string(page)?.contains("<svg"), "a page without pictures");
    let buckets = cli::run_with(&variables, ["bucket", "list", "--endpoint", endpoint, "--json"]).await?;
    let buckets = String::from_utf8_lossy(&buckets.stdout).into_owned();
    ensure!(buckets.starts_with(['{', '[']) && !buckets.contains("ashlar-bench"), "left behind: {buckets}");
    running.stop(Signal::Term).await
}
