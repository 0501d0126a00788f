//! Seeds of the simulation that together meet the rare faults, in more than half an hour of simulated time: the third tier.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_sim::soak::{Soak, Verdict};

#[test]
fn no_seed_breaks_a_promise_and_together_they_meet_what_matters() {
    let program = env!("CARGO_BIN_EXE_ashlar-sim").into();
    let soak = Soak { program, seeds: 1..=10, minutes: 3, jobs: 2, ledger: None };
    let (sums, lines) = soak.run().unwrap();
    for line in &lines {
        let report = line.report.as_ref();
        assert!(
            matches!(line.verdict, Verdict::Passed | Verdict::Thin),
            "seed {} is {:?}: {:?} {:?}\nrepeat it with: {}",
            line.seed,
            line.verdict,
            report.map(|report| &report.violations),
            line.last_words,
            soak.repeat(line.seed),
        );
    }
    assert!(sums.simulated_hours >= 0.5, "{sums:?}");
    assert!(
        sums.snapshots_installed > 0 && sums.histories > 300 && sums.undecided * 50 < sums.histories,
        "{sums:?}"
    );
    let met = [
        "leader_in_minority",
        "leader_in_majority",
        "one_way",
        "killed_in_complete",
        "leader_crashed",
        "garbage_while_held",
        "complete_conflict",
    ];
    for what in met {
        assert!(sums.coverage.contains_key(what), "no run met {what}: {sums:?}");
    }
}
