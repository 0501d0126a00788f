//! `ashlar bucket replicate` and `ashlar bucket replication`.

mod compare;

pub(super) use compare::Compare;

use super::{Admin, print_json, print_taken, print_updated, print_warnings, retire::ask, s3_uri};
use ashlar_member::size::show_size;
use ashlar_proto::admin as wire;
use ashlar_s3api::http_date::format_iso_seconds;
use ashlar_types::Timestamp;
use clap::{Args, Subcommand};
use std::io::{IsTerminal, stdin};

#[derive(Args)]
pub(super) struct Replicate {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// The destination: REMOTE/BUCKET, or BUCKET for one of this cluster.
    #[arg(long, value_name = "REMOTE/BUCKET")]
    to: String,
    /// Replicate deletes by version id too.
    #[arg(long)]
    deletes: bool,
    /// Do not ask if the destination belongs to another user.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Lane {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// The destination. Default: the bucket's only one.
    #[arg(long, value_name = "REMOTE/BUCKET", default_value = "", hide_default_value = true)]
    to: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Subcommand)]
pub(super) enum Replication {
    /// Show the recovery point, backlog, rate and failures of each destination.
    Status {
        /// Bucket name, or s3://BUCKET. Default: all buckets, without rates.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: Option<String>,
        #[command(flatten)]
        admin: Admin,
    },
    /// Send a version again now. Without one: the oldest 1,000 that have failed.
    Resend {
        #[command(flatten)]
        lane: Lane,
        /// Object key.
        #[arg(requires = "version_id")]
        key: Option<String>,
        /// Version id.
        version_id: Option<String>,
    },
    /// Give up a pending version, so that the recovery point advances without it.
    Skip {
        #[command(flatten)]
        lane: Lane,
        /// Object key.
        key: String,
        /// Version id.
        version_id: String,
    },
    /// Accept a destination that was replaced, and send it everything again.
    Accept(Lane),
    /// Stop replicating a bucket. Its destinations stay as they are.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Bucket name, or s3://BUCKET.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: String,
        /// Stop even if versions are pending.
        #[arg(long)]
        force: bool,
        /// Succeed even if the bucket is not replicated.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

impl Replicate {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { bucket, to, deletes, yes, admin } = self;
        let local = s3_uri::bucket(&to).unwrap_or_default();
        if !yes && stdin().is_terminal() && !local.is_empty() && !local.contains('/') {
            let listed = admin.ask(wire::ListBucketsRequest::default()).await;
            let owner = |name: &str| {
                listed
                    .as_ref()
                    .ok()?
                    .buckets
                    .iter()
                    .find(|bucket| bucket.name == name)
                    .map(|bucket| &bucket.owner)
            };
            match (&listed, owner(&bucket), owner(&local)) {
                (Err(error), ..) => ask(&format!("The owner of {local} is unknown: {error}"))?,
                (_, Some(own), Some(other)) if own != other => {
                    ask(&format!(
                        "{local} belongs to the user {other}, who would receive every object of {bucket}."
                    ))?;
                }
                _ => {}
            }
        }
        let updated = admin
            .change(wire::ReplicateBucketRequest {
                bucket: bucket.clone(),
                to: to.clone(),
                deletes: deletes.then_some(true),
            })
            .await?;
        print_updated(&admin, &updated, "the bucket is replicated there already")?;
        if updated.changed && !admin.json {
            println!(
                "{} is replicated to {}; `ashlar bucket replication status {}` shows the progress",
                bucket, to, bucket
            );
        }
        Ok(())
    }
}

impl Replication {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Resend { lane: Lane { bucket, to, admin }, key, version_id } => {
                let versions = key.zip(version_id).map(named).into_iter().collect();
                print_count(
                    &admin,
                    "queued",
                    &admin.change(wire::ResendVersionsRequest { bucket, to, versions }).await?,
                )
            }
            Self::Skip { lane: Lane { bucket, to, admin }, key, version_id } => {
                let versions = vec![named((key, version_id))];
                print_count(
                    &admin,
                    "skipped",
                    &admin.change(wire::SkipVersionsRequest { bucket, to, versions }).await?,
                )
            }
            Self::Accept(Lane { bucket, to, admin }) => {
                let updated = admin.change(wire::AcceptDestinationRequest { bucket, to }).await?;
                if updated.changed && !admin.json {
                    println!(
                        "the destination is being refilled; `ashlar bucket replication status` shows the progress"
                    );
                }
                print_updated(&admin, &updated, "the destination is the one that was filled")
            }
            Self::Remove { bucket, force, if_exists, admin } => {
                let removed = admin.change(wire::RemoveReplicationRequest { bucket, force }).await;
                print_taken(&admin, removed, if_exists, "the bucket is not replicated")
            }
            Self::Status { bucket, admin } => {
                let is_one = bucket.is_some();
                let reply =
                    admin.ask(wire::ReplicationStatusRequest { bucket: bucket.unwrap_or_default() }).await?;
                anyhow::ensure!(
                    !is_one || !reply.destinations.is_empty(),
                    "the bucket is not replicated, or all its rules are disabled"
                );
                if admin.json {
                    print_json(&reply)?;
                } else if reply.destinations.is_empty() && reply.warnings.is_empty() {
                    eprintln!("no bucket is replicated; `ashlar bucket replicate` sets that up");
                } else {
                    reply.destinations.iter().for_each(|state| print_state(state, is_one));
                }
                print_warnings(&reply.warnings);
                anyhow::ensure!(reply.warnings.is_empty(), "the list is incomplete");
                Ok(())
            }
        }
    }
}

fn named((key, version): (String, String)) -> wire::Difference {
    wire::Difference { key, version, ..Default::default() }
}

fn print_count(admin: &Admin, what: &str, reply: &wire::ResendVersionsReply) -> anyhow::Result<()> {
    reply.skipped.iter().for_each(|left| eprintln!("{} {}: {}", left.key, left.version, left.detail));
    anyhow::ensure!(reply.queued > 0, "no version was {what}");
    if admin.json {
        return print_json(reply);
    }
    println!("{what}: {}", reply.queued);
    Ok(())
}

fn print_state(state: &wire::ReplicationState, has_rate: bool) {
    let time = |millis| format_iso_seconds(Timestamp(millis)).replace('T', " ").replace(".000Z", " UTC");
    println!("{} to {}", state.bucket, state.to);
    print_warnings(&state.warnings);
    match state.recovery_point_ms {
        Some(point) if state.verified => {
            println!("  the destination has everything written before {}", time(point))
        }
        Some(point) => {
            println!("  the destination has acknowledged everything written before {}", time(point));
            println!(
                "  not verified: {}",
                if state.error.is_empty() {
                    "only Ashlar at feature level 6, on both sides, notices a restored or replaced bucket"
                } else {
                    "it does not answer"
                }
            );
        }
        None if !state.error.is_empty() => println!("  the recovery point is unknown"),
        None if state.is_listing_existing => {
            println!("  the recovery point is unknown: existing versions are still being listed")
        }
        None => println!(
            "  the recovery point is unknown: {} existing versions are pending",
            state.pending_existing
        ),
    }
    if let Some(since) = state.since_ms {
        println!("  except versions from before {}: a rule leaves out existing objects", time(since));
    }
    state.left_out.iter().for_each(|what| println!("  except {what}"));
    if state.skipped > 0 {
        println!(
            "  except {}{} skipped versions:",
            if state.skipped < 1000 { "" } else { "at least " },
            state.skipped
        );
        state
            .skipped_versions
            .iter()
            .for_each(|row| println!("    {} {}: {}", row.key, row.version, row.detail));
        if state.skipped > state.skipped_versions.len() as u64 {
            println!(
                "    and more; `ashlar bucket compare {} {}` lists those that exist",
                state.bucket, state.to
            );
        }
    }
    println!(
        "  pending  {} ({}), {} of them failed",
        state.pending,
        show_size(state.pending_bytes),
        state.failed
    );
    println!("  sent     {} ({})", state.sent, show_size(state.sent_bytes));
    if has_rate && state.pending > 0 {
        println!(
            "  rate     {} versions ({}) a second",
            state.versions_per_second,
            show_size(state.bytes_per_second)
        );
    }
    if state.dropped > 0 {
        println!("  dropped  {}, deleted here before they were sent", state.dropped);
    }
    if !state.error.is_empty() {
        println!("  error    {}", state.error);
    }
    for failure in &state.failures {
        println!("  failed   {} {}: {}", failure.key, failure.version, failure.detail);
    }
}
