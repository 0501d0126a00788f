//! Many seeds, each in a process of its own, and what came of them together.

use crate::{Report, features};
use ashlar_runtime::sync::{lock, unpoisoned};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fs::OpenOptions,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
};

/// What many seeds came to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Sums {
    pub seeds: u64,
    pub simulated_hours: f64,
    pub calls: u64,
    pub histories: u64,
    pub undecided: u64,
    pub trials: BTreeMap<String, u64>,
    /// Of the swarm: the seeds in which each pair of features met.
    pub pairs: BTreeMap<String, u64>,
    /// Simulated seconds from the end of trouble until all was whole.
    pub whole_after_most: f64,
    /// What was wrong, by seed.
    pub bad: BTreeMap<u64, Vec<String>>,
}

/// Runs seeds with the program that runs one, with `args` after the seed; lines go to the ledger as they come.
pub fn soak(
    program: &Path,
    seeds: impl Iterator<Item = u64> + Send,
    args: &[&str],
    jobs: usize,
    ledger: Option<&PathBuf>,
) -> io::Result<Sums> {
    let ledger = ledger.map(|path| OpenOptions::new().create(true).append(true).open(path)).transpose()?;
    let (next, sums, ledger) = (Mutex::new(seeds), Mutex::new(Sums::default()), Mutex::new(ledger));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = lock(&next).next();
                    let Some(seed) = seed else { return };
                    let crashed = |words| Report { seed, violations: vec![words], ..Report::default() };
                    let report = run(program, seed, args).unwrap_or_else(crashed);
                    if let Some(ledger) = &mut *lock(&ledger) {
                        // The sums have it as well.
                        let _ = serde_json::to_string(&report).map(|line| writeln!(ledger, "{line}"));
                    }
                    lock(&sums).add(seed, report);
                }
            });
        }
    });
    Ok(unpoisoned(sums.into_inner()))
}

/// One seed in a fresh process; else its last words.
pub fn run(program: &Path, seed: u64, args: &[&str]) -> Result<Report, String> {
    let run = Command::new(program)
        .arg(seed.to_string())
        .args(args)
        .arg("--quiet")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&run.stdout);
    let report = said.lines().last().and_then(|line| serde_json::from_str(line).ok());
    report.ok_or_else(|| {
        String::from_utf8_lossy(&run.stderr).lines().rev().take(20).collect::<Vec<_>>().join("\n")
    })
}

impl Sums {
    pub fn missed_pairs(&self) -> Vec<String> {
        let all = features::ALL.iter().copied().collect();
        features::pairs(&all).filter(|pair| !self.pairs.contains_key(pair)).collect()
    }

    fn add(&mut self, seed: u64, report: Report) {
        features::pairs(&report.features).for_each(|pair| *self.pairs.entry(pair).or_default() += 1);
        self.seeds += 1;
        self.simulated_hours += report.simulated_seconds / 3600.0;
        self.calls += report.calls as u64;
        self.histories += report.histories as u64;
        self.undecided += report.undecided as u64;
        self.whole_after_most = report.whole_after.iter().copied().fold(self.whole_after_most, f64::max);
        for (name, count) in report.trials {
            *self.trials.entry(name).or_default() += count;
        }
        if !report.violations.is_empty() {
            self.bad.insert(seed, report.violations);
        }
    }
}
