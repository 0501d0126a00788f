//! `ashlar maintenance`: planned downtime of nodes.

use super::{Admin, parse_duration, print_json};
use ashlar_member::text::utc_minute;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand)]
pub(super) enum Maintenance {
    /// Start maintenance: do not rebuild a node's data while it is down.
    Start(Start),
    /// End maintenance early.
    End(End),
    /// List the nodes in maintenance, and until when.
    #[command(visible_alias = "ls")]
    List(List),
}

#[derive(Args)]
pub(super) struct Start {
    /// Node number, as `ashlar node list` shows it. Default: all nodes.
    #[arg(default_value_t = 0, hide_default_value = true)]
    node: u32,
    /// End maintenance after this time, for example 30min or 1.5h; at most 7d.
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    time: Duration,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct End {
    /// Node number, as given to `maintenance start`. Default: the maintenance of all nodes.
    #[arg(default_value_t = 0, hide_default_value = true)]
    node: u32,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct List {
    #[command(flatten)]
    admin: Admin,
}

impl Maintenance {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (admin, reply) = match self {
            Self::Start(Start { node, time, admin }) => {
                let for_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                let request = wire::MaintenanceRequest { step: "start".into(), node, for_ms };
                let reply = admin.change(request).await?;
                (admin, reply)
            }
            Self::End(End { node, admin }) => {
                let request = wire::MaintenanceRequest { step: "end".into(), node, for_ms: 0 };
                let reply = admin.change(request).await?;
                (admin, reply)
            }
            Self::List(List { admin }) => {
                let reply = admin.ask(wire::MaintenanceRequest::default()).await?;
                (admin, reply)
            }
        };
        if admin.json {
            return print_json(&reply);
        }
        if reply.maintained.is_empty() {
            println!("no node is in maintenance");
        }
        for wire::Maintained { node, until_ms } in &reply.maintained {
            let whose = if *node == 0 { "every node".to_owned() } else { format!("node {node}") };
            println!("{whose} is in maintenance until {}", utc_minute(*until_ms));
        }
        Ok(())
    }
}
