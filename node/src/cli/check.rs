//! `ashlar check`: reconciles a node's drives with the metadata, and shows what uses their space.

use super::{Admin, print_json, retire::ask, status::size};
use ashlar_proto::admin as wire;
use clap::Args;
use std::process::ExitCode;

/// Exit code: there are orphan shards from before a restore, which need a decision.
const NEEDS_ATTENTION: u8 = 1;

#[derive(Args)]
pub(super) struct Check {
    /// Drive numbers, as `ashlar drive list` shows them. Default: all drives of the node.
    drives: Vec<u32>,
    /// Delete orphan shards now instead of after a day. Downloads of recently deleted objects may fail. Do
    /// not use this after restoring an old metadata backup: a newer one may still refer to the shards.
    #[arg(long)]
    delete_unnamed: bool,
    /// Delete orphan shards from before the last metadata restore or recovery. Use this only if you will
    /// never restore a newer copy of the metadata: its objects would be lost.
    #[arg(long)]
    delete_before_restore: bool,
    /// Do not ask for confirmation.
    #[arg(long, requires = "delete_before_restore")]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Check {
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let Self { mut drives, delete_unnamed, delete_before_restore, yes, admin } = self;
        if delete_before_restore && !yes {
            ask("This deletes shards that only a newer copy of the metadata could refer to. Such a copy \
                 will be useless afterwards.")?;
        }
        if drives.is_empty() {
            let status = admin.ask(wire::StatusRequest {}).await?;
            let own = status.drives.iter().filter(|drive| drive.node == status.node);
            let open = own.filter(|drive| matches!(&*drive.condition, "ok" | "full" | "draining"));
            drives = open.map(|drive| drive.id).collect();
        }
        let mut code = ExitCode::SUCCESS;
        for drive in drives {
            let usage = of_drive(&admin, drive, (delete_unnamed, delete_before_restore)).await?;
            if admin.json {
                print_json(&usage)?;
            } else {
                print(drive, &usage);
            }
            if held(&usage.before_restore).shards > 0 {
                code = ExitCode::from(NEEDS_ATTENTION);
            }
        }
        Ok(code)
    }
}

fn held(of: &Option<wire::Held>) -> wire::Held {
    of.unwrap_or_default()
}

fn sum(a: &Option<wire::Held>, b: &Option<wire::Held>) -> Option<wire::Held> {
    let (a, b) = (held(a), held(b));
    Some(wire::Held { shards: a.shards + b.shards, bytes: a.bytes + b.bytes })
}

async fn of_drive(
    admin: &Admin,
    drive: u32,
    (delete_unnamed, delete_before_restore): (bool, bool),
) -> anyhow::Result<wire::CheckDriveReply> {
    let (mut all, mut looked_at) = (wire::CheckDriveReply::default(), 0);
    loop {
        let after = all.next.clone();
        let request = wire::CheckDriveRequest { drive, after, delete_unnamed, delete_before_restore };
        let page = admin.ask(request).await?;
        all = wire::CheckDriveReply {
            live: sum(&all.live, &page.live),
            young: sum(&all.young, &page.young),
            unnamed: sum(&all.unnamed, &page.unnamed),
            before_restore: sum(&all.before_restore, &page.before_restore),
            archive: sum(&all.archive, &page.archive),
            deleted: all.deleted + page.deleted,
            ..page
        };
        if all.next.is_empty() {
            return Ok(all);
        }
        let parts = [&all.live, &all.young, &all.unnamed, &all.before_restore, &all.archive];
        let shards = all.deleted + parts.into_iter().map(|part| held(part).shards).sum::<u64>();
        if shards / 10_000 > looked_at {
            looked_at = shards / 10_000;
            eprintln!("drive {drive}: {shards} of {} shards", all.total_shards + all.deleted);
        }
    }
}

fn print(drive: u32, usage: &wire::CheckDriveReply) {
    println!("drive {drive}");
    let line = |name: &str, bytes: u64, note: &str| println!("  {name:<28} {:>10}  {note}", size(bytes));
    let shards = |of: &Option<wire::Held>| format!("{} shards", held(of).shards);
    line("referenced by objects", held(&usage.live).bytes, &shards(&usage.live));
    if held(&usage.archive).shards > 0 {
        line("metadata archive", held(&usage.archive).bytes, &shards(&usage.archive));
    }
    line("too recent to check", held(&usage.young).bytes, &shards(&usage.young));
    line("orphans", held(&usage.unnamed).bytes, &shards(&usage.unnamed));
    if held(&usage.before_restore).shards > 0 {
        let note = format!("{}; kept until `--delete-before-restore`", shards(&usage.before_restore));
        line("orphans from before restore", held(&usage.before_restore).bytes, &note);
    }
    let payload: u64 = [&usage.live, &usage.young, &usage.unnamed, &usage.before_restore, &usage.archive]
        .into_iter()
        .map(|part| held(part).bytes)
        .sum();
    line("headers and checksums", usage.live_bytes.saturating_sub(payload), "");
    line("deleted, not yet reclaimed", usage.dead_bytes, "");
    let other = usage.used_bytes.saturating_sub(usage.live_bytes + usage.dead_bytes);
    if other > 0 {
        line("metadata copies", other, "");
    }
    line("free", usage.free_bytes, "");
    let reserve = usage.capacity_bytes.saturating_sub(usage.used_bytes + usage.free_bytes);
    line("reserve", reserve, "");
    line("capacity", usage.capacity_bytes, "sum of the above");
    if usage.deleted > 0 {
        println!("  deleted {} orphan shards", usage.deleted);
    }
}
