//! ```text
//! ashlar-sim-whole SEED --operator [--case NAME] [--quiet] [--log]       one seed with an operator
//! ashlar-sim-whole SEED --swarm [--quiet] [--log]                        the same with random features; also for `soak`
//! ashlar-sim-whole SEED --events SECONDS [--quiet] [--log]               events, with a target down for so long
//! ashlar-sim-whole SEED --sites [--quiet] [--log]                        two clusters: replication and import
//! ashlar-sim-whole SEED --failover [--quiet] [--log]                     paired sites with random features; also for `soak`
//! ashlar-sim-whole SEED --slices NAME [--quiet] [--log]                  a fixed case about moving slices
//! ashlar-sim-whole SEED [ROUNDS] [--quiet] [--log] [--plant BUG]         one seed; the last line is its report
//! ashlar-sim-whole soak FIRST LAST [ROUNDS] [--operator] [--jobs J] [--ledger FILE]   many, a process each
//! ```
//! `--growth`, with or without `--operator`: the cluster has racks, and its layout changes during the run.
//! `--ranges`, except with `--slices`: the key ranges of all buckets keep moving between groups.
//! `--abandon`, with one seed under faults: clients complete no multipart upload, and every layout change is a restripe.
//! `--nodes N`, with `soak`: only the seeds whose cluster begins with so many nodes.

use ashlar_sim::world::trace::Echo;
use ashlar_sim_whole::{
    Settings, events,
    operations::{self, Plan},
    run, sites, slices,
    soak::soak,
    versions_moved,
};
use std::{path::PathBuf, process::ExitCode, time::Duration};

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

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
            "ashlar-sim-whole SEED [ROUNDS] [--growth] [--abandon] [--quiet] [--log] [--plant BUG]\n\
             ashlar-sim-whole SEED --operator [--growth | --case NAME] [--quiet] [--log]\n\
             ashlar-sim-whole SEED --events SECONDS [--quiet] [--log]\n\
             ashlar-sim-whole SEED --sites [--quiet] [--log]\n\
             ashlar-sim-whole soak FIRST LAST [ROUNDS] [--operator] [--growth] [--nodes N] [--jobs J] [--ledger FILE]\n\
             Each also takes --ranges.\n\
             ashlar-sim-whole SEED --slices NAME [--quiet] [--log]\n\
             ashlar-sim-whole SEED (--swarm | --failover) [--quiet] [--log]\n\
             ashlar-sim-whole soak FIRST LAST --swarm [--nodes N] [--jobs J] [--ledger FILE]"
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
    let is_growing = args.has("--growth");
    let mut settings = if is_growing { Settings::growing } else { Settings::of }(seed, args.rounds(1));
    settings.abandons_uploads = args.has("--abandon");
    if let Some(name) = args.of("--plant") {
        plant(name)?;
        settings.whole_within = PLANTED_WHOLE_WITHIN;
    }
    let ranges = args.has("--ranges");
    let operate = |plan: Plan| operations::run(seed, &plan.moving_ranges(ranges), echo);
    let mut report = match args.of("--case") {
        Some(name) => Plan::archive_case(name).or_else(|| Plan::history_case(name)).map_or_else(
            || Some(operate(Plan::case(name)?)),
            |plan| Some(operations::run(seed, &plan, echo)),
        )?,
        None if args.has("--events") => {
            events::run(seed, Duration::from_secs(args.of("--events")?.parse().ok()?), ranges, echo)
        }
        None if args.has("--slices") => {
            slices::run(seed, slices::CASES.iter().find(|case| Some(case.name) == args.of("--slices"))?, echo)
        }
        None if args.has("--swarm") => operations::run(seed, &Plan::swarm(seed), echo),
        None if args.has("--failover") => sites::run_failover(seed, echo),
        None if args.has("--sites") => sites::run(seed, ranges, echo),
        None if args.has("--operator") && is_growing => operate(Plan::growing(seed)),
        None if args.has("--operator") => operate(Plan::random(seed)),
        None => run(seed, settings.moving_ranges(ranges), echo),
    };
    report.trials.extend(ranges.then(|| ("moved_versions".to_owned(), versions_moved())));
    println!("{}", serde_json::to_string(&report).expect("a report is plain data"));
    Some(if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[allow(clippy::print_stdout, reason = "the sums are what it is for")]
fn many(args: &Args) -> Option<ExitCode> {
    let nodes: Option<usize> =
        if args.has("--nodes") { Some(args.of("--nodes")?.parse().ok()?) } else { None };
    let seeds = (args.number(0)?..=args.number(1)?)
        .filter(|seed| nodes.is_none_or(|nodes| founders(args, *seed) == nodes));
    let jobs = args.of("--jobs").and_then(|jobs| jobs.parse().ok()).unwrap_or(JOBS);
    let ledger = args.of("--ledger").map(PathBuf::from);
    let program = std::env::current_exe().ok()?;
    let kind = if args.has("--operator") { "--operator".to_owned() } else { args.rounds(2).to_string() };
    let words: Vec<&str> = [kind.as_str()]
        .into_iter()
        .chain(["--growth", "--ranges", "--swarm", "--failover"].into_iter().filter(|flag| args.has(flag)))
        .collect();
    let sums = soak(&program, seeds, &words, jobs, ledger.as_ref()).ok()?;
    println!("{}", serde_json::to_string_pretty(&sums).expect("sums are plain data"));
    let missed = if args.has("--swarm") { sums.missed_pairs() } else { Vec::new() };
    if !missed.is_empty() {
        println!("these pairs of features never met: {}", missed.join(", "));
    }
    Some(if sums.seeds > 0 && sums.bad.is_empty() && missed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn founders(args: &Args, seed: u64) -> usize {
    match (args.has("--operator"), args.has("--growth")) {
        _ if args.has("--swarm") => Plan::swarm(seed).founders(),
        (true, true) => Plan::growing(seed).founders(),
        (true, false) => Plan::random(seed).founders(),
        (false, true) => Settings::growing(seed, ROUNDS).founders,
        (false, false) => Settings::of(seed, ROUNDS).founders,
    }
}

/// Plants the bug of that name, or none for `none`. Returns `None` for an unknown name.
#[cfg(debug_assertions)]
#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn plant(name: &str) -> Option<()> {
    use ashlar_catalog::ranges::planted as ranges;
    use ashlar_datapath::planted::{Plant, plant};
    use ashlar_placement::planted as growth;
    let bug = Plant::ALL.into_iter().find(|plant| format!("{plant:?}") == name);
    let of_growth = growth::Plant::ALL.iter().copied().find(|plant| format!("{plant:?}") == name);
    let of_ranges = ranges::Plant::ALL.iter().copied().find(|plant| format!("{plant:?}") == name);
    if bug.is_none() && of_growth.is_none() && of_ranges.is_none() && name != "none" {
        eprintln!(
            "--plant takes one of {:?}, {:?} or {:?}, or none",
            Plant::ALL,
            growth::Plant::ALL,
            ranges::Plant::ALL
        );
        return None;
    }
    growth::plant(of_growth);
    ranges::plant(of_ranges);
    plant(bug);
    Some(())
}

#[cfg(not(debug_assertions))]
#[allow(clippy::print_stderr, reason = "the usage goes there")]
fn plant(_name: &str) -> Option<()> {
    eprintln!("--plant needs a debug build");
    None
}
