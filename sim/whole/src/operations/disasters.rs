//! Backups, restores and `group recover`, as `docs/operations/disaster.md` describes them.

use super::{
    swarm::history::SECOND,
    world::{Failed, World},
};
use crate::machine::shared::BACKUPS;
use ashlar_jobs::backup_grace::note_backup;
use ashlar_member::{backup::Kept, cluster::recovery::RecoveryError, text::with_causes};
use ashlar_metadata::node::Condition;
use ashlar_placement::{DriveState, NodeState};
use ashlar_types::{GroupId, SlotIndex};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

fn directory(backup: usize) -> PathBuf {
    Path::new(BACKUPS).join(backup.to_string())
}

impl World {
    pub(super) fn back_up(&mut self) -> Result<bool, Failed> {
        let (machine, dir, objects) = (self.any()?, directory(self.backups.len()), self.objects.expected());
        let is_growing = self.cluster.shared.settings.racks > 0 || self.is_swarm();
        let began = self.history.journal.now();
        let made = self.on(machine, move |running| async move {
            let made = running.back_up(&dir, Kept::Verified).await.map_err(|error| with_causes(&error))?;
            if is_growing {
                note_backup(&running, made.at).await;
            }
            Ok::<_, String>(())
        })?;
        // It releases old copies, so the earlier backups are no longer complete.
        if made.is_ok() && self.has_restriped {
            self.first_complete_backup = self.backups.len();
        }
        self.note(format_args!("backup {} on machine {machine}: {made:?}", self.backups.len()));
        self.backups.extend(made.is_ok().then_some(objects));
        self.history.backups.extend(made.is_ok().then_some(began));
        self.added.backups.extend(made.is_ok().then(|| self.added.buckets.clone()));
        Ok(made.is_ok())
    }

    /// Every object of the backup whose shards still exist must be readable afterwards, wherever they are.
    pub(super) fn restore(&mut self, backup: usize) -> Result<bool, Failed> {
        let Some(backup) = backup.checked_rem(self.backups.len()) else { return Ok(false) };
        let backup = backup.max(self.first_complete_backup);
        let sample = self.sample()?;
        let Some(map) = sample.map.filter(|_| backup < self.backups.len()) else { return Ok(false) };
        let k = map.default_profile.map_or(0, |profile| usize::from(map.profiles[&profile].k()));
        let is_in_use = |drive| map.drives.get(drive).is_some_and(|drive| drive.state == DriveState::In);
        let (chunks, expected) = (self.objects.chunks(), self.objects.expected());
        let exists = |object: &u64| {
            let held = sample
                .held
                .iter()
                .filter(|(shard, drive)| Some(&shard.chunk) == chunks.get(object) && is_in_use(drive));
            expected.contains(object)
                || held.map(|(shard, _)| shard.slot).collect::<BTreeSet<SlotIndex>>().len() >= k
        };
        let kept = self.backups[backup].iter().copied().filter(exists).collect();
        self.note(format_args!("backup {backup} is restored"));
        let machines = self.up();
        machines.iter().for_each(|machine| self.cluster.kill(*machine));
        let now = self.history.pause();
        self.history.lose(self.history.backups[backup], now);
        self.objects.expect_only(&kept);
        self.added.buckets.retain(|bucket| self.added.backups[backup].contains(bucket));
        self.oracle.frozen.clear();
        self.cluster.machines[self.focus].at_boot(crate::machine::AtBoot::Restore(directory(backup)));
        self.boot(self.focus)?;
        self.wait(3)?;
        for machine in machines {
            if machine != self.focus {
                self.boot(machine)?;
            }
        }
        self.oracle.frozen = self.sample()?.held;
        if self.is_swarm() {
            self.swarm.recent.clear();
            self.review_restore()?;
        }
        Ok(true)
    }

    pub(super) fn recover(&mut self) -> Result<bool, Failed> {
        // So that the survivor has every entry, and nothing may be lost.
        self.history.pause();
        self.wait(3)?;
        let (sample, node) = (self.sample()?, self.members[&self.focus]);
        let Some(map) = sample.map.clone() else { return Ok(false) };
        let is_current = |group: GroupId| {
            let replicas = || sample.replicas.iter().filter(move |is| is.group == group);
            let newest =
                replicas().map(|is| is.last_log.map(|index| index.saturating_sub(2))).max().flatten();
            replicas().all(|is| is.condition == Condition::Sound && !is.changing && is.last_log >= newest)
        };
        let is_member = map.nodes.get(&node).is_some_and(|node| node.state == NodeState::Member);
        if self.members.len() < 2 || !is_member || !map.groups.keys().all(|group| is_current(*group)) {
            return Ok(false);
        }
        let others: Vec<usize> = self.up().into_iter().filter(|machine| *machine != self.focus).collect();
        others.iter().for_each(|machine| self.cluster.cut_power(*machine));
        let now = self.history.journal.now();
        self.history.lose(now - SECOND, now);
        self.wait(6)?;
        for group in map.groups.keys().copied() {
            let recovered =
                self.on(self.focus, move |running| async move { running.recover_group(group, || ()).await })?;
            self.note(format_args!("group recover {group}: {recovered:?}"));
            match recovered {
                Ok(_) | Err(RecoveryError::HasLeader { .. }) => {}
                Err(RecoveryError::NotHere(_)) if !sample.holders(group).contains(&node) => {}
                Err(error) => {
                    return Err(Failed(format!("group {group} is not recovered: {}", with_causes(&error))));
                }
            }
        }
        self.swarm.ledger.deleted.clear();
        others.into_iter().try_for_each(|machine| self.boot(machine))?;
        Ok(true)
    }
}
