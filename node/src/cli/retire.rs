//! `ashlar drive|node drain|remove|keep`: says what it means, asks, and has the cluster do it.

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
    /// Move what is on a node's drives to the others. Then it can be removed.
    Drain(Retire),
    /// Give up a node that is gone, or empty: its shards are made again on others, which take its votes too.
    #[command(visible_alias = "rm")]
    Remove(Retire),
    /// Keep a node that was being drained.
    Keep(Retire),
}

#[derive(Args)]
pub(super) struct Retire {
    /// Its number, as `ashlar status` shows it.
    number: u32,
    /// Do not ask.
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
            ask(&told(kind, number, step, &cost))?;
        }
        let done = admin.change(request(false)).await?;
        if admin.json {
            return print_json(&done);
        }
        println!("{}", told(kind, number, step, &done));
        if step != "keep" {
            println!("`ashlar status` shows how far it is.");
        }
        Ok(())
    }
}

/// Says what a command would do, and fails unless a person agrees.
pub(super) fn ask(what: &str) -> anyhow::Result<()> {
    eprintln!("{what}");
    if !stdin().is_terminal() {
        bail!("nothing was changed; --yes does it without a question");
    }
    eprint!("Go on? [y/N] ");
    let mut typed = String::new();
    stdin().read_line(&mut typed)?;
    if !matches!(typed.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        bail!("nothing was changed");
    }
    Ok(())
}

fn told(kind: Kind, number: u32, step: &str, cost: &wire::RetireReply) -> String {
    let what = if kind == Kind::Node { "node" } else { "drive" };
    let bytes = size(cost.bytes);
    match step {
        "drain" => {
            format!("{what} {number}: {bytes} move to other drives, then it is `out` and can be removed")
        }
        "remove" if cost.drives.is_empty() => {
            format!("{what} {number}: it is empty, and is given up for good")
        }
        "remove" => format!(
            "{what} {number}: {bytes} are made again on other drives; it is given up for good, and can only come back as a new one"
        ),
        _ => format!("{what} {number} is kept"),
    }
}
