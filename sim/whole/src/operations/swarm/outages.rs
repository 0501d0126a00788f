//! Outages, and the two oracles that judge them.
//!
//! Availability: a request succeeds while its key's group, the bucket's home, group 0 and enough drives are up.
//! Progress: a job that stands still names the true reason, and no end.

use super::{
    BUCKET,
    admin::{entries, text},
};
use crate::{
    features::Feature,
    operations::{
        objects::key,
        truth::{LAG_MS, Sample},
        world::{Failed, World},
    },
};
use ashlar_placement::DriveState;
use ashlar_types::{GroupId, NodeId};
use serde_json::json;

impl World {
    pub(in crate::operations) fn cut_off(&mut self, seconds: u64) -> Result<bool, Failed> {
        self.cluster.set_cut_off(self.focus, true);
        self.while_down(seconds)?;
        self.cluster.set_cut_off(self.focus, false);
        // For the elections, so that the next step finds the node as it seems to be.
        self.wait(5).map(|()| true)
    }

    /// Some machines are down, so that a group that has or had keys of the bucket has no majority, and the home has one.
    pub(in crate::operations) fn group_outage(&mut self) -> Result<bool, Failed> {
        let (map, home, up) = (self.map()?, self.bucket()?.group, self.up());
        let works = |group: &GroupId, down: &[usize]| {
            let down: Vec<NodeId> = down.iter().map(|machine| self.members[machine]).collect();
            let voters = &map.groups[group].voters;
            2 * voters.iter().filter(|voter| !down.contains(&voter.node)).count() > voters.len()
        };
        let subset =
            |bits: u32| Vec::from_iter(up.iter().copied().filter(|machine| bits >> machine & 1 == 1));
        let is_wanted = |down: &Vec<usize>| {
            works(&home, down)
                && works(&GroupId::SYSTEM, down)
                && !map.groups.keys().all(|group| works(group, down))
        };
        match (0..1 << self.cluster.machines.len()).map(subset).filter(is_wanted).min_by_key(Vec::len) {
            Some(machines) => {
                self.raise_quota()?;
                self.wait(3)?;
                self.checked_outage(&machines, 16)
            }
            None => Ok(false),
        }
    }

    pub(in crate::operations) fn checked_outage(
        &mut self,
        machines: &[usize],
        seconds: u64,
    ) -> Result<bool, Failed> {
        let end = self.cluster.millis() + seconds * 1000;
        self.note(format_args!("machines {machines:?} are down"));
        machines.iter().for_each(|machine| self.cluster.cut_power(*machine));
        let first = self.sample()?;
        self.tick_for(LAG_MS)?;
        let mut left = self.answer("Status", json!({}))?["restripe"]["left_bytes"].as_u64();
        let mut since = self.cluster.millis();
        while self.cluster.millis() < end {
            self.check_availability(&first)?;
            self.wait(3)?;
            let restripe = &self.answer("Status", json!({}))?["restripe"];
            if restripe["left_bytes"].as_u64() != left {
                (left, since) = (restripe["left_bytes"].as_u64(), self.cluster.millis());
            } else if left > Some(0) && self.cluster.millis() > since + LAG_MS && first.truth.groups >= 0 {
                self.check_stalled_restripe(text(&restripe["waiting"]), left)?;
            }
        }
        machines.iter().try_for_each(|machine| self.boot(*machine)).map(|()| true)
    }

    fn check_availability(&mut self, first: &Sample) -> Result<(), Failed> {
        let (home, before) = (self.bucket()?.group, self.sample()?);
        let mut failed = self.write_variously()?;
        let is_served = |object: u64, sample: &Sample| {
            let owner = match &sample.directory {
                None => Some(home),
                Some(directory) => {
                    directory.owners.get(key(object).as_str()).filter(|_| directory.is_settled())
                }
            };
            let works = |group: GroupId| {
                [first, sample].iter().all(|sample| sample.group_margin(group, |node| node) >= 0)
            };
            owner.is_some_and(works) && works(home) && works(GroupId::SYSTEM)
        };
        let mut readable = self.objects.expected();
        readable
            .retain(|object| is_served(*object, &before) && self.oracle.has_enough_shards(&before, *object));
        let (unreadable, after) = (self.unreadable(readable)?, self.sample()?);
        // A group that has just received its first keys has no part of the quota yet.
        let may_lack_quota =
            self.has(Feature::Quota) && self.cluster.shared.settings.moves_ranges && first.truth.groups < 0;
        failed.retain(|_| takes_writes(first) && takes_writes(&after) && !may_lack_quota);
        failed.extend(unreadable.into_iter().map(|(object, error)| (object, format!("a read: {error}"))));
        match failed.iter().find(|(object, _)| is_served(*object, &before) && is_served(*object, &after)) {
            Some((object, error)) => Err(Failed(format!(
                "availability: object {object} fails, though its groups and drives are up: {error}; home {home}, {:?}, {:?}",
                after.directory, after.shares
            ))),
            None if [home, GroupId::SYSTEM]
                .iter()
                .any(|group| first.group_margin(*group, |node| node) < 0) =>
            {
                Ok(())
            }
            None => self.answer("BucketRanges", json!({ "bucket": BUCKET })).map(drop),
        }
    }

    fn check_stalled_restripe(&mut self, waiting: &str, left: Option<u64>) -> Result<(), Failed> {
        let is_held = self.sample()?.claims.values().any(|claim| claim.restore.is_some());
        let jobs = self.answer("Jobs", json!({}))?;
        let job =
            entries(&jobs["jobs"]).iter().find(|job| job["name"] == "restripe").expect("the job exists");
        let names =
            |word| waiting.contains(word) || waiting.is_empty() && text(&job["last_error"]).contains(word);
        let is_true = if is_held {
            names("restore confirm")
        } else {
            ["drive", "uploads", "shards"].into_iter().any(names)
        };
        if is_true && job["ends_in_seconds"].is_null() {
            return Ok(());
        }
        // The count lags behind a job that has just resumed.
        if job["state"] == "running" {
            self.tick_for(LAG_MS)?;
            if self.answer("Status", json!({}))?["restripe"]["left_bytes"].as_u64() < left {
                return Ok(());
            }
        }
        Err(Failed(format!(
            "progress: re-striping stands still with a node down, and says {waiting:?} and {job}"
        )))
    }

    /// The machine misses a split, and a group that received keys is then recovered from its replica.
    pub(in crate::operations) fn recover_stale(&mut self) -> Result<bool, Failed> {
        let (node, sample, home) = (self.members[&self.focus], self.sample()?, self.bucket()?.group);
        if sample.truth.groups < 1 || self.cluster.shared.settings.moves_ranges {
            return Ok(false);
        }
        // Keys do not move once the others know that drives are down, so the outage has to begin with the move.
        let is_moving = self.split(3)?;
        self.cluster.cut_power(self.focus);
        self.wait(8)?;
        let directory = self.sample()?.directory.unwrap_or_default();
        let mut targets = directory.owners.iter().filter_map(|(_, owner)| owner);
        let Some(group) =
            targets.find(|group| is_moving && *group != home && sample.holders(*group).contains(&node))
        else {
            return self.boot(self.focus).map(|()| false);
        };
        let its = |object: &u64| directory.candidates(key(*object).as_str()).any(|owner| owner == group);
        self.objects.doubtful.extend(self.objects.expected().into_iter().filter(its));
        self.swarm.recent.clear();
        // A range may be lost with all its history.
        let now = self.history.pause();
        self.history.lose(0, now);
        let others = self.up();
        others.iter().for_each(|machine| self.cluster.cut_power(*machine));
        self.boot(self.focus)?;
        self.wait(6)?;
        for group in [GroupId::SYSTEM, group] {
            self.must("recover a group", async move |node| Ok(node.recover_group(group, || ()).await?))?;
        }
        if self.call("ConfirmRestore", json!({ "force": true }))?.is_ok() {
            return Err(Failed("reports: a recovery is confirmed while the bucket's home is down".into()));
        }
        others.into_iter().try_for_each(|machine| self.boot(machine))?;
        self.review_restore().map(|()| true)
    }
}

/// Whether there is a working drive for every shard of a new object.
fn takes_writes(sample: &Sample) -> bool {
    sample.map.as_ref().is_some_and(|map| {
        let is_in = |drive| map.drives.get(drive).is_some_and(|drive| drive.state == DriveState::In);
        let slots = map.default_profile.map_or(u8::MAX, |profile| map.profiles[&profile].slots());
        sample.nodes.keys().filter(|drive| is_in(*drive)).count() >= usize::from(slots)
    })
}
