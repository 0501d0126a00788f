//! All machines of a run on one network, stepped from outside.

use crate::machine::{Machine, shared::Shared};
use ashlar_sim::world::{Seed, cluster::Panicked};
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

const PORT: u16 = 7000;
const TCP_CAPACITY: usize = 1 << 16;
/// How often histories of disks are cut.
const FORGET_MS: u64 = 2_000;

pub struct Cluster {
    sim: turmoil::Sim<'static>,
    pub machines: Vec<Arc<Machine>>,
    pub shared: Arc<Shared>,
    other: Option<(Vec<Arc<Machine>>, Arc<Shared>)>,
}

fn add_machines(
    sim: &mut turmoil::Sim<'static>,
    prefix: &str,
    shared: &Arc<Shared>,
    seed: &mut Seed,
) -> Vec<Arc<Machine>> {
    let machines: Vec<Arc<Machine>> = (0..shared.settings.machines)
        .map(|index| {
            let name = format!("{prefix}{}", index + 1);
            let address = SocketAddr::new(sim.lookup(name.as_str()), PORT);
            Arc::new(Machine::new(index, name, address, Arc::clone(shared), seed.fork()))
        })
        .collect();
    for machine in &machines {
        let running = Arc::clone(machine);
        sim.host(machine.name.as_str(), move || Arc::clone(&running).run());
    }
    machines
}

impl Cluster {
    pub fn new(shared: Arc<Shared>, seed: &mut Seed) -> Self {
        let mut sim = turmoil::Builder::new()
            .epoch(SystemTime::UNIX_EPOCH)
            .simulation_duration(Duration::from_secs(1 << 30))
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(Duration::from_micros(100))
            .max_message_latency(Duration::from_millis(seed.between(1, 4)))
            .tcp_capacity(TCP_CAPACITY)
            .enable_random_order()
            .rng_seed(seed.number())
            .build();
        Self { machines: add_machines(&mut sim, "n", &shared, seed), sim, shared, other: None }
    }

    /// Adds a second cluster, or replaces one whose machines are down. It must have the same time and trace.
    pub fn add_site(&mut self, shared: Arc<Shared>, seed: &mut Seed) {
        let prefix = format!("s{}n", shared.operator.site);
        self.other = Some((add_machines(&mut self.sim, &prefix, &shared, seed), shared));
    }

    /// Makes the other cluster the one that faults and orders are for. Both keep running.
    pub fn switch_site(&mut self) {
        if let Some((machines, shared)) = &mut self.other {
            std::mem::swap(machines, &mut self.machines);
            std::mem::swap(shared, &mut self.shared);
        }
    }

    /// A host that is no node. No fault befalls it.
    pub fn add_host<F>(&mut self, name: &str, run: impl Fn() -> F + 'static) -> std::net::IpAddr
    where
        F: Future<Output = turmoil::Result> + 'static,
    {
        self.sim.host(name, run);
        self.sim.lookup(name)
    }

    pub fn millis(&self) -> u64 {
        self.shared.time.millis()
    }

    /// One millisecond.
    pub fn step(&mut self) -> Result<(), Panicked> {
        self.shared.time.set(self.sim.elapsed());
        self.sim.step().map_err(|error| Panicked(error.to_string()))?;
        if self.millis().is_multiple_of(FORGET_MS) {
            self.machines
                .iter()
                .chain(self.other.iter().flat_map(|(machines, _)| machines))
                .for_each(|machine| machine.forget_history());
        }
        Ok(())
    }

    pub fn run_for(&mut self, duration: Duration) -> Result<(), Panicked> {
        let end = self.millis() + u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        while self.millis() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Steps until something holds; `false` if it does not within the time given.
    pub fn until(
        &mut self,
        limit: Duration,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Panicked> {
        let end = self.millis() + u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        while self.millis() < end {
            self.run_for(Duration::from_millis(20))?;
            if holds(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn cut_power(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        machine.die();
        self.sim.crash(machine.name.as_str());
        machine.cut_power();
    }

    pub fn kill(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        machine.die();
        self.sim.crash(machine.name.as_str());
        machine.killed();
    }

    /// Boots a machine that is down.
    pub fn boot(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        self.sim.bounce(machine.name.as_str());
    }

    pub fn runs(&mut self, index: usize) -> bool {
        let name = self.machines[index].name.clone();
        self.sim.is_host_running(name.as_str())
    }

    /// Nobody reaches the machine, and it reaches nobody.
    pub fn set_cut_off(&mut self, index: usize, cut_off: bool) {
        for other in (0..self.machines.len()).filter(|other| *other != index) {
            let (a, b) = (self.machines[index].name.as_str(), self.machines[other].name.as_str());
            if cut_off { self.sim.partition(a, b) } else { self.sim.repair(a, b) }
        }
    }

    /// Messages to and from the machine wait.
    pub fn set_held(&mut self, index: usize, held: bool) {
        for other in (0..self.machines.len()).filter(|other| *other != index) {
            let (a, b) = (self.machines[index].name.as_str(), self.machines[other].name.as_str());
            if held { self.sim.hold(a, b) } else { self.sim.release(a, b) }
        }
    }
}
