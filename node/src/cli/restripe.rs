//! `ashlar cluster restripe`: previews the effect, asks for confirmation, begins, and shows the progress.

use super::{
    Admin,
    connection::is_refusal,
    print_json, print_text, print_warnings, retire,
    status::{self, rounded, size},
};
use ashlar_jobs::restripe::NAME;
use ashlar_member::cluster::settings::duration::show_duration;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::Args;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(2);

#[derive(Args)]
pub(super) struct Restripe {
    /// The new profile, such as 8+4 or 8+4 on LABEL. Without it, show the progress.
    #[arg(value_name = "K+M")]
    profile: Vec<String>,
    /// Change this storage class. Default: STANDARD.
    #[arg(long, default_value = "", hide_default_value = true, requires = "profile")]
    class: String,
    /// Only show the space gained, the bytes to move and the time.
    #[arg(long, requires = "profile", conflicts_with = "wait")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    /// Accept a profile that does not survive the loss of a failure domain, or cannot be written now.
    #[arg(long, requires = "profile")]
    force: bool,
    /// Return only when the old profile is retired, and show the progress meanwhile.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Restripe {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let admin = &self.admin;
        if self.profile.is_empty() {
            if self.wait {
                follow(admin).await?;
            }
            let (progress, text) = progress(admin).await?;
            return if admin.json {
                print_json(&serde_json::json!({ "restripe": progress, "paused": is_paused(admin).await }))
            } else {
                print_text(&text)
            };
        }
        if let Some(verb @ ("pause" | "resume")) = self.profile.first().map(String::as_str) {
            anyhow::bail!("use `ashlar jobs {verb} {NAME}`");
        }
        let request = |preview| wire::RestripeRequest {
            profile: self.profile.join(" "),
            class: self.class.clone(),
            preview,
            force: self.force,
        };
        let mut reply = admin.ask(request(true)).await?;
        let is_asked = reply.changed && !self.dry_run && !self.yes;
        print_warnings(&reply.warnings);
        if is_asked {
            retire::ask(describe(&reply).trim_end())?;
        }
        if !reply.changed {
            let state = if reply.old_profiles.is_empty() {
                "the data already has"
            } else {
                "it is already being re-striped to"
            };
            eprintln!("nothing changed: {state} {}", reply.profile);
        } else if !self.dry_run {
            reply = admin.change(request(false)).await?;
        }
        if reply.changed && !admin.json {
            if !is_asked {
                print_text(&describe(&reply))?;
            }
            if !self.dry_run && is_paused(admin).await {
                println!("The profile is changed, but the job is paused: run `ashlar jobs resume {NAME}`.");
            } else if !self.dry_run {
                println!(
                    "Started. `ashlar cluster restripe` shows the progress; `ashlar jobs pause {NAME}` pauses it."
                );
            }
        }
        if self.wait {
            follow(admin).await?;
        }
        if admin.json { print_json(&reply) } else { Ok(()) }
    }
}

fn describe(reply: &wire::RestripeReply) -> String {
    let (before, after) = (reply.space_before_bytes, reply.space_after_bytes);
    let time = |seconds| show_duration(rounded(seconds));
    format!(
        "profile     {} to {}\n\
         re-encode   {} of objects\n\
         space       {} now, {} afterwards: {} {}\n\
         old copies  at most {} at a time, kept for the `backup-grace`, until the next backup if you take any, and for the `read-grace`\n\
         time        about {} of work at 100 MiB/s for each node, and at least {} of waiting for old copies\n",
        super::joined(&reply.old_profiles),
        reply.profile,
        size(reply.bytes),
        size(before),
        size(after),
        size(before.abs_diff(after)),
        if after > before { "more" } else { "gained" },
        size(reply.budget_bytes),
        time(reply.work_seconds),
        time(reply.wait_seconds)
    )
}

/// Empty if the user lacks the right to see them.
async fn jobs(admin: &Admin) -> Vec<wire::Job> {
    admin.ask(wire::JobsRequest {}).await.map(|reply| reply.jobs).unwrap_or_default()
}

async fn is_paused(admin: &Admin) -> bool {
    jobs(admin).await.iter().any(|job| job.name == NAME && job.state == "paused")
}

/// Also as text, with what stops the job.
async fn progress(admin: &Admin) -> anyhow::Result<(Option<wire::RestripeProgress>, String)> {
    let Some(progress) = admin.ask(wire::StatusRequest {}).await?.restripe else {
        return Ok((None, "no re-striping is in progress\n".into()));
    };
    let mut text = status::restriping(&progress) + "\n";
    let jobs = jobs(admin).await;
    for job in jobs.iter().filter(|job| [NAME, "releases", "profile-retirement"].contains(&job.name.as_str()))
    {
        match job.state.as_str() {
            "paused" => text += &format!("job {} is paused\n", job.name),
            "failing" | "stuck"
                if progress.waiting.is_empty() || !job.last_error.contains(&progress.waiting) =>
            {
                text += &format!("{}\n", job.last_error)
            }
            _ => {}
        }
    }
    Ok((Some(progress), text))
}

async fn follow(admin: &Admin) -> anyhow::Result<()> {
    let (clock, mut shown) = (RealClock::new(), String::new());
    loop {
        let text = match progress(admin).await {
            Ok((None, _)) => break,
            Ok((Some(_), text)) => text,
            Err(error) if is_refusal(&error) || shown.is_empty() => return Err(error),
            // The node may be restarting; the work continues without it.
            Err(error) => format!("no answer, retrying: {error:#}"),
        };
        if text != shown {
            eprintln!("{}", text.trim_end());
            shown = text;
        }
        clock.sleep(POLL).await;
    }
    if !shown.is_empty() {
        eprintln!("done");
    }
    Ok(())
}
