//! ```text
//! ashlar-sim-whole SEED --operator [--case NAME] [--quiet] [--log]       one seed with an operator
//! ashlar-sim-whole SEED --events SECONDS [--quiet] [--log]               events, with a target down for so long
//! ashlar-sim-whole SEED --sites [--quiet] [--log]                        two clusters: replication and import
//! ashlar-sim-whole SEED [ROUNDS] [--quiet] [--log] [--plant BUG]         one seed; the last line is its report
//! ashlar-sim-whole soak FIRST LAST [ROUNDS] [--operator] [--jobs J] [--ledger FILE]   many, a process each
//! ```

use ashlar_sim::world::trace::Echo;
use ashlar_sim_whole::{
    Settings, events,
    operations::{self, Plan},
    run, sites,
    soak::soak,
};
use std::{path::PathBuf, process::ExitCode, time::Duration};

/// Times of trouble in a run.
const ROUNDS: usize = 3;
const JOBS: usize = 2;
/// Time to get whole with `--plant`. The slowest cluster without a bug took two thirds of it.
const PLANTED_WHOLE_WITHIN: Duration = Duration::from_secs(300);

struct Args(Vec<String>);

impl Args {
    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|arg| arg == name)
    }

    fn of(&self, name: &str) -> Option<&str> {
        let at = self.0.iter().position(|arg| arg == name)?;
        self.0.get(at + 1).map(String::as_str)
    }

    /// Those that belong to no option.
    fn number(&self, place: usize) -> Option<u64> {
        self.0.iter().take_while(|arg| !arg.starts_with("--")).filter_map(|arg| arg.parse().ok()).nth(place)
    }

    fn rounds(&self, place: usize) -> usize {
        self.number(place).and_then(|rounds| usize::try_from(rounds).ok()).unwrap_or(ROUNDS)
    }
}

#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn main() -> ExitCode {
    let args = Args(std::env::args().skip(1).collect());
    let done = if args.0.first().is_some_and(|first| first == "soak") { many(&args) } else { one(&args) };
    done.unwrap_or_else(|| {
        eprintln!(
            "ashlar-sim-whole SEED [ROUNDS] [--quiet] [--log] [--plant BUG]\n\
             ashlar-sim-whole SEED --operator [--case NAME] [--quiet] [--log]\n\
             ashlar-sim-whole SEED --events SECONDS [--quiet] [--log]\n\
             ashlar-sim-whole SEED --sites [--quiet] [--log]\n\
             ashlar-sim-whole soak FIRST LAST [ROUNDS] [--operator] [--jobs J] [--ledger FILE]"
        );
        ExitCode::from(2)
    })
}

#[allow(clippy::print_stdout, reason = "the report is what it is for")]
fn one(args: &Args) -> Option<ExitCode> {
    let seed = args.number(0)?;
    if args.has("--log") {
        let level = tracing_subscriber::filter::LevelFilter::INFO;
        tracing_subscriber::fmt().with_max_level(level).with_writer(std::io::stderr).init();
    }
    let echo = if args.has("--quiet") { Echo::Quiet } else { Echo::StandardError };
    let mut settings = Settings::of(seed, args.rounds(1));
    if let Some(name) = args.of("--plant") {
        plant(name)?;
        settings.whole_within = PLANTED_WHOLE_WITHIN;
    }
    let report = match args.of("--case") {
        Some(name) => operations::run(seed, &Plan::case(name)?, echo),
        None if args.has("--events") => {
            events::run(seed, Duration::from_secs(args.of("--events")?.parse().ok()?), echo)
        }
        None if args.has("--sites") => sites::run(seed, echo),
        None if args.has("--operator") => operations::run(seed, &Plan::random(seed), echo),
        None => run(seed, settings, echo),
    };
    println!("{}", serde_json::to_string(&report).expect("a report is plain data"));
    Some(if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[allow(clippy::print_stdout, reason = "the sums are what it is for")]
fn many(args: &Args) -> Option<ExitCode> {
    let seeds = args.number(0)?..=args.number(1)?;
    let jobs = args.of("--jobs").and_then(|jobs| jobs.parse().ok()).unwrap_or(JOBS);
    let ledger = args.of("--ledger").map(PathBuf::from);
    let program = std::env::current_exe().ok()?;
    let kind = if args.has("--operator") { "--operator".to_owned() } else { args.rounds(2).to_string() };
    let sums = soak(&program, seeds, &[&kind], jobs, ledger.as_ref()).ok()?;
    println!("{}", serde_json::to_string_pretty(&sums).expect("sums are plain data"));
    Some(if sums.bad.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Plants the bug of that name, or none for `none`. Returns `None` for an unknown name.
#[cfg(debug_assertions)]
#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn plant(name: &str) -> Option<()> {
    use ashlar_datapath::planted::{Plant, plant};
    let bug = Plant::ALL.into_iter().find(|plant| format!("{plant:?}") == name);
    if bug.is_none() && name != "none" {
        eprintln!("--plant takes one of {:?}, or none", Plant::ALL);
        return None;
    }
    plant(bug);
    Some(())
}

#[cfg(not(debug_assertions))]
#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn plant(_name: &str) -> Option<()> {
    eprintln!("--plant needs a debug build");
    None
}
