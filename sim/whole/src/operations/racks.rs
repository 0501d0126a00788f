//! Commands and accidents that concern racks. Each returns whether it was possible.

use super::{
    objects::{LEN, payload, put_payload},
    world::{Failed, World},
};
use crate::machine::{ail, operator::Operator};
use ashlar_admin::{stopping::MayStop, verdict::Level};
use ashlar_member::cluster::{
    domains::LabelChange,
    settings::{self, Caution, FAILURE_DOMAIN},
};
use ashlar_placement::{ClusterMap, DriveState, Group};
use ashlar_runtime::disk::sim::{FaultKind, Operation};
use ashlar_types::{Chunk, FailureDomain, NodeId};
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

/// Longer than a write waits for a straggler.
const SLOW: Duration = Duration::from_millis(1500);
/// Enough that several have a shard on any one drive.
const WRITES: usize = 24;
const SPREAD_WITHIN_SECONDS: u32 = 30;

impl World {
    pub(super) fn map(&mut self) -> Result<Arc<ClusterMap>, Failed> {
        self.sample()?.map.ok_or_else(|| Failed("no node runs".into()))
    }

    pub(super) fn set_level(&mut self, level: FailureDomain) -> Result<bool, Failed> {
        let machine = self.any()?;
        let set = self.on(machine, move |running| async move {
            let set = settings::set(&running, FAILURE_DOMAIN, level.name(), Caution::Careful).await;
            set.map(drop).map_err(|error| error.to_string())
        })?;
        self.note(format_args!("failure-domain {level}: {set:?}"));
        if set.is_ok()
            && level.is_labelled()
            && self.on(machine, async |running| Operator::admits_unlabelled(&running).await)?
        {
            return Err(Failed("a node without a label has joined".into()));
        }
        Ok(set.is_ok())
    }

    pub(super) fn until_voters_spread(&mut self) -> Result<(), Failed> {
        for _ in 0..SPREAD_WITHIN_SECONDS {
            let map = self.map()?;
            let is_spread = |group: &Group| {
                let racks = || group.voters.iter().map(|voter| &map.nodes[&voter.node].labels.rack);
                racks().all(|one| 2 * racks().filter(|rack| *rack == one).count() < group.voters.len())
            };
            if map.groups.values().all(is_spread) {
                return Ok(());
            }
            self.wait(1)?;
        }
        Err(Failed("one rack keeps the majority of a group's voters".into()))
    }

    /// Gives the node in focus the label of another rack.
    pub(super) fn relabel(&mut self, rack: usize) -> Result<bool, Failed> {
        let (node, machine) = (self.members[&self.focus], self.any()?);
        let change = LabelChange { rack: Some(format!("r{rack}")), zone: None };
        let set = self.on(machine, move |running| async move {
            running.label_nodes(&[node], &change).await.map(drop).map_err(|error| error.to_string())
        })?;
        self.note(format_args!("node {node} in rack {rack}: {set:?}"));
        Ok(set.is_ok())
    }

    /// The rack of the node in focus is down, if `upgrade check` allows it. Nothing of it may be rebuilt.
    pub(super) fn rack_outage(&mut self, seconds: u64) -> Result<bool, Failed> {
        // An accident of the last seconds is not known to any node yet.
        self.wait(8)?;
        let (map, asked) = (self.map()?, self.any()?);
        let rack = |node: &NodeId| map.nodes.get(node).map(|node| &node.labels.rack);
        let own = rack(&self.members[&self.focus]);
        let (machines, nodes): (Vec<usize>, Vec<NodeId>) = self
            .members
            .iter()
            .filter(|(_, node)| rack(node) == own)
            .map(|(machine, node)| (*machine, *node))
            .unzip();
        let stopping = nodes.clone();
        let answer = self
            .on(asked, move |running| async move { running.ask_may_stop_all(&stopping, "the rack").await })?;
        self.note(format_args!("upgrade check of nodes {nodes:?}: {answer:?}"));
        if !matches!(answer, MayStop::Yes(_)) || !map.failure_domain().is_labelled() {
            return Ok(false);
        }
        machines.iter().for_each(|machine| self.cluster.cut_power(*machine));
        self.while_down(seconds)?;
        self.check_readable("while a rack is down")?;
        let is_lost =
            |map: &ClusterMap, id| map.drives.get(id).is_some_and(|drive| drive.state == DriveState::Lost);
        let now = self.map()?;
        let mut its = map.drives.iter().filter(|(_, drive)| nodes.contains(&drive.node));
        if let Some((drive, _)) = its.find(|(id, _)| is_lost(&now, *id) && !is_lost(&map, *id)) {
            return Err(Failed(format!("drive {drive} of a silent rack is being rebuilt")));
        }
        machines.into_iter().try_for_each(|machine| self.boot(machine)).map(|()| true)
    }

    /// Writes while a drive of the machine in focus is slow. Each commit has to survive the loss of a rack.
    pub(super) fn write_past_slow_drive(&mut self) -> Result<bool, Failed> {
        let sample = self.sample()?;
        let is_safe =
            sample.claims.values().all(|claim| claim.level == Level::Safe && claim.domain.is_labelled());
        let (true, Some(map), Some(drive)) =
            (is_safe, sample.map, self.cluster.machines[self.focus].drives().pop())
        else {
            return Ok(false);
        };
        ail(&drive.disk, &[Operation::SyncFile], &FaultKind::Slow(SLOW));
        let (machine, bucket) = (self.any()?, self.bucket()?);
        // A short object of declared length is written again to other drives. Only a streamed one hands the slot off.
        let profile = map.default_profile.map(|id| map.profiles[&id]).expect("it is bootstrapped");
        let two_rows = usize::from(profile.k()) * profile.stripe_unit() as usize + LEN;
        let new: Vec<(u64, usize)> =
            (self.objects.written as u64..).zip([LEN, two_rows].into_iter().cycle()).take(WRITES).collect();
        self.objects.written += WRITES;
        self.objects.lens.extend(new.iter().copied());
        let written = self.on(machine, move |running| async move {
            let write = async |(object, len)| {
                let mut payload = payload(object, len);
                payload.len.take_if(|_| len == two_rows);
                (object, put_payload(&running, &bucket, object, payload).await)
            };
            join_all(new.into_iter().map(write)).await
        })?;
        drive.disk.faults().clear();
        for (object, chunk) in written {
            let (id, chunk) =
                chunk.ok_or_else(|| Failed(format!("one slow drive has failed the write of {object}")))?;
            self.objects.acknowledged(object, id);
            if is_lost_with_a_rack(&map, &chunk) {
                return Err(Failed(format!(
                    "object {object} was acknowledged, but depends on one rack: {chunk:?}"
                )));
            }
        }
        Ok(true)
    }
}

fn is_lost_with_a_rack(map: &ClusterMap, chunk: &Chunk) -> bool {
    let k = map.pgs.get(&chunk.pg).map_or(0, |pg| usize::from(map.profiles[&pg.profile].k()));
    let racks: Vec<&String> =
        chunk.slots.iter().flatten().map(|drive| &map.nodes[&map.drives[drive].node].labels.rack).collect();
    racks.iter().any(|lost| racks.iter().filter(|rack| *rack != lost).count() < k)
}
