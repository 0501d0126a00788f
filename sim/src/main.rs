//! ```text
//! ashlar-sim run --seed N [--minutes M] [--quiet] [--log] [--hasty] [--plant BUG]
//!     one seed; the last line is its report
//! ashlar-sim soak --seeds A..B [--minutes M] [--jobs J] [--ledger FILE]
//! ```

use ashlar_sim::{Settings, run, soak::Soak, world::trace::Echo};
use std::{path::PathBuf, process::ExitCode, str::FromStr, time::Duration};

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

/// Simulated, before a run settles.
const MINUTES: u64 = 3;

struct Args(Vec<String>);

impl Args {
    fn text(&self, name: &str) -> Option<&str> {
        let at = self.0.iter().position(|arg| arg == name)?;
        self.0.get(at + 1).map(String::as_str)
    }

    fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|arg| arg == name)
    }
}

fn main() -> ExitCode {
    let args = Args(std::env::args().skip(1).collect());
    let done = match args.0.first().map(String::as_str) {
        Some("run") => run_one(&args),
        Some("soak") => soak(&args),
        Some(_) | None => None,
    };
    done.unwrap_or_else(usage)
}

#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn usage() -> ExitCode {
    eprintln!(
        "ashlar-sim run --seed N [--minutes M] [--quiet] [--log] [--hasty] [--plant BUG]\n\
         ashlar-sim soak --seeds A..B [--minutes M] [--jobs J] [--ledger FILE]"
    );
    ExitCode::from(2)
}

#[allow(clippy::print_stdout, reason = "the report is what it is for")]
fn run_one(args: &Args) -> Option<ExitCode> {
    let seed = args.value("--seed")?;
    if args.has("--log") {
        tracing_subscriber::fmt().with_max_level(tracing::Level::INFO).with_writer(std::io::stderr).init();
    }
    if let Some(name) = args.text("--plant") {
        plant(name)?;
    }
    let minutes: u64 = args.value("--minutes").unwrap_or(MINUTES);
    let mut settings = Settings::of(seed, Duration::from_secs(60 * minutes));
    if args.has("--hasty") {
        (settings.managed, settings.hasty) = (false, true);
    }
    let echo = if args.has("--quiet") { Echo::Quiet } else { Echo::StandardError };
    let report = run(seed, settings, echo);
    println!("{}", serde_json::to_string(&report).expect("a report is plain data"));
    Some(if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[allow(clippy::print_stdout, reason = "the sums are what it is for")]
fn soak(args: &Args) -> Option<ExitCode> {
    let (from, to) = args.text("--seeds")?.split_once("..")?;
    let soak = Soak {
        program: std::env::current_exe().ok()?,
        seeds: from.parse().ok()?..=to.parse().ok()?,
        minutes: args.value("--minutes").unwrap_or(MINUTES),
        jobs: args.value("--jobs").unwrap_or(2),
        ledger: args.text("--ledger").map(PathBuf::from),
    };
    let (sums, lines) = soak.run().ok()?;
    for line in lines.iter().filter(|line| sums.bad.contains(&line.seed)) {
        println!("seed {}: {:?}; repeat it with: {}", line.seed, line.verdict, soak.repeat(line.seed));
    }
    println!("{}", serde_json::to_string_pretty(&sums).expect("sums are plain data"));
    Some(if sums.bad.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Plants the bug of that name, or none for `none`. Returns `None` for an unknown name.
#[cfg(debug_assertions)]
#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn plant(name: &str) -> Option<()> {
    use ashlar_catalog::planted::{Plant, plant};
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
