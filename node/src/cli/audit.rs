//! `ashlar audit`: who changed what.

use super::print_json;
use anyhow::Context;
use ashlar_gateway::audit;
use ashlar_member::text_file;
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum Audit {
    /// Whether an audit log is as it was written: no line changed, removed or added.
    Verify(Verify),
}

#[derive(Args)]
pub(super) struct Verify {
    /// `audit.log` of a node's `data_dir`, or pieces of it, in their order.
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
            anyhow::bail!("there is no change in it");
        };
        if json {
            return print_json(&json!({
                "changes": found.changes, "first": first, "since": since, "last": last, "until": until,
            }));
        }
        println!(
            "{} changes, number {first} to {last}, from {since} to {until}: all as they were written",
            found.changes
        );
        println!(
            "What came after the last line cannot be missed here: compare its number with a copy in a bucket."
        );
        Ok(())
    }
}
