//! `ashlar plan` for changes of the running cluster.

use super::{Plan, time};
use crate::cli::{print_json, print_warnings, status::rounded};
use anyhow::ensure;
use ashlar_member::{cluster::settings::duration::show_duration, size::show_size};
use ashlar_proto::admin as wire;
use clap::{Args, value_parser};

#[derive(Args)]
#[group(conflicts_with = "nodes")]
pub(super) struct Changes {
    /// Add this many nodes to the running cluster.
    #[arg(long, value_name = "COUNT", groups = ["subject", "new_nodes", "new_drives"], value_parser = value_parser!(u32).range(1..))]
    add_nodes: Option<u32>,
    /// The racks of the added nodes, in turn, such as r1,r2,r3.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "add_nodes")]
    rack: Vec<String>,
    /// Their zones, in turn.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "add_nodes")]
    zone: Vec<String>,
    /// Add this many drives to each existing node.
    #[arg(long, value_name = "COUNT", groups = ["subject", "new_drives"], value_parser = value_parser!(u32).range(1..))]
    add_drives: Option<u32>,
    /// Drain and remove these nodes.
    #[arg(long, value_name = "IDS", value_delimiter = ',', group = "subject")]
    remove_node: Vec<u32>,
    /// Drain and remove these drives.
    #[arg(long, value_name = "IDS", value_delimiter = ',', group = "subject")]
    remove_drive: Vec<u32>,
    /// Change the failure domain to node, rack or zone.
    #[arg(long, value_name = "LEVEL", group = "subject")]
    failure_domain: Option<String>,
}

pub(super) async fn run(
    Plan { changes, admin, drives, drive_size, profile, .. }: Plan,
) -> anyhow::Result<()> {
    ensure!(drive_size != Some(0), "--drive-size must not be 0");
    let request = wire::PlanChangesRequest {
        add_nodes: changes.add_nodes.unwrap_or(0),
        drives: drives.unwrap_or(0),
        add_drives: changes.add_drives.unwrap_or(0),
        drive_bytes: drive_size.unwrap_or(0),
        racks: changes.rack,
        zones: changes.zone,
        remove_nodes: changes.remove_node,
        remove_drives: changes.remove_drive,
        profile: profile.map(|profile| format!("{}+{}", profile.k(), profile.m())).unwrap_or_default(),
        failure_domain: changes.failure_domain.unwrap_or_default(),
    };
    let reply = admin.ask(request).await?;
    if admin.json {
        print_json(&reply)?;
    } else {
        print(&reply);
    }
    print_warnings(&reply.warnings);
    ensure!(
        reply.fits,
        "the data does not fit: the fullest drive would be {} % full; add nodes or drives",
        reply.after.unwrap_or_default().fullest_drive_percent
    );
    Ok(())
}

fn print(reply: &wire::PlanChangesReply) {
    let row = |name: &str, cell: fn(&wire::Outlook) -> String| {
        let [before, after] =
            [&reply.before, &reply.after].map(|is| is.as_ref().map(cell).unwrap_or_default());
        println!("{name:17}{before:13} {after}");
    };
    println!("{:17}{:13} afterwards", "", "now");
    row("nodes", |is| is.nodes.to_string());
    row("drives", |is| is.drives.to_string());
    row("profile", |is| is.profile.clone());
    row("margin", |is| format!("{} {}{}", is.margin, is.domain, if is.margin == 1 { "" } else { "s" }));
    row("raw capacity", |is| show_size(is.raw_bytes));
    row("usable capacity", |is| show_size(is.usable_bytes));
    row("fullest drive", |is| format!("{} %", is.fullest_drive_percent));
    println!();
    if reply.new_drives > 0 {
        println!("new drives       {} of {} each", reply.new_drives, show_size(reply.new_drive_bytes));
    }
    println!("move             about {} of shards", show_size(reply.moved_bytes));
    println!("re-encode        {} of objects", show_size(reply.re_encoded_bytes));
    println!("time             about {} at 100 MiB/s for each node", time(reply.work_seconds));
    if reply.wait_seconds > 0 {
        println!(
            "                 and at least {} of waiting for old copies to be deleted",
            show_duration(rounded(reply.wait_seconds))
        );
    }
    println!();
    println!("These are estimates. Nothing was changed.");
}
