//! `ashlar audit`: shows and verifies the audit log.

use super::{Admin, print_json, print_warnings};
use anyhow::Context;
use ashlar_gateway::audit;
use ashlar_member::text_file;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum Audit {
    /// Verify that no line of an audit log was changed, removed or inserted.
    Verify(Verify),
    /// Show the newest entries of all nodes.
    Show {
        /// Show at most this many.
        #[arg(long, default_value_t = 50)]
        lines: usize,
        #[command(flatten)]
        admin: Admin,
    },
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
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (lines, admin) = match self {
            Self::Verify(verify) => return verify.run(),
            Self::Show { lines, admin } => (lines, admin),
        };
        let mut all = admin.ask(wire::AuditEntriesRequest::default()).await?;
        while all.entries.len() < lines && !all.next.is_empty() {
            let page = admin.ask(wire::AuditEntriesRequest { after: all.next }).await?;
            all.entries.extend(page.entries);
            all.missing_nodes.extend(page.missing_nodes);
            all.next = page.next;
        }
        all.entries.truncate(lines);
        all.missing_nodes.sort();
        all.missing_nodes.dedup();
        print_warnings(&all.missing_nodes);
        if admin.json {
            return print_json(&json!({ "entries": all.entries, "missing_nodes": all.missing_nodes }));
        }
        for entry in all.entries.iter().rev() {
            println!("{}  node {}  {}  {}", entry.time, entry.node, entry.by, entry.change);
        }
        Ok(())
    }
}

impl Verify {
    fn run(self) -> anyhow::Result<()> {
        let Self { files, json } = self;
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
