//! `ashlar audit`: verifies the audit log.

use super::print_json;
use anyhow::Context;
use ashlar_gateway::audit;
use ashlar_member::text_file;
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum Audit {
    /// Verify that no line of an audit log was changed, removed or inserted.
    Verify(Verify),
}

#[derive(Args)]
pub(super) struct Verify {
    /// `audit.log` from a node's data directory, or consecutive parts of it in order.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

impl Audit {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let Self::Verify(Verify { files, json }) = self;
        let mut found = audit::Chain::default();
        for file in &files {
            let text = text_file::read(file).with_context(|| format!("cannot read {}", file.display()))?;
            found.extend(&text).with_context(|| file.display().to_string())?;
        }
        let (Some((first, since)), Some((last, until))) = (found.from, found.until) else {
            anyhow::bail!("the audit log has no entries");
        };
        if json {
            return print_json(&json!({
                "changes": found.changes, "first": first, "since": since, "last": last, "until": until,
            }));
        }
        println!(
            "{} changes, numbers {first} to {last}, from {since} to {until}: the log is intact",
            found.changes
        );
        println!(
            "Lines removed from the end cannot be detected here: compare the last number with the copy in \
             the audit bucket."
        );
        Ok(())
    }
}
