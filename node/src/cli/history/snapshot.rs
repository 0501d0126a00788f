//! `ashlar bucket snapshot`.

use super::{schedule, settings, time};
use crate::cli::{Admin, print_json, print_text, s3_uri, table};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use serde_json::json;

#[derive(Subcommand)]
pub(in crate::cli) enum Snapshot {
    /// Keep the present state of a bucket until the snapshot is deleted. Nothing is copied.
    #[command(visible_alias = "add")]
    Create {
        #[command(flatten)]
        of: Of,
        /// Up to 27 lower-case letters and digits, beginning with a letter. Default: a name with the time.
        name: Option<String>,
    },
    /// List the snapshots of a bucket, with the bucket names under which S3 clients read them.
    #[command(visible_alias = "ls")]
    List(Of),
    /// Delete a snapshot, and the versions that only it keeps.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        #[command(flatten)]
        of: Of,
        /// Name of the snapshot.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Show or set the schedule of automatic snapshots.
    Schedule {
        #[command(flatten)]
        of: Of,
        /// `hourly`, `daily`, `weekly`, a duration such as 15min, or `off`.
        #[arg(long, value_name = "INTERVAL")]
        every: Option<String>,
        /// Keep this many scheduled snapshots, and delete older ones.
        #[arg(long, value_name = "N")]
        keep: Option<u32>,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Args)]
pub(in crate::cli) struct Of {
    /// Bucket name, or sthree-ID for a deleted bucket.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    #[command(flatten)]
    admin: Admin,
}

impl Snapshot {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { of: Of { bucket, admin }, name } => {
                let taken = admin
                    .change(wire::TakeSnapshotRequest { bucket, name: name.unwrap_or_default() })
                    .await?;
                if admin.json {
                    return print_json(&taken);
                }
                println!(
                    "took the snapshot {} at {}; read it as s3://{}",
                    taken.name,
                    time(taken.time_ms),
                    taken.alias
                );
                Ok(())
            }
            Self::List(of) => list(of).await,
            Self::Delete { of: Of { bucket, admin }, name, yes } => {
                let request = |dry_run| wire::DropSnapshotRequest {
                    bucket: bucket.clone(),
                    name: name.clone(),
                    dry_run,
                };
                settings::confirm(&bucket, &admin.change(request(true)).await?, yes)?;
                settings::report(&admin, &bucket, &admin.ask(request(false)).await?)
            }
            Self::Schedule { of: Of { bucket, admin }, every: None, keep: None, .. } => {
                let history = admin.ask(wire::ShowHistoryRequest { bucket }).await?;
                if admin.json { print_json(&history) } else { print_text(&(schedule(&history) + "\n")) }
            }
            Self::Schedule { of: Of { bucket, admin }, every: snapshot_every, keep: snapshot_keep, yes } => {
                let request =
                    wire::KeepHistoryRequest { bucket, snapshot_every, snapshot_keep, ..Default::default() };
                settings::change(&admin, request, yes).await
            }
        }
    }
}

async fn list(Of { bucket, admin }: Of) -> anyhow::Result<()> {
    let history = admin.ask(wire::ShowHistoryRequest { bucket }).await?;
    if admin.json {
        return print_json(&json!({ "snapshots": history.snapshots }));
    }
    if history.snapshots.is_empty() {
        eprintln!("{} has no snapshots", history.bucket);
        return Ok(());
    }
    let mut rows = vec![["NAME", "TIME (UTC)", "KIND", "READ AS"].map(str::to_owned)];
    for wire::BucketSnapshot { name, time_ms, kind, alias, broken, expires_ms, purged } in history.snapshots {
        let end = expires_ms.map(|end| format!(", until {}", time(end))).unwrap_or_default();
        let alias =
            if broken { "BROKEN: a restore has lost part of it".into() } else { format!("s3://{alias}") };
        rows.push([name, time(time_ms), kind + &end + if purged { ", PURGED in part" } else { "" }, alias]);
    }
    print_text(&table::text(&rows, usize::MAX))
}
