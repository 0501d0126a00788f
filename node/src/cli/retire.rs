//! `ashlar drive|node drain|remove|keep`: previews the effect, asks for confirmation and makes the change.

use super::{Admin, inventory, print_json, status::size};
use anyhow::bail;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::io::{IsTerminal, stdin};

#[derive(Subcommand)]
pub(super) enum Node {
    /// List the nodes with their state, capacity and addresses.
    #[command(visible_alias = "ls")]
    List(inventory::List),
    /// Move all data off a node's drives, so that it can be removed.
    Drain(Retire),
    /// Permanently remove a dead or drained node.
    ///
    /// Its shards are rebuilt on other nodes, which also take over its votes in the metadata groups.
    #[command(visible_alias = "rm")]
    Remove(Retire),
    /// Cancel the draining of a node.
    Keep(Retire),
}

#[derive(Args)]
pub(super) struct Retire {
    /// Number of the node or drive, as `ashlar status` shows it.
    number: u32,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Drive,
    Node,
}

impl Node {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(list) => list.nodes().await,
            Self::Drain(retire) => retire.run(Kind::Node, "drain").await,
            Self::Remove(retire) => retire.run(Kind::Node, "remove").await,
            Self::Keep(retire) => retire.run(Kind::Node, "keep").await,
        }
    }
}

impl Retire {
    pub(super) async fn run(self, kind: Kind, step: &str) -> anyhow::Result<()> {
        let Self { number, yes, admin } = self;
        let (node, drive) = if kind == Kind::Node { (number, 0) } else { (0, number) };
        let request = |preview| wire::RetireRequest { node, drive, step: step.to_owned(), preview };
        if !yes && step != "keep" {
            let cost = admin.ask(request(true)).await?;
            ask(&describe(kind, number, step, &cost))?;
        }
        let done = admin.change(request(false)).await?;
        if admin.json {
            return print_json(&done);
        }
        println!("{}", describe(kind, number, step, &done));
        if step != "keep" {
            println!("`ashlar status` shows the progress.");
        }
        Ok(())
    }
}

/// Describes what a command would do, and fails unless the user confirms.
pub(super) fn ask(what: &str) -> anyhow::Result<()> {
    eprintln!("{what}");
    if !stdin().is_terminal() {
        bail!("nothing was changed; pass --yes to confirm without a terminal");
    }
    eprint!("Continue? [y/N] ");
    let mut typed = String::new();
    stdin().read_line(&mut typed)?;
    if !matches!(typed.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        bail!("nothing was changed");
    }
    Ok(())
}

fn describe(kind: Kind, number: u32, step: &str, cost: &wire::RetireReply) -> String {
    let what = if kind == Kind::Node { "node" } else { "drive" };
    let bytes = size(cost.bytes);
    match step {
        "drain" => {
            format!("{what} {number}: {bytes} will move to other drives; when it is `out`, it can be removed")
        }
        "remove" if cost.drives.is_empty() => {
            format!("{what} {number} is empty and will be removed permanently")
        }
        "remove" => format!(
            "{what} {number}: {bytes} will be rebuilt on other drives; the removal is permanent, and it \
             can only return as a new {what}"
        ),
        _ => format!("{what} {number} stays in service"),
    }
}
