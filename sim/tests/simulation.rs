//! A few seeds of the simulation, each in a fresh process. `seeds.rs` has more.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_sim::soak::Soak;
use std::ops::RangeInclusive;

fn soak(seeds: RangeInclusive<u64>, minutes: u64) -> Soak {
    Soak { program: env!("CARGO_BIN_EXE_ashlar-sim").into(), seeds, minutes, jobs: 2, ledger: None }
}

#[test]
fn no_seed_has_a_violation() {
    let soak = soak(1..=4, 3);
    let (sums, _) = soak.run().unwrap();
    let repeats: Vec<String> = sums.bad.iter().map(|seed| soak.repeat(*seed)).collect();
    assert!(repeats.is_empty(), "repeat with: {repeats:#?}\n{sums:?}");
    assert!(sums.simulated_hours >= 0.2, "{sums:?}");
    assert!(sums.histories > 120 && sums.undecided * 50 < sums.histories, "{sums:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace_in_another_process() {
    let trace = |seed| {
        let (_, lines) = soak(seed..=seed, 1).run().unwrap();
        lines[0].report.as_ref().unwrap().trace.clone()
    };
    let first = trace(77);
    assert_eq!(first, trace(77));
    assert_ne!(first, trace(78));
}
