//! `ashlar drive`: manages the drives of a running cluster. `inspect` reads a drive's directory without a
//! node.

use super::{
    Admin,
    connection::is_refusal,
    inventory, print_changed, print_json, print_text,
    retire::{self, Flags, Kind, Retire},
    status::size,
};
use crate::inspect::{Inspection, Tally};
use anyhow::{Context, bail};
use ashlar_member::size::parse_size;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, Env};
use ashlar_storage::{OfflineDrive, VerifyProgress};
use clap::{Args, Subcommand};
use std::{io::IsTerminal, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

const DAMAGED: u8 = 1;
const NOT_OPENED: u8 = 2;
/// Lines per list, so that thousands of them do not hide the summary of a broken drive.
const LISTED_MAX: usize = 50;
/// Intervals of progress lines: on a terminal, where each replaces the previous one, and elsewhere.
const PROGRESS_ON_TERMINAL: Duration = Duration::from_millis(250);
const PROGRESS_IN_FILE: Duration = Duration::from_secs(5);

#[derive(Subcommand)]
pub(super) enum Drive {
    /// List the drives with their state, directory, block device, model and serial number.
    #[command(visible_alias = "ls")]
    List(inventory::List),
    /// Inspect a stopped node's drive: superblock, log, segments and space.
    ///
    /// Changes nothing. Exit code 0: no damage. 1: damage was found. 2: the drive cannot be opened.
    Inspect(Inspect),
    /// Move all data off a drive, so that it can be removed.
    Drain(Retire),
    /// Permanently remove a dead or drained drive, and rebuild its shards on other drives.
    #[command(visible_alias = "rm")]
    Remove(Retire),
    /// Scrub a drive now and repair damaged shards.
    #[command(visible_alias = "scrub")]
    Verify(Verify),
    /// Cancel the draining of a drive.
    Keep(Retire),
    /// Add a drive to a running node and rebalance data onto it.
    Add(Add),
    /// Replace a drive with a new disk, and move or rebuild its data.
    Replace(Replace),
    /// Label drives to reserve them for the storage classes that use the label.
    ///
    /// Data of other storage classes moves off these drives.
    Label(Label),
}

#[derive(Args)]
pub(super) struct Label {
    /// Label to set, for example hdd. Use `none` to remove the label.
    label: String,
    /// Drive numbers, as `ashlar drive list` shows them.
    #[arg(required = true, value_delimiter = ',')]
    drives: Vec<u32>,
    /// Apply the label even if objects would no longer survive the loss of a node.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Label {
    async fn run(self) -> anyhow::Result<()> {
        let Self { label, drives, force, admin } = self;
        admin.change(wire::LabelDrivesRequest { drives, label, force }).await?;
        if !admin.json {
            println!(
                "Data of other storage classes is moving off these drives; `ashlar status` shows the \
                 progress."
            );
            println!(
                "To put a storage class on labelled drives, run `ashlar cluster set class.NAME K+M on \
                 LABEL`."
            );
        }
        print_changed(&admin)
    }
}

#[derive(Args)]
pub(super) struct Verify {
    /// Drive number, as `ashlar drive list` shows it. Run the command against the drive's node.
    number: u32,
    #[command(flatten)]
    admin: Admin,
}

impl Verify {
    async fn run(self) -> anyhow::Result<ExitCode> {
        let Self { number, admin } = self;
        let mut all = wire::VerifyDriveReply::default();
        loop {
            let request = wire::VerifyDriveRequest { drive: number, after: all.next.clone() };
            let page = admin.ask(request).await?;
            all.shards += page.shards;
            all.bytes += page.bytes;
            all.damaged += page.damaged;
            (all.next, all.total_shards) = (page.next, page.total_shards);
            if all.next.is_empty() {
                break;
            }
            eprintln!(
                "{} of {} shards, {}, {} damaged",
                all.shards,
                all.total_shards,
                size(all.bytes),
                all.damaged
            );
        }
        if admin.json {
            print_json(&all)?;
        } else if all.damaged == 0 {
            println!("drive {number}: scrubbed {} shards, {}: no damage found", all.shards, size(all.bytes));
        } else {
            println!(
                "drive {number}: {} of {} shards are damaged. They will be repaired from other drives \
                 within minutes; check the device for errors",
                all.damaged, all.shards
            );
        }
        Ok(if all.damaged == 0 { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) })
    }
}

#[derive(Args)]
pub(super) struct Add {
    /// Empty directory on the node's machine, preferably on a dedicated disk.
    path: PathBuf,
    /// Use only this much of the device, for example 500GiB. After a restart, an entry for the directory in the
    /// node's configuration overrides it.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    capacity: Option<u64>,
    /// Reserve the drive for the storage classes that use this label.
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// Accept a directory that shares its device with another drive, the data directory or `/`.
    #[arg(long)]
    same_device: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Add {
    async fn run(self) -> anyhow::Result<()> {
        let Self { path, capacity, label, same_device, admin } = self;
        let path = path
            .into_os_string()
            .into_string()
            .map_err(|_| anyhow::anyhow!("the path is not valid UTF-8"))?;
        let reply = admin
            .change(wire::AddDriveRequest {
                path: path.clone(),
                same_device,
                replaces: 0,
                label,
                capacity_bytes: capacity,
            })
            .await?;
        if admin.json {
            return print_json(&reply);
        }
        println!("{path} is now drive {}; data will be rebalanced onto it", reply.drive);
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Replace {
    /// Number of the old drive, as `ashlar drive list` shows it. Run the command against its node.
    old: u32,
    /// Empty directory of the new drive. Default: the old drive's directory.
    path: Option<PathBuf>,
    /// Use only this much of the device, for example 500GiB. After a restart, an entry for the directory in the
    /// node's configuration overrides it.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    capacity: Option<u64>,
    /// Accept a directory that shares its device with another drive, the data directory or `/`.
    #[arg(long)]
    same_device: bool,
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    admin: Admin,
}

impl Replace {
    async fn run(self) -> anyhow::Result<()> {
        let Self { old, path, capacity, same_device, flags: Flags { yes, accept_loss, wait }, admin } = self;
        let path = path.map(|path| path.into_os_string().into_string());
        let path =
            path.transpose().map_err(|_| anyhow::anyhow!("the path is not valid UTF-8"))?.unwrap_or_default();
        let status = admin.ask(wire::StatusRequest {}).await?;
        let Some(known) = status.drives.iter().find(|drive| drive.id == old) else {
            bail!("there is no drive {old}; `ashlar drive list` shows the drives");
        };
        let mut step =
            if matches!(&*known.condition, "ok" | "full" | "draining") { "drain" } else { "remove" };
        let request = |step: &str, preview| wire::RetireRequest {
            node: 0,
            drive: old,
            step: step.into(),
            preview,
            accept_loss,
        };
        let preview = match admin.ask(request(step, true)).await {
            Ok(cost) => Some(cost),
            // Without the new drive, the others may have no place for the shards. The change itself is checked again.
            Err(error) if is_refusal(&error) => None,
            Err(error) => return Err(error),
        };
        preview.iter().try_for_each(|cost| retire::check_loss(cost, accept_loss))?;
        if !yes {
            let place = if path.is_empty() { "the disk now mounted in its directory" } else { &*path };
            let cost = preview.map(|cost| format!("\n{}", retire::describe(Kind::Drive, old, step, &cost)));
            retire::ask(&format!(
                "drive {old} will be replaced by {place}: its data will be moved, or rebuilt if it is \
                 unreadable, and its number will not be reused{}",
                cost.unwrap_or_default()
            ))?;
        }
        let mut client = admin.open_to_change().await?;
        let added = client
            .call(wire::AddDriveRequest {
                path,
                same_device,
                replaces: old,
                label: String::new(),
                capacity_bytes: capacity,
            })
            .await?;
        // Adding a drive in its directory shows that the old one is gone.
        let status = admin.ask(wire::StatusRequest {}).await?;
        if status.drives.iter().any(|drive| drive.id == old && drive.condition == "failed") {
            step = "remove";
        }
        let cost = client.call(request(step, false)).await.with_context(|| {
            format!(
                "the new drive was added as drive {}, but drive {old} is not replaced yet. To finish, run \
                 `ashlar drive {step} {old}` when this is resolved",
                added.drive
            )
        })?;
        if !admin.json {
            println!("drive {} replaces drive {old}", added.drive);
            print_text(&(retire::describe(Kind::Drive, old, step, &cost) + "\n"))?;
        }
        if step == "drain" && !admin.json {
            println!("Keep drive {old} connected until its state is `out`.");
        }
        retire::follow(&admin, wait, |drive| drive.id == old).await?;
        if admin.json { print_json(&added) } else { Ok(()) }
    }
}

#[derive(Args)]
pub(super) struct Inspect {
    /// The drive's directory, as in `drives` of the node's configuration. The node must be stopped.
    dir: PathBuf,
    /// Read all live data and verify its checksums.
    #[arg(long)]
    verify: bool,
    /// Print one line for each segment.
    #[arg(long)]
    segments: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

impl Drive {
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(list) => list.drives().await,
            Self::Inspect(inspect) => return inspect.run(),
            Self::Verify(verify) => return verify.run().await,
            Self::Drain(retire) => retire.run(Kind::Drive, "drain").await,
            Self::Remove(retire) => retire.run(Kind::Drive, "remove").await,
            Self::Keep(retire) => retire.run(Kind::Drive, "keep").await,
            Self::Add(add) => add.run().await,
            Self::Label(label) => label.run().await,
            Self::Replace(replace) => replace.run().await,
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Inspect {
    /// Blocks the runtime, which has nothing else to do.
    fn run(self) -> anyhow::Result<ExitCode> {
        let env = Env::real();
        let drive = match OfflineDrive::open(&env.disk, &self.dir) {
            Ok(drive) => drive,
            Err(error) => {
                eprintln!("ashlar: {:#}", anyhow::Error::new(error));
                return Ok(ExitCode::from(NOT_OPENED));
            }
        };
        let mut inspection = Inspection::of(&drive, &self.dir);
        if self.verify {
            let mut progress = Progress::new(&env, inspection.live_bytes);
            inspection.verify(&drive, &*env.clock, &mut |done| progress.show(done));
            progress.end();
        }
        if self.json {
            print_json(&inspection)?;
        } else {
            self.print(&inspection);
        }
        Ok(if inspection.sound { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) })
    }

    fn print(&self, drive: &Inspection) {
        println!("drive {} of cluster {}", drive.drive, drive.cluster);
        println!(
            "format {}, segments of {}; superblock generation {}, {}",
            drive.format_version,
            size(drive.segment_bytes),
            drive.generation,
            match drive.checkpoint {
                0 => "no checkpoint yet".to_owned(),
                number => format!("checkpoint {number}"),
            }
        );
        let recovery = &drive.recovery;
        println!(
            "opened in {} ms from {}; {} records, {} of log read",
            recovery.took_us.div_ceil(1000),
            match recovery.checkpoint {
                None => "the beginning of the log".to_owned(),
                Some(number) => format!("checkpoint {number}"),
            },
            recovery.replayed_records,
            size(recovery.replayed_bytes)
        );
        println!("{} shards; {} live, {} dead", drive.shards, size(drive.live_bytes), size(drive.dead_bytes));
        println!("\nSEGMENTS          COUNT  WRITTEN     LIVE        DEAD        ON DEVICE   LIVE %");
        for (kind, using, tally) in drive.tallies() {
            println!("{:<17} {:<6} {}", format!("{kind} {using}"), tally.count, columns(tally));
        }
        if self.segments {
            println!(
                "\nSEGMENT           KIND     USE     WRITTEN     LIVE        DEAD        ON DEVICE   LIVE %"
            );
            for segment in &drive.segments {
                let tally = Tally {
                    count: 1,
                    written_bytes: segment.written_bytes,
                    live_bytes: segment.live_bytes,
                    dead_bytes: segment.dead_bytes,
                    allocated_bytes: segment.allocated_bytes,
                };
                println!("{:<17} {:<8} {:<7} {}", segment.id, segment.kind, segment.using, columns(tally));
            }
        }
        print_lists(drive);
        println!();
        for remark in &drive.remarks {
            println!("note: {remark}");
        }
        for damage in &drive.damage {
            println!("DAMAGE: {damage}");
        }
        match (drive.sound, &drive.verified) {
            (false, _) => {}
            (true, None) => {
                println!("sound: the log and the index have no damage; use --verify to check the shards too")
            }
            (true, Some(verified)) => println!(
                "sound: {} shards, {} units, {} verified in {} ms",
                verified.shards,
                verified.units,
                size(verified.bytes),
                verified.took_us.div_ceil(1000)
            ),
        }
    }
}

/// Sizes, and the live share of the used bytes.
fn columns(tally: Tally) -> String {
    let share = match tally.live_bytes.saturating_add(tally.dead_bytes) {
        0 => "-".to_owned(),
        used => (u128::from(tally.live_bytes) * 100 / u128::from(used)).to_string(),
    };
    format!(
        "{:<11} {:<11} {:<11} {:<11} {share}",
        size(tally.written_bytes),
        size(tally.live_bytes),
        size(tally.dead_bytes),
        size(tally.allocated_bytes)
    )
}

/// Lists the damaged regions and shards.
fn print_lists(drive: &Inspection) {
    let regions = drive.recovery.damaged.iter();
    list("DAMAGED LOG REGION", regions.map(|it| format!("{} @{} +{}", it.segment, it.offset, it.len)));
    list("LOST SHARD", drive.damaged_shards.iter().cloned());
    let Some(verified) = &drive.verified else { return };
    let corrupt = verified.corrupt.iter().map(|it| {
        let object = match (it.bucket, &it.key) {
            (Some(bucket), Some(key)) => format!("bucket {bucket}  {key}"),
            _ => "(its header is damaged)".to_owned(),
        };
        format!("{}  unit {}  {object}", it.shard, it.unit)
    });
    list("CORRUPT SHARD, FIRST BAD UNIT, OBJECT", corrupt);
    list("UNREADABLE SHARD (I/O ERROR)", verified.unreadable.iter().cloned());
}

fn list(title: &str, mut lines: impl ExactSizeIterator<Item = String>) {
    if lines.len() == 0 {
        return;
    }
    println!("\n{title}");
    for line in lines.by_ref().take(LISTED_MAX) {
        println!("{line}");
    }
    if lines.len() > 0 {
        println!("and {} more; --json lists all", lines.len());
    }
}

/// Shows the progress of verification on standard error.
struct Progress {
    clock: Arc<dyn Clock>,
    began: Duration,
    shown: Duration,
    interval: Duration,
    on_terminal: bool,
    bytes_total: u64,
    wrote: bool,
}

impl Progress {
    fn new(env: &Env, bytes_total: u64) -> Self {
        let now = env.clock.monotonic();
        let on_terminal = std::io::stderr().is_terminal();
        Self {
            clock: Arc::clone(&env.clock),
            began: now,
            shown: now,
            interval: if on_terminal { PROGRESS_ON_TERMINAL } else { PROGRESS_IN_FILE },
            on_terminal,
            bytes_total,
            wrote: false,
        }
    }

    fn show(&mut self, done: VerifyProgress) {
        let now = self.clock.monotonic();
        if now.saturating_sub(self.shown) < self.interval {
            return;
        }
        (self.shown, self.wrote) = (now, true);
        let line = progress_line(done, self.bytes_total, now.saturating_sub(self.began));
        if self.on_terminal { eprint!("\r\x1b[K{line}") } else { eprintln!("{line}") }
    }

    /// Clears the progress line.
    fn end(&self) {
        if self.wrote && self.on_terminal {
            eprint!("\r\x1b[K");
        }
    }
}

fn progress_line(done: VerifyProgress, bytes_total: u64, elapsed: Duration) -> String {
    let percent = (u128::from(done.bytes) * 100).checked_div(u128::from(bytes_total)).unwrap_or(100).min(100);
    let per_second = u128::from(done.bytes) * 1000 / elapsed.as_millis().max(1) / 1_000_000;
    format!(
        "verified {percent} %, {} of {} shards, {}, {per_second} MB/s",
        done.shards,
        done.shards_total,
        size(done.bytes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_by_bytes_and_ends_at_all_of_them() {
        let done = |bytes| VerifyProgress { shards: 3, shards_total: 4, bytes };
        let line = progress_line(done(50_000_000), 200_000_000, Duration::from_millis(500));
        assert_eq!(line, "verified 25 %, 3 of 4 shards, 47.6 MiB, 100 MB/s");
        assert!(progress_line(done(0), 0, Duration::ZERO).starts_with("verified 100 %"));
        assert!(progress_line(done(9), 8, Duration::from_secs(1)).starts_with("verified 100 %"));
    }
}
