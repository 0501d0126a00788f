//! Seeds of whole nodes that together meet every kind of fault: the third tier.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use ashlar_sim_whole::{
    operations::{ARCHIVE_CASES, CASES, GROWTH_CASES, HISTORY_CASES},
    slices,
    soak::{run, soak},
};
use std::{ops::RangeInclusive, path::Path};

const PROGRAM: &str = env!("CARGO_BIN_EXE_ashlar-sim-whole");
const CANCELLED_DRAIN: &str = "--operator --case cancelled-drain-collected";

/// What a seed does changes with every timer of the product, so a rare order of events is looked for in several.
const SEARCHED: RangeInclusive<u64> = 1..=8;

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
fn every_pair_of_features_meets_in_the_swarm() {
    let sums = soak(Path::new(PROGRAM), 1..=40, &["--swarm"], 2, None).unwrap();
    assert!(sums.bad.is_empty(), "repeat with: ashlar-sim-whole SEED --swarm\n{:#?}", sums.bad);
    assert_eq!(sums.missed_pairs(), Vec::<String>::new());
}

#[test]
fn every_case_of_an_operator_passes() {
    for case in CASES.into_iter().chain(GROWTH_CASES).chain(ARCHIVE_CASES).chain(HISTORY_CASES) {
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

/// Two slots of a placement group on one drive, a read on a node whose map lacked a new profile, a margin that
/// missed the repair rows of a moving slice, and a demoted voter that lost its files and elected itself.
#[test]
fn seeds_that_found_bugs_of_growth_pass() {
    for (seed, kind) in [(12, "--operator"), (40, "2"), (1072, "--operator"), (2050, "--operator")] {
        let report = run(Path::new(PROGRAM), seed, &[kind, "--growth", "--ranges"]).unwrap();
        assert!(report.violations.is_empty(), "{seed}: {:?}", report.violations);
    }
}

#[test]
fn a_profile_is_retired_once_an_abandoned_upload_is_aborted() {
    let report = run(Path::new(PROGRAM), 1143, &["2", "--growth", "--ranges", "--abandon"]).unwrap();
    assert!(report.violations.is_empty() && report.trials.contains_key("abort_uploads"), "{report:?}");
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
fn layouts_change_under_faults_and_random_operators() {
    for kind in [&["2", "--growth"], &["--operator", "--growth"]] {
        let sums = soak(Path::new(PROGRAM), 1..=4, kind, 2, None).unwrap();
        assert!(
            sums.bad.is_empty(),
            "repeat with: ashlar-sim-whole SEED {}\n{:#?}",
            kind.join(" "),
            sums.bad
        );
        assert!(sums.trials.keys().any(|trial| trial.eq_ignore_ascii_case("restripe")), "{sums:?}");
    }
}

#[test]
fn ranges_move_in_every_kind_of_run() {
    for kind in ["1", "1 --growth", "--operator", "--operator --case two-restores", "--events 60", "--sites"]
    {
        let arguments: Vec<&str> = kind.split(' ').chain(["--ranges"]).collect();
        let has_moved = SEARCHED.into_iter().any(|seed| {
            let report = run(Path::new(PROGRAM), seed, &arguments).unwrap();
            assert!(report.violations.is_empty(), "{kind}: {report:?}");
            report.trials["moved_versions"] > 0
        });
        assert!(has_moved, "{kind}");
    }
}

#[test]
fn every_case_of_moving_slices_passes() {
    let cases = slices::CASES.iter().map(|case| format!("--slices {}", case.name));
    for case in cases.chain([format!("{CANCELLED_DRAIN} --ranges")]) {
        let report = run(Path::new(PROGRAM), 1, &Vec::from_iter(case.split(' '))).unwrap();
        assert!(report.violations.is_empty(), "{case}: {:?}", report.violations);
    }
}

fn assert_caught(arguments: &str, word: &str) {
    let mut found = Vec::new();
    let is_caught = SEARCHED.into_iter().any(|seed| {
        found
            .extend(run(Path::new(PROGRAM), seed, &Vec::from_iter(arguments.split(' '))).unwrap().violations);
        found.iter().any(|violation| violation.contains(word))
    });
    assert!(is_caught, "{arguments}: {found:?}");
}

#[cfg(debug_assertions)]
#[test]
fn planted_bugs_of_moving_slices_are_caught() {
    use ashlar_catalog::ranges::planted::Plant;
    for plant in Plant::ALL {
        let (case, word) = match plant {
            Plant::WriteWithoutOwner => ("--slices stale-routes", "a write is lost"),
            Plant::ReadWithoutOwner => ("--slices stale-routes", "a read misses"),
            Plant::NotOwnerFreesBlobs => ("--slices stale-routes", "redirected write"),
            Plant::DropMakesGarbage => ("--slices stale-routes", "moved object"),
            Plant::ListingEndsWithRange | Plant::CountersStayBehind => ("--slices listing", "misses keys"),
            Plant::SequenceStaysBehind => ("--slices listing", "out of order"),
            Plant::WholeQuotaEverywhere => ("--slices quota", "not exact"),
            Plant::ForeignHoldsIgnored => ("--slices slow-download", "breaks off"),
            Plant::DeleteChecksHomeOnly => ("--slices delete-bucket", "with an object"),
            Plant::DeletedKeysSentAgain => ("--slices delete-objects", "repeated"),
            Plant::DropBeforeArchive => ("--operator --case wiped-in-split", "has lost a range"),
            Plant::DueNotRebuilt => ("--slices lifecycle", "expired versions remain"),
            Plant::PendingTimeLost => ("--slices recovery-point", "oldest pending"),
            Plant::MovesUnnoticed => ("--slices scan", "misses a key"),
            Plant::RecoveredShareServes => ("--slices recovered-source", "has left it"),
            Plant::OlderClaimWins => ("--slices recovered-source", "overwritten value"),
            Plant::ClockStaysBehind => ("--slices skewed-clocks", "no later time"),
            Plant::OwnerBeforeOutcome => ("--slices late-retry", "another outcome"),
            Plant::LateTakeApplied => ("--slices late-take", "whose owners are"),
            Plant::ForeignEpochAccepted => ("--slices late-commit", "deleted shards"),
            Plant::SettingsStayBehind => ("--slices late-settings", "stops applying"),
            Plant::SnapshotHoldsNothing => ("--operator --case snapshots-in-split", "without an earlier one"),
            Plant::HistoryStaysBehind | Plant::ExpiryIgnoresSnapshots => {
                ("--operator --case history-moves", "is not as it was")
            }
            Plant::EventsOvertake => ("--events 60 --ranges", "has the versions"),
            Plant::OldCopiesIgnored => (CANCELLED_DRAIN, "the margin is lower"),
        };
        assert_caught(&format!("{case} --plant {plant:?}"), word);
    }
}

#[test]
fn planted_bugs_of_growth_are_caught() {
    for (plant, case, word) in [
        ("VotersIgnoreRacks", "racks", "keeps the majority"),
        ("UnlabelledJoins", "rack-outage", "without a label"),
        ("LevelClaimedEarly", "racks", "the margin is lower"),
        ("SilentRackRebuilt", "rack-outage", "silent rack"),
        ("ShortCommitExposed", "slow-drive-in-rack", "depends on one rack"),
        ("HandoffLeavesRack", "slow-drive-in-rack", "depends on one rack"),
        ("SmallRackIgnored", "small-rack", "the smallest rack allows"),
        ("PgsNotAdded", "more-pgs", "too few slots"),
        ("BytesIgnored", "balance", "the fullest drive"),
        ("OldCopiesUnlimited", "restripe-budget", "old copies take"),
        ("SealedProfileAccepted", "restripe-past-upload", "stored in a retired profile"),
        ("RetiredUnseen", "restripe-budget", "with an object in it"),
        ("PgNumbersComeBack", "restripe-undone", "with an object in it"),
        ("OldCopiesNotKept", "restripe-restored", "unreadable"),
        ("VotersByStandard", "less-parity", "has shrunk"),
        ("GroupOpenedEarly", "new-voter-lost", "opened without its voter"),
        ("GroupNumbersComeBack", "groups-restored", "were not searched"),
        ("NewGroupWaitsForAll", "new-voter-lost", "do not open"),
        ("CopiesLikeClients", "restripe-in-outage", "a new copy lowers"),
        ("GarbageBeforeArchive", "wiped", "has a freed object"),
        ("ArchiveNotAwaited", "wiped-after-sweep", "has a freed object"),
        ("ArchiveNotAwaited", "wiped-after-erase", "a key that this node does not have"),
        ("LostLearnerReturns", "demoted-voter-lost", "under its old id"),
    ] {
        assert_caught(&format!("--operator --case {case} --plant {plant}"), word);
    }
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
fn paired_sites_stay_equal_and_claim_only_what_the_other_has() {
    let sums = soak(Path::new(PROGRAM), 1..=8, &["--failover"], 2, None).unwrap();
    assert!(sums.bad.is_empty(), "{:#?}", sums.bad);
    let done = ["promotion", "restore", "total_loss", "expiry", "delete_by_id", "foreign_store", "claim"];
    assert!(done.iter().all(|step| sums.trials.contains_key(*step)), "{sums:?}");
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
