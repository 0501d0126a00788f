//! `ashlar upgrade`: next, check, status, finalize.

mod stopping;

use super::{Admin, print_json};
use ashlar_member::cluster::settings::duration::parse_duration;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::{process::ExitCode, time::Duration};

#[derive(Subcommand)]
pub(super) enum Upgrade {
    /// Name the next node to upgrade, and wait until it can stop safely.
    ///
    /// Run this against a node that is already upgraded.
    Next(Next),
    /// Check whether a node, rack or zone can stop safely now.
    ///
    /// Exit code 0: it can. 1: it cannot, and the output says why.
    Check(Check),
    /// Show the feature level of the cluster and the build of each node.
    Status(Status),
    /// Raise the feature level to the highest that all nodes support. This prevents downgrades.
    Finalize(Finalize),
}

#[derive(Args)]
pub(super) struct Next {
    /// Wait up to this long until the node can stop.
    #[arg(long, value_name = "DURATION", default_value = "10min", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Check {
    /// Check the node with this number. Default: the node that the command connects to.
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    node: u32,
    /// Check all nodes of this rack together.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["node", "zone"])]
    rack: Option<String>,
    /// Check all nodes of this zone together.
    #[arg(long, value_name = "NAME", conflicts_with = "node")]
    zone: Option<String>,
    /// Wait up to this long until the node can stop.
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
            Self::Check(Check { node, rack, zone, wait, admin }) => {
                let named = rack.map(|name| ("rack", name)).or(zone.map(|name| ("zone", name)));
                let domain =
                    named.map(|(level, name)| wire::Domain { level: level.into(), name, nodes: Vec::new() });
                return stopping::check(&admin, wire::MayStopRequest { node, domain }, wait).await;
            }
            Self::Status(Status { admin }) => {
                (admin.json, false, admin.ask(wire::UpgradeStatusRequest {}).await?)
            }
            Self::Finalize(Finalize { admin }) => {
                let mut client = admin.open_to_change().await?;
                let before = client.call(wire::UpgradeStatusRequest {}).await;
                let reply = client.call(wire::UpgradeFinalizeRequest {}).await?;
                if before.is_ok_and(|before| before.feature_level == reply.feature_level) {
                    eprintln!("nothing changed: the cluster was already at this feature level");
                }
                (admin.json, true, reply)
            }
        };
        if json {
            print_json(&reply)?;
            return Ok(ExitCode::SUCCESS);
        }
        if is_final {
            let level = reply.feature_level;
            println!(
                "the cluster is at feature level {level}; nodes cannot be downgraded to builds that do \
                 not support it"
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
            Some(supported) => {
                let advice = if supported < level { ": too old; install the newer build" } else { "" };
                println!("  node {:<4} supports level {supported}, runs {}{advice}", node.node, build(node));
            }
            None => println!("  node {:<4} is unreachable", node.node),
        }
    }
    let supports_more = |node: &wire::NodeLevel| node.understands > Some(level);
    if !reply.obstacle.is_empty() && reply.nodes.iter().any(supports_more) {
        println!("the level cannot be raised now: {}", reply.obstacle);
    } else if reply.target > level {
        println!(
            "`ashlar upgrade finalize` raises it to {}; after that, nodes cannot be downgraded",
            reply.target
        );
    } else {
        println!("there is nothing to finalize");
    }
}

fn build(node: &wire::NodeLevel) -> &str {
    if node.build.is_empty() { "an older build" } else { &node.build }
}
