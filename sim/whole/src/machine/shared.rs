//! The settings of a run, and the state that all of its machines share.

use crate::{clients::Clients, machine::operator::Operator, site::Site, writers::Writers};
use ashlar_runtime::SimDisk;
use ashlar_sim::world::{Seed, Trace, clock::SimTime, trace::Echo};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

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
    pub profile: &'static str,
    pub groups: u32,
    pub clients_per_machine: usize,
    pub read_grace: Duration,
    pub write_epoch: Duration,
    /// Times of trouble, each of which ends with a cluster that is whole.
    pub rounds: usize,
    /// A cluster that is not whole so long after a time of trouble never will be.
    pub whole_within: Duration,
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
            profile,
            groups: 2,
            clients_per_machine: 2,
            read_grace: Duration::from_secs(5),
            write_epoch: Duration::from_millis(200),
            rounds,
            whole_within: WHOLE,
        }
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
}

impl Shared {
    pub fn new(settings: Settings, seed: Seed, echo: Echo) -> Self {
        let time = SimTime::default();
        Self {
            trace: Trace::new(time.clone(), echo),
            operator: Operator::default(),
            clients: Clients::new(seed, time.clone(), settings.clients_per_machine),
            writers: OnceLock::new(),
            site: None,
            backups: SimDisk::new(),
            settings,
            time,
        }
    }
}
