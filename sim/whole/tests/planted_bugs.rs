//! Bugs of the data path that the simulation of whole nodes catches, each with a seed that passes without.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use std::{process::Command, sync::Mutex};

const ONE_ROUND: &[&str] = &["1"];
/// Bug, kind of run, seed, and a word of what is wrong then.
const KILLED: [(&str, &[&str], u64, &str); 5] = [
    ("AckAtK", ONE_ROUND, 1, "was acknowledged with"),
    ("SharedNames", ONE_ROUND, 1, "does not get whole"),
    // The cluster becomes whole later all the same, so only the oracle of `status` sees the false claim.
    ("MovedUnseen", &["--operator", "--case", "drain-after-replace"], 1, "but shards are missing"),
    // `seeds.rs` has the other bugs of racks and re-striping.
    ("ShortCommitExposed", &["--operator", "--case", "slow-drive-in-rack"], 1, "depends on one rack"),
    ("PgNumbersComeBack", &["--operator", "--case", "restripe-undone"], 1, "with an object in it"),
];
/// What a seed means changes with the product: so many more are tried.
const MORE: u64 = 4;
/// Processes at a time.
const JOBS: usize = 2;

/// What a run says is wrong, as one text.
fn violations(plant: &str, run: &[&str], seed: u64) -> String {
    let run = Command::new(env!("CARGO_BIN_EXE_ashlar-sim-whole"))
        .arg(seed.to_string())
        .args(run)
        .args(["--quiet", "--plant", plant])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&run.stdout);
    let report = said.lines().last().unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&run.stderr)));
    let report: serde_json::Value = serde_json::from_str(report).unwrap();
    let violations = report["violations"].as_array().unwrap();
    violations.iter().map(|violation| violation.as_str().unwrap()).collect::<Vec<_>>().join("\n")
}

/// `None`: as it should be.
fn survives(plant: &str, run: &[&str], first: u64, word: &str) -> Option<String> {
    for seed in first..=first + MORE {
        let said = violations(plant, run, seed);
        if let Some(line) = said.lines().find(|line| line.contains(word)) {
            eprintln!("mutant {plant} caught by seed {seed}: {line}");
            return None;
        }
    }
    Some(format!("{plant} survives the seeds from {first} on"))
}

#[test]
fn planted_bugs_are_caught_by_seeds_that_pass_without() {
    let (next, wrong) = (Mutex::new(KILLED.into_iter()), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                loop {
                    let bug = next.lock().unwrap().next();
                    let Some((plant, run, seed, word)) = bug else { return };
                    let survivor = survives(plant, run, seed, word);
                    wrong.lock().unwrap().extend(survivor);
                }
            });
        }
    });
    for (_, run, seed, _) in &KILLED[1..] {
        assert_eq!(violations("none", run, *seed), "", "without a planted bug");
    }
    assert_eq!(wrong.into_inner().unwrap(), Vec::<String>::new());
}
