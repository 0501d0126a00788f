//! The state of a run with an operator, and the passing of time, during which all claims are checked.

use super::{
    groups::Added,
    objects::Objects,
    swarm::{Swarm, history::History},
    truth::{Oracle, Sample},
};
use crate::cluster::Cluster;
use ashlar_admin::running::Running;
use ashlar_member::cluster::retiring::Retired;
use ashlar_metadata::node::Condition;
use ashlar_runtime::sync::lock;
use ashlar_sim::{
    check::replicas,
    world::{Seed, cluster::Panicked},
};
use ashlar_types::{DriveId, GroupId, NodeId, ReplicaId, history::Past};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

const SAMPLE_EVERY_MS: u64 = 1_000;
const TICK: Duration = Duration::from_millis(20);
/// For a command, and for a node to start.
const LIMIT_MS: u64 = 120_000;

/// A violation. It ends the run.
pub(super) struct Failed(pub(super) String);

impl From<Panicked> for Failed {
    fn from(panicked: Panicked) -> Self {
        Self(panicked.to_string())
    }
}

/// A drive whose device is gone, and that the operator has not removed yet.
#[derive(Clone, Debug)]
pub(super) struct Pulled {
    pub(super) id: DriveId,
    pub(super) machine: usize,
    pub(super) path: PathBuf,
}

pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) seed: Seed,
    pub(super) objects: Objects,
    pub(super) added: Added,
    pub(super) oracle: Oracle,
    pub(super) swarm: Swarm,
    pub(super) history: History,
    /// Machines that have joined and are neither lost nor removed.
    pub(super) members: BTreeMap<usize, NodeId>,
    pub(super) joined: usize,
    pub(super) focus: usize,
    /// Every drive whose device is plugged in, with its machine and path.
    pub(super) drives: BTreeMap<DriveId, (usize, PathBuf)>,
    pub(super) plugged: usize,
    pub(super) pulled: Vec<Pulled>,
    /// Lost, and not removed yet.
    pub(super) lost_nodes: Vec<NodeId>,
    /// Members of their groups whose files were lost.
    pub(super) lost_replicas: BTreeSet<(GroupId, ReplicaId)>,
    pub(super) draining: Vec<Retired>,
    /// The objects in each backup.
    pub(super) backups: Vec<BTreeSet<u64>>,
    pub(super) has_restriped: bool,
    pub(super) first_complete_backup: usize,
    sampled_ms: u64,
    is_any_starting: bool,
}

impl World {
    pub(super) fn new(cluster: Cluster, seed: Seed) -> Self {
        Self {
            history: History::new(cluster.shared.time.clone()),
            cluster,
            seed,
            objects: Objects::default(),
            added: Added::default(),
            oracle: Oracle::default(),
            swarm: Swarm::default(),
            members: BTreeMap::new(),
            joined: 0,
            focus: 0,
            drives: BTreeMap::new(),
            plugged: 0,
            pulled: Vec::new(),
            lost_nodes: Vec::new(),
            lost_replicas: BTreeSet::new(),
            draining: Vec::new(),
            backups: Vec::new(),
            has_restriped: false,
            first_complete_backup: 0,
            sampled_ms: 0,
            is_any_starting: false,
        }
    }

    pub(super) fn note(&self, what: fmt::Arguments<'_>) {
        self.cluster.shared.trace.event(what);
    }

    pub(super) fn form(&mut self) -> Result<(), Failed> {
        if !self.cluster.until(Duration::from_secs(120), |cluster| cluster.shared.operator.is_ready())? {
            return Err(Failed("the cluster does not form".into()));
        }
        while self.joined < self.cluster.shared.settings.founders {
            self.adopt_next()?;
        }
        if self.is_swarm() {
            self.switch_on()?;
        }
        // Enough objects that most pairs of drives share one.
        (0..8).try_for_each(|_| self.write())
    }

    /// Records the next machine as a member, once its node runs.
    pub(super) fn adopt_next(&mut self) -> Result<(), Failed> {
        let machine = self.joined;
        self.until_running(machine)?;
        let identity = self.on(machine, async |running| running.identity.clone())?;
        self.members.insert(machine, identity.node);
        let paths = identity.drives.into_iter().filter_map(|drive| Some((drive.id, (machine, drive.path?))));
        self.drives.extend(paths);
        self.joined += 1;
        Ok(())
    }

    pub(super) fn set_focus(&mut self, member: usize) -> bool {
        self.focus = self.members.keys().copied().nth(member % self.members.len()).unwrap_or_default();
        true
    }

    /// The members whose node runs.
    pub(super) fn up(&self) -> Vec<usize> {
        let runs = |machine: &usize| self.cluster.machines[*machine].running().is_some();
        self.members.keys().copied().filter(runs).collect()
    }

    /// Any member that runs, for a command that works on all.
    pub(super) fn any(&mut self) -> Result<usize, Failed> {
        let up = self.up();
        self.seed.pick(&up).copied().ok_or_else(|| Failed("no node runs".into()))
    }

    pub(super) fn wait(&mut self, seconds: u64) -> Result<(), Failed> {
        self.tick_for(seconds * 1000)
    }

    pub(super) fn tick_for(&mut self, millis: u64) -> Result<(), Failed> {
        let end = self.cluster.millis() + millis;
        while self.cluster.millis() < end {
            self.tick()?;
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), Failed> {
        self.cluster.run_for(TICK)?;
        self.tick_history()?;
        if self.cluster.millis() >= self.sampled_ms + SAMPLE_EVERY_MS {
            self.sample()?;
        }
        Ok(())
    }

    /// Compares what every node claims now with the truth.
    pub(super) fn sample(&mut self) -> Result<Sample, Failed> {
        let hidden = self.history.keeping(self.objects.deleted.keys().copied());
        let mut sample = self.look(&hidden)?;
        // The drives were asked for the chunks that the objects had before.
        while self.objects.follow(sample.chunks()) {
            sample = self.look(&hidden)?;
        }
        sample.is_any_starting = self.is_any_starting;
        let mut open = sample.replicas.iter().filter(|is| is.condition == Condition::Sound);
        if let Some(back) = open.find(|is| self.lost_replicas.contains(&(is.group, is.replica))) {
            return Err(Failed(format!("a lost replica of group {} is back under its old id", back.group)));
        }
        self.compare_replicas(&sample)?;
        self.added.check(&sample).map_err(Failed)?;
        let mut expected = self.objects.expected();
        // A client may have deleted a snapshot meanwhile.
        expected.extend(self.history.keeping(hidden.into_keys()).into_keys());
        self.oracle.judge(self.sampled_ms, &mut sample, &expected).map_err(Failed)?;
        Ok(sample)
    }

    /// Replicas at the same position have the same rows, however their entries were batched. One group each time.
    fn compare_replicas(&self, sample: &Sample) -> Result<(), Failed> {
        let groups = Vec::from_iter(sample.map.iter().flat_map(|map| map.groups.keys().copied()));
        let turn = usize::try_from(self.sampled_ms / SAMPLE_EVERY_MS).unwrap_or(0);
        let Some(&group) = groups.get(turn % groups.len().max(1)) else { return Ok(()) };
        let mut by_position = BTreeMap::<_, Vec<_>>::new();
        for machine in &self.cluster.machines {
            let position =
                machine.running().and_then(|node| node.metadata_node.tables(group)?.position().ok()?);
            if let Some((position, rows)) =
                position.and_then(|position| Some((position, machine.rows(group)?)))
            {
                by_position.entry(position).or_default().push((machine.name.clone(), rows));
            }
        }
        by_position
            .values()
            .try_for_each(|same| replicas::identical(group.0, same))
            .map_err(|wrong| Failed(wrong.to_string()))
    }

    /// `hidden`: the deleted objects that count too, each with a snapshot that has it.
    fn look(&mut self, hidden: &BTreeMap<u64, Past>) -> Result<Sample, Failed> {
        let (up, sample) = (self.up(), Arc::new(Mutex::new(Sample::default())));
        let present = self.objects.chunks().into_iter().map(|(object, chunk)| (object, (chunk, None)));
        let hidden =
            hidden.iter().map(|(object, past)| (*object, (self.objects.deleted[object], Some(*past))));
        let (objects, plugged): (_, BTreeSet<DriveId>) =
            (Arc::new(BTreeMap::from_iter(present.chain(hidden))), self.drives.keys().copied().collect());
        for machine in &up {
            let (sample, objects, plugged) = (Arc::clone(&sample), Arc::clone(&objects), plugged.clone());
            let bucket = self.cluster.shared.clients.plain();
            self.cluster.machines[*machine].order(Box::new(move |running| {
                Box::pin(async move { lock(&sample).add(&running, bucket.as_deref(), &objects, &plugged) })
            }));
        }
        if !self.cluster.until(Duration::from_secs(10), |_| lock(&sample).claims.len() == up.len())? {
            return Err(Failed("a node that runs does not answer".into()));
        }
        self.sampled_ms = self.cluster.millis();
        Ok(std::mem::take(&mut *lock(&sample)))
    }

    /// Runs a call in the process of a machine.
    pub(super) fn on<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &mut self,
        machine: usize,
        call: impl FnOnce(Arc<Running>) -> F + Send + 'static,
    ) -> Result<T, Failed> {
        let result = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&result);
        self.cluster.machines[machine].order(Box::new(move |running| {
            let calling = Box::pin(call(running));
            Box::pin(async move {
                let value = calling.await;
                *lock(&slot) = Some(value);
            })
        }));
        let end = self.cluster.millis() + LIMIT_MS;
        while self.cluster.millis() < end {
            self.tick()?;
            if let Some(value) = lock(&result).take() {
                return Ok(value);
            }
        }
        Err(Failed(format!("a call on machine {machine} does not end")))
    }

    pub(super) fn boot(&mut self, machine: usize) -> Result<(), Failed> {
        self.cluster.boot(machine);
        self.until_running(machine)
    }

    fn until_running(&mut self, machine: usize) -> Result<(), Failed> {
        let end = self.cluster.millis() + LIMIT_MS;
        self.is_any_starting = true;
        while self.cluster.machines[machine].running().is_none() {
            if let Some(why) = self.cluster.machines[machine].take_ended() {
                return Err(Failed(format!("machine {machine} does not start: {why}")));
            }
            if self.cluster.millis() >= end {
                return Err(Failed(format!("machine {machine} does not start")));
            }
            self.tick()?;
        }
        self.is_any_starting = false;
        Ok(())
    }

    /// The machine is switched off for good, with its drives.
    pub(super) fn discard(&mut self, machine: usize) {
        self.cluster.cut_power(machine);
        self.members.remove(&machine);
        self.drives.retain(|_, (holder, _)| *holder != machine);
        self.pulled.retain(|drive| drive.machine != machine);
        if self.focus == machine {
            self.set_focus(0);
        }
    }
}
