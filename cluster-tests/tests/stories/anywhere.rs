//! An operator administers a store from another machine: over its S3 port, with keys, and with a right for each thing.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{cli, dev::Dev, process::Signal, story::Story};
use serde_json::Value;
use std::{path::PathBuf, process::Output};

/// A person with keys of the store, which his commands find in their environment.
struct Person {
    endpoint: String,
    bundle: PathBuf,
    access_key: String,
    secret_key: String,
}

impl Person {
    async fn run(&self, words: &[&str]) -> Result<Output> {
        let variables = [
            ("AWS_ACCESS_KEY_ID", self.access_key.as_str()),
            ("AWS_SECRET_ACCESS_KEY", &self.secret_key),
            ("AWS_CA_BUNDLE", self.bundle.to_str().context("a path is text")?),
        ];
        // Before the command, as people type it who are used to the AWS CLI.
        cli::run_with(&variables, [&["--endpoint", &self.endpoint], words].concat()).await
    }

    async fn say(&self, words: &[&str]) -> Result<Value> {
        let output = self.run(&[words, &["--json"]].concat()).await?;
        ensure!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    async fn refused(&self, words: &[&str]) -> Result<String> {
        let output = self.run(words).await?;
        ensure!(!output.status.success(), "{words:?} was done");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

pub(crate) async fn run(story: &Story) -> Result<()> {
    let data = story.dir().join("data");
    let running = Dev::prepare(data.clone(), &story.dir().join("dev"), 1, &["--tls"])?.start().await?;
    let (access_key, secret_key) = running.keys();
    let root = Person {
        endpoint: running.node()?.s3.clone(),
        bundle: data.join("s3-cert.pem"),
        access_key: access_key.to_owned(),
        secret_key: secret_key.to_owned(),
    };
    ensure!(root.say(&["status"]).await?["phase"] == "ready", "root sees no status");

    // A change says first where it is made.
    let made = root.run(&["user", "create", "--id", "ann", "--json"]).await?;
    let named = String::from_utf8_lossy(&made.stderr).into_owned();
    ensure!(
        made.status.success() && named.starts_with("cluster ") && named.contains(&root.endpoint),
        "{named}"
    );
    let key: Value = serde_json::from_slice(&made.stdout)?;
    let ann = Person {
        endpoint: root.endpoint.clone(),
        bundle: root.bundle.clone(),
        access_key: cli::text(&key, "access_key")?,
        secret_key: cli::text(&key, "secret_key")?,
    };

    let told = ann.refused(&["status"]).await?;
    ensure!(told.contains("admin:Status"), "{told}");
    let policy = story.dir().join("watch.json");
    let text = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": ["s3:*", "admin:Status"], "Resource": "*"}]}"#;
    std::fs::write(&policy, text)?;
    root.say(&["policy", "put", "watch", policy.to_str().context("a path is text")?]).await?;
    root.say(&["policy", "attach", "watch", "--user", "ann"]).await?;
    ensure!(ann.say(&["status"]).await?["phase"] == "ready", "ann sees no status");
    let told = ann.refused(&["user", "list"]).await?;
    ensure!(told.contains("admin:ListUsers"), "{told}");

    // Without the certificate nobody knows that this is the store.
    let stranger = Person { bundle: "/etc/ssl/certs/ca-certificates.crt".into(), ..root };
    let told = stranger.refused(&["status"]).await?;
    ensure!(told.contains("AWS_CA_BUNDLE"), "{told}");
    running.stop(Signal::Term).await
}
