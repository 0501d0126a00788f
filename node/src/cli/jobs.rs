//! `ashlar jobs`: shows the background jobs of the cluster, and pauses, resumes or starts one.

mod table;

use super::{
    Admin, escape,
    output::{Reader, print_bytes, say},
    parse_duration, print_json, print_text,
};
use ashlar_member::{cluster::settings::duration::show_duration, text::utc_minute};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::{Args, Subcommand};
use std::{
    io::{self, IsTerminal},
    time::Duration,
};
use table::Rows;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// Moves the cursor to the top left and erases the screen.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct Jobs {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    list: List,
}

#[derive(Subcommand)]
enum Command {
    /// Show the jobs that are not idle; the same as without a command.
    #[command(visible_alias = "ls", aliases = ["status", "show"])]
    List(List),
    /// Pause a job on all nodes. Steps in progress end first.
    Pause(Pause),
    /// Resume a paused job.
    Resume(Named),
    /// Start a pass of a job now, such as a scrub of all drives. It continues in the background.
    Run(Named),
}

#[derive(Args)]
struct List {
    /// Refresh every two seconds until interrupted. With --json, print one document per line.
    #[arg(long, short)]
    watch: bool,
    /// Also show idle jobs. --json always has them.
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
struct Named {
    /// The job's name, as `ashlar jobs --all` shows it.
    name: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
struct Pause {
    #[command(flatten)]
    job: Named,
    /// Resume automatically after this time, such as 30min or 2h. Default: never, but 1h for repair, which can be
    /// paused for at most 24h.
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    time: Option<Duration>,
}

impl Jobs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self.command.unwrap_or(Command::List(self.list)) {
            Command::List(List { watch: is_watched, all, admin }) => {
                let rows = if all { Rows::All } else { Rows::NotIdle };
                if is_watched {
                    return watch(&admin, rows).await;
                }
                let reply = admin.ask(wire::JobsRequest {}).await?;
                if admin.json { print_json(&reply) } else { print_text(&table::show(&reply, rows)) }
            }
            Command::Pause(Pause { job: Named { name, admin }, time }) => {
                anyhow::ensure!(time.is_none_or(|time| !time.is_zero()), "--for must be longer than 0");
                let for_ms = time.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
                let reply = admin.change(wire::PauseJobRequest { name, for_ms }).await?;
                print_change(&admin, &reply, |job| match job.paused_until_ms {
                    Some(until) => {
                        let time =
                            time.map(|time| format!(" for {},", show_duration(time))).unwrap_or_default();
                        format!("job {} is paused{time} until {}", job.name, utc_minute(until))
                    }
                    None => format!("job {0} is paused until `ashlar jobs resume {0}`", job.name),
                })
            }
            Command::Resume(Named { name, admin }) => {
                let reply = admin.change(wire::ResumeJobRequest { name }).await?;
                print_change(&admin, &reply, |job| format!("job {} is resumed", job.name))
            }
            Command::Run(Named { name, admin }) => {
                let reply = admin.change(wire::RunJobRequest { name }).await?;
                print_change(&admin, &reply, |job| {
                    format!(
                        "job {} has started or continues a pass; `ashlar jobs --watch` shows its progress",
                        job.name
                    )
                })
            }
        }
    }
}

fn print_change(
    admin: &Admin,
    reply: &wire::JobChanged,
    line: impl Fn(&wire::Job) -> String,
) -> anyhow::Result<()> {
    for reason in &reply.missing_nodes {
        eprintln!("warning: {reason}; it will follow pauses when it is back, but not `jobs run`");
    }
    if admin.json {
        return print_json(reply);
    }
    reply.job.iter().for_each(|job| println!("{}", line(job)));
    Ok(())
}

/// Once it has shown the table, it outlasts a restart of the node. It ends when its reader has gone.
async fn watch(admin: &Admin, rows: Rows) -> anyhow::Result<()> {
    let (clock, is_terminal) = (RealClock::new(), io::stdout().is_terminal());
    let mut reply = Ok(admin.ask(wire::JobsRequest {}).await?);
    loop {
        if is_terminal && !admin.json {
            print_bytes(CLEAR);
        }
        let text = match &reply {
            Ok(reply) if admin.json => escape::json(&serde_json::to_string(reply)?) + "\n",
            Ok(reply) => escape::lines(&table::show(reply, rows)).into_owned() + "\n",
            Err(error) => {
                eprintln!("ashlar: {error:#}");
                String::new()
            }
        };
        if say(text.as_bytes())? == Reader::Gone {
            return Ok(());
        }
        clock.sleep(WATCH_INTERVAL).await;
        reply = admin.ask(wire::JobsRequest {}).await;
    }
}
