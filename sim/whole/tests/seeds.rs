//! Seeds of whole nodes that together meet every kind of fault: the third tier.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_sim_whole::{
    operations::CASES,
    soak::{run, soak},
};
use std::path::Path;

const PROGRAM: &str = env!("CARGO_BIN_EXE_ashlar-sim-whole");

#[test]
fn clusters_survive_every_kind_of_fault() {
    let sums = soak(Path::new(PROGRAM), 8..=15, &["2"], 2, None).unwrap();
    assert!(sums.bad.is_empty(), "repeat with: cargo run -p ashlar-sim-whole -- SEED 2\n{:#?}", sums.bad);
    assert!(sums.simulated_hours > 0.25 && sums.histories > 300, "{sums:?}");
    assert!(sums.undecided * 50 < sums.histories, "{sums:?}");
    for what in [
        "power_cut_all",
        "kill",
        "clock_jump",
        "cut_off",
        "long_outage",
        "drive_dies",
        "drive_full",
        "drive_slow",
        "rot",
        "drain",
        "add",
        "transition",
    ] {
        assert!(sums.trials.contains_key(what), "no run met {what}: {sums:?}");
    }
}

#[test]
fn every_case_of_an_operator_passes() {
    for case in CASES {
        let report = run(Path::new(PROGRAM), 1, &["--operator", "--case", case]).unwrap();
        assert!(report.violations.is_empty(), "{case}: {:?}", report.violations);
    }
}

/// A move that waited for the drive it held, a read that failed on a stale connection attempt, and two shards that
/// stayed on one drive after a restore.
#[test]
fn seeds_that_found_bugs_pass() {
    for seed in [7, 79, 169] {
        let report = run(Path::new(PROGRAM), seed, &["--operator"]).unwrap();
        assert!(report.violations.is_empty(), "{seed}: {:?}", report.violations);
    }
}

#[test]
fn random_operators_meet_no_false_claim() {
    let sums = soak(Path::new(PROGRAM), 1..=8, &["--operator"], 2, None).unwrap();
    assert!(
        sums.bad.is_empty(),
        "repeat with: cargo run -p ashlar-sim-whole -- SEED --operator\n{:#?}",
        sums.bad
    );
    assert!(sums.trials.len() >= 10, "{sums:?}");
}

#[test]
fn events_survive_faults_and_a_target_that_is_down_for_an_hour() {
    let mut met = std::collections::BTreeSet::new();
    for (seed, outage) in [(1, "3600"), (2, "60"), (3, "60"), (4, "60"), (5, "60"), (6, "60")] {
        let report = run(Path::new(PROGRAM), seed, &["--events", outage]).unwrap();
        assert!(report.violations.is_empty() && report.done > 0, "{report:?}");
        met.extend(report.trials.into_keys());
    }
    assert!(["kill", "cut_off", "power_cut_all"].iter().all(|fault| met.contains(*fault)), "{met:?}");
}

#[test]
fn replication_and_import_survive_faults_on_both_sites() {
    let sums = soak(Path::new(PROGRAM), 1..=6, &["--sites"], 2, None).unwrap();
    assert!(sums.histories > 600, "too few recovery points were checked: {sums:?}");
    assert!(
        sums.bad.is_empty(),
        "repeat with: cargo run -p ashlar-sim-whole -- SEED --sites\n{:#?}",
        sums.bad
    );
    assert!(
        ["kill", "cut_off", "power_cut_all", "clock_jump"]
            .iter()
            .all(|fault| sums.trials.contains_key(*fault)),
        "{sums:?}"
    );
}
