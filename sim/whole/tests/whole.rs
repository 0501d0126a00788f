//! Seeds of whole nodes, each in a fresh process.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_sim_whole::soak::{run, soak};
use std::path::Path;

const PROGRAM: &str = env!("CARGO_BIN_EXE_ashlar-sim-whole");

#[test]
fn clusters_recover_from_every_period_of_faults_and_no_answer_was_wrong() {
    let sums = soak(Path::new(PROGRAM), 8..=9, &["2"], 2, None).unwrap();
    assert!(sums.bad.is_empty(), "repeat with: cargo run -p ashlar-sim-whole -- SEED 2\n{:#?}", sums.bad);
    assert!(sums.histories > 75 && sums.undecided * 50 < sums.histories, "{sums:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace_in_another_process() {
    let trace = |seed| run(Path::new(PROGRAM), seed, &["1"]).unwrap().trace;
    assert_eq!(trace(3), trace(3));
}

#[test]
fn the_swarm_breaks_no_oracle() {
    let sums = soak(Path::new(PROGRAM), 38..=39, &["--swarm"], 2, None).unwrap();
    assert!(
        sums.bad.is_empty() && sums.pairs.len() > 20,
        "repeat with: ashlar-sim-whole SEED --swarm\n{sums:#?}"
    );
}

/// The quickest cases. `seeds.rs` has all of them.
#[test]
fn status_stays_true_through_the_second_step() {
    let check = |cases: &[&str]| {
        for case in cases {
            let report = run(Path::new(PROGRAM), 1, &["--operator", "--case", case]).unwrap();
            assert!(report.violations.is_empty(), "{case}: {:?}", report.violations);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check(&["two-restores", "added-drive-after-lost-data-dir", "emptied"]));
        check(&["remove-one-of-three", "cancelled-drain", "wiped", "metadata-disk-full"]);
    });
}

#[test]
fn every_commit_and_nothing_else_reaches_its_targets_in_order() {
    let report = run(Path::new(PROGRAM), 1, &["--events", "60"]).unwrap();
    assert!(report.violations.is_empty() && report.done > 200, "{report:?}");
}
