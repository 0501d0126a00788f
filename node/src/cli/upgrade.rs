//! `ashlar upgrade`: next, check, status, finalize.

mod stopping;

use super::{Admin, print_json};
use ashlar_member::cluster::settings::duration::parse_duration;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::{process::ExitCode, time::Duration};

#[derive(Subcommand)]
pub(super) enum Upgrade {
    /// Wait until the next node with another build may stop, and name it. Ask a node that was upgraded.
    Next(Next),
    /// Whether the cluster can do without a node now. Exit code 0: it can, 1: it cannot, and what is in the way.
    Check(Check),
    /// What each node understands, and whether the cluster can use it already. Changes nothing.
    Status(Status),
    /// Raise the feature level to what all nodes understand. No node can go back to an older build then.
    Finalize(Finalize),
}

#[derive(Args)]
pub(super) struct Next {
    /// How long the answer may be no.
    #[arg(long, value_name = "DURATION", default_value = "10min", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Check {
    /// Number of the node. Default: the one that is asked.
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    node: u32,
    /// How long the answer may be no.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Status {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Finalize {
    #[command(flatten)]
    admin: Admin,
}

impl Upgrade {
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let (json, is_final, reply) = match self {
            Self::Next(Next { wait, admin }) => return stopping::next(&admin, wait).await,
            Self::Check(Check { node, wait, admin }) => return stopping::check(&admin, node, wait).await,
            Self::Status(Status { admin }) => {
                (admin.json, false, admin.ask(wire::UpgradeStatusRequest {}).await?)
            }
            Self::Finalize(Finalize { admin }) => {
                (admin.json, true, admin.change(wire::UpgradeFinalizeRequest {}).await?)
            }
        };
        if json {
            print_json(&reply)?;
            return Ok(ExitCode::SUCCESS);
        }
        if is_final {
            let level = reply.feature_level;
            println!(
                "the cluster is at feature level {level}; no node can go back to a build that does not know it"
            );
        } else {
            print(&reply);
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn print(reply: &wire::UpgradeReply) {
    let level = reply.feature_level;
    println!("the cluster is at feature level {level}");
    for node in &reply.nodes {
        match node.understands {
            Some(level) => println!("  node {:<4} understands {level}, runs {}", node.node, build(node)),
            None => println!("  node {:<4} does not answer", node.node),
        }
    }
    if !reply.obstacle.is_empty() {
        println!("it cannot be raised now: {}", reply.obstacle);
    } else if reply.target > level {
        println!(
            "`ashlar upgrade finalize` raises it to {}; no node can go back to an older build then",
            reply.target
        );
    } else {
        println!("there is nothing to raise");
    }
}

fn build(node: &wire::NodeLevel) -> &str {
    if node.build.is_empty() { "an older build" } else { &node.build }
}
