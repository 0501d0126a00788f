//! `ashlar node list` and `ashlar drive list`. Both read the cluster status, so they work with older nodes too.

use super::{Admin, escape, print_json, print_text, status::size};
use anyhow::ensure;
use ashlar_proto::admin as wire;
use clap::Args;
use serde::Serialize;

#[derive(Args)]
pub(super) struct List {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Serialize)]
struct Nodes {
    nodes: Vec<wire::Node>,
}

#[derive(Serialize)]
struct Drives {
    drives: Vec<wire::Drive>,
}

impl List {
    pub(super) async fn nodes(self) -> anyhow::Result<()> {
        let status = self.status().await?;
        if self.admin.json { print_json(&Nodes { nodes: status.nodes }) } else { print_text(&nodes(&status)) }
    }

    pub(super) async fn drives(self) -> anyhow::Result<()> {
        let status = self.status().await?;
        if self.admin.json {
            print_json(&Drives { drives: status.drives })
        } else {
            print_text(&drives(&status.drives))
        }
    }

    async fn status(&self) -> anyhow::Result<wire::StatusReply> {
        let status = self.admin.ask(wire::StatusRequest {}).await?;
        ensure!(
            !status.cluster.is_empty(),
            "this node belongs to no cluster: run `ashlar cluster init` or `ashlar cluster join`"
        );
        Ok(status)
    }
}

fn nodes(status: &wire::StatusReply) -> String {
    let row = |node: &wire::Node| {
        let in_use =
            || status.drives.iter().filter(|drive| drive.node == node.id && drive.condition != "out");
        [
            node.id.to_string(),
            if node.up || node.state == "out" { node.state.clone() } else { "DOWN".to_owned() },
            in_use().count().to_string(),
            size(in_use().map(|drive| drive.used_bytes).sum()),
            size(in_use().map(|drive| drive.capacity_bytes).sum()),
            node.rack.clone(),
            node.zone.clone(),
            node.rpc.clone(),
            node.s3.clone(),
        ]
    };
    let headings = ["NODE", "STATE", "DRIVES", "USED", "CAPACITY", "RACK", "ZONE", "RPC", "S3"];
    table(headings, status.nodes.iter().map(row))
}

fn drives(drives: &[wire::Drive]) -> String {
    let row = |drive: &wire::Drive| {
        [
            drive.id.to_string(),
            drive.node.to_string(),
            drive.condition.clone(),
            size(drive.used_bytes),
            size(drive.capacity_bytes),
            drive.label.clone(),
            drive.path.clone(),
            drive.device.clone(),
            drive.model.clone(),
            drive.serial.clone(),
        ]
    };
    let headings =
        ["DRIVE", "NODE", "STATE", "USED", "CAPACITY", "LABEL", "DIRECTORY", "DEVICE", "MODEL", "SERIAL"];
    let mut text = table(headings, drives.iter().map(row));
    let is_down = |drive: &wire::Drive| !matches!(&*drive.condition, "ok" | "full" | "draining");
    if drives.iter().any(|drive| is_down(drive) && !drive.device.is_empty()) {
        text += "\nDrives that are down show their last known device. Device names can change, so identify a \
                 disk by its serial number.\n";
    }
    text
}

/// Aligns and escapes the cells. An empty cell is shown as `-`.
fn table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let shown =
        |cell: String| if cell.is_empty() { "-".to_owned() } else { escape::line(&cell).into_owned() };
    let mut lines = vec![headings.map(str::to_owned)];
    lines.extend(rows.map(|row| row.map(shown)));
    let widths: [usize; N] = std::array::from_fn(|column| {
        lines.iter().map(|line| line[column].chars().count()).max().unwrap_or_default()
    });
    let mut text = String::new();
    for line in &lines {
        let cells = line.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
        text += Vec::from_iter(cells).join("  ").trim_end();
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_and_escaped() {
        let rows = [["a\nb", ""], ["", "\u{1b}"]].map(|row| row.map(str::to_owned));
        assert_eq!(table(["A", "B"], rows.into_iter()), "A     B\na\\nb  -\n-     \\u{1b}\n");
    }

    #[test]
    fn a_drive_that_is_down_shows_its_last_known_device() {
        let listed = |condition: &str| {
            drives(&[wire::Drive {
                condition: condition.into(),
                device: "/dev/sda1".into(),
                serial: "ZA1234".into(),
                ..Default::default()
            }])
        };
        assert!(listed("ok").ends_with("/dev/sda1  -      ZA1234\n"), "{}", listed("ok"));
        let down = listed("unreachable");
        assert!(down.contains("ZA1234") && down.contains("last known device"), "{down}");
    }
}
