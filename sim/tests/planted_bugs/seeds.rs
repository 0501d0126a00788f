//! Bugs of the metadata plane that the whole simulation catches, each from a seed on that is known to.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_runtime::sync::lock;
use std::{process::Command, sync::Mutex};

/// Bug, seed, and a word of the rule that it breaks.
const KILLED: [(&str, u64, &str); 8] = [
    ("LocalLeaderRead", 1, "linearizable"),
    ("VoteNotSynced", 5, "votes last"),
    ("AckBeforeFlush", 5, " last"),
    ("OldMetadataUsed", 44, " last"),
    ("FenceIgnored", 1, "had been moved, and counts"),
    ("SnapshotWithoutTable", 1, "replicas"),
    ("CompleteNotAtomic", 1, "linearizable"),
    ("ConditionOutsideLog", 1, "linearizable"),
];
/// What a seed means changes with the product: so many more are tried.
const MORE: u64 = 7;
/// Simulated, of each seed.
const MINUTES: &str = "1";
/// Processes at a time.
const JOBS: usize = 2;

/// What a run says is wrong, as one text.
fn violations(plant: &str, seed: u64) -> String {
    let run = Command::new(env!("CARGO_BIN_EXE_ashlar-sim"))
        .args(["run", "--quiet", "--seed", &seed.to_string(), "--minutes", MINUTES, "--plant", plant])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&run.stdout);
    let report = said.lines().last().unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&run.stderr)));
    let report: serde_json::Value = serde_json::from_str(report).unwrap();
    let violations = report["violations"].as_array().unwrap();
    violations.iter().map(|violation| violation.as_str().unwrap()).collect::<Vec<_>>().join("\n")
}

/// `None`: as it should be.
fn survives(plant: &str, first: u64, rule: &str) -> Option<String> {
    for seed in first..=first + MORE {
        let said = violations(plant, seed);
        if said.contains(rule) {
            let line = said.lines().find(|line| line.contains(rule)).unwrap_or_default();
            let line: String = line.chars().take(200).collect();
            eprintln!("mutant {plant} caught by seed {seed}: {line}");
            return None;
        }
    }
    Some(format!("{plant} survives the seeds from {first} on"))
}

#[test]
fn planted_bugs_are_caught_by_seeds_that_pass_without() {
    let next = Mutex::new(KILLED.into_iter());
    let wrong = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                loop {
                    let bug = lock(&next).next();
                    let Some((plant, seed, rule)) = bug else { return };
                    let survivor = survives(plant, seed, rule);
                    wrong.lock().unwrap().extend(survivor);
                }
            });
        }
    });
    let clean = violations("none", KILLED[0].1);
    assert_eq!(clean, "", "without a planted bug");
    assert_eq!(wrong.into_inner().unwrap(), Vec::<String>::new());
}
