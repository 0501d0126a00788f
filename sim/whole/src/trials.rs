//! What befalls the machines and their drives: when, whom and for how long follows from the seed.

use crate::{changes, cluster::Cluster, losses::Loss};
use ashlar_sim::world::{Seed, cluster::Panicked};
use std::{collections::BTreeMap, time::Duration};

pub struct Trials {
    seed: Seed,
    counts: BTreeMap<&'static str, u64>,
    active: Vec<(u64, Undo)>,
    loss: Option<Loss>,
    /// Draws the jumps of clocks, apart from the other troubles.
    jumps: Seed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Undo {
    Down(usize),
    CutOff(usize),
    Held(usize),
}

/// What passes, and leaves the drives as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Passing {
    Kill,
    PowerCut,
    PowerCutAll,
    Restart,
    CutOff,
    Stall,
}

const PASSING: [(Passing, &str); 6] = [
    (Passing::Kill, "kill"),
    (Passing::PowerCut, "power_cut"),
    (Passing::PowerCutAll, "power_cut_all"),
    (Passing::Restart, "restart"),
    (Passing::CutOff, "cut_off"),
    (Passing::Stall, "stall"),
];

/// How long clients call in a round.
const ROUND: Duration = Duration::from_secs(25);
const AT_ONCE: usize = 2;
const CHANGE_EVERY_MS: u64 = 7_000;
/// A wrong clock is so far off: many days of a lifecycle rule.
const JUMP_MS: i64 = 3_600_000;

impl Trials {
    pub fn new(seed: Seed, jumps: Seed) -> Self {
        Self { seed, counts: BTreeMap::new(), active: Vec::new(), loss: None, jumps }
    }

    /// How often each kind happened.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        self.counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
    }

    pub fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    /// A time of trouble; ends with all machines up and connected.
    pub fn round(&mut self, cluster: &mut Cluster) -> Result<(), Panicked> {
        let end = cluster.millis() + u64::try_from(ROUND.as_millis()).unwrap_or(u64::MAX);
        let mut next = cluster.millis() + self.seed.between(1_000, 5_000);
        self.loss = None;
        // The cluster is whole now, so that it can bear one.
        let mut loss = Loss::choose(&mut self.seed, cluster);
        *self.counts.entry(loss.name()).or_default() += 1;
        // One machine alone, so that the median of any group's voters stays right.
        let wrong = self.jumps.index(cluster.machines.len());
        let mut jump_at = Some(self.jumps.between(cluster.millis(), end));
        while cluster.millis() < end {
            cluster.step()?;
            loss.step(&mut self.seed, cluster);
            let now = cluster.millis();
            if jump_at.take_if(|at| *at <= now).is_some() {
                let by = if self.jumps.chance(70) { JUMP_MS } else { -JUMP_MS };
                cluster.shared.trace.event(format_args!("clock_jump: machine {wrong} by {by} ms"));
                cluster.machines[wrong].skew.set(by);
                *self.counts.entry("clock_jump").or_default() += 1;
            }
            if now >= next && self.active.len() < AT_ONCE {
                next = now + self.seed.between(1_500, 8_000);
                self.strike(cluster);
            }
            if cluster.shared.settings.racks > 0
                && now.is_multiple_of(CHANGE_EVERY_MS)
                && let Some(name) = changes::order(cluster, &mut self.seed)
            {
                *self.counts.entry(name).or_default() += 1;
            }
            let over: Vec<_> = self.active.extract_if(.., |(until, _)| *until <= now).collect();
            over.into_iter().for_each(|(_, undo)| undo_one(cluster, undo));
            if now.is_multiple_of(100) {
                self.mend(cluster);
            }
        }
        for (_, undo) in std::mem::take(&mut self.active) {
            undo_one(cluster, undo);
        }
        cluster.machines[wrong].skew.set(0);
        loss.end(cluster);
        self.loss = Some(loss);
        self.mend(cluster);
        Ok(())
    }

    fn strike(&mut self, cluster: &mut Cluster) {
        let (kind, name) = PASSING[self.seed.index(PASSING.len())];
        let machine = self.seed.index(cluster.machines.len());
        let until = cluster.millis() + self.seed.between(200, 12_000);
        if !cluster.runs(machine) {
            return;
        }
        *self.counts.entry(name).or_default() += 1;
        cluster.shared.trace.event(format_args!("{name}: machine {machine} until {until}"));
        match kind {
            Passing::Kill => {
                cluster.kill(machine);
                self.active.push((until, Undo::Down(machine)));
            }
            Passing::PowerCut => {
                cluster.cut_power(machine);
                self.active.push((until, Undo::Down(machine)));
            }
            Passing::PowerCutAll => {
                for machine in 0..cluster.machines.len() {
                    if cluster.runs(machine) {
                        cluster.cut_power(machine);
                        self.active.push((until, Undo::Down(machine)));
                    }
                }
            }
            Passing::Restart => cluster.machines[machine].stop(),
            Passing::CutOff => {
                cluster.set_cut_off(machine, true);
                self.active.push((until, Undo::CutOff(machine)));
            }
            Passing::Stall => {
                cluster.set_held(machine, true);
                self.active.push((until, Undo::Held(machine)));
            }
        }
    }

    /// Starts what ended by itself.
    pub fn mend(&mut self, cluster: &mut Cluster) {
        if let Some(loss) = &mut self.loss {
            loss.insist(cluster);
        }
        for index in 0..cluster.machines.len() {
            let is_planned = self.active.iter().any(|(_, undo)| *undo == Undo::Down(index));
            if cluster.machines[index].take_ended().is_some() && !cluster.runs(index) && !is_planned {
                cluster.machines[index].killed();
                cluster.boot(index);
            }
        }
    }
}

fn undo_one(cluster: &mut Cluster, undo: Undo) {
    cluster.shared.trace.event(format_args!("over: {undo:?}"));
    match undo {
        Undo::Down(machine) => cluster.boot(machine),
        Undo::CutOff(machine) => cluster.set_cut_off(machine, false),
        Undo::Held(machine) => cluster.set_held(machine, false),
    }
}
