//! What the operator does: a random sequence, or one of the fixed cases.

use crate::machine::{CAPACITY, shared::Settings};
use ashlar_sim::world::Seed;
use ashlar_types::FailureDomain::{self, Node, Rack};
use std::time::Duration;

/// A step that would lose data, or has nothing to work on, is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The following steps are about this machine, counted among the members.
    Focus(usize),
    Wait(u64),
    /// Follows the advice of `status` until the cluster is whole.
    Rest,
    Join,
    AddDrive,
    /// The newest drive of the machine. It is pulled when it is `out`.
    DrainDrive,
    /// The node is removed when it is empty.
    DrainNode,
    /// Cancels all drains.
    Keep,
    PullDrive,
    /// A drive that was pulled gets a successor at its path.
    ReplaceDrive,
    /// A drive that was pulled is removed without a successor.
    RemoveDrive,
    /// The machine never returns, and is removed.
    LoseNode,
    /// The machine is down for so many seconds, while clients write.
    Outage(u64),
    /// The node is restarted if `upgrade check` allows it.
    CheckedRestart,
    LoseDataDir,
    /// The machine's clock is two hours ahead, and is then corrected.
    WrongClock,
    Backup,
    /// Counted among the backups so far.
    Restore(usize),
    /// All other machines are down, and the groups are recovered on this one. Then the others return.
    Recover,
    Level(FailureDomain),
    /// Waits until no rack has the majority of a group's voters.
    VotersSpread,
    /// The machine gets the label of this rack.
    Relabel(usize),
    /// The machine's rack is down for so many seconds, while clients write.
    RackOutage(u64),
    /// Clients write while a drive of the machine is slow.
    SlowDrive,
    Restripe(&'static str),
    /// The same, while an upload outlasts it.
    RestripePastUpload(&'static str),
    /// Re-stripes until old copies have used up their budget.
    RestripeToBudget(&'static str),
    /// Writes so many objects of this length.
    Fill(usize, usize),
    /// Deletes the objects without a shard on the first drive. All drives keep equally many slots.
    Unbalance,
    CheckBalance,
    CheckFreeSpace,
    /// Fills the store, and deletes all objects in two steps. Their shards must go before the read grace ends.
    FillAndEmpty,
    /// Deletes all objects while another program has nearly filled the machine's metadata disk. They must go early too.
    EmptyBesideFullMetadata,
    /// Asks for two more metadata groups.
    AddGroups,
    /// Waits until they are open.
    GroupsOpen,
    /// The same while one of their voters is down.
    LoseNewVoter,
    /// Buckets with one object. In a case, one has to get an added group.
    NewBucket,
    /// Into so many ranges. This and the following are steps of the swarm.
    Split(u32),
    /// Waits until the keys have moved.
    Moved,
    RotateKeys,
    SkipEvent,
    Purge,
    /// `true`: of all machines.
    Crash(bool),
    /// The machine has no network for so many seconds.
    CutOff(u64),
    /// An outage in which availability and progress are checked.
    CheckedOutage(u64),
    GroupOutage,
    RecoverStale,
    /// All data directories are lost while clients write, and the machine restores the cluster from the drives.
    Wipe(Wiping),
    /// So many in quick succession, while clients write.
    Snapshots(u32),
    /// This and the following need a cluster that has rested.
    RollBack,
    Undelete,
    RecoverBucket,
    /// Switches history off and deletes all snapshots.
    EndHistory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wiping {
    Newest,
    /// The drives of another machine are not read.
    WithoutNode,
    /// With `--to` the beginning of the step.
    ToEarlier,
    /// As soon as the archive has the `Drop` of a slice.
    AfterDrop,
    /// Right after `check --delete-orphans`.
    AfterSweep,
    /// Right after the store key was replaced and erased.
    AfterErase,
}

use Step::{
    AddDrive, AddGroups, Backup, CheckBalance, CheckFreeSpace, CheckedRestart, DrainDrive, DrainNode, Fill,
    Focus, GroupsOpen, Join, Keep, Level, LoseDataDir, LoseNewVoter, LoseNode, NewBucket, Outage, PullDrive,
    RackOutage, Recover, Relabel, RemoveDrive, ReplaceDrive, Rest, Restore, Restripe, RestripePastUpload,
    RestripeToBudget, SlowDrive, Unbalance, VotersSpread, Wait, WrongClock,
};

/// Founding machines, drives of each, profile.
pub(super) type Shape = (usize, usize, &'static str);

const SHAPES: [Shape; 5] = [(1, 4, "2+2"), (1, 6, "4+2"), (3, 2, "2+2"), (3, 3, "4+2"), (4, 2, "2+2")];
const THREE: Shape = SHAPES[2];
/// Longer than a run: old copies of moved shards stay.
const LONG_GRACE: Duration = Duration::from_secs(3600);
pub(super) const SHORT_GRACE: Duration = Duration::from_secs(5);

/// Sequences that once caused a wrong `status`, a failed restore or a lack of space.
pub const CASES: [&str; 15] = [
    "replace-drive",
    "wrong-clock",
    "outage-after-growth",
    "added-drive-after-lost-data-dir",
    "drain-after-replace",
    "remove-one-of-three",
    "restart-after-drive-left",
    "cancelled-drain",
    "cancelled-drain-collected",
    "two-restores",
    "restore-after-recover",
    "restore-after-replacements",
    "restore-before-join",
    "emptied",
    "metadata-disk-full",
];

/// Sequences in labelled racks that change what `bootstrap` chose.
pub const GROWTH_CASES: [&str; 16] = [
    "racks",
    "rack-outage",
    "slow-drive-in-rack",
    "small-rack",
    "more-pgs",
    "balance",
    "restripe-budget",
    "restripe-undone",
    "restripe-in-outage",
    "restripe-past-upload",
    "restripe-restored",
    "less-parity",
    "more-groups",
    "new-voter-lost",
    "groups-restored",
    "demoted-voter-lost",
];
/// Runs of the swarm with fixed features, in which the cluster is restored from its drives.
pub const ARCHIVE_CASES: [&str; 6] = [
    "wiped",
    "wiped-in-split",
    "wiped-in-restripe",
    "wiped-in-growth",
    "wiped-after-sweep",
    "wiped-after-erase",
];
/// Runs of the swarm with history and few other features.
pub const HISTORY_CASES: [&str; 3] = ["snapshots-in-split", "history-moves", "history-undone"];
/// Racks of three, two and two machines.
const SEVEN: Shape = (7, 2, "2+2");
/// Three racks that are full with two shards each.
const TIGHT: Shape = (3, 4, "4+2");

#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) settings: Settings,
    pub(super) steps: Vec<Step>,
    /// Every step has to be possible.
    pub(super) is_case: bool,
}

impl Plan {
    /// 5 to 15 commands and accidents.
    pub fn random(seed: u64) -> Self {
        let mut random = Seed::new(seed ^ 0x0be7_a702);
        let shape = SHAPES[random.index(SHAPES.len())];
        let grace = if random.chance(50) { LONG_GRACE } else { SHORT_GRACE };
        let mut steps = Vec::new();
        if shape.0 == 1 && random.chance(70) {
            steps.extend([Join, Join]);
        }
        if random.chance(50) {
            steps.push(Backup);
        }
        for _ in 0..5 + random.index(8) {
            if random.chance(60) {
                steps.push(Focus(random.index(5)));
            }
            match random.index(16) {
                0 => steps.push(Join),
                1 => steps.push(AddDrive),
                2 => steps.push(DrainDrive),
                3 => steps.push(DrainNode),
                4 => steps.extend([DrainDrive, Wait(random.between(2, 15)), Keep]),
                5 => steps.push(PullDrive),
                6 => steps.extend([PullDrive, ReplaceDrive]),
                7 => steps.extend([PullDrive, Wait(random.between(0, 10)), RemoveDrive]),
                8 => steps.push(LoseNode),
                9 => steps.push(Outage(random.between(3, 45))),
                10 => steps.push(CheckedRestart),
                11 => steps.push(LoseDataDir),
                12 => steps.push(Backup),
                13 | 14 => steps.push(Restore(random.index(4))),
                _ => steps.push(Recover),
            }
            steps.push(if random.chance(15) { Rest } else { Wait(random.between(0, 15)) });
        }
        Self { settings: settings(shape, grace), steps, is_case: false }
    }

    /// Changes of the layout, between the other commands and accidents.
    pub fn growing(seed: u64) -> Self {
        let mut random = Seed::new(seed ^ 0x9e07_71a6);
        let shape = [SEVEN, (6, 2, "2+2"), (3, 3, "2+2")][random.index(3)];
        let mut steps = vec![Level(Rack)];
        for _ in 0..6 + random.index(6) {
            steps.push(Focus(random.index(7)));
            match random.index(20) {
                0 => steps.extend([Level(Node), Wait(random.between(0, 20)), Level(Rack)]),
                1 => steps.push(Relabel(random.index(3))),
                2 => steps.extend([Rest, RackOutage(random.between(3, 45))]),
                3 => steps.extend([Rest, SlowDrive]),
                4 => steps.push(Join),
                5 => steps.push(AddDrive),
                6 => steps.extend([PullDrive, ReplaceDrive]),
                7 => steps.push(Outage(random.between(3, 45))),
                8 => steps.push(CheckedRestart),
                9 => steps.push(LoseDataDir),
                10 => steps.push(Backup),
                11 => steps.push(Restore(random.index(4))),
                12..=15 => steps.push(Restripe(["2+2", "4+2", "3+3"][random.index(3)])),
                16 => steps.push(AddGroups),
                17 | 18 => steps.extend([AddGroups, Wait(random.between(5, 15)), NewBucket]),
                _ => steps.extend([DrainDrive, Wait(random.between(2, 15)), Keep]),
            }
            steps.push(Wait(random.between(0, 15)));
        }
        Self { settings: Settings { racks: 3, ..settings(shape, SHORT_GRACE) }, steps, is_case: false }
    }

    #[must_use]
    pub fn moving_ranges(self, moves_ranges: bool) -> Self {
        Self { settings: self.settings.moving_ranges(moves_ranges), ..self }
    }

    pub fn founders(&self) -> usize {
        self.settings.founders
    }

    /// One of [`CASES`] or [`GROWTH_CASES`].
    pub fn case(name: &str) -> Option<Self> {
        let replace = |machine| [Focus(machine), PullDrive, ReplaceDrive, Rest];
        let (shape, steps) = match name {
            // A new cluster claims no margin until its shards are counted, which can outlast the rebuild.
            "replace-drive" => (THREE, vec![Rest, PullDrive, ReplaceDrive]),
            "wrong-clock" => (THREE, vec![Focus(1), WrongClock]),
            "outage-after-growth" => {
                (SHAPES[1], vec![Join, Join, Rest, Focus(2), Outage(8), Wait(10), Focus(1), CheckedRestart])
            }
            "added-drive-after-lost-data-dir" => (THREE, vec![AddDrive, Rest, LoseDataDir, Wait(15)]),
            "drain-after-replace" => {
                (SHAPES[4], [&replace(0)[..], &replace(1), &[Focus(2), DrainDrive]].concat())
            }
            "remove-one-of-three" => (THREE, vec![Focus(2), LoseNode, Rest, Focus(1), Recover]),
            "restart-after-drive-left" => (THREE, vec![AddDrive, DrainDrive, Rest, Outage(3)]),
            "cancelled-drain" => (THREE, vec![DrainDrive, Wait(12), Keep]),
            // In a cluster that has just formed, the keys would move too late.
            "cancelled-drain-collected" => {
                (THREE, vec![Wait(35), DrainDrive, Wait(3), Step::Split(2), Wait(9), Keep, Wait(80)])
            }
            "two-restores" => (THREE, vec![Backup, Backup, Restore(0), Wait(10), Restore(1), AddDrive]),
            "restore-after-recover" => (THREE, vec![Backup, Recover, Rest, Restore(0)]),
            "restore-after-replacements" => {
                (THREE, [&[Backup][..], &replace(0), &replace(1), &replace(2), &[Restore(0)]].concat())
            }
            "restore-before-join" => (THREE, vec![Backup, Join, Rest, Restore(0)]),
            "emptied" => (SHAPES[0], vec![Step::FillAndEmpty]),
            "metadata-disk-full" => (SHAPES[0], vec![Fill(20, 500_000), Step::EmptyBesideFullMetadata]),
            "racks" => (SEVEN, vec![Rest, Level(Rack), VotersSpread, Rest, Relabel(1)]),
            "rack-outage" => (TIGHT, vec![Level(Rack), Rest, Focus(1), RackOutage(40)]),
            "slow-drive-in-rack" => (TIGHT, vec![Level(Rack), Rest, SlowDrive]),
            "more-pgs" => (SHAPES[0], vec![Backup, Join, Join, Rest, Backup, Restore(0), Rest, Restore(1)]),
            "small-rack" => ((4, 2, "4+2"), vec![Level(Rack), Rest, CheckFreeSpace]),
            "balance" => {
                ((1, 8, "2+2"), vec![Fill(800, 60_000), Unbalance, Wait(20), Rest, Wait(15), CheckBalance])
            }
            "restripe-budget" => (SHAPES[0], vec![Fill(90, 500_000), Backup, RestripeToBudget("3+1")]),
            "restripe-undone" => {
                (SHAPES[3], vec![Restripe("2+2"), Wait(4), Restripe("4+2"), Rest, Restripe("2+2")])
            }
            "restripe-in-outage" => {
                ((3, 3, "2+1"), vec![Rest, Focus(2), Restripe("4+2"), Step::CheckedOutage(50)])
            }
            "restripe-past-upload" => (SHAPES[3], vec![Rest, RestripePastUpload("2+2")]),
            "restripe-restored" => {
                (SHAPES[3], vec![Backup, Restripe("2+2"), Wait(90), Restore(0), Rest, Restripe("2+2")])
            }
            "less-parity" => ((7, 1, "2+3"), vec![Rest, Restripe("4+2")]),
            "more-groups" => {
                (SHAPES[3], vec![DrainDrive, AddGroups, GroupsOpen, NewBucket, NewBucket, LoseDataDir])
            }
            "new-voter-lost" => (SHAPES[4], vec![AddGroups, LoseNewVoter, Rest, NewBucket]),
            "demoted-voter-lost" => (THREE, vec![Level(Rack), Join, Rest, Focus(0), LoseDataDir, Wait(10)]),
            "groups-restored" => {
                let grow = [AddGroups, GroupsOpen, NewBucket, Backup];
                (THREE, [&[Backup][..], &grow, &[Restore(0), Rest], &grow, &[Restore(2)]].concat())
            }
            _ => return None,
        };
        let grace = match name {
            "cancelled-drain" | "emptied" | "metadata-disk-full" => LONG_GRACE,
            // The old copies become due after the shards have moved back.
            "cancelled-drain-collected" => Duration::from_secs(40),
            _ => SHORT_GRACE,
        };
        let racks = if GROWTH_CASES.contains(&name) { 3 } else { 0 };
        let capacity = match name {
            "restripe-budget" => 128 << 20,
            "emptied" => 32 << 20,
            _ => CAPACITY,
        };
        Some(Self { settings: Settings { racks, capacity, ..settings(shape, grace) }, steps, is_case: true })
    }
}

pub(super) fn settings((founders, drives, profile): Shape, read_grace: Duration) -> Settings {
    Settings {
        machines: founders + 2,
        founders,
        drives,
        profile,
        clients_per_machine: 0,
        read_grace,
        // Each epoch is a command in every group, and most of a run is waiting.
        write_epoch: Duration::from_secs(1),
        ..Settings::of(0, 1)
    }
}
