//! `ashlar apply`: reads the file and reports the changes. The node plans and makes them.

mod unique_keys;

use super::{Admin, print_json, print_warnings};
use anyhow::{Context, anyhow, ensure};
use ashlar_member::text_file;
use ashlar_proto::admin as wire;
use ashlar_s3api::json_text;
use clap::Args;
use serde_json::Value;
use std::{
    io::{self, Read},
    path::PathBuf,
};

#[derive(Args)]
pub(super) struct Apply {
    /// TOML or JSON with the tables settings, policies, groups, users and buckets. `-` reads standard input.
    file: PathBuf,
    /// Check the file and list the changes, without making them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Apply {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let document = self.read().with_context(|| format!("cannot read {}", self.file.display()))?;
        let Self { dry_run, admin, .. } = self;
        let request = wire::ApplyRequest { document: document.to_string(), dry_run };
        let reply = if dry_run { admin.ask(request).await? } else { admin.change(request).await? };
        print_warnings(&reply.warnings);
        if admin.json {
            print_json(&reply)?;
        } else {
            reply.changes.iter().for_each(|change| println!("{change}"));
        }
        ensure!(
            reply.error.is_empty(),
            "{}. Only the listed changes were made; the next run continues",
            reply.error
        );
        if reply.changes.is_empty() {
            eprintln!("nothing changed: the cluster matches the file");
        } else if dry_run {
            eprintln!("dry run: nothing was changed");
        }
        Ok(())
    }

    fn read(&self) -> anyhow::Result<Value> {
        let text = if self.file.as_os_str() == "-" {
            let mut bytes = Vec::new();
            io::stdin().read_to_end(&mut bytes)?;
            text_file::decode(&bytes)?
        } else {
            text_file::read(&self.file)?
        };
        if json_text::after_comments(&text).starts_with('{') {
            serde_json::from_str::<unique_keys::UniqueKeys>(&text)
                .map_err(|error| anyhow!("invalid JSON: {}", json_text::cause(&text, &error)))?;
            return serde_json::from_str(&text).context("invalid JSON");
        }
        // The parser's full message quotes the line, which may hold a secret.
        toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            anyhow!("invalid TOML in line {line}: {} (JSON is accepted too, YAML is not)", error.message())
        })
    }
}
