//! The operator rests: finishes what was begun, follows the advice of `status`, and waits until the cluster is whole.

use super::{
    groups::has_unopened_replica,
    truth::Sample,
    world::{Failed, World},
};
use ashlar_admin::verdict::{Level, Verdict};
use ashlar_catalog::{
    Ask, ask,
    query::{RepairRow, ReversePosition, ReverseRow},
};
use ashlar_member::cluster::retiring::{Retired, Step};
use ashlar_placement::{ClusterMap, DriveState, NodeState};
use ashlar_types::DriveId;
use std::time::Duration;

/// Longer than all rules together take.
const WHOLE_WITHIN_MS: u64 = 400_000;
/// A cluster counts as whole after so many looks in a row, because moves come in batches.
const LOOKS: u32 = 3;
const BACKUP_EVERY_MS: u64 = 25_000;
const BETWEEN_LOOKS_SECONDS: u64 = 2;

impl World {
    /// Returns the simulated seconds that it took.
    pub(super) fn rest(&mut self) -> Result<f64, Failed> {
        let (began, mut looks, mut last) = (self.cluster.millis(), 0, String::new());
        let mut backed_up = began;
        while looks < LOOKS {
            self.wait(BETWEEN_LOOKS_SECONDS)?;
            let sample = self.sample()?;
            let map = sample.map.clone().ok_or_else(|| Failed("no node runs".into()))?;
            let Some(problem) = self.problem(&sample, &map) else {
                looks += 1;
                continue;
            };
            if self.cluster.millis() > began + WHOLE_WITHIN_MS {
                self.note_repairs()?;
                return Err(Failed(format!("the cluster does not get whole: {problem}")));
            }
            if problem != last {
                self.note(format_args!("not whole: {problem}"));
            }
            (looks, last) = (0, problem);
            self.finish_drains(&map)?;
            self.remove_what_is_gone(&map)?;
            self.follow_advice(&sample)?;
            // Once there are backups, old copies wait for the next one.
            if (map.closed_profiles().next().is_some() || self.is_swarm())
                && !self.backups.is_empty()
                && self.cluster.millis() > backed_up + BACKUP_EVERY_MS
            {
                self.back_up()?;
                backed_up = self.cluster.millis();
            }
        }
        self.check_readable("when the cluster is whole")?;
        self.check_new_buckets()?;
        if self.is_swarm() {
            self.check_features()?;
        }
        Ok((self.cluster.millis() - began) as f64 / 1000.0)
    }

    /// Adds the first repair rows of each group to the trace, with their chunks and placement groups.
    fn note_repairs(&mut self) -> Result<(), Failed> {
        let Some(machine) = self.members.keys().next().copied() else { return Ok(()) };
        let trace = self.cluster.shared.trace.clone();
        self.on(machine, async move |node| {
            let deadline = Duration::from_secs(5);
            for group in node.gateway.bucket_groups() {
                let rows =
                    node.metadata.ask(group, ask::RepairsByReason { after: None, limit: 10 }, deadline).await;
                for (reason, RepairRow { slot, bucket, key, owner }) in rows.unwrap_or_default() {
                    let position = ReversePosition { owner, chunk: slot.chunk };
                    let rows = vec![ReverseRow { position, bucket, key: key.clone() }];
                    let holder = node.metadata.ask(group, ask::Holders { rows }, deadline).await;
                    let question = ask::Chunk { bucket, key, owner, chunk: slot.chunk };
                    let chunk = node.metadata.ask(group, question, deadline).await;
                    let pg = node.map.borrow().pgs.get(&slot.pg).cloned();
                    trace.event(format_args!(
                        "repair in group {group}: {reason:?} {slot:?} of {chunk:?} in {pg:?}, {bucket} {holder:?}"
                    ));
                }
            }
        })
    }

    fn problem(&self, sample: &Sample, map: &ClusterMap) -> Option<String> {
        let is_alone = self.members.len() == 1;
        // Data cannot survive the loss of a node unless there are three, each with a third of the shards.
        let share = map.live_profiles().map(|(_, profile)| usize::from(profile.slots()).div_ceil(3)).max()?;
        let drives = |machine: &usize| self.drives.values().filter(|(holder, _)| holder == machine).count();
        let can_be_safe =
            is_alone || self.members.keys().filter(|machine| drives(machine) >= share).count() >= 3;
        let is_calm = |claim: &Verdict| {
            let level = if can_be_safe {
                claim.level == Level::Safe
            } else {
                matches!(claim.level, Level::Safe | Level::Look)
            };
            let is_true = |what: &str| {
                self.members.len() == 2 && what.starts_with("metadata groups with a single voter")
            };
            level && claim.warnings.iter().all(|warning| is_true(&warning.what))
        };
        if let Some((node, claim)) = sample.claims.iter().find(|(_, claim)| !is_calm(claim)) {
            let warnings: Vec<&str> = claim.warnings.iter().map(|warning| warning.what.as_str()).collect();
            return Some(format!("node {node} says `{}` {warnings:?}; {:?}", claim.line, sample.truth));
        }
        let is_in_use =
            |drive: &DriveId| map.drives.get(drive).is_some_and(|drive| drive.state != DriveState::Out);
        let is_moving = map.pgs.values().flat_map(|pg| &pg.slots).any(|slot| slot.next.is_some());
        let problems = [
            (!sample.truth.is_whole, "shards are missing"),
            (is_moving, "slots are moving"),
            (map.closed_profiles().next().is_some(), "a profile is not retired"),
            (has_unopened_replica(sample, map), "a replica belongs to no open group"),
            (has_few_slots(map), "drives have too few slots"),
            (
                !self.draining.is_empty() || !self.pulled.is_empty() || !self.lost_nodes.is_empty(),
                "work is left",
            ),
            (!self.drives.keys().all(is_in_use), "the map lacks a drive"),
            (!self.members.values().all(|node| map.nodes.contains_key(node)), "the map lacks a node"),
            (
                !is_alone && map.groups.keys().any(|group| sample.holders(*group).len() < 2),
                "a group has one replica",
            ),
            (
                self.members.len() >= 3 && sample.truth.groups < 1,
                "a group does not survive the loss of a node",
            ),
        ];
        problems.into_iter().find(|(is_so, _)| *is_so).map(|(_, problem)| problem.to_owned())
    }

    /// Pulls the drives that are `out`, and removes the nodes that are empty.
    fn finish_drains(&mut self, map: &ClusterMap) -> Result<(), Failed> {
        let is_out =
            |drive: &DriveId| map.drives.get(drive).is_some_and(|drive| drive.state == DriveState::Out);
        for drive in self.drives.keys().copied().filter(is_out).collect::<Vec<_>>() {
            self.unplug(drive);
        }
        for what in self.draining.clone() {
            let is_over = match what {
                // A restore may have forgotten the drain.
                Retired::Drive(id) => {
                    map.drives.get(&id).is_some_and(|drive| drive.state != DriveState::Draining)
                }
                Retired::Node(id)
                    if map.nodes.get(&id).is_some_and(|node| node.state == NodeState::Member) =>
                {
                    true
                }
                Retired::Node(id) => {
                    let is_empty = map.drives.iter().all(|(drive, known)| known.node != id || is_out(drive));
                    let is_removed = is_empty && self.retire(what, Step::Remove)?;
                    let machine =
                        self.members.iter().find(|(_, node)| **node == id).map(|(machine, _)| *machine);
                    if let Some(machine) = machine.filter(|_| is_removed) {
                        self.switch_off(machine)?;
                    }
                    is_removed
                }
            };
            self.draining.retain(|other| !is_over || *other != what);
        }
        Ok(())
    }

    /// A removed node exits once no group needs its vote.
    fn switch_off(&mut self, machine: usize) -> Result<(), Failed> {
        let node = self.members[&machine];
        for _ in 0..60 {
            if self.on(machine, move |running| async move {
                ashlar_member::cluster::removed::is_removed(&running.map.borrow(), node)
            })? {
                self.discard(machine);
                return Ok(());
            }
            self.wait(1)?;
        }
        Err(Failed(format!("node {node} was removed, but keeps its votes")))
    }

    /// A removal that is refused for lack of drives succeeds once some were added.
    fn remove_what_is_gone(&mut self, map: &ClusterMap) -> Result<(), Failed> {
        let mut is_refused = !self.pulled.is_empty() && !self.replace_drive()?;
        for node in self.lost_nodes.clone() {
            if !map.nodes.contains_key(&node) || self.retire(Retired::Node(node), Step::Remove)? {
                self.lost_nodes.retain(|lost| *lost != node);
            } else {
                is_refused = true;
            }
        }
        let slots = map.live_profiles().map(|(_, profile)| usize::from(profile.slots())).max().unwrap_or(0);
        let usable = self.drives.keys().filter(|drive| !map.is_leaving(**drive)).count();
        if usable < slots && (is_refused || !self.draining.is_empty()) {
            let machine = self.any()?;
            self.add_new_drive(machine)?;
        }
        Ok(())
    }

    fn follow_advice(&mut self, sample: &Sample) -> Result<(), Failed> {
        let Some(claim) = sample.claims.values().next() else { return Ok(()) };
        for (drive, (machine, path)) in self.drives.clone() {
            let about = format!("drive {drive} of node ");
            let mut warnings = claim.warnings.iter();
            if warnings
                .any(|warning| warning.what.starts_with(&about) && warning.to_do.contains("drive add PATH"))
            {
                self.attach(machine, path)?;
            }
        }
        if claim
            .restore
            .as_ref()
            .is_some_and(|report| report.drives_left.is_empty() && report.groups_left.is_empty())
        {
            if self.is_swarm()
                && sample.directory.as_ref().is_some_and(|directory| directory.owners.has(None))
            {
                return self.confirm_lost_range();
            }
            let (machine, frozen) = (self.any()?, std::mem::take(&mut self.oracle.frozen));
            let confirmed = self.on(machine, async |running| {
                running.confirm_restore(Default::default()).await.map_err(|error| error.to_string())
            })?;
            self.note(format_args!("restore confirm: {confirmed:?}"));
            if confirmed.is_err() {
                self.oracle.frozen = frozen;
            }
        }
        if self.is_swarm() {
            let warnings = sample.claims.values().flat_map(|claim| &claim.warnings);
            return self.tend_features(&Vec::from_iter(warnings.map(|warning| warning.code)));
        }
        let doubtful = self.objects.doubtful.clone();
        if !doubtful.is_empty() && claim.writes && !claim.reads {
            // Deleted after the backup that was restored: the manual says to delete them again.
            let unreadable = self.unreadable(doubtful)?;
            self.delete(unreadable.into_keys().collect())?;
        }
        Ok(())
    }
}

fn has_few_slots(map: &ClusterMap) -> bool {
    let standard = map.pgs.values().filter(|pg| Some(pg.profile) == map.default_profile);
    standard.map(|pg| pg.slots.len()).sum::<usize>() < 49 * map.placeable().count()
}
