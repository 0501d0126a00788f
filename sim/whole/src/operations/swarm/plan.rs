//! The features, the shape and the steps of a seed of the swarm.

use crate::{
    features::{self, Feature, Features},
    machine::shared::Settings,
    operations::plan::{Plan, SHORT_GRACE, Shape, Step, Step::*, Wiping, settings},
};
use ashlar_sim::world::Seed;
use ashlar_types::FailureDomain::Rack;
use std::time::Duration;

/// With one parity shard a group has three voters, so it can fail while the others work.
const SHAPES: [Shape; 8] = [
    (3, 3, "2+1"),
    (3, 3, "4+2"),
    (3, 2, "2+2"),
    (4, 2, "2+2"),
    (5, 2, "2+1"),
    (6, 1, "2+1"),
    (6, 2, "4+2"),
    (7, 1, "2+1"),
];

impl Plan {
    pub fn swarm(seed: u64) -> Self {
        let mut random = Seed::new(seed ^ 0x5a2a_4d01);
        let shape = SHAPES[random.index(SHAPES.len())];
        // These have random streams of their own, so they do not change what a seed draws for the others.
        let own = [Feature::Archive, Feature::History, Feature::FewRows, Feature::LongWrites];
        let others = features::ALL.iter().copied().filter(|feature| !own.contains(feature));
        let mut on: Features = others.filter(|_| random.chance(65)).collect();
        for (feature, needed) in [
            (Feature::Locks, Feature::Versions),
            (Feature::Replication, Feature::Versions),
            (Feature::Rewrap, Feature::Encryption),
        ] {
            if !on.contains(&needed) {
                on.remove(&feature);
            }
        }
        // Each feature gets a turn. Some get a second one, and there are accidents between them.
        let mut turns: Vec<Option<Feature>> = on.iter().copied().map(Some).collect();
        turns.extend(on.iter().copied().filter(|_| random.chance(30)).map(Some).chain([None; 2]));
        let mut steps = Vec::from_iter(on.contains(&Feature::Racks).then_some(Level(Rack)));
        while !turns.is_empty() {
            let turn = turns.swap_remove(random.index(turns.len()));
            let more = match turn {
                Some(feature) => of_feature(feature, &on, &mut random),
                None => accident(&mut random),
            };
            if !more.is_empty() {
                steps.push(Focus(random.index(7)));
                steps.extend(more);
                steps.push(Wait(random.between(0, 6)));
            }
        }
        add_wipes(&mut on, &mut steps, &mut Seed::new(seed ^ 0x72a7_c41e));
        add_history(&mut on, &mut steps, &mut Seed::new(seed ^ 0x4157_0273));
        on.extend(Seed::new(seed ^ 0x0f3e_7207).chance(65).then_some(Feature::FewRows));
        on.extend(Seed::new(seed ^ 0x1096_3717).chance(65).then_some(Feature::LongWrites));
        let settings = Settings {
            machines: (shape.0 + 1).min(7),
            groups: 3,
            racks: if on.contains(&Feature::Racks) { 3 } else { 0 },
            moves_ranges: on.contains(&Feature::Splits) && random.chance(20),
            payload_connections: [0, 4, 64][random.index(3)],
            swarm: Some(on),
            ..settings(shape, SHORT_GRACE)
        };
        Self { settings, steps, is_case: false }
    }

    pub fn history_case(name: &str) -> Option<Self> {
        let (shape, steps) = match name {
            // The groups have different voters, and therefore different clocks.
            "snapshots-in-split" => ((6, 1, "2+1"), vec![Rest, Split(3), Moved, Snapshots(60)]),
            "history-moves" => {
                (SHAPES[2], vec![Snapshots(3), Rest, Split(3), Moved, Snapshots(2), Split(1), Moved])
            }
            "history-undone" => (
                SHAPES[2],
                vec![Snapshots(2), Rest, Split(3), Moved, Rest, RollBack, Undelete, RecoverBucket],
            ),
            _ => return None,
        };
        let on =
            [Feature::History, Feature::Splits, Feature::Appends, Feature::Multipart, Feature::Encryption];
        let settings =
            Settings { machines: shape.0, groups: 3, swarm: Some(on.into()), ..settings(shape, SHORT_GRACE) };
        Some(Self { settings, steps: [steps, vec![Rest, EndHistory]].concat(), is_case: true })
    }

    pub fn archive_case(name: &str) -> Option<Self> {
        let [newest, without_node, to_earlier] = WIPINGS.map(Wipe);
        let after_drop = Wipe(Wiping::AfterDrop);
        let (feature, steps) = match name {
            "wiped" => {
                (Feature::Encryption, vec![newest, Focus(1), newest, Rest, without_node, Rest, to_earlier])
            }
            "wiped-in-split" => (Feature::Splits, vec![newest, Rest, after_drop, Rest, after_drop]),
            // Younger shards are never orphans.
            "wiped-after-sweep" => (Feature::Quota, vec![Rest, Wait(150), Wipe(Wiping::AfterSweep)]),
            "wiped-after-erase" => (Feature::Encryption, vec![Rest, Wipe(Wiping::AfterErase)]),
            "wiped-in-restripe" => {
                (Feature::Restripe, vec![Restripe("2+1"), newest, Rest, Restripe("2+2"), Wait(9), newest])
            }
            "wiped-in-growth" => {
                (Feature::Versions, vec![AddDrive, DrainDrive, newest, Rest, AddGroups, newest, Join, newest])
            }
            _ => return None,
        };
        let settings = Settings {
            machines: 4,
            groups: 3,
            moves_ranges: feature == Feature::Splits,
            swarm: Some([Feature::Archive, feature].into()),
            // Shorter than the archive's lag.
            ..settings((3, 2, "2+2"), Duration::from_secs(1))
        };
        Some(Self { settings, steps, is_case: true })
    }
}

const WIPINGS: [Wiping; 3] = [Wiping::Newest, Wiping::WithoutNode, Wiping::ToEarlier];

/// Wipes come between any two steps, so also in the middle of a split, a drain or a restore.
fn add_wipes(on: &mut Features, steps: &mut Vec<Step>, random: &mut Seed) {
    if random.chance(65) {
        on.insert(Feature::Archive);
        for _ in 0..random.between(1, 3) {
            steps.insert(random.index(steps.len() + 1), Wipe(WIPINGS[random.index(WIPINGS.len())]));
        }
    }
}

/// Clients use history during all other steps.
fn add_history(on: &mut Features, steps: &mut Vec<Step>, random: &mut Seed) {
    if random.chance(65) {
        on.insert(Feature::History);
        steps.insert(0, Snapshots(1));
        steps.push(Rest);
        steps.extend([RollBack, Undelete, RecoverBucket].into_iter().filter(|_| random.chance(40)));
        steps.push(EndHistory);
    }
}

fn of_feature(feature: Feature, on: &Features, random: &mut Seed) -> Vec<Step> {
    let restripe = Restripe(["2+1", "2+2", "4+2"][random.index(3)]);
    match (feature, random.index(4)) {
        (Feature::Rewrap, _) => vec![RotateKeys],
        (Feature::Events, 0) => vec![SkipEvent],
        (Feature::Splits, 0) if on.contains(&Feature::Restores) => vec![Rest, RecoverStale],
        (Feature::Splits, 1) => vec![Split(3), Moved, Split(1), Moved, GroupOutage],
        (Feature::Splits, 2) => vec![Split(3), Moved, GroupOutage],
        (Feature::Splits, _) => vec![Split(2)],
        (Feature::Restripe, 0) => vec![restripe],
        (Feature::Restripe, 1) if on.contains(&Feature::Restores) => {
            vec![restripe, Wait(6), Backup, Wait(20), Backup, Wait(20), Restore(0)]
        }
        (Feature::Restripe, 1 | 2) => vec![restripe, CheckedOutage(random.between(20, 45))],
        (Feature::Restripe, _) => vec![PullDrive, restripe, Wait(15), ReplaceDrive],
        (Feature::Racks, 0) => vec![Rest, RackOutage(random.between(3, 40))],
        (Feature::Restores, 0) => vec![Recover],
        (Feature::Restores, 1) => vec![Backup, Wait(random.between(0, 15)), Restore(random.index(4))],
        (Feature::Restores, _) => vec![Backup, Purge, Wait(20), Restore(random.index(4))],
        // Clients and jobs use the others all the time.
        _ => Vec::new(),
    }
}

fn accident(random: &mut Seed) -> Vec<Step> {
    match random.index(12) {
        0 => vec![Join],
        1 => vec![AddDrive, DrainDrive],
        2 => vec![DrainDrive, Wait(random.between(2, 15)), Keep],
        3 => vec![PullDrive, ReplaceDrive],
        4 => vec![CheckedRestart],
        5 => vec![LoseDataDir],
        6 => vec![AddGroups],
        7 => vec![CutOff(random.between(2, 15))],
        8 | 9 => vec![Crash(random.chance(50))],
        _ => vec![CheckedOutage(random.between(15, 45))],
    }
}
