//! Somebody who types commands at a running `ashlar dev`, over its admin socket or with keys over its S3 port.

use crate::{cli, dev::RunningDev, story::Story};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::process::Output;

#[derive(Clone, Debug)]
pub struct Operator {
    variables: Vec<(&'static str, String)>,
}

impl Operator {
    pub fn at_socket(store: &RunningDev) -> Result<Self> {
        Ok(Self { variables: vec![("ASHLAR_ADMIN", store.node()?.admin.display().to_string())] })
    }

    pub fn with_keys(store: &RunningDev, access_key: &str, secret_key: &str) -> Result<Self> {
        let variables = vec![
            ("ASHLAR_ENDPOINT", store.node()?.s3.clone()),
            ("AWS_ACCESS_KEY_ID", access_key.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", secret_key.to_owned()),
        ];
        Ok(Self { variables })
    }

    pub async fn run(&self, words: &[&str]) -> Result<Output> {
        let variables: Vec<_> = self.variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        cli::run_with(&variables, words).await
    }

    /// Standard output of a command that has to succeed.
    pub async fn text(&self, words: &[&str]) -> Result<String> {
        let output = self.run(words).await?;
        ensure!(output.status.success(), "{}: {}", shown(words), String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    pub async fn json(&self, words: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(&[words, &["--json"]].concat()).await?)?)
    }

    /// The command has to fail with exit code 1 and a message that contains `reason`.
    pub async fn refused(&self, words: &[&str], reason: &str) -> Result<()> {
        let output = self.run(words).await?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && message.contains(reason),
            "{} should fail with `{reason}`; {}: {message}",
            shown(words),
            output.status
        );
        Ok(())
    }

    /// Stores a policy that allows these actions on everything.
    pub async fn put_policy(&self, story: &Story, name: &str, actions: &[&str]) -> Result<()> {
        let statement = serde_json::json!({ "Effect": "Allow", "Action": actions, "Resource": "*" });
        let file = story.dir().join("policy.json");
        std::fs::write(
            &file,
            serde_json::json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string(),
        )?;
        self.text(&["policy", "put", name, file.to_str().context("a path is text")?]).await.map(drop)
    }

    /// Creates a user who is allowed these actions.
    pub async fn hire(&self, story: &Story, store: &RunningDev, id: &str, actions: &[&str]) -> Result<Self> {
        let key = self.json(&["user", "create", "--id", id]).await?;
        self.put_policy(story, id, actions).await?;
        self.text(&["policy", "attach", id, "--user", id]).await?;
        Self::with_keys(store, &cli::text(&key, "access_key")?, &cli::text(&key, "secret_key")?)
    }
}

fn shown(words: &[&str]) -> String {
    words.join(" ").chars().take(100).collect()
}
