//! Bugs of the data path that the simulation of whole nodes catches, each with a seed that passes without.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use std::{process::Command, sync::Mutex};

/// Bug, seed, and a word of what is wrong then.
const KILLED: [(&str, u64, &str); 3] = [
    ("AckAtK", 1, "was acknowledged with"),
    ("SharedNames", 1, "does not get whole"),
    ("MovedUnseen", 11, "does not get whole"),
];
/// What a seed means changes with the product: so many more are tried.
const MORE: u64 = 4;
/// Processes at a time.
const JOBS: usize = 2;

/// What a run of one round says is wrong, as one text.
fn violations(plant: &str, seed: u64) -> String {
    let run = Command::new(env!("CARGO_BIN_EXE_ashlar-sim-whole"))
        .args([&seed.to_string(), "1", "--quiet", "--plant", plant])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&run.stdout);
    let report = said.lines().last().unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&run.stderr)));
    let report: serde_json::Value = serde_json::from_str(report).unwrap();
    let violations = report["violations"].as_array().unwrap();
    violations.iter().map(|violation| violation.as_str().unwrap()).collect::<Vec<_>>().join("\n")
}

/// `None`: as it should be.
fn survives(plant: &str, first: u64, word: &str) -> Option<String> {
    for seed in first..=first + MORE {
        let said = violations(plant, seed);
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
                    let Some((plant, seed, word)) = bug else { return };
                    wrong.lock().unwrap().extend(survives(plant, seed, word));
                }
            });
        }
    });
    assert_eq!(violations("none", KILLED[0].1), "", "without a planted bug");
    assert_eq!(wrong.into_inner().unwrap(), Vec::<String>::new());
}
