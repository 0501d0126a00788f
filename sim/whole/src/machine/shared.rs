//! The settings of a run, and the state that all of its machines share.

use crate::{
    clients::Clients,
    features::{Feature, Features},
    machine::{CAPACITY, operator::Operator},
    site::Site,
    writers::Writers,
};
use ashlar_placement::Labels;
use ashlar_runtime::SimDisk;
use ashlar_sim::world::{Seed, Trace, clock::SimTime, trace::Echo};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tempfile::NamedTempFile;

pub const BACKUPS: &str = "/backups";

/// Longer than all rules together take.
pub(crate) const WHOLE: Duration = Duration::from_secs(600);

/// The shape of a run; all of it follows from the seed, but for its length.
#[derive(Clone, Debug)]
pub struct Settings {
    pub machines: usize,
    /// The first so many form the cluster. The others wait until an operator joins them.
    pub founders: usize,
    /// Of each machine.
    pub drives: usize,
    /// The configured capacity of each drive.
    pub capacity: u64,
    pub profile: &'static str,
    pub groups: u32,
    /// Machines are put into so many racks in turn; 0: they have no labels.
    pub racks: usize,
    /// The key ranges of all buckets keep moving between the groups.
    pub moves_ranges: bool,
    /// The limit of payload connections of each node. With few, shards also travel over HTTP/2.
    pub payload_connections: usize,
    pub clients_per_machine: usize,
    /// Clients leave every multipart upload open after its parts.
    pub abandons_uploads: bool,
    pub read_grace: Duration,
    pub write_epoch: Duration,
    /// Times of trouble, each of which ends with a cluster that is whole.
    pub rounds: usize,
    /// A cluster that is not whole so long after a time of trouble never will be.
    pub whole_within: Duration,
    /// The features that are switched on, in a run of the swarm.
    pub swarm: Option<Features>,
}

impl Settings {
    pub fn of(seed: u64, rounds: usize) -> Self {
        let mut seed = Seed::new(seed ^ 0x5eed_0fa1);
        let (machines, drives, profile) =
            [(4, 2, "2+2"), (4, 3, "2+2"), (5, 2, "3+2"), (6, 2, "4+2"), (3, 3, "4+2")][seed.index(5)];
        Self {
            machines,
            founders: machines,
            drives,
            capacity: CAPACITY,
            profile,
            groups: 2,
            racks: 0,
            moves_ranges: false,
            payload_connections: 4,
            clients_per_machine: 2,
            abandons_uploads: false,
            read_grace: Duration::from_secs(5),
            write_epoch: Duration::from_millis(200),
            rounds,
            whole_within: WHOLE,
            swarm: None,
        }
    }

    /// Three racks, whose layout changes during the run.
    pub fn growing(seed: u64, rounds: usize) -> Self {
        let (machines, drives) = [(7, 2), (4, 3), (3, 4)][Seed::new(seed ^ 0x9e07_71a6).index(3)];
        Self {
            machines,
            founders: machines,
            drives,
            profile: "2+2",
            racks: 3,
            clients_per_machine: 1,
            ..Self::of(seed, rounds)
        }
    }

    /// With three groups, a slice can move between two of which neither is the home.
    #[must_use]
    pub fn moving_ranges(self, moves_ranges: bool) -> Self {
        Self { moves_ranges, groups: if moves_ranges { 3 } else { self.groups }, ..self }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.swarm.as_ref().is_some_and(|on| on.contains(&feature))
    }

    pub fn labels(&self, machine: usize) -> Labels {
        let rack = machine.checked_rem(self.racks).map(|rack| format!("r{rack}"));
        Labels { rack: rack.unwrap_or_default(), zone: String::new() }
    }
}

/// What all machines of a run share.
pub struct Shared {
    pub settings: Settings,
    pub time: SimTime,
    pub trace: Trace,
    pub operator: Operator,
    pub clients: Clients,
    /// Only in a run with two clusters.
    pub site: Option<Arc<Site>>,
    /// Only in such a run, and in one about event notifications.
    pub writers: OnceLock<Arc<Writers>>,
    /// Every machine has it mounted at [`BACKUPS`].
    pub backups: SimDisk,
    /// Nodes read their keys from the real file system.
    pub key_file: Option<NamedTempFile>,
}

impl Shared {
    pub fn new(settings: Settings, seed: Seed, echo: Echo) -> Self {
        let time = SimTime::default();
        let shared = Self {
            key_file: settings
                .has(Feature::Encryption)
                .then(|| NamedTempFile::new().expect("there is a temporary directory")),
            trace: Trace::new(time.clone(), echo),
            operator: Operator::default(),
            clients: Clients::new(
                seed,
                time.clone(),
                settings.clients_per_machine,
                settings.abandons_uploads,
            ),
            writers: OnceLock::new(),
            site: None,
            backups: SimDisk::new(),
            settings,
            time,
        };
        shared.add_store_key();
        shared
    }

    /// It encrypts after the next start of a node.
    pub fn add_store_key(&self) {
        let Some(file) = &self.key_file else { return };
        let older = std::fs::read_to_string(file).expect("the run has created the file");
        // 32 bytes in Base64.
        std::fs::write(file, format!("{:0>42}A=\n{older}", older.len())).expect("the file is writable");
    }
}
