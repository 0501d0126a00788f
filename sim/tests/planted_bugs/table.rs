//! Every bug of the table is caught, and what is without one passes.

use super::oracles::{self, Oracle};
use ashlar_catalog::{Plant, plant};

/// Need a leader that is cut off while another one is elected, and a machine that is put back: `seeds.rs` has both.
const SIMULATED: [Plant; 2] = [Plant::LocalLeaderRead, Plant::OldMetadataUsed];

/// Asks one oracle after the other until one objects.
fn ask(oracles: &[Oracle]) -> Option<(&str, String)> {
    oracles.iter().find_map(|oracle| Some((oracle.name.as_str(), oracle.ask()?)))
}

/// One test, because a bug is planted in all of the process.
#[test]
fn every_planted_bug_is_caught() {
    let oracles = oracles::all();
    plant(None);
    assert_eq!(ask(&oracles), None, "without a planted bug");
    let mut survivors = Vec::new();
    for mutant in Plant::ALL.into_iter().filter(|plant| !SIMULATED.contains(plant)) {
        plant(Some(mutant));
        let objection = ask(&oracles);
        plant(None);
        match objection {
            Some((oracle, what)) => {
                let first = what.lines().next().unwrap_or_default();
                eprintln!("mutant {mutant:?} caught by {oracle}: {first}");
            }
            None => survivors.push(mutant),
        }
    }
    assert!(survivors.is_empty(), "not caught: {survivors:?}");
}
