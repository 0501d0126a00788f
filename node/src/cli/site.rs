//! `ashlar site`: a second cluster that can take over.

use super::{Admin, print_json, print_taken, print_updated, print_warnings, retire::ask};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(super) enum Site {
    /// Make another cluster the standby of this one: all buckets, objects, users and keys.
    #[command(visible_alias = "create")]
    Add(Add),
    /// Say what the loss of this site would cost now. Exits with 1 if that is unknown, or something is not covered.
    Status(Admin),
    /// Make this site the primary for users and settings. The other one follows when it answers.
    Promote {
        /// Promote it even if it lacks users, secrets or settings of the other site, which are then lost.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// End the pair on this site. Users, buckets and objects stay on both.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Do not ask for a confirmation.
        #[arg(long)]
        yes: bool,
        /// Succeed even if the site is not paired.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

#[derive(Args)]
pub(super) struct Add {
    /// The remote that leads to the other cluster, with a key of its root.
    remote: String,
    /// Expire noncurrent versions after so many days in buckets that are versioned only for the standby; 0: never.
    #[arg(long, value_name = "DAYS")]
    noncurrent_days: Option<u32>,
    /// Replicate deletes by version id too. --deletes=false turns that off again.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    deletes: Option<bool>,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Site {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(add) => add.run().await,
            Self::Status(admin) => {
                let status = admin.ask(wire::SiteStatusRequest {}).await?;
                if admin.json {
                    print_json(&status)?
                } else {
                    print_status(&status)
                }
                let is_covered = status.recovery_point_ms.is_some()
                    && status.error.is_empty()
                    && status.not_covered.is_empty();
                anyhow::ensure!(is_covered, "{} is not known to cover this site", status.remote);
                Ok(())
            }
            Self::Promote { force, admin } => {
                let updated = admin.change(wire::PromoteSiteRequest { force }).await?;
                if updated.changed && !admin.json {
                    println!("this site is the primary now");
                }
                print_updated(&admin, &updated, "this site is the primary already")
            }
            Self::Remove { yes, if_exists, admin } => {
                if !yes {
                    ask("This ends replication to the other site, also of pending versions.")?;
                }
                print_taken(
                    &admin,
                    admin.change(wire::RemoveSiteRequest {}).await,
                    if_exists,
                    "the site is not paired",
                )
            }
        }
    }
}

impl Add {
    async fn run(self) -> anyhow::Result<()> {
        let Self { remote, noncurrent_days, deletes, dry_run, yes, admin } = self;
        let request =
            wire::AddSiteRequest { remote: remote.clone(), dry_run: true, noncurrent_days, deletes };
        let mut reply = admin.change(request.clone()).await?;
        print_warnings(&reply.warnings);
        for (title, lines) in [
            (format!("On {remote}:"), &reply.overwritten),
            ("Versioning is enabled on:".into(), &reply.versioned),
        ] {
            if !lines.is_empty() {
                eprintln!("{title}");
                lines.iter().for_each(|line| eprintln!("  {line}"));
            }
        }
        if !reply.changed {
            eprintln!("nothing changed: {remote} is the standby already");
        } else if !dry_run {
            if !yes {
                eprintln!(
                    "All buckets, also future ones, are versioned, so deletes and overwrites no longer free space."
                );
                if noncurrent_days.is_none() {
                    eprintln!("  --noncurrent-days DAYS adds a lifecycle rule that frees it.");
                }
                if deletes.is_none() {
                    eprintln!("  --deletes makes deletes by version id free it on both sites.");
                }
                ask(&format!("{remote} gets all objects, users and secret keys of this site."))?;
            }
            reply = admin.change(wire::AddSiteRequest { dry_run: false, ..request }).await?;
            if !admin.json {
                println!("{remote} is the standby; `ashlar site status` shows the progress");
            }
        } else {
            eprintln!("without --dry-run, {remote} becomes the standby");
        }
        if admin.json { print_json(&reply) } else { Ok(()) }
    }
}

fn print_status(status: &wire::SiteStatusReply) {
    println!("{}", status.verdict);
    let (own, other) = if status.is_primary { ("primary", "standby") } else { ("standby", "primary") };
    println!("This site is the {own}, and {} is the {other} (promotion {})", status.remote, status.promotion);
    if !status.verdict.ends_with(&status.error) {
        println!("error: {}", status.error);
    }
    for (title, lines) in [
        ("not covered", &status.not_covered),
        ("changes that the other site lacks", &status.pending_changes),
        (
            "changes that only this site had when the other one was promoted (the audit log has the details); only revocations and buckets were kept",
            &status.discarded_changes,
        ),
    ] {
        if !lines.is_empty() {
            println!("{title}:");
            lines.iter().for_each(|line| println!("  {line}"));
        }
    }
}
